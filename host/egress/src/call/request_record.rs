//! One request and its response. The attempt's error, its history and the `plugin` commands all read it from here.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use http::header::LOCATION;
use http::{HeaderMap, Method, StatusCode};
use outboxd_base::redact::{MASK, RecordRedactor, Redactor};
use outboxd_core::transcript::{Content, Exchange, Failure, Headers, RESPONSE_BYTES_MIN, truncate};
use outboxd_core::{Claim, request_line, safe_text};
use parking_lot::Mutex;

use super::content::{self, BODY_BYTES_MAX, KeptBody, Redacted};
use super::error::EgressError;
use super::idempotency::Key;
use crate::http::compression::Compression;

/// The start of a response that is searched for tokens and shown with an outcome.
const EXCERPT_BYTES_MAX: usize = 1 << 10;

/// The start of a response that is kept after a failure. It holds a list of validation errors.
const FAILED_BYTES_MAX: usize = 2 << 10;

const LINE_BYTES_MAX: usize = 500;

const CACHED_LINES_MAX: usize = 256;

/// It holds text as it was sent or received. A later request may reveal a credential in it, so it is redacted when it is read.
pub(crate) struct Record {
    pub(super) method: Method,
    /// The URL as the guest wrote it, with placeholders for secrets.
    pub(super) url: String,
    pub(super) key: Option<Key>,
    pub(super) redactor: Redactor,
    /// `None` if the call has several messages.
    claim: Option<Arc<Claim>>,
    started: Instant,
    /// The result and the time until it came. A TCP connection has no status.
    end: OnceLock<(Result<Option<StatusCode>, EgressError>, Duration)>,
    body: Mutex<KeptBody>,
    response: Mutex<KeptBody>,
    /// The redacted start of the response. Only read it when the call has ended.
    excerpt: OnceLock<String>,
    /// The request's, and only in a full record.
    headers: Option<Headers>,
    response_headers: OnceLock<HeaderMap>,
}

/// Where an exchange is among those of its call.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Position {
    Only,
    Last,
    Earlier,
}

impl Record {
    pub(crate) fn new(method: &Method, url: &str, redactor: &Redactor, claim: Option<Arc<Claim>>) -> Record {
        Record {
            method: method.clone(),
            url: url.into(),
            key: None,
            redactor: redactor.clone(),
            claim,
            started: Instant::now(),
            end: OnceLock::new(),
            body: Mutex::default(),
            response: Mutex::default(),
            excerpt: OnceLock::new(),
            headers: None,
            response_headers: OnceLock::new(),
        }
    }

