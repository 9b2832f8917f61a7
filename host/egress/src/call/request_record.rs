//! One request and its response. The attempt's error, its history and the `plugin` commands all read it from here.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use http::header::LOCATION;
use http::{HeaderMap, Method, StatusCode};
use outboxd_base::redact::Redactor;
use outboxd_core::transcript::{Content, Exchange, Failure, RESPONSE_BYTES_MIN};
use outboxd_core::{request_line, safe_text};
use parking_lot::Mutex;

use super::content::{self, BODY_BYTES_MAX, KeptBody};
use super::error::EgressError;

/// The start of a response that is searched for tokens and shown with an outcome.
const EXCERPT_BYTES_MAX: usize = 1 << 10;

/// The start of a response that is kept after a failure. It holds a list of validation errors.
const FAILED_BYTES_MAX: usize = 2 << 10;

const CACHED_LINES_MAX: usize = 256;

/// It holds text as it was sent or received. A later request may reveal a credential in it, so it is redacted when it is read.
pub(crate) struct Record {
    pub(super) method: Method,
    /// The URL as the guest wrote it, with placeholders for secrets.
    pub(super) url: String,
    pub(super) redactor: Redactor,
    started: Instant,
    /// The result and the time until it came. A TCP connection has no status.
    end: OnceLock<(Result<Option<StatusCode>, EgressError>, Duration)>,
    response: Mutex<KeptBody>,
    /// The redacted start of the response. Only read it when the call has ended.
    excerpt: OnceLock<String>,
    /// The redacted `Location` of a redirect.
    pub(super) location: OnceLock<String>,
    /// Only in a full record.
    details: Option<Box<Mutex<Details>>>,
}

#[derive(Default)]
struct Details {
    headers: Vec<(String, String)>,
    body: KeptBody,
    response_headers: Vec<(String, String)>,
}

impl Record {
    /// With `headers`, it is a full record.
    pub(crate) fn new(
        method: &Method,
        url: &str,
        redactor: &Redactor,
        headers: Option<Vec<(String, String)>>,
    ) -> Record {
        Record {
            method: method.clone(),
            url: url.into(),
            redactor: redactor.clone(),
            started: Instant::now(),
            end: OnceLock::new(),
            response: Mutex::default(),
            excerpt: OnceLock::new(),
            location: OnceLock::new(),
            details: headers.map(|headers| Box::new(Mutex::new(Details { headers, ..Details::default() }))),
        }
    }

    pub(crate) fn lacks_body(&self) -> bool {
        self.details.as_ref().is_some_and(|details| !details.lock().body.has_ended)
    }

    pub(crate) fn keep_sent(&self, data: &[u8], is_last: bool, payload: &[u8]) {
        if let Some(details) = &self.details {
            let body = &mut details.lock().body;
            body.push_sent(data, payload);
            body.has_ended |= is_last;
        }
    }

    pub(crate) fn end(&self, result: Result<Option<StatusCode>, EgressError>) {
        self.end.get_or_init(|| (result, self.started.elapsed()));
    }

    pub(crate) fn fail(&self, error: &EgressError) {
        self.end(Err(error.clone()));
    }

    pub(crate) fn keep_head(&self, status: StatusCode, headers: &HeaderMap) {
        self.end(Ok(Some(status)));
        if status.is_redirection() {
            self.keep_location(headers);
        }
        if let Some(details) = &self.details {
            details.lock().response_headers = header_texts(headers).collect();
        }
    }

    /// Keeps `Location` masked like the URL of a request, since it often repeats that URL or adds a login token.
    fn keep_location(&self, headers: &HeaderMap) {
        let Some(location) = headers.get(LOCATION).filter(|location| !location.is_empty()) else { return };
        let location = self.redactor.redact(&String::from_utf8_lossy(location.as_bytes()));
        let (slashes, url) = location.split_at(if location.starts_with("//") { 2 } else { 0 });
        self.location.set(format!("{slashes}{}", request_line("", url).trim_start())).ok();
    }

