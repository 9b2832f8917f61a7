//! The result of calling a plugin version with one message.

use outboxd_base::plugins::pacing::Paced;
use outboxd_base::plugins::{CallResult, Handled};
use outboxd_core::failure::HELD_BACK;
use outboxd_core::{Blame, Outcome, Reason};

use crate::runtime::Evidence;

pub(super) struct Called {
    pub(super) result: CallResult,
    /// What this call alone shows about the version.
    pub(super) evidence: Evidence,
}

impl Called {
    /// Wraps an outcome that the host has decided by itself.
    pub(super) fn without_call(outcome: Outcome) -> Called {
        Called { result: Handled::new(outcome).into(), evidence: Evidence::None }
    }

    /// A call that the host has ended before its first request.
    pub(super) fn held_back(paced: Paced) -> Called {
        let outcome = Outcome::Fault { reason: Reason::Overload, error: HELD_BACK.into(), blame: Blame::Host };
        Called { result: CallResult { paced, ..Handled::new(outcome).into() }, evidence: Evidence::None }
    }
}
