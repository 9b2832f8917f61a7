//! The messages of one plugin that wait in memory for their turn at a paced destination.
//!
//! Only the next few seconds' worth stay here, because a leased message ignores a pause, and loses an attempt in a crash.
//! The others go back to the table, and are woken when a line runs short. Batches have no line, since they wait in their slots.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{Turn, TurnRequest};
use outboxd_core::failure::{Dependency, HOLD_MAX};
use outboxd_core::pacing::{Pace, Paces, Ticket};

use super::message::Queued;

/// The longest that a message waits in memory.
pub const HELD_FOR_MAX: Duration = Duration::from_secs(5);
/// A message from the table goes first after this time, so that it isn't released again.
const OVERDUE_AFTER: Duration = Duration::from_secs(3);
/// Each queue of a line has room for two seconds' worth of messages, up to twice this many.
const TURNS_PER_SECOND_MAX: usize = 128;
/// The limits of all lines together.
const MESSAGES_MAX: usize = 1024;
const BYTES_MAX: usize = 16 << 20;
/// A released message is due after this time plus three times its estimated wait. It is normally woken before that, while one that
/// came too early would have to be held back again.
const RELEASED_FOR_MIN: Duration = Duration::from_secs(300);

pub struct HeldBack<M> {
    pub paces: Paces,
    /// A sorted map, so that a simulation can be replayed.
    lines: BTreeMap<Dependency, Line<M>>,
    /// When the last released message of each pace is expected to have its turn.
    horizons: BTreeMap<Dependency, Horizon>,
    messages: usize,
    bytes: usize,
}

/// A message that has to wait in the table.
pub struct Overflow<M> {
    pub message: M,
    /// Its pace, or for a retry the twin of that, so that retries are woken separately.
    pub pace: Dependency,
    pub due_in: Duration,
}

struct Horizon {
    turn: Instant,
    /// How many more messages fit into the batch that has this turn.
    room: usize,
}

struct Line<M> {
    /// By [`Kind`], each oldest first.
    queues: [VecDeque<Queued<M>>; 3],
    turns: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    New,
    Retry,
    /// A first attempt that has already waited in the table.
    Woken,
}

