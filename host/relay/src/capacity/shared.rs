//! This relay's part of a limit that all relays share, and how its plugins take turns in it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::shared_limit::{Share, SharedLimit, Wanted};
use outboxd_core::transcript::checksum;

use super::message::OutboxId;

/// An outbox's demand counts for this long, in case its database hangs. Each renewal makes it ask again.
const DEMAND_LASTS: Duration = Duration::from_secs(2);
/// A start time can be used for one interval of the rate, within these bounds. That makes the burst.
const START_LASTS: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(10);

#[derive(Default)]
pub struct SharedAccount {
    /// `None` if outboxd.toml doesn't define it.
    pub limit: Option<SharedLimit>,
    /// Why the last renewal failed.
    pub error: Option<Arc<str>>,
    slots: usize,
    expires: Option<Instant>,
    /// When each of its start times can be used, soonest first.
    starts: VecDeque<Range<Instant>>,
    demand: BTreeMap<(OutboxId, Arc<str>), Demand>,
    /// When each plugin with due messages last claimed, as a count of claims.
    turns: BTreeMap<Arc<str>, u64>,
    /// How many start times it asks for. One that lapses is lost to every relay, so this grows only with a backlog.
    appetite: usize,
    period: Period,
}

/// A plugin's due messages in one outbox.
struct Demand {
    at: Instant,
    outbox_name: Option<Arc<str>>,
    /// Whether this limit alone keeps them waiting.
    is_refused: bool,
}

/// What has happened since the last renewal.
#[derive(Default)]
struct Period {
    started: usize,
    lapsed: usize,
    peak_calls: usize,
    ran_dry: bool,
}

/// The calls of all plugins in a limit.
#[derive(Clone, Copy, Default)]
pub struct SharedUsage {
    pub running: usize,
    /// Those that are queued or being claimed.
    pub upcoming: usize,
}

impl SharedAccount {
    /// Returns why nothing can start, whatever other relays do.
    pub fn problem(&self, name: &str) -> Option<Arc<str>> {
        let unknown = || format!("outboxd.toml has no [limits.{name}]; add it, and send the relay SIGHUP").into();
        if self.limit.is_none() { Some(unknown()) } else { self.error.clone() }
    }

    fn slots(&self, now: Instant) -> usize {
        if self.limit.is_some() && self.expires.is_some_and(|at| now < at) { self.slots } else { 0 }
    }

    fn has_rate(&self) -> bool {
        self.limit.is_some_and(|limit| limit.rate.is_some())
    }

    fn lapsed(&self, now: Instant) -> usize {
        self.starts.partition_point(|start| start.end <= now)
    }

    /// Returns when another call may start, unless that takes a finished call or a renewal.
    pub fn next_start(&self, running: usize, now: Instant) -> Option<Instant> {
        let at = if self.has_rate() { self.starts.get(self.lapsed(now))?.start } else { now };
        (running < self.slots(now)).then_some(at.max(now))
    }

    /// Counts a call that starts beside `running` others, and returns its start time.
    pub fn start(&mut self, running: usize, now: Instant) -> Option<Range<Instant>> {
        self.drop_lapsed(now);
        self.period.started += 1;
        self.period.peak_calls = self.period.peak_calls.max(running + 1);
        self.starts.pop_front()
    }

    /// Takes back the start time of a call that sent nothing.
    pub fn refund(&mut self, start: Range<Instant>) {
        self.starts.insert(self.starts.partition_point(|other| other.end < start.end), start);
    }

    fn drop_lapsed(&mut self, now: Instant) {
        self.period.lapsed += self.starts.drain(..self.lapsed(now)).count();
    }