    /// With `kept`, it is a full record.
    pub(super) fn set_headers(&mut self, headers: &HeaderMap, kept: Option<Headers>) {
        self.key = Key::of(self.method.as_str(), headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
        self.body.get_mut().compression = Compression::of(headers);
        self.headers = kept;
    }

    pub(crate) fn lacks_body(&self) -> bool {
        !self.body.lock().has_ended
    }

    /// Takes the next bytes of the request's body.
    pub(crate) fn keep_sent(&self, data: &[u8], is_last: bool) {
        let mut body = self.body.lock();
        let was_watched = body.has_ended || body.start.len() == BODY_BYTES_MAX;
        body.push_sent(data, self.payload());
        body.has_ended |= is_last;
        if !was_watched && (is_last || body.start.len() == BODY_BYTES_MAX) {
            self.redactor.watch_body(&body.content(BODY_BYTES_MAX).start);
        }
        // The rest isn't kept, but it may have a credential from an earlier response.
        if body.bytes > BODY_BYTES_MAX && body.differs_from_payload {
            self.redactor.watch_body(data);
        }
    }

    fn payload(&self) -> &[u8] {
        self.claim.as_ref().map_or(&[], |claim| claim.message.payload.as_bytes())
    }

    /// Returns a checksum of the body, unless a retry is expected to send another: with a new boundary, a new signed token, or the
    /// time of its compression.
    pub(super) fn stable_checksum(&self) -> Option<u32> {
        let body = self.body.lock();
        let is_stable = || !body.start.starts_with(b"--") && memchr::memmem::find(&body.start, b".eyJ").is_none();
        // The payload is the same on every attempt, so any constant will do.
        let of_payload = (body.has_ended && body.is_payload(self.payload())).then_some(0);
        of_payload.or_else(|| body.checksum(self.payload()).filter(|_| body.compression.is_none() && is_stable()))
    }

    pub(crate) fn end(&self, result: Result<Option<StatusCode>, EgressError>) {
        self.end.get_or_init(|| (result, self.started.elapsed()));
    }

    pub(crate) fn fail(&self, error: &EgressError) {
        self.end(Err(error.clone()));
    }

    pub(crate) fn keep_head(&self, status: StatusCode, headers: &HeaderMap) {
        self.end(Ok(Some(status)));
        self.response.lock().compression = Compression::of(headers);
        self.response_headers.get_or_init(|| headers.clone());
    }

    /// Masks a redirect's `Location` like the URL of a request, since it often repeats that URL or adds a login token.
    pub(super) fn location(&self, redactor: &RecordRedactor<'_>) -> Option<String> {
        let location = self.response_headers.get()?.get(LOCATION)?;
        if location.is_empty() || !matches!(self.status(), Some(300..400)) {
            return None;
        }
        let location = redactor.text(&String::from_utf8_lossy(location.as_bytes()));
        let (slashes, url) = location.split_at(if location.starts_with("//") { 2 } else { 0 });
        Some(safe_text(&format!("{slashes}{}", redactor.request_line("", url).trim_start()), LINE_BYTES_MAX))
    }

    /// Takes the next bytes of the response.
    pub(crate) fn keep(&self, data: &[u8]) {
        let watch = match self.end.get() {
            Some((Ok(Some(status)), _)) if status.is_success() => Redactor::watch_successful_response,
            _ => Redactor::watch_response,
        };
        let mut response = self.response.lock();
        let was_watched = response.start.len() >= EXCERPT_BYTES_MAX;
        response.push(data);
        if !was_watched {
            watch(&self.redactor, &response.content(BODY_BYTES_MAX).start);
        }
    }

    pub(crate) fn end_response(&self) {
        self.response.lock().has_ended = true;
    }

    /// Returns `None` while it waits for the response.
    pub(super) fn result(&self) -> Option<&Result<Option<StatusCode>, EgressError>> {
        self.end.get().map(|(result, _)| result)
    }

    pub(super) fn status(&self) -> Option<u16> {
        self.result()?.as_ref().ok()?.map(u16::from)
    }

    pub(super) fn ms(&self) -> u64 {
        self.end.get().map_or_else(|| self.started.elapsed(), |(_, took)| *took).as_millis() as u64
    }

    /// The status and the redacted start of the body.
    pub(super) fn shown(&self) -> (Option<u16>, Option<String>) {
        let response = self.response.lock();
        (self.status(), (response.bytes > 0).then(|| safe_text(self.excerpt(&response), EXCERPT_BYTES_MAX)))
    }

    fn excerpt(&self, response: &KeptBody) -> &str {
        self.excerpt
            .get_or_init(|| self.redactor.redact(&String::from_utf8_lossy(&response.content(EXCERPT_BYTES_MAX).start)))
    }

    /// Formats the request for readers who may not see the message, as errors and causes show it.
    pub(super) fn masked_line(&self) -> String {
        let line = request_line(self.method.as_str(), &self.url);
        // Failures are grouped by host, so it stays even if a credential happens to contain its name.
        let (origin, path) = split_origin(&line);
        format!("{origin}{}", self.redactor.redact(path))
    }

    /// Formats the request as the record of its message shows it.
    pub(crate) fn line(&self) -> String {
        let redactor = self.record_redactor();
        shown_line(&redactor.request_line(self.method.as_str(), &self.url), &redactor)
    }

    pub(super) fn record_redactor(&self) -> RecordRedactor<'_> {
        RecordRedactor::new(&self.redactor, self.claim.as_ref().map(|claim| &claim.message))
    }

    /// `has_failed` is about the whole attempt.
    pub(super) fn exchange(
        &self,
        redactor: &RecordRedactor<'_>,
        lines: &Lines,
        has_failed: bool,
        position: Position,
    ) -> Exchange {
        let status = self.status();
        let is_brief = matches!(status, Some(..300)) && !has_failed && self.headers.is_none();
        let kept_max = if self.headers.is_some() { BODY_BYTES_MAX } else { FAILED_BYTES_MAX };
        let response = match status {
            None => Redacted::default(),
            Some(_) if is_brief && position == Position::Only => self.excerpt_for_record(redactor),
            Some(_) => self.response.lock().content(kept_max).redacted(redactor),
        };
        let sent = self.body.lock().public_checksum(self.payload(), |text| redactor.text(text) == text);
        let mut exchange = Exchange {
            to: lines.of(redactor.request_line(self.method.as_str(), &self.url), redactor),
            sent,
            ms: self.ms(),
            status,
            failure: self.failure(redactor),
            response: response.text,
            masks: response.masks,
            cut: response.is_cut,
            content: self.headers.as_ref().map(|headers| Box::new(self.content(headers, redactor))),
            ..Exchange::default()
        };
        if is_brief {
            exchange.cut_response(RESPONSE_BYTES_MIN);
        }
        if position == Position::Earlier && exchange.content.is_none() && !exchange.cut {
            exchange.response_headers = self.response_headers(redactor);
            // A URL's query may have a token that no rule recognizes.
            if exchange.response_headers.iter().any(|(_, value)| value.contains('?')) {
                exchange.drop_content();
            }
        }
        exchange
    }

