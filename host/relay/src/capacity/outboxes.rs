//! Shares one plugin among the outboxes of a relay. It decides whose queued message starts next,
//! and which outbox may claim next.
//!
//! Each outbox has its own queue of claimed messages. The queue at the front starts several
//! messages in a row, and then moves to the back. A new queue joins at the front.
//!
//! An outbox that has due messages but gets no slot joins the *wait list*. When slots become free,
//! only the next outbox on that list is woken. Outboxes with a backlog therefore make large claims
//! one after another. Dividing the room among them would make every claim and settle small. An
//! outbox that is running a statement keeps its place on the list, but others can pass it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use super::message::{OutboxId, Queued};

pub struct Outboxes<M> {
    accounts: BTreeMap<OutboxId, OutboxAccount>,
    /// The outboxes with queued messages, in the order in which they are served.
    queues: VecDeque<Queue<M>>,
    /// The outboxes that have due messages and got no slot, in the order of their arrival.
    wait_list: Vec<Waiter>,
    /// The sum of all accounts. Its `last_claim_size` and `was_refused` have no meaning.
    pub total: OutboxAccount,
}

/// Counts one outbox's messages for one plugin. `running` and `queued` include the retries.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutboxAccount {
    pub running: usize,
    pub running_retries: usize,
    pub queued: usize,
    pub queued_retries: usize,
    /// The slots that are set aside for a claim in flight.
    pub reserved: usize,
    /// The number of messages that its latest claim returned. The plugin's account resets it when
    /// it reserves slots for the next claim.
    pub last_claim_size: usize,
    /// Whether its due messages got no slot, and it hasn't been woken for one since.
    pub was_refused: bool,
}

struct Queue<M> {
    outbox: OutboxId,
    messages: VecDeque<Queued<M>>,
    /// How many of its messages may start before the next outbox's queue is served.
    starts_left: usize,
}

