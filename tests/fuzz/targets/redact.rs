//! The redaction of secrets.

use outboxd_base::redact::{self, Redactor};
use outboxd_core::{request_line, url_credentials};

use crate::assert_readable;

const SECRET: &str = "sk_9fQ2xL7mZ4pW8vB1";

/// The text surrounds a secret at its first `|`. It is also read as a request's URL and as a
/// response.
pub fn try_one(text: &str) {
    let (before, after) = text.split_once('|').unwrap_or((text, ""));
    let redactor = Redactor::default();
    redactor.watch_secret(&SECRET.into());
    redactor.watch_url(before);
    redactor.watch_response(after.as_bytes());

    let shown = redactor.redact(&format!("{before}{SECRET}{after}"));

    assert!(!shown.contains(SECRET), "{shown:?}");
    let stored = format!("{before} https://shop:{SECRET}@example.com/ {after}");
    assert!(
        text.contains(SECRET) || !redact::stored_by_plugin(&stored).contains(SECRET),
        "{stored:?}"
    );
    assert!(url_credentials(text).iter().all(|part| text.contains(part)));
    assert_readable(&request_line("POST", text));
}
