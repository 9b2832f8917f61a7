//! Redaction: the one place that removes credentials from text.
//!
//! Text passes through here before it is logged or stored, so the history, the API and the admin UI show only what was
//! already redacted. A credential is recognized in two ways: by its value ([`Values`]), or by its position, such as the
//! password of a URL (`patterns.rs`). Both are also searched in the text with its escapes decoded (`escapes.rs`),
//! because a target that echoes a request usually encodes it.
//!
//! The configured secrets are a process-wide set, because the log is. Test cases compare with the unredacted error, so
//! better redaction never fails a deployment.

mod configured;
mod escapes;
mod mask;
mod patterns;
mod redactor;
mod values;

pub use configured::configure;
#[doc(hidden)]
pub use escapes::unescaped;
pub use mask::{stored_by_plugin, text, text_with_urls};
pub use patterns::MASK;
pub use redactor::{Redactor, settings_credentials};
pub use values::Values;
