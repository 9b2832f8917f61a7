//! The record of one request and its response. The attempt's error message, the message's history
//! and the `plugin` commands all read from it.
//!
//! A record is filled in while the request runs, and holds the data unredacted. It is redacted only
//! when it is read, because a later request may reveal that some value in it is a credential.
//!
//! By default, the history gets a summary: the *request line* (method and URL), the status and the
//! start of the response. With `record = "full"` in the manifest, it gets a *full record*, which
//! adds the headers and the request body. Either is stored as an [`Exchange`].
//!
//! Two redactors are used. The [`Redactor`] collects the credentials that pass through a plugin's
//! instance (its `watch_*` methods), and masks whatever may be one. The [`RecordRedactor`] builds
//! on it for the history, where a value that merely looks like a credential stays readable if it
//! occurs in the message.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use flate2::Crc;
use http::header::LOCATION;
use http::{HeaderMap, Method, StatusCode};
use outboxd_base::redact::{MASK, RecordRedactor, Redactor};
use outboxd_core::transcript::{Content, Exchange, Failure, Headers, RESPONSE_BYTES_MIN, truncate};
use outboxd_core::{Claim, request_line, safe_text};
use parking_lot::Mutex;

use super::content::{self, BODY_BYTES_MAX, BodyLimit, BodyPrefix, RedactedBody};
use super::error::EgressError;
use super::idempotency::KeyHash;
use crate::http::compression::Compression;

/// The length of a response's *excerpt*: the start of its body, which is searched for tokens and
/// shown with the outcome.
const EXCERPT_BYTES_MAX: usize = 1 << 10;

/// The most that a summary keeps of a response. It is enough for a list of validation errors.
const SUMMARY_BYTES_MAX: usize = 2 << 10;

const LINE_BYTES_MAX: usize = 500;

const CACHED_LINES_MAX: usize = 256;

/// One HTTP request and its response, or one TCP connection.
pub(crate) struct RequestRecord {
    pub(crate) method: Method,
    /// The URL as the guest wrote it, with placeholders for secrets.
    pub(crate) url: String,
    pub(super) idempotency_key: Option<KeyHash>,
    pub(super) redactor: Redactor,
    /// The call's message. `None` if it has several.
    claim: Option<Arc<Claim>>,
    started: Instant,
    is_captured: AtomicBool,
    /// The status or the error, and how long it took to arrive. A TCP connection has no status.
    completion: OnceLock<(Result<Option<StatusCode>, EgressError>, Duration)>,
    request_body: Mutex<BodyPrefix>,
    request_checksum: Mutex<Crc>,
    response_body: Mutex<BodyPrefix>,
    /// The redacted start of the response. It is computed only once, so don't read it before the
    /// call has ended.
    excerpt: OnceLock<String>,
    /// Set only in a full record.
    request_headers: Option<Headers>,
    response_headers: OnceLock<HeaderMap>,
}

/// The position of an exchange among those of its call.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Position {
    Only,
    Last,
    Earlier,
}

impl RequestRecord {
    pub(crate) fn new(
        method: &Method,
        url: &str,
        redactor: &Redactor,
        claim: Option<Arc<Claim>>,
    ) -> RequestRecord {
        RequestRecord {
            method: method.clone(),
            url: url.into(),
            idempotency_key: None,
            redactor: redactor.clone(),
            claim,
            started: Instant::now(),
            is_captured: AtomicBool::new(false),
            completion: OnceLock::new(),
            request_body: Mutex::default(),
            request_checksum: Mutex::default(),
            response_body: Mutex::default(),
            excerpt: OnceLock::new(),
            request_headers: None,
            response_headers: OnceLock::new(),
        }
    }

