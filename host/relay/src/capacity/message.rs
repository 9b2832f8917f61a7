//! What [`super::Capacity`] knows about a claimed message while it is queued, while it runs, and
//! when it finishes.

use std::sync::Arc;
use std::time::Instant;

use outboxd_core::EndpointStanding;
use outboxd_core::concurrency::CallEnd;
use outboxd_core::doubt_pauses::Ending;

/// Identifies an outbox within one relay.
pub type OutboxId = u64;

/// A claimed message that waits in memory for a slot.
pub struct Queued<M> {
    pub message: M,
    pub info: MessageInfo,
    pub since: Instant,
}

/// The properties of a message that affect when it may start.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageInfo {
    pub outbox: OutboxId,
    /// The size of its payload, key and headers.
    pub bytes: usize,
    pub is_retry: bool,
    /// Whether one of its leases has expired, so that it may have crashed a relay.
    pub has_lost_lease: bool,
    /// Whether the next message of its key is already claimed, and starts after it.
    pub has_follower: bool,
    /// Whether its endpoint is healthy or failing, if it is a copy for a customer endpoint.
    pub endpoint: Option<EndpointStanding>,
}

/// A running message's slot. It records what the message has taken, so that
/// [`super::Capacity::finish`] can free it.
pub struct Slot {
    pub plugin: Arc<str>,
    pub info: MessageInfo,
    /// Identifies the call among its plugin's calls.
    pub number: u64,
    pub(super) started: Instant,
    /// Set if the message's endpoint is failing, and failing endpoints already have their share of
    /// the slots. The message must then not be sent.
    pub exceeds_failing_share: bool,
    /// A rate limit that relays share gives each call a period in which it may start. This is the
    /// one that the message has used. If it sends nothing, another call may use that period.
    pub(super) shared_start: Option<std::ops::Range<Instant>>,
}

/// How a message left its slot.
#[derive(Clone, Copy, PartialEq)]
pub enum Finished {
    Called(CallEnd),
    /// Like `Called`, and its message is now in doubt.
    InDoubt(CallEnd),
    /// It was delivered after a wait for memory, so its duration says nothing about its target.
    DeliveredAfterWait,
    NotCalled,
    /// Its call was ended, because it has to wait for its destination.
    HeldBack,
}

impl Finished {
    /// Returns how the call ended, or `None` if there was no call or it was held back.
    pub(super) fn call_end(self) -> Option<CallEnd> {
        match self {
            Finished::Called(end) | Finished::InDoubt(end) => Some(end),
            Finished::DeliveredAfterWait => Some(CallEnd::Success),
            Finished::NotCalled | Finished::HeldBack => None,
        }
    }

    pub(super) fn ending(self) -> Ending {
        match self {
            Finished::Called(CallEnd::Success) | Finished::DeliveredAfterWait => Ending::Delivered,
            Finished::InDoubt(_) => Ending::InDoubt,
            _ => Ending::Harmless,
        }
    }
}
