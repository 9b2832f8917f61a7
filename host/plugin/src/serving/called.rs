//! The result of calling a plugin version with one message.

use outboxd_base::handler::Handled;
use outboxd_core::Outcome;
use outboxd_core::failure::CallDetails;

use crate::runtime::Evidence;

pub(super) struct Called {
    pub(super) handled: Handled,
    /// What this call alone shows about the version.
    pub(super) evidence: Evidence,
    pub(super) details: CallDetails,
}

impl Called {
    /// Wraps an outcome that the host has decided by itself.
    pub(super) fn without_call(outcome: Outcome) -> Called {
        Called { handled: Handled::new(outcome), evidence: Evidence::None, details: CallDetails::default() }
    }
}
