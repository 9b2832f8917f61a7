//! Decides where polls and claims start to read a topic's due messages.
//!
//! While any session holds a snapshot, each delivered message leaves dead entries at the start of the index of due messages.
//! So reading starts at the oldest message that the last poll found. That alone would strand messages, since a transaction
//! may commit late, a row may be locked, and a producer can write any time. Polls therefore look back a little, some look
//! back further, and *sweeps* read everything. While sweeps are cheap, every poll is one. Keys with a free slot are read from
//! the same start, by the time at which they became free.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::MessageId;
use crate::failure::Position;

/// How long before their predecessor the polls of each [`Depth`] but the sweep start. Microseconds.
const LOOK_BACK_US: [i64; 2] = [1_000_000, 15_000_000];
/// The deeper polls are spaced by this multiple of their cost, within these bounds.
const SPACING: u32 = 100;
const FAR_EVERY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
pub const SWEEP_EVERY_MAX: Duration = Duration::from_secs(30);
/// A sweep that takes this long holds up claims, so planned polls wait this much longer for another task to run the next one.
const SLOW_SWEEP: Duration = Duration::from_millis(300);
const BACKGROUND_GRACE: Duration = Duration::from_secs(15);
/// After a poll has timed out, sweeps get this multiple of the timeout. Without one that succeeds, no topic gets a bound.
#[doc(hidden)]
pub const LONG_SWEEP_FACTOR: u32 = 30;
/// Bounds are used only if they save this much.
const WORTHWHILE: Duration = Duration::from_millis(2);
/// An outbox leaves the shared poll if bounds save it this much.
const SHARED_POLL_MAX: Duration = Duration::from_millis(10);
/// A topic gets a bound after this many claimed messages if that is just worthwhile, and sooner the slower sweeps are. A relay
/// may start when the dead entries have already piled up.
const BOUNDED_FROM: u32 = 1000;
const TOPICS_MAX: usize = 1024;

/// The position at which each topic is read. A topic without one is read from its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starts(pub BTreeMap<Arc<str>, Position>);

impl Starts {
    /// It precedes every message, also those that are due before 1970.
    pub const FIRST: Position = at(0);

    pub fn of(&self, topic: &str) -> Position {
        self.0.get(topic).copied().unwrap_or(Starts::FIRST)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    Near,
    Far,
    Sweep,
}

/// What a poll reads. Unless it is a sweep, it may leave out messages of these topics that are due in more than a second.
#[derive(Clone, Debug)]
pub struct Poll {
    depth: Depth,
    is_long: bool,
    pub starts: Starts,
}

impl Poll {
    pub fn sweep() -> Poll {
        Poll { depth: Depth::Sweep, is_long: false, starts: Starts::default() }
    }

    pub fn is_sweep(&self) -> bool {
        self.depth == Depth::Sweep
    }

    /// Whether it needs [`LONG_SWEEP_FACTOR`] times the usual timeout.
    #[doc(hidden)]
    pub fn is_long(&self) -> bool {
        self.is_long
    }
}

/// The result of a poll.
#[derive(Clone, Debug)]
pub struct Polled<'a> {
    /// The first unfinished message or free key of each topic, including the paused ones.
    pub oldest: &'a Starts,
    /// The database's clock. Microseconds since the epoch.
    pub now_us: i64,
    pub began: Instant,
    pub took: Duration,
}

/// What one relay knows about one outbox.
#[derive(Debug, Default)]
pub struct DueBounds {
    topics: BTreeMap<Arc<str>, Topic>,
    /// The durations of the last sweeps and near polls. Only the least counts, since any one may have been delayed.
    sweeps: [Duration; 3],
    near_polls: [Duration; 2],
    swept_at: Option<Instant>,
    /// How long a poll took to time out, unless a much quicker sweep has followed.
    timeout: Option<Duration>,
    /// When a task that doesn't claim last started a sweep.
    background_sweep_at: Option<Instant>,
    far_at: Option<Instant>,
    /// What the last poll found, unless sweeps are cheap.
    last_oldest: Option<Starts>,
}

#[derive(Debug)]
struct Topic {
    claimed: u32,
    start: Position,
    /// The database's time at the last poll that was at least near, and at least far.
    seen_us: [i64; 2],
    /// A claim has had the chance to take the message at `start`.
    was_offered: bool,
}

impl DueBounds {
    /// Returns the next poll.
    pub fn plan(&self, now: Instant) -> Poll {
        let saved = self.saved();
        let is_swept_in_background = saved >= SLOW_SWEEP
            && self.background_sweep_at.is_some_and(|at| now < at + saved + SWEEP_EVERY_MAX + BACKGROUND_GRACE);
        let is_time = self.swept_at.is_none_or(|at| now >= at + (SPACING * saved).min(SWEEP_EVERY_MAX));
        if is_time && !is_swept_in_background {
            return self.sweep();
        }
        self.poll_at(if self.far_at.is_none_or(|at| now >= at) { Depth::Far } else { Depth::Near })
    }

    /// Returns a sweep that runs beside the claims. While these keep coming, no slow sweep is planned, even if they time out.
    pub fn background_sweep(&mut self, now: Instant) -> Poll {
        self.background_sweep_at = Some(now);
        self.sweep()
    }

    fn sweep(&self) -> Poll {
        Poll { is_long: self.timeout.is_some(), ..Poll::sweep() }
    }

    /// Notes that the server ended a poll `after` this time.
    #[doc(hidden)]
    pub fn timed_out(&mut self, poll: &Poll, after: Duration) {
        if !poll.is_long {
            self.timeout = Some(after);
        }
    }

