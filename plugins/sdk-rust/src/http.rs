//! Requests to the hosts in the manifest's `[grants]`, one answer each.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bindings::outboxd::plugin::http::{self, HttpError};
use crate::{Failure, call, context, milliseconds, or_header, retry, retry_after, to_json};

/// A request of a message.
///
/// The first one of a message carries the message's id as `idempotency-key`, the next ones `ID-2`, `ID-3`. They are the same at every
/// attempt. After a checkpoint they begin anew, from `ID-s1`. A key that is set by [`Request::header`] replaces it.
#[must_use = "a request goes out when it is sent"]
pub struct Request(http::Request);

/// A target's answer, whatever its status. Redirects are not followed.
#[must_use = "an answer may be a refusal: look at its status, or call `accepted`"]
pub struct Answer {
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

/// A GET of an absolute URL.
pub fn get(url: &str) -> Request {
    request("GET", url)
}

/// A POST to an absolute URL.
pub fn post(url: &str) -> Request {
    request("POST", url)
}

/// A request of any method to an absolute URL.
pub fn request(method: &str, url: &str) -> Request {
    Request(http::Request { method: method.into(), url: url.into(), headers: vec![], body: vec![], timeout_ms: None })
}

impl Request {
    /// Adds a header. `{{secret:NAME}}` in `value` is filled in by the host if the manifest grants it: see [`crate::secret`].
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.0.headers.push((name.into(), value.into()));
        self
    }

    /// For the whole exchange. The call's own deadline stands above it.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Sends these bytes.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.0.body = body.into();
        self
    }

    /// Sends `value` as JSON.
    pub fn json(mut self, value: &impl Serialize) -> Result<Self, Failure> {
        or_header(&mut self.0.headers, "content-type", "application/json".into());
        Ok(self.body(to_json("body", value)?))
    }

    /// Sends the request and waits for the whole answer. If none comes the message is tried again.
    pub fn send(mut self) -> Result<Answer, Failure> {
        or_header(&mut self.0.headers, "idempotency-key", call::next_request_key(context::idempotency_key()));
        if let Some(parent) = context::traceparent() {
            or_header(&mut self.0.headers, "traceparent", parent);
        }
        let http::Response { status, headers, body } =
            http::send(&self.0).map_err(|error| retry(no_response(error), None))?;
        Ok(Answer { status, headers, body })
    }
}

impl Answer {
    /// Success if the status is 2xx, else another try, after `retry-after` if the target names it.
    pub fn accepted(&self) -> Result<(), Failure> {
        match self.status {
            200..=299 => Ok(()),
            status => Err(retry(format!("HTTP {status}: {}", self.text()), self.retry_after())),
        }
    }

    /// The first header of this name, in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The wait that `retry-after` asks for, in seconds or until a date.
    pub fn retry_after(&self) -> Option<Duration> {
        retry_after::wait(self.header("retry-after")?, self.header("date"), SystemTime::now())
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON. If it does not have this shape the message is tried again.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.body)
            .map_err(|error| retry(format!("the response has an unexpected format: {error}: {}", self.text()), None))
    }
}

fn no_response(error: HttpError) -> String {
    match error {
        HttpError::Denied(what) => format!("denied: {what}"),
        HttpError::Dns => "no response: the host's name could not be resolved".into(),
        HttpError::Connect => "no response: connection refused or unreachable".into(),
        HttpError::Tls => "no response: the TLS handshake failed".into(),
        HttpError::Timeout => "the request timed out".into(),
        HttpError::TooLarge => "the response was too large".into(),
        HttpError::Protocol(what) => format!("invalid response: {what}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, headers: &[(&str, &str)]) -> Answer {
        let headers = headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Answer { status, headers, body: b"no such order".to_vec() }
    }

    #[test]
    fn only_2xx_is_accepted_and_the_wait_is_the_targets() {
        assert!(answer(204, &[]).accepted().is_ok());
        let Err(Failure::Retry(retry)) = answer(503, &[("retry-after", " 30 ")]).accepted() else { panic!("accepted") };
        assert_eq!((&*retry.reason, retry.after_ms), ("HTTP 503: no such order", Some(30_000)));
    }

    #[test]
    fn of_a_long_answer_its_start_is_the_reason() {
        let Err(Failure::Retry(retry)) =
            (Answer { status: 503, headers: vec![], body: "€".repeat(1 << 20).into() }).accepted()
        else {
            panic!("accepted")
        };

        assert!(
            retry.reason.starts_with("HTTP 503: €") && retry.reason.len() == (8 << 10) - 1,
            "{}",
            retry.reason.len()
        );
    }

    #[test]
    fn a_header_of_ones_own_replaces_the_usual_one_in_any_letter_case() {
        let request =
            post("https://a.example").header("Content-Type", "application/vnd.api+json").json(&7).ok().unwrap();

        assert_eq!(request.0.headers, [("Content-Type".to_owned(), "application/vnd.api+json".to_owned())]);
    }
}
