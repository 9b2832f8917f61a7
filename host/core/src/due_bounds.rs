//! Decides where polls and claims start to read a topic's due messages, to skip dead index entries.
//! A *poll* finds each topic's oldest message. A [`Position`] is a due time with a message ID.
//!
//! While any database session holds a snapshot, each delivered message leaves dead entries (old row
//! versions) at the start of the index of due messages. Reading past them gets slower and slower.
//! So a busy topic gets a *bound*: reading starts at the oldest message that the last poll found.
//! Keys with a free slot are read from the same bound, by the time at which they became free.
//!
//! A bound alone would strand messages. A transaction may commit late, a row may be locked, and a
//! producer can set any due time. So a poll also looks back to a time before the last poll, if that
//! is earlier than the bound. There are three depths of poll:
//!
//! - A *near* poll, the usual kind, looks back one second.
//! - A *far* poll looks back fifteen seconds, and runs less often.
//! - A *sweep* reads everything. While sweeps are cheap, every poll is a sweep.
//!
//! The store repeats this cycle:
//!
//! 1. [`DueBounds::plan`] chooses the depth of the next [`Poll`].
//! 2. The store runs it, and passes the result to [`DueBounds::polled`], which moves the bounds.
//! 3. A claim reads from [`DueBounds::starts`], and reports to [`DueBounds::claimed`]. That is how
//!    a topic becomes known as busy.
//!
//! Two rules deal with very slow sweeps. A background task runs them, so that they don't delay
//! claims. And after a poll has timed out, sweeps are *long*: they get a longer timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::MessageId;
use crate::failure::Position;

/// How far a poll looks back from the last poll that was at least as deep. The first value is for
/// a near poll, and the second for a far one. A sweep reads everything, and needs none. Indexed
/// by [`Depth`]. Microseconds.
const LOOK_BACK_US: [i64; 2] = [1_000_000, 15_000_000];
/// The interval between far polls, and between sweeps, is this multiple of the time that they cost,
/// within the bounds below.
const INTERVAL_FACTOR: u32 = 100;
const FAR_POLL_EVERY_MIN: Duration = Duration::from_millis(500);
const FAR_POLL_EVERY_MAX: Duration = Duration::from_secs(2);
pub const SWEEP_EVERY_MAX: Duration = Duration::from_secs(30);
/// A sweep that takes this long delays claims noticeably, so it is left to a background task.
const SLOW_SWEEP: Duration = Duration::from_millis(300);
/// How late the background task's next sweep may be before the claiming task runs one itself.
const BACKGROUND_GRACE: Duration = Duration::from_secs(15);
/// After a poll has timed out, sweeps get this multiple of the usual timeout. One of them has to
/// succeed, or no topic would ever get a bound.
pub const LONG_SWEEP_FACTOR: u32 = 30;
/// Bounds are only used if they make a poll faster by this much.
const SAVING_MIN: Duration = Duration::from_millis(2);
/// Several outboxes can share one poll. An outbox polls by itself if bounds save it this much.
const OWN_POLL_SAVING_MIN: Duration = Duration::from_millis(10);
/// A topic gets a bound after this many claimed messages if a sweep takes [`SAVING_MIN`], and
/// proportionally sooner if sweeps are slower: after 100 if a sweep takes 20 ms. That helps a relay
/// that starts when dead entries have already piled up.
const CLAIMS_FOR_BOUND: u32 = 1000;
/// The most topics that are tracked.
const TOPICS_MAX: usize = 1024;

/// A position for each topic. Usually it is where reading starts, and a topic without one is read
/// from its start. In [`Polled::oldest`], it is what a poll has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starts(pub BTreeMap<Arc<str>, Position>);

impl Starts {
    /// The position that stands for the start of a topic. The store reads its time of 0 as "no
    /// lower limit", so it also finds messages that are due before 1970.
    pub const FIRST: Position = position_at(0);

    pub fn of(&self, topic: &str) -> Position {
        self.0.get(topic).copied().unwrap_or(Starts::FIRST)
    }
}

/// How far back a poll reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    Near,
    Far,
    Sweep,
}

