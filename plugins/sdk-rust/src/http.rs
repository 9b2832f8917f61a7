//! HTTP requests to the hosts in the manifest's `[grants]`. Each request blocks until its response
//! is complete.

use std::time::{Duration, SystemTime};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bindings::outboxd::plugin::http::{self, HttpError};
use crate::{
    Failure, add_default_header, context, milliseconds, optional_setting, retry, retry_after,
    to_json,
};

/// An HTTP request that is being built.
///
/// It gets a default `idempotency-key`, which follows the request's method, URL and body. To
/// use your own key, set it with [`Request::header`].
#[must_use = "a request does nothing until you call `send`"]
pub struct Request(http::Request);

/// An HTTP response, with any status. Redirects are not followed.
#[must_use = "the response may be an error: check its status, or call `accepted`"]
pub struct Answer {
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

/// Starts a GET request to an absolute URL.
pub fn get(url: &str) -> Request {
    request("GET", url)
}

/// Starts a POST request to an absolute URL.
pub fn post(url: &str) -> Request {
    request("POST", url)
}

/// Starts a request with any method to an absolute URL.
pub fn request(method: &str, url: &str) -> Request {
    Request(http::Request {
        method: method.into(),
        url: url.into(),
        headers: vec![],
        body: vec![],
        timeout_ms: None,
    })
}

impl Request {
    /// Adds a header. `{{secret:NAME}}` in `value` is filled in by the host if the manifest grants
    /// it: see [`crate::secret`].
    pub fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.0.headers.push((name.into(), value.into()));
        self
    }

    /// Sets the timeout for the request and its response. The call's own deadline still applies.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.0.body = body.into();
        self
    }

    /// Sets the body to `value` as JSON.
    pub fn json(mut self, value: &impl Serialize) -> Result<Self, Failure> {
        add_default_header(&mut self.0.headers, "content-type", "application/json".into());
        Ok(self.body(to_json("body", value)?))
    }

    /// Sends the request and waits for the complete response. If there is none, the failure is a
    /// retry.
    pub fn send(mut self) -> Result<Answer, Failure> {
        // The relay replaces this placeholder by the request's default key.
        if let Some(key) = optional_setting("outboxd:default-key") {
            add_default_header(&mut self.0.headers, "idempotency-key", key);
        }
        if let Some(parent) = context::traceparent() {
            add_default_header(&mut self.0.headers, "traceparent", parent);
        }
        let http::Response { status, headers, body } =
            http::send(&self.0).map_err(|error| retry(no_response(error), None))?;
        Ok(Answer { status, headers, body })
    }
}

impl Answer {
    /// Succeeds if the status is 2xx. Otherwise the failure is a retry, which respects
    /// `retry-after`.
    pub fn accepted(&self) -> Result<(), Failure> {
        match self.status {
            200..=299 => Ok(()),
            status => Err(retry(format!("HTTP {status}: {}", self.text()), self.retry_after())),
        }
    }

    /// Returns the first header with this name, in any letter case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    /// The wait that `retry-after` asks for, in seconds or until a date.
    pub fn retry_after(&self) -> Option<Duration> {
        retry_after::wait(self.header("retry-after")?, self.header("date"), SystemTime::now())
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON. If it is not a `T`, the failure is a retry.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body))
            .map_err(|error| {
                retry(
                    format!("the response has an unexpected format: {error}: {}", self.text()),
                    None,
                )
            })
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

    fn response(status: u16, headers: &[(&str, &str)]) -> Answer {
        let headers =
            headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Answer { status, headers, body: b"no such order".to_vec() }
    }

    #[test]
    fn only_2xx_is_accepted_and_a_retry_respects_retry_after() {
        assert!(response(204, &[]).accepted().is_ok());
        let Err(Failure::Retry(retry)) = response(503, &[("Retry-After", " 30 ")]).accepted()
        else {
            panic!("accepted")
        };
        assert_eq!((&*retry.reason, retry.after_ms), ("HTTP 503: no such order", Some(30_000)));
    }

    #[test]
    fn a_long_body_is_truncated_in_the_reason() {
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
    fn an_explicit_header_replaces_the_default_in_any_letter_case() {
        let request = post("https://a.example")
            .header("Content-Type", "application/vnd.api+json")
            .json(&7)
            .ok()
            .unwrap();

        assert_eq!(
            request.0.headers,
            [("Content-Type".to_owned(), "application/vnd.api+json".to_owned())]
        );
    }
}
