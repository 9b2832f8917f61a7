//! Redaction: the one place that decides what is secret, and removes it from text.
//!
//! Text passes through here before it is logged or stored, so the history, the API and the admin UI
//! show only what was already redacted. The first of these rules that applies decides:
//!
//! 1. A configured secret, a token in a plugin's settings, and a credential that the host fetched
//!    are masked everywhere.
//! 2. A value that a handler uses as a credential (`uses.rs`) is masked too, even in the response
//!    that it came from.
//! 3. A value that occurs in the message stays readable in the record of that message's attempts
//!    (`record.rs`).
//! 4. Whatever has the shape, the name or the position of a credential is masked (`patterns.rs`).
//!    Such a value is called a *suspect*, because it may be an ordinary ID.
//!
//! A target that echoes a request usually truncates or encodes it. So the search also finds parts
//! of a value ([`Values`]), and decodes the text's escapes (`escapes.rs`).
//!
//! The configured secrets are a process-wide set, because the log is process-wide too. A plugin's
//! test cases are compared with the unredacted error, so better redaction never fails a deployment.

mod configured;
mod escapes;
mod mask;
mod patterns;
mod record;
mod redactor;
mod uses;
mod values;

pub use configured::configure;
pub use mask::{endpoint_url, masked_endpoint_url, stored_by_plugin, text, text_with_urls};
pub use patterns::MASK;
pub use redactor::{Redactor, settings_credentials};
pub use values::Values;
pub use {
    escapes::unescaped, mask::sent_payload, record::RecordRedactor, uses::is_missing_credential,
};
