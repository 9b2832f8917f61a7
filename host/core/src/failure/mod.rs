//! The failure policy: what a failed call may do to other messages.
//!
//! Any guess at who is to blame can be wrong, so a wrong guess has to be harmless. The policy therefore slows retries,
//! and never first attempts:
//!
//! 1. Other messages' failures don't hold back a first attempt ([`RetryShare`], [`Ended::conclude`] for keys).
//! 2. A call that may have had an effect uses an attempt ([`Health`]), and repeated releases back off.
//! 3. A failure reaches only as far as its cause ([`Dependency`], [`Outages`]).
//! 4. A bad deploy that has no effects dead-letters nothing, while a lone poison message still dies ([`Health`]).
//! 5. When a cause has recovered, the messages that failed for it are retried ([`Sleepers`]).
//! 6. No message is dead-lettered sooner than its retry policy implies ([`Wait`]).
//! 7. Whatever waits is visible: it is `pending` or `held`, and its history says why.
//! 8. A message that its target would accept isn't notably later than in a plain queue.
//! 9. A target that says "slow down" is obeyed ([`crate::pacing`]), and a throttled call uses no attempt.
//! 10. A target whose first attempts time out gets fewer calls at a time ([`crate::concurrency`]).
//! 11. A slow destination doesn't take the slots of the others.
//! 12. Only evidence about load slows a destination.

mod conclude;
mod dead_letter;
mod dependency;
mod health;
mod off_schedule;
mod outages;
mod previous;
mod share;
mod sleepers;
mod streak;
mod wait;

pub use conclude::{Conclusion, Ended};
pub use dead_letter::{dead_letter_event, is_dead_letter_event};
pub use dependency::{CallDetails, Contacts, Dependency};
pub use health::{Admission, Fault, Health};
#[doc(hidden)]
pub use off_schedule::{HELD_BACK, HOLD_MAX};
pub use outages::{Outage, Outages};
#[doc(hidden)]
pub use previous::{Carryover, Previous};
#[doc(hidden)]
pub use share::SlotUse;
pub use share::{Pick, RetryShare, retry_slots};
pub use sleepers::{Position, Sleeper, Sleepers};
pub use streak::Streak;
pub use wait::{LastAttempt, Past, Wait};

/// A moment for a test to start from.
#[cfg(test)]
pub(crate) fn moment() -> std::time::Instant {
    std::time::Instant::now()
}
