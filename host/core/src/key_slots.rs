//! Assigns a key's slots to its messages, in topics that are ordered or limited by key. A message
//! needs one of its key's slots to be claimed. The schema and some names call a slot a
//! "turn". The messages that have a slot are the key's *occupants*.
//!
//! - An *ordered* key has one slot. The head of its queue holds that slot until the message is
//!   finished. A message that waits for a retry keeps it, and so does a blocking dead letter.
//! - A *limited* key has `per_key` slots. Each is freed when an attempt ends.
//!
//! In `<table>_keys`, an ordered key stores its head in `head`, and `turns` is empty. A limited key
//! stores the messages that have its slots in `turns`, and uses `head` only as a mark (see
//! [`Key::head`]).
//!
//! After [`KEY_FAILURES_MAX`] target failures in a row, the key's *circuit breaker* is open. The
//! key then has only one slot, for a *probe*: a message that tests whether the target is back.

use crate::failure::{Pick, RetryShare};
use crate::{KEY_FAILURES_MAX, Order, State};

/// A key's row, with the messages that are relevant to it.
#[derive(Clone, Debug)]
pub struct Key<Id> {
    pub order: Order,
    /// In an ordered topic, the message that has the slot. In a limited topic, it names a message
    /// that has a slot, or else the first one that waits for a retry. `None` marks an unpaused key
    /// as free, so that relays look for messages to give its slots to.
    pub head: Option<Id>,
    /// The messages that have a slot, in a limited topic.
    pub turns: Vec<Id>,
    /// Whether the key is paused.
    pub rests: bool,
    /// The consecutive failures of its target.
    pub failures: u32,
    /// In publish order: every message that has a slot or is due, and the first few that wait.
    pub messages: Vec<KeyMessage<Id>>,
}

#[derive(Clone, Debug)]
pub struct KeyMessage<Id> {
    pub id: Id,
    pub state: State,
    /// Whether the message is due, or its lease has expired.
    pub is_due: bool,
}

/// A key's next state, as [`Key::arrange`] has decided it. `head` and `turns` are as in [`Key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arranged<Id> {
    pub head: Option<Id>,
    pub turns: Vec<Id>,
    /// The messages that get a slot.
    pub given: Vec<Id>,
    /// The messages that become `held`.
    pub held: Vec<Id>,
    /// The key has no waiting or running message, so its row can be deleted.
    pub is_over: bool,
}

impl<Id: Clone + PartialEq> Key<Id> {
    /// Gives free slots to the oldest waiting messages, and makes the other due messages `held`. If
    /// `holds_all` is false, those stay due instead, as long as a slot is in use and the key is not
    /// paused. A busy relay prefers that, because holding a message costs two writes.
    pub fn arrange(&self, holds_all: bool) -> Arranged<Id> {
        self.arrange_with(holds_all, &[], Pick::OLDEST)
    }