    /// Returns a poll for a caller that doesn't claim. It may miss late commits, which [`DueBounds::plan`] finds.
    pub fn cheapest(&self) -> Poll {
        self.poll_at(Depth::Near)
    }

    fn poll_at(&self, depth: Depth) -> Poll {
        if self.saved() < WORTHWHILE || self.bounded().next().is_none() {
            return self.sweep();
        }
        let start = |topic: &Topic| topic.start.min(at(topic.seen_us[depth as usize] - LOOK_BACK_US[depth as usize]));
        let starts = self.bounded().map(|(name, topic)| (name.clone(), start(topic).max(Starts::FIRST)));
        Poll { depth, is_long: false, starts: Starts(starts.collect()) }
    }

    pub fn polled(&mut self, poll: &Poll, Polled { oldest, now_us, began, took }: Polled<'_>) {
        match poll.depth {
            Depth::Near => push(&mut self.near_polls, took),
            Depth::Far => self.far_at = Some(began + (SPACING * took).clamp(FAR_EVERY.0, FAR_EVERY.1)),
            Depth::Sweep => {
                push(&mut self.sweeps, took);
                self.swept_at = Some(began);
                // Bounded polls that once were as slow as sweeps get another try.
                self.near_polls = self.near_polls.map(|took| took - took / 16);
            }
        }
        if poll.is_long {
            self.swept_after_timeout(oldest, began, took);
        }
        self.count_moved(oldest);
        for (name, topic) in &mut self.topics {
            // Another poll may have found an older message meanwhile.
            if !poll.is_sweep() && poll.starts.0.get(name).is_none_or(|start| topic.start < *start) {
                continue;
            }
            let found = oldest.0.get(name).map_or(at(now_us), |found| at(now_us).min(*found));
            // A message that claims skip, as they do a locked one, is left to the deeper polls.
            let is_skipped = std::mem::take(&mut topic.was_offered) && found == topic.start;
            let next = Position { id: MessageId(Uuid::from_u128(found.id.0.as_u128().saturating_add(1))), ..found };
            topic.start = if is_skipped { next } else { found };
            topic.seen_us.iter_mut().take(poll.depth as usize + 1).for_each(|seen| *seen = now_us);
        }
    }

    /// If the sweep confirms the timeout, bounds apply at once. A claim without them would time out too.
    fn swept_after_timeout(&mut self, oldest: &Starts, began: Instant, took: Duration) {
        self.timeout = self.timeout.filter(|timeout| took >= *timeout / 2);
        if self.timeout.is_some() {
            self.sweeps.fill(took);
            self.background_sweep_at = Some(began);
            oldest.0.keys().for_each(|name| self.claimed(name, BOUNDED_FROM, false));
        }
    }

    /// Counts a message for each topic whose first one has changed. Other relays leave dead entries too, and a relay
    /// without bounds may be too slow to ever claim a message before they do.
    fn count_moved(&mut self, oldest: &Starts) {
        let current = (least(&self.sweeps) >= WORTHWHILE).then(|| oldest.clone());
        let Some(last) = std::mem::replace(&mut self.last_oldest, current) else { return };
        for (name, first) in &oldest.0 {
            if last.0.get(name) != Some(first) && !self.topics.get(name).is_some_and(|topic| self.is_bounded(topic)) {
                self.claimed(name, 1, false);
            }
        }
    }

    /// Returns where claims of these topics start.
    pub fn starts<'a>(&self, topics: impl Iterator<Item = &'a Arc<str>>) -> Starts {
        let start =
            |name: &Arc<str>| Some((name.clone(), self.topics.get(name).filter(|topic| self.is_bounded(topic))?.start));
        Starts(topics.filter_map(start).collect())
    }

    /// Counts a topic's claimed messages. `takes_any` is false if the claim was for certain messages only.
    pub fn claimed(&mut self, name: &Arc<str>, count: u32, takes_any: bool) {
        if !self.topics.contains_key(name) {
            if self.topics.len() >= TOPICS_MAX {
                let sweep = least(&self.sweeps).max(WORTHWHILE);
                self.topics.retain(|_, topic| topic.is_bounded(sweep));
            }
            if count > 0 && self.topics.len() < TOPICS_MAX {
                self.topics.insert(
                    name.clone(),
                    Topic { claimed: 0, start: Starts::FIRST, seen_us: [0; 2], was_offered: false },
                );
            }
        }
        if let Some(topic) = self.topics.get_mut(name) {
            topic.claimed = BOUNDED_FROM.min(topic.claimed.saturating_add(count));
            topic.was_offered |= takes_any;
        }
    }

    /// Returns whether a poll that several outboxes share, which knows no bounds, would delay the others.
    pub fn needs_own_poll(&self) -> bool {
        self.saved() >= SHARED_POLL_MAX && self.bounded().next().is_some()
    }

    fn saved(&self) -> Duration {
        least(&self.sweeps).saturating_sub(least(&self.near_polls))
    }

    fn bounded(&self) -> impl Iterator<Item = (&Arc<str>, &Topic)> {
        self.topics.iter().filter(|(_, topic)| self.is_bounded(topic))
    }

    fn is_bounded(&self, topic: &Topic) -> bool {
        topic.is_bounded(least(&self.sweeps))
    }
}

impl Topic {
    fn is_bounded(&self, sweep_takes: Duration) -> bool {
        sweep_takes * self.claimed >= WORTHWHILE * BOUNDED_FROM
    }
}

const fn at(due_us: i64) -> Position {
    Position { due_us, id: MessageId(Uuid::nil()) }
}

fn least(durations: &[Duration]) -> Duration {
    durations.iter().copied().min().unwrap_or_default()
}

fn push(durations: &mut [Duration], latest: Duration) {
    durations.rotate_right(1);
    durations[0] = latest;
}