/// The plan for one poll. A topic in `starts` is read from its position there, and the store may
/// stop at one second from now. All other topics are read in full. A sweep has no `starts`.
#[derive(Clone, Debug)]
pub struct Poll {
    depth: Depth,
    /// Whether this is a sweep with a longer timeout, because an earlier poll has timed out.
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

    /// Returns whether the poll needs [`LONG_SWEEP_FACTOR`] times the usual timeout.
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

/// Plans one relay's polls of one outbox, and keeps the bounds of its topics.
#[derive(Debug, Default)]
pub struct DueBounds {
    topics: BTreeMap<Arc<str>, TopicState>,
    /// The durations of the last few sweeps and near polls. Only the shortest of each counts, since
    /// any single one may have been delayed by something else.
    sweep_durations: [Duration; 3],
    near_poll_durations: [Duration; 2],
    swept_at: Option<Instant>,
    /// If a poll has timed out, how long that took. It is cleared once a sweep takes less than half
    /// as long.
    timed_out_after: Option<Duration>,
    /// When a task that doesn't claim last started a sweep.
    background_sweep_at: Option<Instant>,
    next_far_poll_at: Option<Instant>,
    /// The oldest message of each topic in the last poll. `None` while sweeps are cheap.
    last_oldest: Option<Starts>,
}

#[derive(Debug)]
struct TopicState {
    /// An estimate of the topic's dead entries, which stops at [`CLAIMS_FOR_BOUND`]. It counts this
    /// relay's claimed messages. Signs of other relays' claims, and a timeout, raise it too.
    dead_entries: u32,
    /// Where reading starts, once [`TopicState::needs_bound`] is true.
    bound: Position,
    /// The database's time at the last poll of any depth (index `Depth::Near`), and at the last far
    /// poll or sweep (index `Depth::Far`).
    polled_at_us: [i64; 2],
    /// A claim has had the chance to take the message at `bound`.
    was_offered_to_claim: bool,
}

impl DueBounds {
    /// Returns the next poll.
    pub fn plan(&self, now: Instant) -> Poll {
        // A sweep costs the time that it takes longer than a near poll. The more it costs, the less
        // often it runs.
        let sweep_cost = self.time_saved_by_bounds();
        let sweep_interval = (INTERVAL_FACTOR * sweep_cost).min(SWEEP_EVERY_MAX);
        let is_sweep_due = self.swept_at.is_none_or(|at| now >= at + sweep_interval);
        let background_overdue_after = sweep_cost + SWEEP_EVERY_MAX + BACKGROUND_GRACE;
        let is_swept_in_background = sweep_cost >= SLOW_SWEEP
            && self.background_sweep_at.is_some_and(|at| now < at + background_overdue_after);
        if is_sweep_due && !is_swept_in_background {
            return self.sweep();
        }
        let is_far_poll_due = self.next_far_poll_at.is_none_or(|at| now >= at);
        self.poll_of_depth(if is_far_poll_due { Depth::Far } else { Depth::Near })
    }

    /// Returns a sweep for a background task, which doesn't delay claims. As long as this is called
    /// regularly, [`DueBounds::plan`] leaves slow sweeps to that task, even if they time out.
    pub fn background_sweep(&mut self, now: Instant) -> Poll {
        self.background_sweep_at = Some(now);
        self.sweep()
    }

    /// Returns [`Poll::sweep`], with the long timeout if an earlier poll has timed out.
    fn sweep(&self) -> Poll {
        Poll { is_long: self.timed_out_after.is_some(), ..Poll::sweep() }
    }

    /// Notes that a poll hit the statement timeout `after` this time.
    pub fn timed_out(&mut self, poll: &Poll, after: Duration) {
        // Only the usual timeout is recorded, since later sweeps are compared with it to decide
        // whether they still need the long one.
        if !poll.is_long {
            self.timed_out_after = Some(after);
        }
    }

    /// Returns a poll for a caller that doesn't claim. It may miss late commits, which
    /// [`DueBounds::plan`] finds.
    pub fn cheapest(&self) -> Poll {
        self.poll_of_depth(Depth::Near)
    }

