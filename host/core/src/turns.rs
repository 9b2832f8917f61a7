//! Assigns a key's slots to its messages, in topics that are ordered or limited by key. The schema and the public names
//! call a slot a "turn".
//!
//! An ordered key has one slot, held by the head of its queue until that message is finished. A message that waits for
//! a retry keeps it, and so does a blocking dead letter. A limited key has `per_key` slots, and each is freed when an
//! attempt ends.
//!
//! In `<table>_keys`, an ordered key stores its head in `head`, with `turns` empty. A limited key stores its slots in
//! `turns`, and `head` marks that none is free. Released relays read and write the same format.

use crate::failure::{Pick, RetryShare};
use crate::{KEY_FAILURES_MAX, Order, State};

/// A stored key, with the messages that are relevant to it.
#[derive(Clone, Debug)]
pub struct Key<Id> {
    pub order: Order,
    /// In an ordered topic, the message that has the slot. In a limited topic, it is set when no slot is free, and
    /// names a message that has one or the first that waits for a retry.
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
    /// Whether it is due, or its lease has expired.
    pub is_due: bool,
}

/// A key's next state.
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
    /// Gives free slots to the oldest waiting messages, and holds the other due ones. While a slot is in use, those
    /// stay due unless `holds_all` is set.
    pub fn arrange(&self, holds_all: bool) -> Arranged<Id> {
        self.arrange_with(holds_all, &[], Pick::OLDEST)
    }

    /// Like [`Key::arrange`], but the messages in `retries` cannot keep a limited key's first attempts waiting.
    pub fn arrange_with(&self, holds_all: bool, retries: &[Id], pick: Pick) -> Arranged<Id> {
        let is_ordered = matches!(self.order, Order::ByKey { .. });
        let mut turns = if is_ordered { self.head.iter().cloned().collect() } else { self.live_turns() };
        let is_blocked = !is_ordered && turns.is_empty() && self.has_dead_head();
        let yielded = self.yielded(&turns, retries).filter(|_| holds_all && !is_ordered && pick == Pick::FirstAttempts);
        turns.retain(|id| yielded.as_ref() != Some(id));
        let free = if self.rests || is_blocked { 0 } else { self.turns_max().saturating_sub(turns.len()) };

        let waits = |message: &&KeyMessage<Id>| match message.state {
            State::Held => true,
            State::Pending => is_ordered || message.is_due,
            State::Processing => message.is_due,
            State::Delivered | State::Dead => false,
        };
        let waiting = self.messages.iter().filter(waits).filter(|message| !turns.contains(&message.id));
        let waiting = waiting.map(|message| message.id.clone());
        let given = match is_ordered {
            true => waiting.take(free).collect(),
            false => self.choose(waiting, free, &turns, retries, pick),
        };
        turns.extend_from_slice(&given);

        let lacks_slot = |message: &&KeyMessage<Id>| message.is_due && is_live(message) && !turns.contains(&message.id);
        let holds = holds_all || self.rests || turns.is_empty();
        let held =
            self.messages.iter().filter(lacks_slot).filter(|_| holds).map(|message| message.id.clone()).collect();

        let head = match is_ordered {
            true => turns.pop(),
            false if is_blocked => self.head.clone(),
            // With no head, a relay revisits the key when its pause ends.
            false if self.rests => None,
            false => self.mark(&turns),
        };
        let is_over =
            head.is_none() && !self.rests && !self.messages.iter().any(|one| is_live(one) || one.state == State::Held);
        Arranged { head, turns, given, held, is_over }
    }

    /// Returns a retry that has not used its slot, and has to leave it to a waiting first attempt.
    fn yielded(&self, turns: &[Id], retries: &[Id]) -> Option<Id> {
        let is_due = |one: &KeyMessage<Id>| one.state == State::Pending && one.is_due;
        let is_first = |one: &&KeyMessage<Id>| !retries.contains(&one.id) && !turns.contains(&one.id);
        let first_waits = self.messages.iter().filter(is_first).any(|one| is_due(one) || one.state == State::Held);
        let mut retried = turns.iter().filter(|id| retries.contains(id));
        let is_crowded = turns.len() >= self.turns_max() && retried.clone().count() > self.turns_max() / 2;
        retried.rfind(|id| first_waits && is_crowded && self.message(id).is_some_and(is_due)).cloned()
    }

    /// Picks the messages for a limited key's free slots, oldest first. Retries get at most three quarters of the
    /// slots. While first attempts wait they get half, and never the odd one after a target failure. A probe is the
    /// newest first attempt, since the older messages may be what the target fails on.
    fn choose(
        &self,
        waiting: impl Iterator<Item = Id>,
        free: usize,
        turns: &[Id],
        retries: &[Id],
        pick: Pick,
    ) -> Vec<Id> {
        let (mut again, mut first): (Vec<_>, Vec<_>) = waiting.enumerate().partition(|(_, id)| retries.contains(id));
        if self.failures >= KEY_FAILURES_MAX {
            first.reverse();
        }
        first.truncate(free);
        let running = turns.iter().filter(|id| retries.contains(id)).count();
        let gets_odd_slot = pick == Pick::OLDEST && self.failures == 0;
        let share = RetryShare::of(0, running, self.turns_max(), usize::from(gets_odd_slot));
        again.truncate(share.contended.max(share.spare.min(free - first.len())));
        first.extend(again);
        first.sort_unstable_by_key(|(place, _)| *place);
        first.into_iter().take(free).map(|(_, id)| id).collect()
    }

    /// Returns the slots that stay assigned. A paused key takes back the slots of messages that have not started, and
    /// an open circuit breaker leaves one for a probe.
    fn live_turns(&self) -> Vec<Id> {
        let may_start = |id: &Id| !self.rests && (self.failures < KEY_FAILURES_MAX || self.head.as_ref() == Some(id));
        let lasts = |id: &&Id| self.message(id).is_some_and(|one| is_live(one) && (!one.is_due || may_start(id)));
        self.turns.iter().filter(lasts).cloned().collect()
    }

    fn turns_max(&self) -> usize {
        match self.order {
            Order::Limited { per_key } if self.failures < KEY_FAILURES_MAX => per_key.max(1) as usize,
            _ => 1,
        }
    }

    /// Returns whether the head became a dead letter while the topic was ordered. It blocks the key until an operator
    /// acts.
    fn has_dead_head(&self) -> bool {
        self.head.as_ref().and_then(|head| self.message(head)).is_some_and(|head| head.state == State::Dead)
    }

    fn mark(&self, turns: &[Id]) -> Option<Id> {
        let stays = self.head.clone().filter(|head| turns.contains(head));
        let later = || self.messages.iter().find(|one| one.state == State::Pending).map(|one| one.id.clone());
        stays.or_else(|| turns.first().cloned()).or_else(later)
    }

    fn message(&self, id: &Id) -> Option<&KeyMessage<Id>> {
        self.messages.iter().find(|message| message.id == *id)
    }
}

