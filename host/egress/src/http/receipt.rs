//! Handles responses that break off after their status.
//!
//! A target that responded 200 to a write has the message. If the response is then incomplete, too
//! large or has an invalid header, failing the request would deliver the message again on every
//! attempt. So the guest gets the status and whatever has arrived, with an `outboxd-cut` header
//! that says what went wrong.
//!
//! A response whose status is enough in this way is called a *receipt*. That is every response
//! except a successful read.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};

use crate::call::error::EgressError;

/// The header that tells the guest why a response is incomplete.
const CUT_HEADER: HeaderName = HeaderName::from_static("outboxd-cut");
/// The length of `HTTP/1.1 200` and the byte that ends the status.
const STATUS_BYTES: usize = 13;

/// Returns whether a response may be passed on without the rest of its body. This excludes
/// successful reads: the guest needs their body, could mistake part of it for the whole, and can
/// safely retry.
pub fn is_receipt(method: &Method, status: StatusCode) -> bool {
    !(method.is_safe() && status.is_success())
}

/// Marks a response as incomplete, so that a plugin does not mistake a missing body for an empty
/// one.
pub(crate) fn mark_truncated(headers: &mut HeaderMap, error: &EgressError) {
    let why = HeaderValue::from_str(&error.to_string());
    headers.insert(CUT_HEADER, why.unwrap_or(HeaderValue::from_static("it broke off")));
}

/// Finds the final status in the bytes of a response, however they are split and even if the rest
/// of the head is invalid.
#[derive(Debug, Default)]
pub(crate) struct RawStatus {
    /// The first bytes of the current head.
    start: [u8; STATUS_BYTES],
    /// The number of bytes in `start` so far.
    length: usize,
    /// Whether the current line has no text so far. An empty line ends an interim (1xx) response,
    /// after which the search starts again.
    is_line_empty: bool,
}

impl RawStatus {
    /// Reads the next bytes of the response.
    pub(crate) fn scan(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if self.length == 0 && matches!(byte, b'\r' | b'\n') {
                continue;
            }
            if self.length < STATUS_BYTES {
                self.start[self.length] = byte;
                self.length += 1;
            } else if !self.is_interim() {
                return;
            }
            match byte {
                b'\n' if self.is_line_empty && self.is_interim() => *self = RawStatus::default(),
                b'\n' => self.is_line_empty = true,
                b'\r' => {}
                _ => self.is_line_empty = false,
            }
        }
    }

    /// Returns `None` if no final response has begun.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        self.current().filter(|status| !status.is_informational())
    }

    fn is_interim(&self) -> bool {
        self.current().is_some_and(|status| status.is_informational())
    }

    /// Parses the status of the current head, which may be an interim one.
    fn current(&self) -> Option<StatusCode> {
        match self.start[..self.length].strip_prefix(b"HTTP/1.")? {
            [b'0' | b'1', b' ', digits @ .., b' ' | b'\r' | b'\n']
            | [b'0' | b'1', b' ', digits @ ..] => StatusCode::from_bytes(digits).ok(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_status_is_found_however_the_bytes_are_split() {
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\n", Some(200)),
            ("HTTP/1.0 503", Some(503)),
            ("\r\nHTTP/1.1 204\r\n\r\n", Some(204)),
            ("HTTP/1.1 500 Oops\r\n\r\nHTTP/1.1 200 OK\r\n", Some(500)),
            (
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nlink: </a>\r\n\r\nHTTP/1.1 201 ",
                Some(201),
            ),
            ("HTTP/1.1 100\n\nHTTP/1.1 202\n", Some(202)),
            ("HTTP/1.1 100 Continue\r\nHTTP/1.1 200 OK\r\n", None),
            ("HTTP/1.1 100 Continue\r\n\r\n", None),
            ("", None),
            ("HTTP/1.1 20", None),
            ("HTTP/1.1 2000 OK\r\n", None),
            ("HTTP/2 200", None),
            ("SSH-2.0-x\r\n\r\nHTTP/1.1 200 OK\r\n", None),
            ("HTTP/1.1 abc", None),
        ] {
            for size in 1..=response.len().max(1) {
                let mut raw = RawStatus::default();

                response.as_bytes().chunks(size).for_each(|bytes| raw.scan(bytes));

                assert_eq!(
                    raw.status().map(|status| status.as_u16()),
                    expected,
                    "{response:?} by {size}"
                );
            }
        }
    }

    #[test]
    fn only_the_success_of_a_request_that_reads_needs_its_whole_body() {
        assert!(is_receipt(&Method::POST, StatusCode::OK));
        assert!(is_receipt(&Method::GET, StatusCode::NOT_FOUND));
        assert!(!is_receipt(&Method::GET, StatusCode::OK));
    }
}
