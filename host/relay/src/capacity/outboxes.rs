//! How the outboxes of one relay share one plugin: whose queued message runs next, and who may claim next.
//!
//! Outboxes that get no slot wait in line, and only the next one is woken. One that runs a statement keeps its place
//! but can be passed. Backlogs prefetch in turns, since small shares for all would make every claim and settle small.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use super::message::{OutboxId, Queued};

pub struct Outboxes<M> {
    accounts: BTreeMap<OutboxId, OutboxAccount>,
    /// The outboxes with queued messages, in the order in which they are served.
    queues: VecDeque<Queue<M>>,
    /// The outboxes that have due messages and got no slot, in the order of their arrival.
    line: Vec<Place>,
    /// The sum of all accounts.
    pub total: OutboxAccount,
}

/// One outbox's messages of one plugin.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutboxAccount {
    pub running: usize,
    pub running_retries: usize,
    pub queued: usize,
    pub queued_retries: usize,
    /// The slots that are set aside for a claim in flight.
    pub reserved: usize,
    /// The number of messages that its latest claim returned.
    pub last_claim: usize,
    /// When a claim last found fewer messages than there was room for, unless due messages were refused since.
    pub drained_at: Option<Instant>,
}

struct Queue<M> {
    outbox: OutboxId,
    messages: VecDeque<Queued<M>>,
    /// How many may run before the next outbox's turn.
    turn: usize,
}

struct Place {
    outbox: OutboxId,
    /// False while the outbox runs a statement, which may hang.
    is_ready: bool,
}

impl OutboxAccount {
    pub fn claimed(self) -> usize {
        self.running + self.queued
    }
}

impl<M> Outboxes<M> {
    pub fn new() -> Self {
        Outboxes {
            accounts: BTreeMap::new(),
            queues: VecDeque::new(),
            line: Vec::new(),
            total: OutboxAccount::default(),
        }
    }

    pub fn of(&self, outbox: OutboxId) -> OutboxAccount {
        self.accounts.get(&outbox).copied().unwrap_or_default()
    }

    /// Changes an outbox's account and the total alike.
    pub fn change(&mut self, outbox: OutboxId, change: impl Fn(&mut OutboxAccount)) {
        change(self.accounts.entry(outbox).or_default());
        change(&mut self.total);
    }

    /// Forgets an outbox that has stopped, if it has no message left.
    pub fn leave(&mut self, outbox: OutboxId) {
        if self.of(outbox).claimed() == 0 {
            self.accounts.remove(&outbox);
        }
    }

    /// Queues a message in place of a reserved slot. If its outbox had none queued, the first `head_start` run before the
    /// other outboxes', so that a quiet outbox doesn't wait behind a backlog.
    pub fn push(&mut self, queued: Queued<M>, head_start: usize) {
        let outbox = queued.facts.outbox;
        let reserved = self.of(outbox).reserved.min(1);
        self.change(outbox, |account| {
            account.reserved -= reserved;
            account.last_claim += 1;
            account.queued += 1;
            account.queued_retries += usize::from(queued.facts.is_retry);
        });
        match self.queues.iter_mut().find(|queue| queue.outbox == outbox) {
            Some(queue) => queue.messages.push_back(queued),
            None => self.queues.push_front(Queue { outbox, messages: [queued].into(), turn: head_start }),
        }
    }

    /// Takes the next message to run. An outbox's turn lasts for the messages that it had queued when its last turn
    /// ended, because results that come together are written in one statement.
    pub fn pop(&mut self, may_retry: bool) -> Option<Queued<M>> {
        let (index, place) = self.queues.iter().enumerate().find_map(|(index, queue)| {
            Some((index, queue.messages.iter().position(|queued| may_retry || !queued.facts.is_retry)?))
        })?;
        let mut queue = self.queues.remove(index)?;
        let queued = queue.messages.remove(place)?;
        match queue.messages.len() {
            0 => {}
            _ if queue.turn > 1 => self.queues.push_front(Queue { turn: queue.turn - 1, ..queue }),
            turn => self.queues.push_back(Queue { turn, ..queue }),
        }
        self.count_removal(&queued);
        Some(queued)
    }

