//! How the outboxes of one relay share one plugin: whose queued message runs next, and who may claim next.
//!
//! Outboxes that get no slot wait in line, and only the next one is woken. One that runs a statement keeps its place
//! but can be passed. Backlogs prefetch in turns, since small shares for all would make every claim and settle small.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::usage::Standing;

/// Identifies an outbox within one relay.
pub type OutboxId = u64;

/// Each outbox's part of one plugin.
pub struct Shares<Message> {
    shares: BTreeMap<OutboxId, Share<Message>>,
    /// The outboxes with queued messages, each with the number that may run before the next outbox's turn.
    serving: VecDeque<(OutboxId, usize)>,
    /// The outboxes that have due messages and got no slot, in the order of their arrival.
    line: Vec<Place>,
    pub queued: usize,
    pub reserved: usize,
}

pub struct Share<Message> {
    /// Wakes the outbox's delivery loop.
    pub room: Arc<Notify>,
    pub running: usize,
    /// Prefetched messages.
    waiting: VecDeque<Queued<Message>>,
    /// Whether a task is running that releases messages that are queued for too long.
    pub is_watched: bool,
    /// The slots that are set aside for a claim in flight.
    reserved: usize,
    /// The number of messages that the latest claim returned.
    claimed: usize,
}

pub struct Queued<Message> {
    pub since: Instant,
    pub is_retry: bool,
    pub message: Message,
}

struct Place {
    outbox: OutboxId,
    /// False while the outbox runs a statement, which may hang. It keeps its place, but others can pass it.
    is_ready: bool,
}

impl<Message> Share<Message> {
    pub fn held(&self) -> usize {
        self.running + self.waiting.len()
    }

    pub fn oldest_queued_at(&self) -> Option<Instant> {
        self.waiting.front().map(|queued| queued.since)
    }
}

impl<Message> Shares<Message> {
    pub fn new() -> Self {
        Shares { shares: BTreeMap::new(), serving: VecDeque::new(), line: Vec::new(), queued: 0, reserved: 0 }
    }

    pub fn get(&mut self, outbox: OutboxId) -> Option<&mut Share<Message>> {
        self.shares.get_mut(&outbox)
    }

    pub fn join(&mut self, outbox: OutboxId, room: &Arc<Notify>) -> &mut Share<Message> {
        self.shares.entry(outbox).or_insert_with(|| Share {
            room: room.clone(),
            running: 0,
            waiting: VecDeque::new(),
            is_watched: false,
            reserved: 0,
            claimed: 0,
        })
    }

    /// Forgets an outbox that has stopped.
    pub fn leave(&mut self, outbox: OutboxId) {
        self.line_up(outbox, None);
        self.serving.retain(|(served, _)| *served != outbox);
        if let Some(share) = self.shares.remove(&outbox) {
            self.queued -= share.waiting.len();
            self.reserved -= share.reserved;
        }
    }

    /// Sets `slots` aside for a claim that starts.
    pub fn reserve(&mut self, outbox: OutboxId, room: &Arc<Notify>, slots: usize) {
        let share = self.join(outbox, room);
        (share.reserved, share.claimed) = (share.reserved + slots, 0);
        self.reserved += slots;
    }

    pub fn end_reservation(&mut self, outbox: OutboxId) {
        self.reserved -= self.get(outbox).map_or(0, |share| std::mem::take(&mut share.reserved));
    }

    /// Counts a message that a claim returned, in place of a reserved slot.
    pub fn claimed(&mut self, outbox: OutboxId, room: &Arc<Notify>) {
        let share = self.join(outbox, room);
        let used = share.reserved.min(1);
        (share.reserved, share.claimed) = (share.reserved - used, share.claimed.saturating_add(1));
        self.reserved -= used;
    }

    /// Queues a message. If the outbox had none queued, its first `head_start` messages run before the other outboxes',
    /// so that a quiet outbox doesn't wait behind a backlog.
    pub fn push(&mut self, outbox: OutboxId, queued: Queued<Message>, head_start: usize) {
        let Some(share) = self.shares.get_mut(&outbox) else { return };
        if share.waiting.is_empty() {
            self.serving.push_front((outbox, head_start));
        }
        share.waiting.push_back(queued);
        self.queued += 1;
    }

