//! Turns headers and bodies into redacted text for the record of an attempt.

use std::borrow::Cow;
use std::collections::BTreeMap;

use outboxd_base::redact::{MASK, Redactor};
use outboxd_core::transcript::{Content, checksum, truncate};
use outboxd_core::{is_credential_parameter, safe_text};

/// The most that a full record keeps of one body.
pub(super) const BODY_BYTES_MAX: usize = 16 << 10;

const HEADER_BYTES_MAX: usize = 500;

/// These names are known to be no secret, and to name none.
const USUAL_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "content-type",
    "date",
    "idempotency-key",
    "server",
    "user-agent",
    "webhook-id",
    "webhook-timestamp",
];

/// The start of a body that arrives in pieces.
#[derive(Default)]
pub(super) struct KeptBody {
    pub start: Vec<u8>,
    pub bytes: usize,
    pub has_ended: bool,
    differs_from_payload: bool,
}

impl KeptBody {
    pub fn push(&mut self, data: &[u8], bytes_max: usize) {
        self.start.extend_from_slice(&data[..data.len().min(bytes_max.saturating_sub(self.start.len()))]);
        self.bytes += data.len();
    }

    pub fn push_sent(&mut self, data: &[u8], payload: &[u8]) {
        self.differs_from_payload |= !payload.get(self.bytes..).is_some_and(|rest| rest.starts_with(data));
        self.push(data, BODY_BYTES_MAX);
    }

    fn is_whole(&self) -> bool {
        self.has_ended && self.start.len() == self.bytes
    }

    /// Returns whether its text has every byte of the body.
    pub fn is_exact(&self) -> bool {
        self.is_whole() && str::from_utf8(&self.start).is_ok()
    }

    /// Returns `None` if it is empty or binary. Compressed or encoded bytes can't be searched for secrets.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        let text: Cow<'_, str> = match str::from_utf8(&self.start) {
            Ok(text) => text.into(),
            Err(error) if error.error_len().is_none() && !self.is_whole() => {
                self.start.utf8_chunks().next()?.valid().into()
            }
            Err(_) if is_legacy_text(&self.start) => String::from_utf8_lossy(&self.start),
            Err(_) => return None,
        };
        (!text.is_empty() && !text.contains('\0')).then_some(text)
    }

    /// Returns the redacted text, and whether something is missing.
    pub fn redacted(&self, redactor: &Redactor) -> (Option<String>, bool) {
        let Some(text) = self.text() else { return (None, self.bytes > 0 || !self.has_ended) };
        let mut text = redactor.redact_content(&text);
        if !self.is_whole() {
            text.push('…');
        }
        let is_cut = truncate(&mut text, BODY_BYTES_MAX) || !self.is_exact();
        (Some(text), is_cut)
    }

    /// Describes the body of a request or a broker message.
    pub fn sent(&self, payload: &[u8], redactor: &Redactor) -> Content {
        let body_bytes = self.bytes as u64;
        if self.has_ended && !self.differs_from_payload && self.bytes == payload.len() && self.bytes > 0 {
            return Content { payload: Some(checksum(payload)), body_bytes, ..Content::default() };
        }
        let (body, body_cut) = self.redacted(redactor);
        Content { body, body_cut, body_bytes, ..Content::default() }
    }
}

/// Recognizes text in an encoding such as Latin-1, whose ASCII characters are enough to read an error.
fn is_legacy_text(bytes: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    !bytes.iter().any(is_control) && bytes.iter().filter(|byte| !byte.is_ascii()).count() <= bytes.len() / 4
}

pub(super) fn short(text: &str, redactor: &Redactor) -> String {
    safe_text(&redactor.redact(text), HEADER_BYTES_MAX)
}

/// Joins the values of a repeated header.
pub(super) fn headers(headers: &[(String, String)], redactor: &Redactor) -> BTreeMap<String, String> {
    let mut shown = BTreeMap::<String, String>::new();
    for (name, value) in headers {
        let (name, value) = match USUAL_HEADERS.contains(&name.as_str()) {
            true => (name.clone(), short(value, redactor)),
            false => (short(name, redactor), shown_header(name, value, redactor)),
        };
        shown.entry(name).and_modify(|all| all.extend([", ", &value])).or_insert(value);
    }
    shown
}

/// Masks a credential or a signature, with which a reader could repeat the request. A secret's placeholder stays.
pub fn shown_header(name: &str, value: &str, redactor: &Redactor) -> String {
    let name = name.to_ascii_lowercase();
    let is_sensitive = is_credential_parameter(&name)
        || name.split(['-', '_']).any(|word| matches!(word, "signature" | "sig" | "hmac" | "auth" | "session"))
        || name.ends_with("-key") && !name.contains("idempotency") && !name.starts_with("outboxd-");
    let placeholder = value.strip_prefix("Bearer ").unwrap_or(value).strip_prefix("{{secret:");
    let is_placeholder = placeholder.and_then(|rest| rest.split_once("}}")).is_some_and(|(_, rest)| rest.is_empty());
    if is_sensitive && !is_placeholder {
        MASK.into()
    } else {
        safe_text(&redactor.redact_content(value), HEADER_BYTES_MAX)
    }
}