    /// Like [`Key::arrange`], but limits the slots that the messages in `retries` get, so that they
    /// cannot keep a limited key's first attempts waiting. `pick` says what the relay is claiming:
    /// any due messages, or only first attempts.
    pub fn arrange_with(&self, holds_all: bool, retries: &[Id], pick: Pick) -> Arranged<Id> {
        let is_ordered = matches!(self.order, Order::ByKey { .. });
        let is_paused = self.rests;

        // Find the messages that keep their slot, and how many slots that leaves free.
        let mut occupants = if is_ordered {
            self.head.iter().cloned().collect()
        } else {
            self.remaining_occupants()
        };
        let is_blocked = !is_ordered && occupants.is_empty() && self.has_dead_head();
        // A claim of first attempts may take a slot from a retry, which then has to become `held`.
        let may_displace = holds_all && !is_ordered && pick == Pick::FirstAttempts;
        if may_displace && let Some(displaced) = self.retry_to_displace(&occupants, retries) {
            occupants.retain(|id| *id != displaced);
        }
        let free = if is_paused || is_blocked {
            0
        } else {
            self.slots_max().saturating_sub(occupants.len())
        };

        // Give the free slots to waiting messages.
        let wants_slot = |message: &&KeyMessage<Id>| match message.state {
            State::Held => true,
            // In an ordered key, a message takes its place in the order even before it is due.
            State::Pending => is_ordered || message.is_due,
            // Its lease has expired.
            State::Processing => message.is_due,
            State::Delivered | State::Dead => false,
        };
        let waiting = self
            .messages
            .iter()
            .filter(wants_slot)
            .filter(|message| !occupants.contains(&message.id));
        let waiting = waiting.map(|message| message.id.clone());
        let given = if is_ordered {
            waiting.take(free).collect()
        } else {
            self.choose_for_free_slots(waiting, free, &occupants, retries, pick)
        };
        occupants.extend_from_slice(&given);

        // Hold the due messages that have no slot.
        let lacks_slot = |message: &&KeyMessage<Id>| {
            message.is_due && is_pending_or_processing(message) && !occupants.contains(&message.id)
        };
        let should_hold = holds_all || is_paused || occupants.is_empty();
        let held = if should_hold {
            self.messages.iter().filter(lacks_slot).map(|message| message.id.clone()).collect()
        } else {
            Vec::new()
        };

        let head = if is_ordered {
            // An ordered key stores its only occupant in `head`, which leaves `turns` empty.
            occupants.pop()
        } else if is_blocked {
            self.head.clone()
        } else if is_paused {
            // With no head, a relay revisits the key when its pause ends.
            None
        } else {
            self.head_of_limited_key(&occupants)
        };
        let is_unfinished = |message: &KeyMessage<Id>| {
            is_pending_or_processing(message) || message.state == State::Held
        };
        let is_over = head.is_none() && !is_paused && !self.messages.iter().any(is_unfinished);
        Arranged { head, turns: occupants, given, held, is_over }
    }

    /// Returns a retry that has a slot but hasn't started, and should give the slot to a waiting
    /// first attempt. That is only the case if all slots are taken, and retries have more than half
    /// of them.
    fn retry_to_displace(&self, occupants: &[Id], retries: &[Id]) -> Option<Id> {
        let is_ready = |message: &KeyMessage<Id>| message.state == State::Pending && message.is_due;
        let is_waiting_first_attempt = |message: &KeyMessage<Id>| {
            let is_waiting = is_ready(message) || message.state == State::Held;
            is_waiting && !retries.contains(&message.id) && !occupants.contains(&message.id)
        };
        let mut retries_with_slot = occupants.iter().filter(|id| retries.contains(id));
        let is_crowded = occupants.len() >= self.slots_max()
            && retries_with_slot.clone().count() > self.slots_max() / 2;
        if !is_crowded || !self.messages.iter().any(is_waiting_first_attempt) {
            return None;
        }
        retries_with_slot.rfind(|id| self.message(id).is_some_and(is_ready)).cloned()
    }

    /// Picks the messages for a limited key's free slots, oldest first.
    ///
    /// Retries get at most three quarters of the slots, or half while first attempts are waiting.
    /// If the number of slots is odd, retries get the extra one only if `pick` favors them and the
    /// key has no failures. While the circuit breaker is open, the probe is the newest first
    /// attempt, since the older messages may be what the target fails on.
    fn choose_for_free_slots(
        &self,
        waiting: impl Iterator<Item = Id>,
        free: usize,
        occupants: &[Id],
        retries: &[Id],
        pick: Pick,
    ) -> Vec<Id> {
        // Number the messages, so that their order can be restored below.
        let (mut waiting_retries, mut first_attempts): (Vec<_>, Vec<_>) =
            waiting.enumerate().partition(|(_, id)| retries.contains(id));
        if self.failures >= KEY_FAILURES_MAX {
            first_attempts.reverse();
        }
        first_attempts.truncate(free);
        let running_retries = occupants.iter().filter(|id| retries.contains(id)).count();
        let retries_get_odd_slot = pick == Pick::OLDEST && self.failures == 0;
        // `RetryShare` is written for a plugin's claims, so treat the key's slots as one claim. It
        // gives the odd slot to retries if `round` is odd.
        let already_claimed = 0;
        let round = usize::from(retries_get_odd_slot);
        let share = RetryShare::of(already_claimed, running_retries, self.slots_max(), round);
        // Retries may always fill up to half of the slots (`contended`). They may fill up to three
        // quarters (`spare`) only with slots that first attempts leave free.
        let left_by_first_attempts = free - first_attempts.len();
        let uncontended = share.spare.min(left_by_first_attempts);
        waiting_retries.truncate(share.contended.max(uncontended));

        let mut candidates = first_attempts;
        candidates.extend(waiting_retries);
        candidates.sort_unstable_by_key(|(index, _)| *index);
        candidates.into_iter().take(free).map(|(_, id)| id).collect()
    }