impl<M> HeldBack<M> {
    pub fn new() -> Self {
        HeldBack { paces: Paces::default(), lines: BTreeMap::new(), horizons: BTreeMap::new(), messages: 0, bytes: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.messages == 0
    }

    /// Decides when a request of a running call may be sent. `slots` is the plugin's concurrency.
    pub fn take_turn(&mut self, request: TurnRequest, slots: usize, now: Instant) -> Turn {
        let id = self.paces.choose(request.to, now);
        let mut wait = Duration::ZERO;
        let mut is_behind = false;
        let applies =
            |pace: &&Pace| pace.is_active(now) && (request.is_retry || pace.first_attempts_turn(now) != Some(now));
        if let Some(pace) = self.paces.get(id).filter(applies) {
            wait = turn_of(pace, request.is_retry, now) - now;
            if request.can_hold && (wait > request.patience || self.lines.contains_key(&id)) {
                return Turn::Hold(id);
            }
            is_behind = wait > pace.interval();
            wait = wait.min(request.patience);
        }
        Turn::After { wait, ticket: self.paces.start(id, slots, wait, now), is_behind }
    }

    /// Puts a message in line, and returns one that has to leave it.
    pub fn push(&mut self, pace: Dependency, queued: Queued<M>, now: Instant) -> Option<Overflow<M>> {
        let kind = match queued.facts {
            facts if facts.is_retry => Kind::Retry,
            facts if facts.was_held_back => Kind::Woken,
            _ => Kind::New,
        };
        let room = 2 * self.turns_per_second(pace) * if queued.facts.was_held_back { 2 } else { 1 };
        let is_full = self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX;
        self.messages += 1;
        self.bytes += queued.facts.bytes;
        let line = self.lines.entry(pace).or_insert_with(|| Line { queues: Default::default(), turns: 0 });
        let queue = &mut line.queues[kind as usize];
        queue.push_back(queued);
        if queue.len() <= room && !is_full {
            return None;
        }
        let leaving = if kind == Kind::New { queue.pop_front() } else { queue.pop_back() }?;
        Some(self.overflow(pace, leaving, now))
    }

    /// Releases a message of a batch until its turn. It shares that with others, so that they return as a full batch.
    pub fn schedule_batched(
        &mut self,
        pace: Dependency,
        queued: Queued<M>,
        per_call: usize,
        now: Instant,
    ) -> Overflow<M> {
        self.horizons.retain(|_, horizon| horizon.turn > now);
        let step = self.interval(pace);
        let next_turn = self.paces.get(pace).map_or(now, |pace| pace.turn(now));
        let pace = if queued.facts.is_retry { pace.twin() } else { pace };
        // These would only fail again, so they wait to be woken, which a single run doesn't do.
        let extra = if self.refuses_all_retries(pace, now) { RELEASED_FOR_MIN } else { Duration::ZERO };
        let horizon = self.horizons.entry(pace).or_insert(Horizon { turn: next_turn, room: per_call });
        if horizon.room == 0 {
            *horizon = Horizon { turn: (horizon.turn + step).min(now + HOLD_MAX), room: per_call };
        }
        horizon.room -= 1;
        Overflow { message: queued.message, pace, due_in: extra + (horizon.turn - now) }
    }

    /// Returns the earliest turn of a line, and its pace.
    pub fn next_turn(&self, may_retry: bool, now: Instant) -> Option<(Instant, Dependency)> {
        let turn = |(id, line): (&Dependency, &Line<M>)| {
            let turn =
                |queued: &Queued<M>| self.paces.get(*id).map_or(now, |pace| turn_of(pace, queued.facts.is_retry, now));
            line.heads()
                .filter(|queued| may_retry || !queued.facts.is_retry)
                .map(|queued| (turn(queued), queued.since, *id))
                .min()
        };
        self.lines.iter().filter_map(turn).min().map(|(at, _, id)| (at, id))
    }

    /// Takes a message whose turn has come.
    pub fn pop(&mut self, may_retry: bool, slots: usize, now: Instant) -> Option<(Queued<M>, Ticket)> {
        let (_, pace) = self.next_turn(may_retry, now).filter(|(at, _)| *at <= now)?;
        let may_retry = may_retry && self.paces.get(pace).is_none_or(|pace| pace.turn(now) <= now);
        let queued = self.lines.get_mut(&pace)?.pop(may_retry, now)?;
        self.count_removal(pace, &queued);
        Some((queued, self.paces.start(pace, slots, Duration::ZERO, now)))
    }

    pub fn remove(&mut self, matches: impl Fn(&Queued<M>) -> bool, now: Instant) -> Vec<Overflow<M>> {
        let mut removed = Vec::new();
        for (pace, line) in &mut self.lines {
            for queue in &mut line.queues {
                while let Some(place) = queue.iter().position(&matches) {
                    removed.extend(queue.remove(place).map(|queued| (*pace, queued)));
                }
            }
        }
        self.horizons.retain(|_, horizon| horizon.turn > now);
        removed.into_iter().map(|(pace, queued)| self.overflow(pace, queued, now)).collect()
    }

    pub fn oldest_held_at(&self) -> Option<Instant> {
        self.lines.values().flat_map(Line::heads).map(|queued| queued.since).min()
    }

    /// Returns how many messages to wake for the pace of an [`Overflow`], or `None` if that slows nothing. `per_call` is the
    /// size of the plugin's batches.
    pub fn wanted(&self, cause: Dependency, per_call: Option<usize>, now: Instant) -> Option<usize> {
        let (pace, kind) =
            if self.paces.get(cause).is_some() { (cause, Kind::Woken) } else { (cause.twin(), Kind::Retry) };
        let is_idle = self.paces.get(pace).filter(|pace| pace.is_active(now))?.turn(now) <= now;
        let turns = self.turns_per_second(pace);
        if let Some(per_call) = per_call {
            return Some(if is_idle { per_call * turns.div_ceil(8) } else { 0 });
        }
        let waiting = |kind: Kind| self.lines.get(&pace).map_or(0, |line| line.queues[kind as usize].len());
        let ahead = waiting(Kind::New) + if kind == Kind::Retry { waiting(Kind::Woken) } else { 0 };
        let enough = if ahead > turns / 4 { turns.div_ceil(8) } else { turns };
        let has_room = self.messages < MESSAGES_MAX / 2 && self.bytes < BYTES_MAX / 2;
        Some(if has_room && waiting(kind) <= enough / 2 { enough - waiting(kind) } else { 0 })
    }

    /// Returns whether the pace of an [`Overflow`] is that of retries, at a destination that refuses every request.
    pub fn refuses_all_retries(&self, cause: Dependency, now: Instant) -> bool {
        self.paces.get(cause.twin()).is_some_and(|pace| pace.is_active(now) && !pace.has_accepted(now))
    }

    fn interval(&self, pace: Dependency) -> Duration {
        self.paces.get(pace).map_or(Duration::ZERO, Pace::interval)
    }

    fn turns_per_second(&self, pace: Dependency) -> usize {
        (self.interval(pace).as_secs_f64().recip() as usize).clamp(1, TURNS_PER_SECOND_MAX)
    }

    fn overflow(&mut self, pace: Dependency, queued: Queued<M>, now: Instant) -> Overflow<M> {
        self.count_removal(pace, &queued);
        let step = 3 * self.interval(pace);
        let pace = if queued.facts.is_retry { pace.twin() } else { pace };
        let horizon = self.horizons.entry(pace).or_insert(Horizon { turn: now, room: 0 });
        horizon.turn = (now.max(horizon.turn) + step).min(now + HOLD_MAX);
        Overflow { message: queued.message, pace, due_in: RELEASED_FOR_MIN + (horizon.turn - now) }
    }

    fn count_removal(&mut self, pace: Dependency, queued: &Queued<M>) {
        self.messages -= 1;
        self.bytes -= queued.facts.bytes;
        if self.lines.get(&pace).is_some_and(|line| line.heads().next().is_none()) {
            self.lines.remove(&pace);
        }
    }
}

fn turn_of(pace: &Pace, is_retry: bool, now: Instant) -> Instant {
    pace.first_attempts_turn(now).filter(|_| !is_retry).unwrap_or_else(|| pace.turn(now))
}

impl<M> Line<M> {
    fn heads(&self) -> impl Iterator<Item = &Queued<M>> {
        self.queues.iter().filter_map(VecDeque::front)
    }

