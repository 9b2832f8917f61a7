//! The failure policy: how a failed call may affect other messages.
//!
//! When a call fails, the relay has to guess whether the message, the plugin or the target is to
//! blame. Any guess can be wrong, so a wrong guess has to be harmless. The policy therefore slows
//! retries, and first attempts only behind an open circuit breaker. These are its rules, with the
//! code that implements them:
//!
//! 1. The failures of other messages don't delay a first attempt ([`RetryShare`], and
//!    [`EndedAttempt::conclude`] for messages with a key).
//! 2. A call that may have had an effect uses an attempt ([`Health`]). A message that is repeatedly
//!    released without using one backs off.
//! 3. A failure only affects the messages that depend on its cause ([`Dependency`], [`Outages`]).
//! 4. A bad deploy whose calls have no effects dead-letters nothing, while a single poison message
//!    is still dead-lettered ([`Health`]).
//! 5. When a cause has recovered, the messages that failed because of it are retried early
//!    ([`EarlyRetries`]).
//! 6. No message is dead-lettered sooner than its retry policy implies ([`Wait`]).
//! 7. Every waiting message is visible: it is `pending` or `held`, and its history says why.
//! 8. A message that its target would accept isn't delivered much later than by a plain queue.
//! 9. If a target asks us to slow down, we do ([`crate::pacing`]), and a throttled call uses no
//!    attempt.
//! 10. A target whose first attempts time out gets fewer concurrent calls ([`crate::concurrency`]).
//! 11. A slow destination doesn't take the slots of the others.
//! 12. A destination is only slowed if there is evidence that it is overloaded.
//! 13. First attempts for one server start in about the order in which they became due.
//! 14. A target that is distant, slow or fully used has failed nothing. Waiting inside the relay
//!     uses no attempt and no timeout, isn't listed as a failure, and counts toward the age.
//! 15. The messages of a batch that fails or is throttled return together.
//! 16. A relay keeps its results while the database is unavailable. Meanwhile it starts no calls
//!     for that outbox, and afterwards it saves before it claims.
//!
//! With `retry.at_most_once`, [`crate::doubt_pauses`] overrides rules 1 and 5.

mod conclude;
mod dead_letter;
mod dependency;
mod early_retries;
mod health;
mod off_schedule;
mod outages;
mod previous;
mod retry_share;
mod streak;
mod wait;

pub use conclude::{Conclusion, EndedAttempt};
pub use dead_letter::{dead_letter_event, is_dead_letter_event};
pub use dependency::{Contacts, Dependency};
pub use early_retries::{DelayedMessage, EarlyRetries, Position};
pub use health::{Admission, Fault, Health};
pub use off_schedule::{HELD_BACK, HOLD_MAX};
pub use outages::{Outage, Outages};
pub use previous::{Carryover, Previous};
pub use retry_share::SlotUse;
pub use retry_share::{Pick, RetryShare, retry_slots};
pub use streak::Streak;
pub use wait::{LastAttempt, Wait};

/// Returns an instant for a test to start from.
#[cfg(test)]
pub(crate) fn test_start() -> std::time::Instant {
    std::time::Instant::now()
}
