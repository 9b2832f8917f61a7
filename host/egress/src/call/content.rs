//! Captures the start of a body, and turns bodies and headers into redacted text for the record of
//! an attempt.
//!
//! A request body is often just the message's payload, which the outbox already stores. A record
//! then has a checksum of the payload instead of a second copy.
//!
//! Request bodies are stored only in a *full record*, which a manifest asks for with
//! `record = "full"`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use outboxd_base::redact::RecordRedactor;
use outboxd_core::safe_text;
use outboxd_core::transcript::{Content, checksum, truncate};

use crate::http::compression::Compression;

/// The most bytes of one body that are captured, and that a full record stores.
pub(super) const BODY_BYTES_MAX: usize = 16 << 10;

const HEADER_BYTES_MAX: usize = 500;

/// These common header names contain no secret, and don't mark their value as a credential. So the
/// names need no redaction, and the values are redacted like ordinary text.
const HARMLESS_HEADERS: [&str; 9] = [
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

/// How many bytes of a body are kept.
#[derive(Clone, Copy, Default)]
#[repr(usize)]
pub(super) enum BodyLimit {
    #[default]
    Usual = BODY_BYTES_MAX,
    /// With `run --capture`, the record is the only copy.
    Captured = 1 << 20,
}

/// The start of a body that arrives in chunks.
#[derive(Clone, Default)]
pub(super) struct BodyPrefix {
    /// The first bytes of the body, up to `limit`.
    pub prefix: Vec<u8>,
    pub limit: BodyLimit,
    /// The number of bytes so far, including those that weren't captured.
    pub total_bytes: usize,
    pub has_ended: bool,
    pub compression: Option<Compression>,
    /// Whether a sent body has differed from the message's payload so far.
    pub differs_from_payload: bool,
}

/// A body in the form that a record stores.
#[derive(Default)]
pub(super) struct RedactedBody {
    /// `None` if the body is empty or binary.
    pub text: Option<String>,
    /// A number for each of the first values that were masked in `text`. Equal values have equal
    /// numbers.
    pub masks: Vec<u8>,
    /// Whether `text` lacks some of the body.
    pub is_truncated: bool,
}

impl BodyPrefix {
    pub fn push(&mut self, data: &[u8]) {
        let room = self.limit as usize - self.prefix.len();
        self.prefix.extend_from_slice(&data[..data.len().min(room)]);
        self.total_bytes += data.len();
    }

    /// Adds a chunk of a body that is sent, and compares it with the same range of the payload.
    pub fn push_sent(&mut self, data: &[u8], payload: &[u8]) {
        let matches_payload =
            payload.get(self.total_bytes..).is_some_and(|remaining| remaining.starts_with(data));
        self.differs_from_payload |= !matches_payload;
        self.push(data);
    }

    /// Returns 16 bits of the checksum to store in a record, so that a playback can check whether
    /// it sends the same body. Returns `None` unless the whole body is known to contain no secret,
    /// since a reader of a few records could test guesses of a password against their checksums.
    pub(super) fn public_checksum(
        &self,
        payload: &[u8],
        has_no_secret: impl Fn(&str) -> bool,
    ) -> Option<u16> {
        let checksum = self.checksum(payload)?;
        // A secret could be hidden in a part that wasn't captured, or by the compression.
        let is_searchable = self.total_bytes <= BODY_BYTES_MAX && self.compression.is_none();
        let is_public = is_searchable && has_no_secret(&String::from_utf8_lossy(&self.prefix));
        is_public.then_some(checksum as u16)
    }

    /// Returns the body decompressed, and truncated to `bytes_max`.
    pub fn decompressed(&self, bytes_max: usize) -> Cow<'_, BodyPrefix> {
        // Decode one byte too many, so that a body that is too long shows as incomplete.
        let decoded =
            self.compression.map(|compression| compression.decode(&self.prefix, bytes_max + 1));
        let mut content = match decoded {
            Some((prefix, is_valid)) if is_valid || !prefix.is_empty() => BodyPrefix {
                total_bytes: prefix.len(),
                prefix,
                limit: self.limit,
                has_ended: is_valid && self.is_complete(),
                ..BodyPrefix::default()
            },
            // The body is not compressed, or a server has declared a compression that it hasn't
            // applied. Use the bytes as they are.
            _ if self.prefix.len() <= bytes_max => return Cow::Borrowed(self),
            _ => self.clone(),
        };
        content.prefix.truncate(bytes_max);
        Cow::Owned(content)
    }

    /// Returns whether the body has ended, isn't empty, and equals the payload.
    pub fn is_payload(&self, payload: &[u8]) -> bool {
        self.has_ended
            && !self.differs_from_payload
            && self.total_bytes == payload.len()
            && self.total_bytes > 0
    }

    /// Returns the checksum of the captured bytes, unless the body is empty, hasn't ended or equals
    /// the payload.
    pub fn checksum(&self, payload: &[u8]) -> Option<u32> {
        (self.has_ended && self.total_bytes > 0 && !self.is_payload(payload))
            .then(|| checksum(&self.prefix))
    }

    /// Returns whether the body has ended and all of it was captured.
    fn is_complete(&self) -> bool {
        self.has_ended && self.prefix.len() == self.total_bytes
    }

    /// Returns whether the body can be stored as text without losing a byte.
    pub fn is_lossless(&self) -> bool {
        self.is_complete() && str::from_utf8(&self.prefix).is_ok()
    }

    /// Returns the captured bytes as text, or `None` if they are empty or binary. Binary data is
    /// not recorded, because the redactor can't recognize a token in it.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        let text = String::from_utf8_lossy(&self.prefix);
        // The capture may have ended in the middle of a character.
        let is_invalid = text.trim_end_matches('\u{fffd}').contains('\u{fffd}');
        let is_control = |char: char| char.is_ascii_control() && !char.is_ascii_whitespace();
        let is_binary = text.contains('\0') || is_invalid && text.contains(is_control);
        (!text.is_empty() && !is_binary).then_some(text)
    }

    pub fn redacted(&self, redactor: &RecordRedactor<'_>) -> RedactedBody {
        let Some(text) = self.text() else {
            return RedactedBody {
                is_truncated: self.total_bytes > 0 || !self.has_ended,
                ..RedactedBody::default()
            };
        };
        let (mut text, masks) = redactor.body(&text);
        if !self.is_complete() {
            text.push('…');
        }
        let is_truncated = truncate(&mut text, self.limit as usize) || !self.is_lossless();
        RedactedBody { text: Some(text), masks, is_truncated }
    }

    /// Returns what a full record stores about the body of a request or a broker message.
    pub fn to_sent_content(&self, payload: &[u8], redactor: &RecordRedactor<'_>) -> Content {
        let body_bytes = self.total_bytes as u64;
        if self.is_payload(payload) {
            return Content { payload: Some(checksum(payload)), body_bytes, ..Content::default() };
        }
        let RedactedBody { text, is_truncated, .. } =
            self.decompressed(self.limit as usize).redacted(redactor);
        Content { body: text, body_cut: is_truncated, body_bytes, ..Content::default() }
    }
}

/// Redacts a string and truncates it to [`HEADER_BYTES_MAX`].
pub(super) fn redact_and_truncate(text: &str, redactor: &RecordRedactor<'_>) -> String {
    safe_text(&redactor.text(text), HEADER_BYTES_MAX)
}

/// Redacts headers for a record, and joins the values of a repeated header.
pub(super) fn redact_headers(
    headers: &[(String, String)],
    redactor: &RecordRedactor<'_>,
) -> BTreeMap<String, String> {
    let mut redacted = BTreeMap::<String, String>::new();
    for (name, value) in headers {
        let (name, value) = if HARMLESS_HEADERS.contains(&name.as_str()) {
            (name.clone(), redact_and_truncate(value, redactor))
        } else {
            (
                redact_and_truncate(name, redactor),
                safe_text(&redactor.header(name, value), HEADER_BYTES_MAX),
            )
        };
        redacted.entry(name).and_modify(|all| all.extend([", ", &value])).or_insert(value);
    }
    redacted
}