    /// Returns the messages that keep their slot of a limited key. If the key is paused, messages
    /// that haven't started lose theirs. If its circuit breaker is open, they do too, except for
    /// the head, which is the probe.
    fn remaining_occupants(&self) -> Vec<Id> {
        let may_start = |id: &Id| {
            !self.rests && (self.failures < KEY_FAILURES_MAX || self.head.as_ref() == Some(id))
        };
        let keeps_slot = |id: &&Id| {
            let Some(message) = self.message(id) else { return false };
            let waits_to_start = message.is_due;
            is_pending_or_processing(message) && (!waits_to_start || may_start(id))
        };
        self.turns.iter().filter(keeps_slot).cloned().collect()
    }

    /// Returns the key's number of slots, which is one while its circuit breaker is open.
    fn slots_max(&self) -> usize {
        match self.order {
            Order::Limited { per_key } if self.failures < KEY_FAILURES_MAX => {
                per_key.max(1) as usize
            }
            _ => 1,
        }
    }

    /// Returns whether the head became a dead letter while the topic was ordered. It blocks the key
    /// until an operator acts.
    fn has_dead_head(&self) -> bool {
        self.head
            .as_ref()
            .and_then(|head| self.message(head))
            .is_some_and(|head| head.state == State::Dead)
    }

    /// Returns the `head` to store for a limited key: the current head if it still has a slot, or
    /// else another message that has one, or else the first pending message.
    fn head_of_limited_key(&self, occupants: &[Id]) -> Option<Id> {
        let current = self.head.clone().filter(|head| occupants.contains(head));
        let first_pending = || {
            self.messages
                .iter()
                .find(|message| message.state == State::Pending)
                .map(|message| message.id.clone())
        };
        current.or_else(|| occupants.first().cloned()).or_else(first_pending)
    }

    fn message(&self, id: &Id) -> Option<&KeyMessage<Id>> {
        self.messages.iter().find(|message| message.id == *id)
    }
}