    /// The only response of a success is usually the one that its outcome shows, which is then stored once.
    fn excerpt_for_record(&self, redactor: &RecordRedactor<'_>) -> Redacted {
        let response = self.response.lock();
        let content = response.content(EXCERPT_BYTES_MAX);
        let text = content.text().map(|text| match self.excerpt(&response) {
            excerpt if excerpt.contains(MASK) => redactor.text(&text),
            excerpt => excerpt.to_owned(),
        });
        Redacted { is_cut: !content.is_exact() || text.is_none() && content.bytes > 0, text, masks: Vec::new() }
    }

    fn content(&self, headers: &Headers, redactor: &RecordRedactor<'_>) -> Content {
        Content {
            headers: Vec::from_iter(content::headers(headers, redactor)),
            response_headers: self.response_headers(redactor),
            ..self.body.lock().sent(self.payload(), redactor)
        }
    }

    fn response_headers(&self, redactor: &RecordRedactor<'_>) -> Headers {
        let received = Vec::from_iter(self.response_headers.get().into_iter().flat_map(header_texts));
        let mut headers = content::headers(&received, redactor);
        headers.extend(self.location(redactor).map(|location| (LOCATION.to_string(), location)));
        Vec::from_iter(headers)
    }

    fn failure(&self, redactor: &RecordRedactor<'_>) -> Option<Box<Failure>> {
        use EgressError::*;
        let Some(result) = self.result() else {
            return Some(Box::new(Failure { kind: "timeout".into(), error: "the call ended first".into() }));
        };
        let error = result.as_ref().err()?;
        let kind = match error {
            _ if error.is_caused_by_guest() || error.is_too_large() => "denied",
            Dns(_) => "dns",
            Tls(_) | Certificate(_) => "tls",
            FirstByteTimeout | BetweenBytesTimeout | Timeout => "timeout",
            _ => "connect",
        };
        Some(Box::new(Failure { kind: kind.into(), error: content::short(&error.to_string(), redactor) }))
    }
}

pub(super) fn header_texts(headers: &HeaderMap) -> impl Iterator<Item = (String, String)> {
    headers.iter().map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
}

/// Splits a request line before its path.
pub(super) fn split_origin(line: &str) -> (&str, &str) {
    let host = line.find("://").map(|at| at + 3);
    line.split_at(host.map_or(0, |host| line[host..].find(['/', '?']).map_or(line.len(), |at| host + at)))
}

fn shown_line(line: &str, redactor: &RecordRedactor<'_>) -> String {
    let (origin, path) = split_origin(line);
    // A plugin that may read a secret can put it into the method or the host too.
    let mut line = format!("{}{}", outboxd_base::redact::text(origin), redactor.text(path));
    truncate(&mut line, LINE_BYTES_MAX);
    line
}

/// The redacted request lines of a plugin version. Most plugins repeat a few, and redaction would cost more than the rest of a record.
#[derive(Default)]
pub(crate) struct Lines(Mutex<HashMap<String, String>>);

impl Lines {
    fn of(&self, line: String, redactor: &RecordRedactor<'_>) -> String {
        if let Some(shown) = self.0.lock().get(&line) {
            return shown.clone();
        }
        let shown = shown_line(&line, redactor);
        let mut lines = self.0.lock();
        if lines.len() >= CACHED_LINES_MAX {
            lines.clear();
        }
        if line.len() <= LINE_BYTES_MAX {
            lines.insert(line, shown.clone());
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetched_password_may_have_spaces_and_a_validation_error_stays_readable() {
        let shown = [StatusCode::OK, StatusCode::UNPROCESSABLE_ENTITY].map(|status| {
            let record = Record::new(&Method::GET, "https://a.example", &Redactor::default(), None);
            record.keep_head(status, &HeaderMap::new());
            record.keep(br#"{"password":"must be longer"}"#);
            record.redactor.redact("login: must be longer")
        });

        assert_eq!(shown, ["login: [secret]", "login: must be longer"]);
    }
}