    /// Takes the next bytes of the response.
    pub(crate) fn keep(&self, data: &[u8]) {
        let watch = match self.end.get() {
            Some((Ok(Some(status)), _)) if status.is_success() => Redactor::watch_successful_response,
            _ => Redactor::watch_response,
        };
        let mut response = self.response.lock();
        if response.start.is_empty() {
            watch(&self.redactor, data);
        } else if response.start.len() < EXCERPT_BYTES_MAX {
            // A token may span two chunks.
            watch(&self.redactor, &[&response.start, data].concat());
        }
        response.push(data, if self.details.is_some() { BODY_BYTES_MAX } else { FAILED_BYTES_MAX });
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

    fn excerpt(&self, KeptBody { start, .. }: &KeptBody) -> &str {
        self.excerpt.get_or_init(|| {
            self.redactor.redact(&String::from_utf8_lossy(&start[..start.len().min(EXCERPT_BYTES_MAX)]))
        })
    }

    /// Formats the request as a message's history shows it.
    pub(crate) fn line(&self) -> String {
        let line = request_line(self.method.as_str(), &self.url);
        // Failures are grouped by host, so it stays even if a credential happens to contain its name.
        let (origin, path) = split_origin(&line);
        format!("{origin}{}", self.redactor.redact(path))
    }

    /// `has_failed` is about the whole attempt. The only request of one that succeeded has the response that its outcome shows.
    pub(super) fn exchange(&self, lines: &Lines, payload: &[u8], has_failed: bool, is_only: bool) -> Exchange {
        let mut exchange = Exchange {
            to: lines.of(self),
            ms: self.ms(),
            status: self.status(),
            failure: self.failure(),
            ..Exchange::default()
        };
        let response = self.response.lock();
        let is_brief = matches!(exchange.status, Some(..300)) && !has_failed && self.details.is_none();
        match exchange.status {
            None => {}
            Some(_) if is_brief && is_only => {
                exchange.response = response.text().map(|_| self.excerpt(&response).to_owned());
                let kept_max = if exchange.response.is_some() { EXCERPT_BYTES_MAX } else { 0 };
                exchange.cut = !response.is_exact() || response.bytes > kept_max;
            }
            Some(_) => (exchange.response, exchange.cut) = response.redacted(&self.redactor),
        }
        if is_brief {
            exchange.cut_response(RESPONSE_BYTES_MIN);
        }
        exchange.content = self.details.as_ref().map(|details| Box::new(self.content(&details.lock(), payload)));
        exchange
    }

    fn content(&self, details: &Details, payload: &[u8]) -> Content {
        let mut response_headers = content::headers(&details.response_headers, &self.redactor);
        response_headers.extend(self.location.get().map(|location| (LOCATION.to_string(), location.clone())));
        Content {
            headers: Vec::from_iter(content::headers(&details.headers, &self.redactor)),
            response_headers: Vec::from_iter(response_headers),
            ..details.body.sent(payload, &self.redactor)
        }
    }

    fn failure(&self) -> Option<Box<Failure>> {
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
        Some(Box::new(Failure { kind: kind.into(), error: content::short(&error.to_string(), &self.redactor) }))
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

/// The request lines of a plugin version by URL. Most plugins repeat a few, and redaction would cost more than the rest of a record.
#[derive(Default)]
pub(crate) struct Lines(Mutex<HashMap<String, (Method, String)>>);

impl Lines {
    fn of(&self, record: &Record) -> String {
        if let Some((_, line)) = self.0.lock().get(&record.url).filter(|(method, _)| *method == record.method) {
            return line.clone();
        }
        // A plugin that may read a secret can put it into the method or the host too.
        let line = outboxd_base::redact::text(&record.line()).into_owned();
        let mut lines = self.0.lock();
        if lines.len() >= CACHED_LINES_MAX {
            lines.clear();
        }
        if record.url.len() <= EXCERPT_BYTES_MAX {
            lines.insert(record.url.clone(), (record.method.clone(), line.clone()));
        }
        line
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
