//! A claimed message, as the accounts see it before and during its call.

use std::sync::Arc;
use std::time::Instant;

use outboxd_core::EndpointStanding;
use outboxd_core::concurrency::CallEnd;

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

/// How a message left its slot.
#[derive(Clone, Copy, PartialEq)]
pub enum Finished {
    Called(CallEnd),
    NotCalled,
    /// Its call was ended, because it has to wait for its destination.
    HeldBack,
}

impl Finished {
    /// Returns `None` if the plugin has sent nothing.
    pub(super) fn end(self) -> Option<CallEnd> {
        if let Finished::Called(end) = self { Some(end) } else { None }
    }
}