    /// Returns a near or a far poll, or a sweep if bounds wouldn't help.
    fn poll_of_depth(&self, depth: Depth) -> Poll {
        if self.time_saved_by_bounds() < SAVING_MIN || self.bounded_topics().next().is_none() {
            return self.sweep();
        }
        let start = |topic: &TopicState| {
            let look_back_to_us = topic.polled_at_us[depth as usize] - LOOK_BACK_US[depth as usize];
            let earlier = topic.bound.min(position_at(look_back_to_us));
            earlier.max(Starts::FIRST)
        };
        let starts = self.bounded_topics().map(|(name, topic)| (name.clone(), start(topic)));
        Poll { depth, is_long: false, starts: Starts(starts.collect()) }
    }

    /// Records the duration and the result of a poll, and moves the bounds to what it has found.
    pub fn polled(&mut self, poll: &Poll, Polled { oldest, now_us, began, took }: Polled<'_>) {
        match poll.depth {
            Depth::Near => push_latest(&mut self.near_poll_durations, took),
            Depth::Far => {
                self.next_far_poll_at = Some(
                    began + (INTERVAL_FACTOR * took).clamp(FAR_POLL_EVERY_MIN, FAR_POLL_EVERY_MAX),
                )
            }
            Depth::Sweep => {
                push_latest(&mut self.sweep_durations, took);
                self.swept_at = Some(began);
                // Let the near polls' durations decay. If they were once as slow as sweeps, they
                // would otherwise never be tried again.
                self.near_poll_durations = self.near_poll_durations.map(|took| took - took / 16);
            }
        }
        if poll.is_long {
            self.swept_after_timeout(oldest, began, took);
        }
        self.count_changed_topics(oldest);
        for (name, topic) in &mut self.topics {
            // Another poll may have moved the bound back to an older message meanwhile. If this one
            // read from a later position, it can't have seen that message, so the bound must stay.
            let has_read_bound = poll.is_sweep()
                || poll.starts.0.get(name).is_some_and(|start| *start <= topic.bound);
            if has_read_bound {
                topic.move_bound(oldest.0.get(name).copied(), poll.depth, now_us);
            }
        }
    }

    /// Handles a sweep that ran with the long timeout. If it was slow too, all topics get bounds
    /// immediately, because a claim without a bound would also time out.
    fn swept_after_timeout(&mut self, oldest: &Starts, began: Instant, took: Duration) {
        let is_still_slow = self.timed_out_after.is_some_and(|timeout| took >= timeout / 2);
        if !is_still_slow {
            self.timed_out_after = None;
            return;
        }
        self.sweep_durations.fill(took);
        // Count it as a background sweep, so that `plan` leaves the next one to that task.
        self.background_sweep_at = Some(began);
        for name in oldest.0.keys() {
            self.add_dead_entries(name, CLAIMS_FOR_BOUND);
        }
    }

    /// Counts one dead entry for each topic whose oldest message has changed since the last
    /// poll. Other relays' claims leave dead entries too, and a relay without bounds may be too
    /// slow to ever claim a message before they do.
    fn count_changed_topics(&mut self, oldest: &Starts) {
        let are_sweeps_cheap = shortest(&self.sweep_durations) < SAVING_MIN;
        let to_remember = if are_sweeps_cheap { None } else { Some(oldest.clone()) };
        let Some(last_oldest) = std::mem::replace(&mut self.last_oldest, to_remember) else {
            return;
        };
        for (name, position) in &oldest.0 {
            let has_changed = last_oldest.0.get(name) != Some(position);
            if has_changed && self.bound_of(name).is_none() {
                self.add_dead_entries(name, 1);
            }
        }
    }

    /// Returns where claims of these topics start.
    pub fn starts<'a>(&self, topics: impl Iterator<Item = &'a Arc<str>>) -> Starts {
        Starts(
            topics
                .filter_map(|name| self.bound_of(name).map(|bound| (name.clone(), bound)))
                .collect(),
        )
    }

    fn bound_of(&self, name: &str) -> Option<Position> {
        self.topics.get(name).filter(|topic| self.is_bounded(topic)).map(|topic| topic.bound)
    }

