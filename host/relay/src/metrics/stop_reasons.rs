//! The reasons why a relay delivers nothing from an outbox, although its database responds.

use tokio::sync::watch;

/// Each reason is one line for the operator, or `None` while it does not apply.
#[derive(Default)]
pub struct StopReasons {
    /// The outbox belongs to another environment or has another schema version, so nothing in it
    /// may be changed either.
    pub mismatch: watch::Sender<Option<String>>,
    /// A part of the outbox is missing.
    pub schema: watch::Sender<Option<String>>,
}
