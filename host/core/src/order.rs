//! Per-key ordering and concurrency: which results let a key's next message start.

use std::time::Duration;

use crate::{Reason, Transition};

/// How messages with the same topic and key are ordered or limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// Concurrently, in any order.
    #[default]
    None,
    /// One at a time across all relays, in publish order. Messages without a key are unordered.
    ByKey { on_dead: OnDead },
    /// At most `per_key` at a time across all relays, in any order. Messages without a key are not
    /// limited.
    Limited { per_key: u32 },
}

/// The effect of a dead letter on its key in an ordered topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDead {
    /// The key's later messages wait until an operator redrives or skips it.
    #[default]
    Block,
    /// The key continues with its next message.
    Skip,
}

impl Order {
    /// Adjusts a transition for a key that is paused for the time `pause`. If the message keeps its
    /// key's slot, its delay is extended to the end of the pause. If it gives up the slot, nothing
    /// changes: it is held when it becomes due, like any other message of the key.
    pub fn after_rest(self, transition: Transition, pause: Duration) -> Transition {
        if self.frees_key(&transition) { transition } else { transition.after_rest(pause) }
    }

    /// Returns whether this transition lets the key's next message start.
    ///
    /// In an ordered topic, a message that waits for a retry blocks its key. With
    /// [`OnDead::Block`], so does a dead letter, with two exceptions:
    ///
    /// - It expired. Its producer has declared that it may be missed.
    /// - Its endpoint is missing, is disabled or no longer receives it. Otherwise enabling the
    ///   endpoint would not resume delivery.
    ///
    /// In a limited topic, a message also gives up its slot while it waits for a retry. In an
    /// unordered topic, every finished message frees its key, since it may date from when the
    /// topic was ordered.
    pub fn frees_key(self, transition: &Transition) -> bool {
        let on_dead = match self {
            Order::None | Order::Limited { .. } => OnDead::Skip,
            Order::ByKey { on_dead } => on_dead,
        };
        match transition {
            Transition::Delivered => true,
            Transition::Pending { .. } => matches!(self, Order::Limited { .. }),
            Transition::Released { .. } => false,
            Transition::Dead {
                reason:
                    Reason::Expired | Reason::NoEndpoint | Reason::EndpointDisabled | Reason::Discarded,
                ..
            } => true,
            Transition::Dead { .. } => on_dead == OnDead::Skip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: Order = Order::ByKey { on_dead: OnDead::Block };
    const SKIP: Order = Order::ByKey { on_dead: OnDead::Skip };

    fn dead(reason: Reason) -> Transition {
        Transition::Dead { reason, error: "no".into() }
    }

    #[test]
    fn a_delivered_message_frees_its_key_and_a_retried_or_released_one_keeps_it() {
        let after = Duration::ZERO;
        let reason = Reason::Retry;
        let retry = Transition::Pending { after, reason, error: "later".into() };
        let released = Transition::Released { after, reason, error: "stop".into() };
        for order in [BLOCK, SKIP] {
            assert!(order.frees_key(&Transition::Delivered));
            assert!(!order.frees_key(&retry) && !order.frees_key(&released));
        }
    }

    #[test]
    fn a_blocking_dead_letter_keeps_its_key_unless_it_expired() {
        assert!(!BLOCK.frees_key(&dead(Reason::Cancelled)));
        assert!(BLOCK.frees_key(&dead(Reason::Expired)));
        assert!(SKIP.frees_key(&dead(Reason::Cancelled)));
    }

    #[test]
    fn in_a_limited_topic_a_retry_frees_its_slot_and_a_released_message_keeps_it() {
        let limited = Order::Limited { per_key: 2 };
        let after = Duration::ZERO;
        let reason = Reason::Retry;
        let retry = Transition::Pending { after, reason, error: "later".into() };
        let released = Transition::Released { after, reason, error: "stop".into() };

        assert!(limited.frees_key(&retry) && !limited.frees_key(&released));
        assert!(
            limited.frees_key(&Transition::Delivered)
                && limited.frees_key(&dead(Reason::Cancelled))
        );
    }

    #[test]
    fn a_keys_pause_only_delays_a_message_that_keeps_its_slot() {
        let short = Duration::from_secs(1);
        let long = Duration::from_secs(60);
        let retry =
            |after| Transition::Pending { after, reason: Reason::Retry, error: "later".into() };

        assert_eq!(BLOCK.after_rest(retry(short), long), retry(long));
        assert_eq!(Order::Limited { per_key: 1 }.after_rest(retry(short), long), retry(short));
    }

    #[test]
    fn without_ordering_every_finished_message_frees_its_key() {
        assert!(Order::None.frees_key(&Transition::Delivered));
        assert!(Order::None.frees_key(&dead(Reason::Cancelled)));
    }
}