    /// Removes each outbox's oldest messages for as long as they match.
    pub fn remove(&mut self, matches: impl Fn(&Queued<M>) -> bool) -> Vec<Queued<M>> {
        let mut removed = Vec::new();
        self.queues.retain_mut(|queue| {
            removed.extend(std::iter::from_fn(|| queue.messages.pop_front_if(|queued| matches(queued))));
            !queue.messages.is_empty()
        });
        removed.iter().for_each(|queued| self.count_removal(queued));
        removed
    }

    fn count_removal(&mut self, queued: &Queued<M>) {
        self.change(queued.facts.outbox, |account| {
            account.queued -= 1;
            account.queued_retries -= usize::from(queued.facts.is_retry);
        });
    }

    pub fn oldest_queued_at(&self) -> Option<Instant> {
        self.queues.iter().filter_map(|queue| Some(queue.messages.front()?.since)).min()
    }

    /// Puts the outbox in line, ready or not, or with `None` removes it. Returns whether it has stopped being ready.
    pub fn line_up(&mut self, outbox: OutboxId, is_ready: Option<bool>) -> bool {
        let at = self.line.iter().position(|place| place.outbox == outbox);
        let was_ready = at.is_some_and(|at| self.line[at].is_ready);
        match (at, is_ready) {
            (Some(at), Some(is_ready)) => self.line[at].is_ready = is_ready,
            (Some(at), None) => {
                self.line.remove(at);
            }
            (None, Some(is_ready)) => self.line.push(Place { outbox, is_ready }),
            (None, None) => {}
        }
        was_ready && is_ready != Some(true)
    }

    pub fn others_in_line(&self, outbox: OutboxId) -> usize {
        self.line.iter().filter(|place| place.outbox != outbox).count()
    }

    /// Returns the ready outbox that has the fewest messages, and among those the first in line. Counting messages
    /// instead of turns keeps an outbox with slow calls from collecting all the slots.
    pub fn next_to_claim(&self, asking: Option<OutboxId>) -> Option<OutboxId> {
        let ready = self.line.iter().filter(|place| place.is_ready || Some(place.outbox) == asking);
        let mut next: Option<(usize, OutboxId)> = None;
        for outbox in ready.map(|place| place.outbox).chain(asking) {
            match self.of(outbox).claimed() {
                0 => return Some(outbox),
                claimed if next.is_none_or(|(fewest, _)| claimed < fewest) => next = Some((claimed, outbox)),
                _ => {}
            }
        }
        next.map(|(_, outbox)| outbox)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::Facts;

    #[test]
    fn a_quiet_outbox_passes_a_backlog_and_backlogs_take_turns() {
        let mut outboxes = Outboxes::new();
        for message in (0..5).chain(10..15).chain([20]) {
            outboxes.push(
                Queued { since: Instant::now(), facts: Facts { outbox: message / 10, ..Facts::default() }, message },
                2,
            );
        }

        let order = Vec::from_iter(std::iter::from_fn(|| outboxes.pop(true)).map(|queued| queued.message));

        assert_eq!(order, [20, 10, 11, 0, 1, 12, 13, 14, 2, 3, 4]);
        assert_eq!(outboxes.total.queued, 0);
    }

    #[test]
    fn the_outbox_with_the_fewest_messages_claims_next_unless_it_is_in_a_statement() {
        let mut outboxes = Outboxes::<()>::new();
        for (outbox, running) in [(0, 3), (1, 1), (2, 1)] {
            outboxes.change(outbox, |account| account.running += running);
            outboxes.line_up(outbox, Some(true));
        }
        assert_eq!([None, Some(2), Some(3)].map(|asking| outboxes.next_to_claim(asking)), [1, 1, 3].map(Some));

        assert!(outboxes.line_up(1, Some(false)));

        assert_eq!([None, Some(1)].map(|asking| outboxes.next_to_claim(asking)), [2, 1].map(Some));
    }
}