fn is_live<Id>(message: &KeyMessage<Id>) -> bool {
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
        let messages = (1..).zip(states).map(|(id, state)| KeyMessage { id, state: *state, is_due: true }).collect();
        Key { order, head: None, turns: Vec::new(), rests: false, failures: 0, messages }
    }

    fn running(mut key: Key<u32>, ids: &[u32]) -> Key<u32> {
        for message in key.messages.iter_mut().filter(|message| ids.contains(&message.id)) {
            (message.state, message.is_due) = (State::Processing, false);
        }
        key
    }

    #[test]
    fn an_ordered_key_gives_its_turn_to_the_first_and_a_limited_one_as_many_as_it_has() {
        let waiting = [State::Pending; 3];

        let ordered = key(ORDERED, &waiting).arrange(true);
        let limited = key(TWO, &waiting).arrange(true);

        assert_eq!((ordered.head, ordered.turns, ordered.held), (Some(1), vec![], vec![2, 3]));
        assert_eq!((limited.head, limited.turns, limited.held), (Some(1), vec![1, 2], vec![3]));
    }

    #[test]
    fn what_is_behind_a_turn_stays_due_unless_all_are_held() {
        let key = Key { head: Some(1), ..running(key(ORDERED, &[State::Pending; 2]), &[1]) };

        assert_eq!((key.arrange(false).held, key.arrange(true).held), (vec![], vec![2]));
    }

    #[test]
    fn a_message_that_waits_for_a_retry_keeps_the_turn_of_an_ordered_key_alone() {
        let mut ordered = key(ORDERED, &[State::Pending, State::Held]);
        ordered.messages[0].is_due = false;
        let limited = Key { order: Order::Limited { per_key: 1 }, ..ordered.clone() };

        assert_eq!((ordered.arrange(true).given, limited.arrange(true).given), (vec![1], vec![2]));
    }

    #[test]
    fn a_dead_letter_blocks_an_ordered_key_and_goes_on_doing_so_when_the_topic_becomes_limited() {
        for order in [ORDERED, TWO] {
            let blocked = Key { head: Some(1), ..key(order, &[State::Dead, State::Held]) };

            let arranged = blocked.arrange(true);

            assert_eq!((arranged.head, arranged.given, arranged.is_over), (Some(1), vec![], false), "{order:?}");
        }
    }

    #[test]
    fn a_key_that_rests_gives_no_turn_and_takes_unused_ones_back() {
        let key = Key { turns: vec![1, 2], rests: true, ..running(key(TWO, &[State::Pending; 3]), &[1]) };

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
        let key = |failures| Key { failures, ..key(Order::Limited { per_key: 1 }, &[State::Held; 2]) };
        let given =
            |failures, favors_retries| key(failures).arrange_with(true, &[1], Pick::Any { favors_retries }).given;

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
    fn a_key_is_over_when_nothing_of_it_waits_or_runs_and_it_does_not_rest() {
        let over = key(ORDERED, &[State::Delivered]);

        assert!(over.arrange(true).is_over);
        assert!(!Key { rests: true, ..over }.arrange(true).is_over);
    }
}