    /// Counts a topic's claimed messages. `takes_any` is true if the claim would have taken any due
    /// message, and false if it was restricted, for example to first attempts. Only an unrestricted
    /// claim has had the chance to take the message at the bound.
    pub fn claimed(&mut self, name: &Arc<str>, count: u32, takes_any: bool) {
        if let Some(topic) = self.add_dead_entries(name, count) {
            topic.was_offered_to_claim |= takes_any;
        }
    }

    /// Starts to track the topic if there is room for it, and returns its state if it is tracked.
    fn add_dead_entries(&mut self, name: &Arc<str>, count: u32) -> Option<&mut TopicState> {
        if !self.topics.contains_key(name) {
            if self.topics.len() >= TOPICS_MAX {
                // Make room. Keep the topics that have a bound, or that will have one as soon as
                // sweeps are no longer cheap.
                let sweep_duration = shortest(&self.sweep_durations).max(SAVING_MIN);
                self.topics.retain(|_, topic| topic.needs_bound(sweep_duration));
            }
            if count > 0 && self.topics.len() < TOPICS_MAX {
                let new = TopicState {
                    dead_entries: 0,
                    bound: Starts::FIRST,
                    polled_at_us: [0; 2],
                    was_offered_to_claim: false,
                };
                self.topics.insert(name.clone(), new);
            }
        }
        let topic = self.topics.get_mut(name)?;
        topic.dead_entries = topic.dead_entries.saturating_add(count).min(CLAIMS_FOR_BOUND);
        Some(topic)
    }

    /// Returns whether this outbox should poll by itself. A poll that several outboxes share uses
    /// no bounds, so this outbox would slow it down for the others.
    pub fn needs_own_poll(&self) -> bool {
        self.time_saved_by_bounds() >= OWN_POLL_SAVING_MIN && self.bounded_topics().next().is_some()
    }

    fn time_saved_by_bounds(&self) -> Duration {
        shortest(&self.sweep_durations).saturating_sub(shortest(&self.near_poll_durations))
    }

    fn bounded_topics(&self) -> impl Iterator<Item = (&Arc<str>, &TopicState)> {
        self.topics.iter().filter(|(_, topic)| self.is_bounded(topic))
    }

    fn is_bounded(&self, topic: &TopicState) -> bool {
        topic.needs_bound(shortest(&self.sweep_durations))
    }
}

impl TopicState {
    /// Returns whether the topic has enough dead entries to get a bound. The slower a sweep is, the
    /// fewer it needs: 1,000 if a sweep takes 2 ms, and 100 if it takes 20 ms.
    fn needs_bound(&self, sweep_duration: Duration) -> bool {
        sweep_duration * self.dead_entries >= SAVING_MIN * CLAIMS_FOR_BOUND
    }

    /// Moves the bound to the `oldest` message that a poll has found, but not into the future.
    fn move_bound(&mut self, oldest: Option<Position>, depth: Depth, now_us: i64) {
        let present = position_at(now_us);
        let found = oldest.unwrap_or(present).min(present);
        // If a claim could have taken the oldest message and it is still there, claims skip it, as
        // they do a locked row. Move the bound past it, and leave it to the deeper polls.
        let is_skipped_by_claims = self.was_offered_to_claim && found == self.bound;
        let next_id = MessageId(Uuid::from_u128(found.id.0.as_u128().saturating_add(1)));
        let after_found = Position { id: next_id, ..found };
        self.bound = if is_skipped_by_claims { after_found } else { found };
        self.was_offered_to_claim = false;
        self.polled_at_us[Depth::Near as usize] = now_us;
        if depth >= Depth::Far {
            self.polled_at_us[Depth::Far as usize] = now_us;
        }
    }
}

const fn position_at(due_us: i64) -> Position {
    Position { due_us, id: MessageId(Uuid::nil()) }
}

fn shortest(durations: &[Duration]) -> Duration {
    durations.iter().copied().min().unwrap_or_default()
}

fn push_latest(durations: &mut [Duration], latest: Duration) {
    durations.rotate_right(1);
    durations[0] = latest;
}
