//! Receipts: answers whose status tells enough.
//!
//! A target that answered 200 has the message. If its answer then breaks off, is too large or has an odd header, a
//! failure would send it the same message at every attempt.

use std::sync::atomic::{AtomicU16, Ordering};

use http::{Method, StatusCode};

/// Tells whether an answer may be handed over without the rest of its body. A successful read is no receipt: its body
/// is the very thing that was asked for, the guest could take half of it for the whole, and asking again does no harm.
pub(super) fn is_receipt(method: &Method, status: StatusCode) -> bool {
    !(method.is_safe() && status.is_success())
}

/// The status of the last answer on a connection, read from its first bytes: it is known even if the rest of the head
/// is no HTTP.
#[derive(Debug, Default)]
pub(super) struct RawStatus(AtomicU16);

impl RawStatus {
    /// Another request begins.
    pub(super) fn forget(&self) {
        self.0.store(0, Ordering::Release);
    }

    /// Takes the first bytes of an answer.
    pub(super) fn begin(&self, bytes: &[u8]) {
        let digits = bytes.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..5));
        let status = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
        self.0.store(status.unwrap_or(0), Ordering::Release);
    }

    /// None if no final answer has begun.
    pub(super) fn status(&self) -> Option<StatusCode> {
        StatusCode::from_u16(self.0.load(Ordering::Acquire)).ok().filter(|status| !status.is_informational())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_read_from_the_first_bytes_of_an_answer() {
        let status = |bytes: &str| {
            let raw = RawStatus::default();
            raw.begin(bytes.as_bytes());
            raw.status().map(|status| status.as_u16())
        };

        assert_eq!(status("HTTP/1.1 200 OK\r\n"), Some(200));
        assert_eq!(status("HTTP/1.0 503"), Some(503));
        for other in ["", "HTTP/1.1 20", "HTTP/1.1 100 Continue", "HTTP/2 200", "SSH-2.0-x", "HTTP/1.1 abc"] {
            assert_eq!(status(other), None, "{other:?}");
        }
    }

    #[test]
    fn only_the_success_of_a_request_that_reads_needs_its_whole_body() {
        assert!(is_receipt(&Method::POST, StatusCode::OK));
        assert!(is_receipt(&Method::GET, StatusCode::NOT_FOUND));
        assert!(!is_receipt(&Method::GET, StatusCode::OK));
    }
}