    /// Records which plugins have due messages in an outbox.
    pub fn set_due<'a>(
        &mut self,
        outbox: OutboxId,
        outbox_name: Option<&Arc<str>>,
        plugins: impl Iterator<Item = &'a Arc<str>>,
        now: Instant,
    ) {
        let demand = || Demand { at: now, outbox_name: outbox_name.cloned(), is_refused: true };
        self.demand.retain(|(of, _), demand| *of != outbox && now < demand.at + DEMAND_LASTS);
        self.demand.extend(plugins.map(|plugin| ((outbox, plugin.clone()), demand())));
        self.turns.retain(|plugin, _| self.demand.keys().any(|(_, due)| due == plugin));
        self.period.ran_dry |= self.demand.is_empty();
    }

    /// Returns for how many calls a plugin may claim. The plugins that have waited longer get theirs first.
    pub fn claimable(&self, plugin: &Arc<str>, usage: SharedUsage, prefetch: usize, now: Instant) -> usize {
        let slots = self.slots(now).saturating_add(if self.slots(now) > 0 { prefetch } else { 0 });
        let starts = if self.has_rate() { self.starts.len() - self.lapsed(now) } else { usize::MAX };
        let free = slots.saturating_sub(usage.running).min(starts).saturating_sub(usage.upcoming);
        let refused = self.demand.iter().filter(|(_, demand)| demand.is_refused).map(|((_, other), _)| other);
        let others = BTreeSet::from_iter(refused.filter(|other| *other != plugin));
        let before = others.iter().filter(|other| self.turn_of(other) < self.turn_of(plugin)).count();
        if free > before { free.div_ceil(others.len() + 1) } else { 0 }
    }

    pub fn turn_of(&self, plugin: &str) -> u64 {
        self.turns.get(plugin).copied().unwrap_or(0)
    }

    /// Records that a plugin doesn't wait for this limit: it has claimed, or it has no room of its own.
    pub fn satisfy(&mut self, outbox: OutboxId, plugin: &Arc<str>, has_claimed: bool) {
        self.demand.entry((outbox, plugin.clone())).and_modify(|demand| demand.is_refused = false);
        if has_claimed {
            self.turns.insert(plugin.clone(), self.turns.values().max().map_or(1, |last| last + 1));
        }
    }

    pub fn refused_outboxes(&self) -> impl Iterator<Item = OutboxId> {
        self.demand.iter().filter(|(_, demand)| demand.is_refused).map(|((outbox, _), _)| *outbox)
    }

    pub fn has_demand(&self) -> bool {
        !self.demand.is_empty()
    }

    /// Ends a period, and returns what to ask for.
    pub fn wanted(&mut self, usage: SharedUsage, now: Instant) -> Wanted {
        self.drop_lapsed(now);
        self.demand.retain(|_, demand| now < demand.at + DEMAND_LASTS);
        let Period { started, lapsed, peak_calls, ran_dry } = std::mem::take(&mut self.period);
        self.appetite = match lapsed {
            0 if ran_dry || started == 0 => self.appetite,
            0 => self.appetite.max(4 * started),
            _ => self.appetite.saturating_sub(lapsed).min(2 * started),
        };
        let is_waiting = self.refused_outboxes().next().is_some() || usage.upcoming > 0;
        let wants_more = is_waiting || (self.has_demand() && started > 0);
        let calls = peak_calls.max(usage.running);
        if !wants_more && calls == 0 {
            self.appetite = 0;
        }
        Wanted {
            running: usage.running,
            slots: match is_waiting {
                true if calls >= self.slots && !ran_dry => (2 * calls).max(1),
                true => calls + 1,
                false if self.has_demand() => calls,
                false => usage.running,
            },
            starts: if wants_more { self.appetite.max(1).saturating_sub(self.starts.len()) } else { 0 },
            is_moving: started > 0,
            plugins: self.due_plugins(),
        }
    }

    /// Names each plugin with due messages, and their outboxes, since another relay may run it for other ones. A checksum keeps
    /// the row small.
    fn due_plugins(&self) -> Vec<String> {
        let mut outboxes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for ((_, plugin), demand) in &self.demand {
            outboxes.entry(plugin).or_default().insert(demand.outbox_name.as_deref().unwrap_or_default());
        }
        let checksum_of = |names: BTreeSet<&str>| checksum(Vec::from_iter(names).join("\n").as_bytes());
        outboxes.into_iter().map(|(plugin, names)| format!("{plugin}@{:x}", checksum_of(names))).collect()
    }

    /// Gives up slots before the row is written, since another relay may take them at once.
    pub fn shrink_to(&mut self, slots: usize) {
        self.slots = self.slots.min(slots);
    }

    /// Applies a share that was written. The database read its clock at some time within `read`.
    pub fn renewed(&mut self, share: Share, read: Range<Instant>, expires: Instant) {
        let interval = self.limit.and_then(|limit| limit.rate).map(|rate| rate.interval()).unwrap_or_default();
        let lasts = interval.clamp(START_LASTS.start, START_LASTS.end);
        let starts = share.starts.into_iter().map(|after| read.end + after..read.start + after + lasts);
        starts.filter(|start| !start.is_empty()).for_each(|start| self.refund(start));
        self.slots = share.slots;
        self.expires = Some(expires);
        self.error = None;
    }
}