    /// Reads the idempotency key and the compression from the request's headers. Passing
    /// `recorded_headers` makes this a full record.
    pub(super) fn set_headers(&mut self, headers: &HeaderMap, recorded_headers: Option<Headers>) {
        self.idempotency_key = KeyHash::of(
            self.method.as_str(),
            headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())),
        );
        self.request_body.get_mut().compression = Compression::of(headers);
        self.request_headers = recorded_headers;
    }

    /// Notes that `run --capture` responds to this request.
    pub(crate) fn mark_as_captured(&self) {
        self.is_captured.store(true, Ordering::Relaxed);
        // A batch's request is stored with each of its messages, so it keeps the usual limit.
        if self.claim.is_some() {
            self.request_body.lock().limit = BodyLimit::Captured;
        }
    }

    pub(crate) fn is_request_body_pending(&self) -> bool {
        !self.request_body.lock().has_ended
    }

    /// Captures the next chunk of the request's body, and lets the redactor find the credentials in
    /// it.
    pub(crate) fn capture_request_body(&self, data: &[u8], is_last: bool) {
        self.request_checksum.lock().update(data);
        let mut body = self.request_body.lock();
        // The captured prefix is searched once, as soon as it can't grow any more.
        let is_prefix_final =
            |body: &BodyPrefix| body.has_ended || body.prefix.len() >= BODY_BYTES_MAX;
        let was_searched = is_prefix_final(&body);
        body.push_sent(data, self.payload());
        body.has_ended |= is_last;
        if !was_searched && is_prefix_final(&body) {
            self.redactor.watch_body(&body.decompressed(BODY_BYTES_MAX).prefix);
        }
        // Data beyond the limit isn't captured, but it may contain a credential from an earlier
        // response. So it is searched chunk by chunk, unless it is just the message's payload.
        if body.total_bytes > BODY_BYTES_MAX && body.differs_from_payload {
            self.redactor.watch_body(data);
        }
    }

    fn payload(&self) -> &[u8] {
        self.claim.as_ref().map_or(&[], |claim| claim.message.payload.as_bytes())
    }

    /// Returns a checksum of the request's whole body, once that has ended.
    pub(super) fn body_checksum(&self) -> Option<u32> {
        (!self.is_request_body_pending()).then(|| self.request_checksum.lock().sum())
    }

    /// Returns that checksum, unless the body is expected to differ on a retry. That is the case
    /// with a multipart boundary, a signed token, or compression, which may include the time.
    pub(super) fn stable_checksum(&self) -> Option<u32> {
        let checksum = self.body_checksum()?;
        let body = self.request_body.lock();
        // The claims of a JWT follow a dot, and start with `{"` in base64.
        let has_jwt = || memchr::memmem::find(&body.prefix, b".eyJ").is_some();
        let may_differ =
            || body.compression.is_some() || body.prefix.starts_with(b"--") || has_jwt();
        (body.is_payload(self.payload()) || !may_differ()).then_some(checksum)
    }

    pub(super) fn with_request_body<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        read(&self.request_body.lock().prefix)
    }

    pub(crate) fn has_idempotency_key(&self) -> bool {
        self.idempotency_key.is_some()
    }

    /// Records the result. Only the first call counts.
    pub(crate) fn end(&self, result: Result<Option<StatusCode>, EgressError>) {
        self.completion.get_or_init(|| (result, self.started.elapsed()));
    }

    pub(crate) fn fail(&self, error: &EgressError) {
        self.end(Err(error.clone()));
    }

    pub(crate) fn capture_response_head(&self, status: StatusCode, headers: &HeaderMap) {
        self.end(Ok(Some(status)));
        self.response_body.lock().compression = Compression::of(headers);
        self.response_headers.get_or_init(|| headers.clone());
    }

    /// Returns the `Location` of a redirect. It is masked like the URL of a request, because it
    /// often repeats that URL or adds a login token.
    pub(super) fn location(&self, redactor: &RecordRedactor<'_>) -> Option<String> {
        let location = self.response_headers.get()?.get(LOCATION)?;
        if location.is_empty() || !matches!(self.status(), Some(300..400)) {
            return None;
        }
        let location = redactor.text(&String::from_utf8_lossy(location.as_bytes()));
        // Mask it as a request line without a method. In `//host/path`, the slashes are set aside,
        // because the host would otherwise be read as part of the path.
        let (slashes, url) = location.split_at(if location.starts_with("//") { 2 } else { 0 });
        let no_method = "";
        let masked = redactor.request_line(no_method, url);
        Some(safe_text(&format!("{slashes}{}", masked.trim_start()), LINE_BYTES_MAX))
    }

    /// Captures the next chunk of the response's body, and lets the redactor find the tokens in its
    /// start.
    pub(crate) fn capture_response_body(&self, data: &[u8]) {
        // Values with spaces count as credentials only in a success. In an error, they are usually
        // sentences, as in `"password": "is too short"`.
        let watch = match self.completion.get() {
            Some((Ok(Some(status)), _)) if status.is_success() => {
                Redactor::watch_successful_response
            }
            _ => Redactor::watch_response,
        };
        let mut response = self.response_body.lock();
        // Search again after each chunk, until the excerpt is complete.
        let was_searched = response.prefix.len() >= EXCERPT_BYTES_MAX;
        response.push(data);
        if !was_searched {
            watch(&self.redactor, &response.decompressed(BODY_BYTES_MAX).prefix);
        }
    }

    pub(crate) fn end_response(&self) {
        self.response_body.lock().has_ended = true;
    }

    /// Returns `None` while the request is waiting for its response.
    pub(super) fn result(&self) -> Option<&Result<Option<StatusCode>, EgressError>> {
        self.completion.get().map(|(result, _)| result)
    }

    pub(super) fn status(&self) -> Option<u16> {
        self.result()?.as_ref().ok()?.map(u16::from)
    }

    /// Returns how long the request took, or has taken so far.
    pub(super) fn ms(&self) -> u64 {
        self.completion.get().map_or_else(|| self.started.elapsed(), |(_, took)| *took).as_millis()
            as u64
    }

    /// Returns the status and the redacted start of the response's body.
    pub(super) fn status_and_excerpt(&self) -> (Option<u16>, Option<String>) {
        let response = self.response_body.lock();
        let has_body = response.total_bytes > 0;
        (self.status(), has_body.then(|| safe_text(self.excerpt(&response), EXCERPT_BYTES_MAX)))
    }

    fn excerpt(&self, response: &BodyPrefix) -> &str {
        self.excerpt.get_or_init(|| {
            self.redactor
                .redact(&String::from_utf8_lossy(&response.decompressed(EXCERPT_BYTES_MAX).prefix))
        })
    }

    /// Returns the request line for errors and failure causes. Their readers may not be allowed to
    /// see the message, so all query values are masked.
    pub(super) fn masked_line(&self) -> String {
        let line = request_line(self.method.as_str(), &self.url);
        // Failures are grouped by host, so the host stays readable even if a credential happens to
        // contain its name.
        let (origin, path) = split_origin(&line);
        format!("{origin}{}", self.redactor.redact(path))
    }

    /// Returns the request line as the message's history shows it. Values that come from the
    /// message may stay readable.
    pub(crate) fn history_line(&self) -> String {
        let redactor = self.record_redactor();
        redact_line(&redactor.request_line(self.method.as_str(), &self.url), &redactor)
    }

    pub(super) fn record_redactor(&self) -> RecordRedactor<'_> {
        RecordRedactor::new(&self.redactor, self.claim.as_ref().map(|claim| &claim.message))
    }

    /// Returns the redacted form that the message's history stores. `has_failed` refers to the
    /// whole attempt, not to this request.
    pub(super) fn to_exchange(
        &self,
        redactor: &RecordRedactor<'_>,
        line_cache: &RequestLineCache,
        has_failed: bool,
        position: Position,
    ) -> Exchange {
        let status = self.status();
        let is_full_record = self.request_headers.is_some();
        let is_success = matches!(status, Some(..300));
        // The summary of a successful request in a successful attempt keeps only a little of the
        // response.
        let is_brief = is_success && !has_failed && !is_full_record;
        let response_bytes_max = if is_full_record { BODY_BYTES_MAX } else { SUMMARY_BYTES_MAX };
        let response = match status {
            None => RedactedBody::default(),
            Some(_) if is_brief && position == Position::Only => self.excerpt_for_record(redactor),
            Some(_) => {
                self.response_body.lock().decompressed(response_bytes_max).redacted(redactor)
            }
        };
        let has_no_secret = |text: &str| redactor.text(text) == text;
        let body_checksum = self.request_body.lock().public_checksum(self.payload(), has_no_secret);
        let mut exchange = Exchange {
            to: line_cache
                .get_or_redact(redactor.request_line(self.method.as_str(), &self.url), redactor),
            sent: body_checksum,
            ms: self.ms(),
            status,
            failure: self.failure(redactor),
            response: response.text,
            masks: response.masks,
            cut: response.is_truncated,
            content: self
                .request_headers
                .as_ref()
                .map(|headers| Box::new(self.full_content(headers, redactor))),
            captured: self.is_captured.load(Ordering::Relaxed),
            ..Exchange::default()
        };
        if is_brief {
            exchange.cut_response(RESPONSE_BYTES_MIN);
        }
        // The headers of a response may decide what the handler sends next, so a summary keeps them
        // if another exchange follows and the response wasn't truncated.
        if position == Position::Earlier && !is_full_record && !exchange.cut {
            exchange.response_headers = self.response_headers(redactor);
            // A URL's query may have a token that no rule recognizes. So if a header may have a
            // query, drop the headers again.
            if exchange.response_headers.iter().any(|(_, value)| value.contains('?')) {
                exchange.drop_content();
            }
        }
        exchange
    }

    /// Returns the response of a successful call that made only this request. It is usually the
    /// same string that the outcome shows, so the history can store it once.
    fn excerpt_for_record(&self, redactor: &RecordRedactor<'_>) -> RedactedBody {
        let response = self.response_body.lock();
        let content = response.decompressed(EXCERPT_BYTES_MAX);
        let text = content.text().map(|text| {
            // The excerpt also masks values from the message, which the history may show. So it can
            // be reused only if it has no masks.
            let excerpt = self.excerpt(&response);
            if excerpt.contains(MASK) { redactor.text(&text) } else { excerpt.to_owned() }
        });
        let is_binary = text.is_none() && content.total_bytes > 0;
        RedactedBody { is_truncated: !content.is_lossless() || is_binary, text, masks: Vec::new() }
    }

    /// Returns the parts that only a full record has.
    fn full_content(&self, headers: &Headers, redactor: &RecordRedactor<'_>) -> Content {
        Content {
            headers: Vec::from_iter(content::redact_headers(headers, redactor)),
            response_headers: self.response_headers(redactor),
            ..self.request_body.lock().to_sent_content(self.payload(), redactor)
        }
    }

    fn response_headers(&self, redactor: &RecordRedactor<'_>) -> Headers {
        let received =
            Vec::from_iter(self.response_headers.get().into_iter().flat_map(header_texts));
        let mut headers = content::redact_headers(&received, redactor);
        if let Some(masked_location) = self.location(redactor) {
            headers.insert(LOCATION.to_string(), masked_location);
        }
        Vec::from_iter(headers)
    }

    fn failure(&self, redactor: &RecordRedactor<'_>) -> Option<Box<Failure>> {
        use EgressError::*;
        let Some(result) = self.result() else {
            return Some(Box::new(Failure {
                kind: "timeout".into(),
                error: "the call ended first".into(),
            }));
        };
        let error = result.as_ref().err()?;
        let kind = match error {
            _ if error.is_caused_by_guest() || error.is_too_large() => "denied",
            Dns(_) => "dns",
            Tls(_) | Certificate(_) => "tls",
            FirstByteTimeout | BetweenBytesTimeout | Timeout => "timeout",
            _ => "connect",
        };
        Some(Box::new(Failure {
            kind: kind.into(),
            error: content::redact_and_truncate(&error.to_string(), redactor),
        }))
    }
}

