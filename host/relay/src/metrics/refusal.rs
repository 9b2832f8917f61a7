//! Why a relay delivers nothing from an outbox whose database responds.

use tokio::sync::watch;

/// Each reason is one line for the operator.
#[derive(Default)]
pub struct Refusal {
    /// The outbox belongs to another environment, so nothing in it may be changed either.
    pub environment: watch::Sender<Option<String>>,
    /// A part of the outbox is missing.
    pub schema: watch::Sender<Option<String>>,
}