    /// Takes the next message to run. An outbox's turn lasts for the messages that it had queued when its last turn
    /// ended, because results that come together are written in one statement.
    pub fn pop(&mut self, may_retry: bool) -> Option<(OutboxId, Queued<Message>)> {
        let (served, place) = self.serving.iter().enumerate().find_map(|(served, (outbox, _))| {
            let waiting = &self.shares.get(outbox)?.waiting;
            Some((served, waiting.iter().position(|queued| may_retry || !queued.is_retry)?))
        })?;
        let (outbox, turn) = self.serving.remove(served)?;
        let share = self.shares.get_mut(&outbox)?;
        let queued = share.waiting.remove(place)?;
        share.running += 1;
        self.queued -= 1;
        match share.waiting.len() {
            0 => {}
            _ if turn > 1 => self.serving.push_front((outbox, turn - 1)),
            left => self.serving.push_back((outbox, left)),
        }
        Some((outbox, queued))
    }

    /// Removes the outbox's oldest queued message if `is_stale` accepts the time at which it was queued.
    pub fn pop_stale(&mut self, outbox: OutboxId, is_stale: impl FnOnce(Instant) -> bool) -> Option<Message> {
        let share = self.shares.get_mut(&outbox)?;
        let Queued { message, .. } = share.waiting.pop_front_if(|queued| is_stale(queued.since))?;
        self.queued -= 1;
        if share.waiting.is_empty() {
            self.serving.retain(|(served, _)| *served != outbox);
        }
        Some(message)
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

    pub fn has_line(&self) -> bool {
        !self.line.is_empty()
    }

    /// Wakes the outbox that may claim next.
    pub fn wake_next(&self) {
        if let Some(share) = self.next_to_claim(None).and_then(|outbox| self.shares.get(&outbox)) {
            share.room.notify_one();
        }
    }

    pub fn standing(&self, outbox: OutboxId) -> Standing {
        let share = self.shares.get(&outbox);
        Standing {
            held: share.map_or(0, Share::held),
            queued: share.map_or(0, |share| share.waiting.len()),
            last_claim: share.map_or(0, |share| share.claimed),
            is_behind: self.next_to_claim(Some(outbox)) != Some(outbox),
            others_waiting: self.line.iter().filter(|place| place.outbox != outbox).count(),
        }
    }

    /// Returns the ready outbox that holds the fewest messages, and among those the first in line. Counting messages
    /// instead of turns keeps an outbox with slow calls from collecting all the slots.
    fn next_to_claim(&self, asking: Option<OutboxId>) -> Option<OutboxId> {
        let ready = self.line.iter().filter(|place| place.is_ready || Some(place.outbox) == asking);
        let mut next: Option<(usize, OutboxId)> = None;
        for outbox in ready.map(|place| place.outbox).chain(asking) {
            match self.shares.get(&outbox).map_or(0, Share::held) {
                0 => return Some(outbox),
                held if next.is_none_or(|(fewest, _)| held < fewest) => next = Some((held, outbox)),
                _ => {}
            }
        }
        next.map(|(_, outbox)| outbox)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_outboxes(count: OutboxId) -> Shares<u32> {
        let mut shares = Shares::new();
        for outbox in 0..count {
            shares.join(outbox, &Arc::default());
        }
        shares
    }

    #[test]
    fn a_quiet_outbox_passes_a_backlog_and_backlogs_take_turns() {
        let (mut shares, since) = (of_outboxes(3), Instant::now());
        for message in (0..5).chain(10..15).chain([20]) {
            shares.push(OutboxId::from(message / 10), Queued { since, is_retry: false, message }, 2);
        }

        let order: Vec<u32> = std::iter::from_fn(|| shares.pop(true)).map(|(_, queued)| queued.message).collect();

        assert_eq!(order, [20, 10, 11, 0, 1, 12, 13, 14, 2, 3, 4]);
        assert_eq!(shares.queued, 0);
    }

    #[test]
    fn the_outbox_with_the_fewest_messages_claims_next_unless_it_is_in_a_statement() {
        let mut shares = of_outboxes(4);
        for (outbox, running) in [(0, 3), (1, 1), (2, 1)] {
            shares.get(outbox).unwrap().running = running;
            shares.line_up(outbox, Some(true));
        }
        assert_eq!(shares.next_to_claim(None), Some(1));
        assert!(shares.standing(2).is_behind && !shares.standing(3).is_behind);

        assert!(shares.line_up(1, Some(false)));

        assert_eq!(shares.next_to_claim(None), Some(2));
        assert!(!shares.standing(1).is_behind, "it has kept its place");
    }
}