pub(super) fn header_texts(headers: &HeaderMap) -> impl Iterator<Item = (String, String)> {
    headers.iter().map(|(name, value)| {
        (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
    })
}

/// Splits a request line into the part before its path or query, and the remainder.
pub(super) fn split_origin(line: &str) -> (&str, &str) {
    let Some(scheme_end) = line.find("://") else { return ("", line) };
    let host_start = scheme_end + "://".len();
    let host_end = line[host_start..].find(['/', '?']).map_or(line.len(), |at| host_start + at);
    line.split_at(host_end)
}

/// Redacts and truncates a request line.
fn redact_line(line: &str, redactor: &RecordRedactor<'_>) -> String {
    let (origin, path) = split_origin(line);
    // A plugin that may read a secret can put it into the method or the host too. So that part is
    // redacted as well, but not for the credentials that were collected during the call, since one
    // of them might contain the host's name.
    let mut line = format!("{}{}", outboxd_base::redact::text(origin), redactor.text(path));
    truncate(&mut line, LINE_BYTES_MAX);
    line
}

/// Caches the redacted request lines of a plugin version. Most plugins repeat the same few lines,
/// and redacting one would cost more than all other work on a record.
#[derive(Default)]
pub(crate) struct RequestLineCache(Mutex<HashMap<String, String>>);

impl RequestLineCache {
    fn get_or_redact(&self, line: String, redactor: &RecordRedactor<'_>) -> String {
        if let Some(redacted) = self.0.lock().get(&line) {
            return redacted.clone();
        }
        let redacted = redact_line(&line, redactor);
        let mut lines = self.0.lock();
        if lines.len() >= CACHED_LINES_MAX {
            lines.clear();
        }
        if line.len() <= LINE_BYTES_MAX {
            lines.insert(line, redacted.clone());
        }
        redacted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetched_password_may_have_spaces_and_a_validation_error_stays_readable() {
        let redacted = [StatusCode::OK, StatusCode::UNPROCESSABLE_ENTITY].map(|status| {
            let record =
                RequestRecord::new(&Method::GET, "https://a.example", &Redactor::default(), None);
            record.capture_response_head(status, &HeaderMap::new());
            record.capture_response_body(br#"{"password":"must be longer"}"#);
            record.redactor.redact("login: must be longer")
        });

        assert_eq!(redacted, ["login: [secret]", "login: must be longer"]);
    }
}
