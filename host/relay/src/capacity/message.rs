//! A claimed message, as the accounts see it before and during its call.

use std::sync::Arc;
use std::time::Instant;

use outboxd_core::EndpointStanding;

/// Identifies an outbox within one relay.
pub type OutboxId = u64;

/// A message that waits in memory, under its lease.
pub struct Queued<M> {
    pub message: M,
    pub facts: Facts,
    pub since: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    pub outbox: OutboxId,
    pub bytes: usize,
    pub is_retry: bool,
    pub has_lost_lease: bool,
    /// Its settle may claim its key's next message.
    pub may_have_successor: bool,
    /// Set if it is a copy for a customer endpoint.
    pub endpoint: Option<EndpointStanding>,
}

/// What a running message has taken from the accounts.
pub struct Slot {
    pub plugin: Arc<str>,
    pub facts: Facts,
    /// Counts its plugin's calls.
    pub number: u64,
    pub(super) started: Instant,
    /// Its endpoint is failing, and such endpoints already have their share of the slots. It must not be sent.
    pub is_over_share: bool,
    pub(super) shared_start: Option<std::ops::Range<Instant>>,
}