    /// Of eight turns, the oldest retry and the oldest first attempt get one each, and the newest first attempts the rest. The
    /// older messages may all belong to one tenant whom the target refuses.
    ///
    /// A quota refuses many requests, whose retries would overflow. So early retries also get three of the turns that would go
    /// to messages from the table.
    fn pop(&mut self, may_retry: bool, now: Instant) -> Option<Queued<M>> {
        self.turns += 1;
        let head = |kind: Kind| self.queues[kind as usize].front();
        let prefers_oldest =
            self.turns % 8 == 4 || head(Kind::Woken).is_some_and(|queued| now >= queued.since + OVERDUE_AFTER);
        let is_early =
            head(Kind::Retry).is_some_and(|queued| queued.facts.failures <= 2 && !queued.facts.was_held_back);
        let order = match self.turns % 8 {
            _ if prefers_oldest => [Kind::Woken, Kind::New, Kind::Retry],
            0 => [Kind::Retry, Kind::New, Kind::Woken],
            2 | 5 | 6 if is_early => [Kind::New, Kind::Retry, Kind::Woken],
            _ => [Kind::New, Kind::Woken, Kind::Retry],
        };
        let kind =
            order.into_iter().find(|kind| head(*kind).is_some_and(|queued| may_retry || !queued.facts.is_retry))?;
        let queue = &mut self.queues[kind as usize];
        if kind == Kind::New && !prefers_oldest { queue.pop_back() } else { queue.pop_front() }
    }
}