/// An outbox on the wait list.
struct Waiter {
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
            wait_list: Vec::new(),
            total: OutboxAccount::default(),
        }
    }

    pub fn account(&self, outbox: OutboxId) -> OutboxAccount {
        self.accounts.get(&outbox).copied().unwrap_or_default()
    }

    /// Applies `change` to an outbox's account, and to the total.
    pub fn change(&mut self, outbox: OutboxId, change: impl Fn(&mut OutboxAccount)) {
        change(self.accounts.entry(outbox).or_default());
        change(&mut self.total);
    }

    /// Forgets an outbox that has stopped, if it has no message left.
    pub fn forget(&mut self, outbox: OutboxId) {
        if self.account(outbox).claimed() == 0 {
            self.accounts.remove(&outbox);
        }
    }

    /// Queues a message, and uses up one of its outbox's reserved slots. If the outbox had nothing
    /// queued, its first `head_start` messages start before those of other outboxes, so that a
    /// quiet outbox doesn't wait behind a backlog.
    pub fn push(&mut self, queued: Queued<M>, head_start: usize) {
        let outbox = queued.info.outbox;
        let has_reserved_slot = self.account(outbox).reserved > 0;
        self.change(outbox, |account| {
            account.reserved -= usize::from(has_reserved_slot);
            account.last_claim_size += 1;
            account.queued += 1;
            account.queued_retries += usize::from(queued.info.is_retry);
        });
        match self.queues.iter_mut().find(|queue| queue.outbox == outbox) {
            Some(queue) => queue.messages.push_back(queued),
            None => self.queues.push_front(Queue {
                outbox,
                messages: [queued].into(),
                starts_left: head_start,
            }),
        }
    }

    /// Takes the next message to start, and skips retries unless `may_retry`.
    ///
    /// A queue that moves to the back remembers its length, and may start that many messages in a
    /// row the next time. Their results then arrive together, and are written in one statement.
    pub fn pop(&mut self, may_retry: bool) -> Option<Queued<M>> {
        let may_start = |queued: &Queued<M>| may_retry || !queued.info.is_retry;
        let (queue_index, message_index) =
            self.queues.iter().enumerate().find_map(|(queue_index, queue)| {
                let message_index = queue.messages.iter().position(may_start)?;
                Some((queue_index, message_index))
            })?;
        let mut queue = self.queues.remove(queue_index)?;
        let queued = queue.messages.remove(message_index)?;
        if !queue.messages.is_empty() {
            if queue.starts_left > 1 {
                queue.starts_left -= 1;
                self.queues.push_front(queue);
            } else {
                queue.starts_left = queue.messages.len();
                self.queues.push_back(queue);
            }
        }
        self.count_removal(&queued);
        Some(queued)
    }

    /// Removes each outbox's oldest messages for as long as they match.
    pub fn remove_while(&mut self, matches: impl Fn(&Queued<M>) -> bool) -> Vec<Queued<M>> {
        let mut removed = Vec::new();
        self.queues.retain_mut(|queue| {
            while let Some(queued) = queue.messages.pop_front_if(|queued| matches(queued)) {
                removed.push(queued);
            }
            !queue.messages.is_empty()
        });
        removed.iter().for_each(|queued| self.count_removal(queued));
        removed
    }

    fn count_removal(&mut self, queued: &Queued<M>) {
        self.change(queued.info.outbox, |account| {
            account.queued -= 1;
            account.queued_retries -= usize::from(queued.info.is_retry);
        });
    }

    pub fn oldest_queued_at(&self) -> Option<Instant> {
        self.queues.iter().filter_map(|queue| Some(queue.messages.front()?.since)).min()
    }

    /// Updates the outbox's entry on the wait list. `Some(true)` means that it waits and can claim
    /// at once, `Some(false)` that it waits but is running a statement, and `None` removes it.
    ///
    /// Returns true if the outbox was ready before and no longer is. It may have been the next to
    /// claim, so the caller then has to consider waking another one.
    pub fn update_wait_list(&mut self, outbox: OutboxId, is_ready: Option<bool>) -> bool {
        let index = self.wait_list.iter().position(|waiter| waiter.outbox == outbox);
        let was_ready = index.is_some_and(|index| self.wait_list[index].is_ready);
        match (index, is_ready) {
            (Some(index), Some(is_ready)) => self.wait_list[index].is_ready = is_ready,
            (Some(index), None) => {
                self.wait_list.remove(index);
            }
            (None, Some(is_ready)) => self.wait_list.push(Waiter { outbox, is_ready }),
            (None, None) => {}
        }
        was_ready && is_ready != Some(true)
    }

    pub fn others_waiting(&self, outbox: OutboxId) -> usize {
        self.wait_list.iter().filter(|waiter| waiter.outbox != outbox).count()
    }

    /// Returns the ready outbox that has the fewest claimed messages. If several do, it is the
    /// first on the wait list.
    ///
    /// An outbox that wants to claim now passes itself as `asking`, to learn whether it is next. It
    /// then competes even if it isn't marked as ready. If it isn't on the list, it loses a tie.
    ///
    /// Counting messages instead of claims keeps an outbox with slow calls from collecting all the
    /// slots.
    pub fn next_to_claim(&self, asking: Option<OutboxId>) -> Option<OutboxId> {
        let ready =
            self.wait_list.iter().filter(|waiter| waiter.is_ready || Some(waiter.outbox) == asking);
        let mut next: Option<(usize, OutboxId)> = None;
        for outbox in ready.map(|waiter| waiter.outbox).chain(asking) {
            let claimed = self.account(outbox).claimed();
            if claimed == 0 {
                return Some(outbox);
            }
            if next.is_none_or(|(fewest, _)| claimed < fewest) {
                next = Some((claimed, outbox));
            }
        }
        next.map(|(_, outbox)| outbox)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::MessageInfo;

    #[test]
    fn a_quiet_outbox_goes_before_a_backlog_and_backlogs_alternate() {
        let mut outboxes = Outboxes::new();
        // A message's tens digit is its outbox. Outboxes 0 and 1 have a backlog, and 2 is quiet.
        let head_start = 2;
        for message in (0..5).chain(10..15).chain([20]) {
            outboxes.push(
                Queued {
                    since: Instant::now(),
                    info: MessageInfo { outbox: message / 10, ..MessageInfo::default() },
                    message,
                },
                head_start,
            );
        }

        let order =
            Vec::from_iter(std::iter::from_fn(|| outboxes.pop(true)).map(|queued| queued.message));

        // Each outbox uses its head start, the newest first. Then each backlog starts its other
        // three.
        assert_eq!(order, [20, 10, 11, 0, 1, 12, 13, 14, 2, 3, 4]);
        assert_eq!(outboxes.total.queued, 0);
    }

    #[test]
    fn the_outbox_with_the_fewest_messages_claims_next_unless_it_is_running_a_statement() {
        let mut outboxes = Outboxes::<()>::new();
        for (outbox, running) in [(0, 3), (1, 1), (2, 1)] {
            outboxes.change(outbox, |account| account.running += running);
            outboxes.update_wait_list(outbox, Some(true));
        }
        assert_eq!(
            [None, Some(2), Some(3)].map(|asking| outboxes.next_to_claim(asking)),
            [1, 1, 3].map(Some)
        );

        assert!(outboxes.update_wait_list(1, Some(false)));

        assert_eq!([None, Some(1)].map(|asking| outboxes.next_to_claim(asking)), [2, 1].map(Some));
    }
}