fn is_pending_or_processing<Id>(message: &KeyMessage<Id>) -> bool {
    matches!(message.state, State::Pending | State::Processing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OnDead;

    const ORDERED: Order = Order::ByKey { on_dead: OnDead::Block };
    const TWO: Order = Order::Limited { per_key: 2 };

    /// A key of messages 1, 2, 3, … in these states, all due.
    fn key(order: Order, states: &[State]) -> Key<u32> {
        let messages = (1..)
            .zip(states)
            .map(|(id, state)| KeyMessage { id, state: *state, is_due: true })
            .collect();
        Key { order, head: None, turns: Vec::new(), rests: false, failures: 0, messages }
    }

    fn running(mut key: Key<u32>, ids: &[u32]) -> Key<u32> {
        for message in key.messages.iter_mut().filter(|message| ids.contains(&message.id)) {
            message.state = State::Processing;
            message.is_due = false;
        }
        key
    }

    #[test]
    fn an_ordered_key_has_one_slot_and_a_limited_key_has_per_key() {
        let waiting = [State::Pending; 3];

        let ordered = key(ORDERED, &waiting).arrange(true);
        let limited = key(TWO, &waiting).arrange(true);

        assert_eq!((ordered.head, ordered.turns, ordered.held), (Some(1), vec![], vec![2, 3]));
        assert_eq!((limited.head, limited.turns, limited.held), (Some(1), vec![1, 2], vec![3]));
    }

    #[test]
    fn messages_without_a_slot_stay_due_unless_holds_all_is_set() {
        let key = Key { head: Some(1), ..running(key(ORDERED, &[State::Pending; 2]), &[1]) };

        assert_eq!((key.arrange(false).held, key.arrange(true).held), (vec![], vec![2]));
    }

    #[test]
    fn a_message_that_waits_for_a_retry_only_keeps_its_slot_if_the_key_is_ordered() {
        let mut ordered = key(ORDERED, &[State::Pending, State::Held]);
        ordered.messages[0].is_due = false;
        let limited = Key { order: Order::Limited { per_key: 1 }, ..ordered.clone() };

        assert_eq!((ordered.arrange(true).given, limited.arrange(true).given), (vec![1], vec![2]));
    }

    #[test]
    fn a_dead_letter_blocks_an_ordered_key_even_after_the_topic_becomes_limited() {
        for order in [ORDERED, TWO] {
            let blocked = Key { head: Some(1), ..key(order, &[State::Dead, State::Held]) };

            let arranged = blocked.arrange(true);

            assert_eq!(
                (arranged.head, arranged.given, arranged.is_over),
                (Some(1), vec![], false),
                "{order:?}"
            );
        }
    }

    #[test]
    fn a_paused_key_assigns_no_slots_and_frees_the_unused_ones() {
        let key =
            Key { turns: vec![1, 2], rests: true, ..running(key(TWO, &[State::Pending; 3]), &[1]) };

        let arranged = key.arrange(false);

        assert_eq!((arranged.head, arranged.turns, arranged.held), (None, vec![1], vec![2, 3]));
    }

    #[test]
    fn retries_get_half_of_a_keys_slots_while_first_attempts_wait() {
        let key = key(Order::Limited { per_key: 4 }, &[State::Held; 7]);

        assert_eq!(key.arrange_with(true, &[1, 2, 3, 4], Pick::OLDEST).given, [1, 2, 5, 6]);
        assert_eq!(key.arrange_with(true, &[1, 2, 3, 4, 5, 6], Pick::OLDEST).given, [1, 2, 3, 7]);
        assert_eq!(key.arrange_with(true, &[1, 2, 3, 4, 5, 6, 7], Pick::OLDEST).given, [1, 2, 3]);
        assert_eq!(key.arrange_with(true, &[6, 7], Pick::OLDEST).given, [1, 2, 3, 4]);
    }

    #[test]
    fn a_single_slot_goes_to_either_kind_but_to_a_first_attempt_after_a_failure() {
        let key =
            |failures| Key { failures, ..key(Order::Limited { per_key: 1 }, &[State::Held; 2]) };
        let given = |failures, favors_retries| {
            key(failures).arrange_with(true, &[1], Pick::Any { favors_retries }).given
        };

        assert_eq!([given(0, true), given(0, false), given(1, true)], [[1], [2], [2]]);
    }

    #[test]
    fn a_retry_that_cannot_start_leaves_its_slot_to_a_first_attempt() {
        let key = Key { turns: vec![1, 2], ..running(key(TWO, &[State::Pending; 3]), &[2]) };

        let arranged = key.arrange_with(true, &[1, 2], Pick::FirstAttempts);

        assert_eq!((arranged.turns, arranged.held), (vec![2, 3], vec![1]));
        assert_eq!(key.arrange_with(true, &[1, 2], Pick::OLDEST).turns, [1, 2]);
        assert_eq!(key.arrange_with(true, &[1], Pick::FirstAttempts).turns, [1, 2]);
    }

    #[test]
    fn a_probe_is_the_newest_first_attempt_unless_the_key_is_ordered() {
        let failing = |order| Key { failures: KEY_FAILURES_MAX, ..key(order, &[State::Held; 4]) };

        assert_eq!(failing(TWO).arrange_with(true, &[1, 4], Pick::OLDEST).given, [3]);
        assert_eq!(failing(TWO).arrange_with(true, &[1, 2, 3, 4], Pick::OLDEST).given, [1]);
        assert_eq!(failing(ORDERED).arrange_with(true, &[1, 4], Pick::OLDEST).given, [1]);
    }

    #[test]
    fn a_keys_row_can_be_deleted_when_it_has_no_unfinished_messages_and_is_not_paused() {
        let over = key(ORDERED, &[State::Delivered]);

        assert!(over.arrange(true).is_over);
        assert!(!Key { rests: true, ..over }.arrange(true).is_over);
    }
}
