//! Targets' responses, as the host and the built-in plugins parse them.

use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderValue, StatusCode};
use outboxd_plugin::fuzzing::{raw_status, retry_after};

use self::refusal::{Cause, Refusal};

// The plugin's file is compiled here, since only code of this workspace guides the search.
#[path = "../../../plugins/builtin/aws/src/refusal.rs"]
mod refusal;

/// The bytes are read as the start of a response, as `Retry-After` and as an error of AWS.
pub fn try_one(bytes: &[u8]) {
    if let Some(status) = raw_status(bytes) {
        assert!(
            bytes.windows(12).any(
                |line| line.starts_with(b"HTTP/1.") && &line[9..] == status.as_str().as_bytes()
            )
        );
        assert!(!status.is_informational());
    }

    let headers: HeaderMap =
        HeaderValue::from_bytes(bytes).into_iter().map(|value| (RETRY_AFTER, value)).collect();
    assert_eq!(retry_after(StatusCode::OK, &headers), None, "a success is tried again");
    assert!(
        retry_after(StatusCode::TOO_MANY_REQUESTS, &headers).is_none_or(|wait| !wait.is_zero())
    );

    let text = String::from_utf8_lossy(bytes);
    let Refusal { cause, reason } = Refusal::of(400, &text);
    assert!(reason.starts_with("responded with 400 "));
    // JSON may spell a letter as an escape.
    assert!(
        cause != Cause::Message
            || text.contains("Invalid")
            || text.contains("TooLong")
            || text.contains('\\'),
        "the message dies of {reason:?}"
    );
}
