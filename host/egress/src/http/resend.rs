//! Decides which requests are sent again when a reused connection turns out to be dead.
//!
//! A target, a load balancer or a NAT gateway can drop an idle connection without telling us. The
//! target may also have crashed after it processed the request, and the two cases look the same. So
//! only requests that are safe to repeat are resent, and the others avoid connections that have
//! been idle.
//!
//! The resend happens below hyper: `progress.rs` keeps a copy of the written bytes, and `stream.rs`
//! continues on a new socket.

use std::time::Duration;

use http::Request;
use http::header::HeaderName;
use http_body::Body;

/// The size of the largest request that can be resent, including its head. It fits into a target's
/// receive buffer, so a live target acknowledges it even if the application is too busy to read.
pub(super) const REQUEST_BYTES_MAX: usize = 32 << 10;
/// The size of the largest body that can be resent, which leaves room for the head.
const BODY_BYTES_MAX: u64 = 24 << 10;
/// A reused connection counts as dead if TCP gets no acknowledgement of a resendable request for
/// this long.
pub(super) const ACK_TIMEOUT: Duration = Duration::from_secs(2);
/// A request that cannot be resent only uses a connection that has been idle for less than this.
pub(super) const IDLE_MAX_WITHOUT_RESEND: Duration = Duration::from_secs(1);

static IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Returns whether a request is small enough and safe to repeat. A body of unknown length counts as
/// small, but can't be resent once it grows beyond [`REQUEST_BYTES_MAX`].
pub(super) fn is_resendable(request: &Request<impl Body>) -> bool {
    request.body().size_hint().lower() <= BODY_BYTES_MAX
        && (request.method().is_idempotent() || request.headers().contains_key(&IDEMPOTENCY_KEY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_requests_that_are_safe_to_repeat_are_resent() {
        for (method, header, bytes, expected) in [
            ("GET", "accept", 0, true),
            ("PUT", "accept", 100, true),
            ("POST", "idempotency-key", 100, true),
            ("POST", "accept", 100, false),
            ("PATCH", "accept", 100, false),
            ("POST", "idempotency-key", REQUEST_BYTES_MAX, false),
        ] {
            let request = Request::builder()
                .method(method)
                .header(header, "x")
                .body("x".repeat(bytes))
                .unwrap();

            assert_eq!(
                is_resendable(&request),
                expected,
                "{method} with {header} and {bytes} bytes"
            );
        }
    }
}
