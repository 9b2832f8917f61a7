//! Divides a named limit among relays. Each of them reads the limit's row, calls [`Ledger::renew`], and writes it back unless
//! another relay has changed it.
//!
//! A rate is handed out as start times, and a concurrency as slots that expire. So there is no counter that a crash could
//! leak. All times are microseconds on the database's clock.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Rate;

/// How often a relay with work renews its share.
pub const RENEW_EVERY: Duration = Duration::from_millis(250);
/// Start times are handed out this far ahead, which covers the time until the next renewal.
const HORIZON_US: i64 = 450_000;
/// A start time this close goes to whoever asks, because the relay whose turn it is may not ask in time.
const LAST_CALL_US: i64 = 100_000;
/// A relay that has been silent for this long keeps its slots, but gets no more.
const SILENT_US: i64 = 1_000_000;
/// Passing a slot to another relay leaves it idle for a moment, so that happens at most this often.
const HANDOVER_EVERY_US: i64 = 1_000_000;

/// `[limits.NAME]` of outboxd.toml.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SharedLimit {
    pub rate: Option<Rate>,
    pub concurrency: Option<usize>,
}

/// The content of a limit's row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The latest start time that was handed out.
    last_start_us: i64,
    handed_over_us: i64,
    /// If the slots don't divide evenly, the first relays get the rest.
    relays: Vec<Entry>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    relay: u64,
    slots: usize,
    wanted_slots: usize,
    wants_starts: bool,
    /// When it last got start times.
    served_us: i64,
    plugins: Vec<String>,
    renewed_us: i64,
    expires_us: i64,
}

/// What a relay asks for. With the default, it gives up its share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Its calls in flight, which keep their slots.
    pub running: usize,
    pub slots: usize,
    pub starts: usize,
    /// Whether it has started a call since its last renewal, and so is likely to free a slot before the next.
    pub is_moving: bool,
    /// Its plugins with work, each with the outboxes that have it. Relays with the same ones can stand in for each other.
    pub plugins: Vec<String>,
}

/// What a relay may use once the row is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub slots: usize,
    /// The time from the read until each start.
    pub starts: Vec<Duration>,
}

impl Ledger {
    /// Replaces the share of `relay`, whose slots then last for `lease`.
    pub fn renew(&mut self, limit: SharedLimit, relay: u64, wanted: &Wanted, lease: Duration, now_us: i64) -> Share {
        let leaves = wanted.slots == 0;
        self.relays.retain(|entry| entry.expires_us > now_us && !(leaves && entry.relay == relay));
        if leaves {
            return Share::default();
        }
        let mut index = self.relays.iter().position(|entry| entry.relay == relay).unwrap_or_else(|| {
            self.relays.push(Entry { relay, ..Entry::default() });
            self.relays.len() - 1
        });
        let own = &mut self.relays[index];
        own.wanted_slots = wanted.slots;
        own.plugins.clone_from(&wanted.plugins);
        own.renewed_us = now_us;
        own.expires_us = now_us.saturating_add(microseconds(lease));
        let slots = limit.concurrency.map_or(usize::MAX, |concurrency| {
            if self.is_starved(index, concurrency, now_us) {
                self.relays[..=index].rotate_right(1);
                self.handed_over_us = now_us;
                index = 0;
            }
            let taken = self.others(index).map(|entry| entry.slots).fold(0, usize::saturating_add);
            let share = self.fair_share(index, concurrency, now_us);
            let share = if limit.rate.is_some() { self.concentrated_share(index, concurrency, now_us) } else { share };
            share.min(concurrency.saturating_sub(taken))
        });
        let own = &mut self.relays[index];
        own.slots = slots.min(wanted.slots).max(wanted.running);
        own.wants_starts = wanted.starts > 0 && (slots > wanted.running || (slots > 0 && wanted.is_moving));
        let starts = limit.rate.map(|rate| self.take_starts(index, rate, limit.concurrency, wanted.starts, now_us));
        Share { slots, starts: starts.unwrap_or_default() }
    }

    fn others(&self, index: usize) -> impl Iterator<Item = &Entry> {
        self.relays[..index].iter().chain(&self.relays[index + 1..])
    }

    /// Deals the slots one by one to the relays that want more.
    fn fair_share(&self, index: usize, concurrency: usize, now_us: i64) -> usize {
        let wanted = |entry: &Entry| if entry.is_silent(now_us) { entry.slots } else { entry.wanted_slots };
        let round = |round| (0..self.relays.len()).filter(move |other| wanted(&self.relays[*other]) > round);
        (0..self.relays[index].wanted_slots).flat_map(round).take(concurrency).filter(|dealt| *dealt == index).count()
    }

    /// Pools the fair shares of the relays with the same plugins, and serves the first one first. A relay's start times follow
    /// each other at the full rate, which a fifth of the slots couldn't keep up with.
    fn concentrated_share(&self, index: usize, concurrency: usize, now_us: i64) -> usize {
        let is_peer = |other: &usize| {
            self.relays[*other].plugins == self.relays[index].plugins && !self.relays[*other].is_silent(now_us)
        };
        let pool: usize =
            (0..self.relays.len()).filter(is_peer).map(|peer| self.fair_share(peer, concurrency, now_us)).sum();
        let left =
            (0..index).filter(is_peer).fold(pool, |left, peer| left.saturating_sub(self.relays[peer].wanted_slots));
        left.min(self.relays[index].wanted_slots)
    }

    /// Returns whether a relay gets no slot, although no relay with one does its work.
    fn is_starved(&self, index: usize, concurrency: usize, now_us: i64) -> bool {
        let own = &self.relays[index];
        let is_served = |plugin| self.others(index).any(|other| other.slots > 0 && other.plugins.contains(plugin));
        own.slots == 0
            && now_us.abs_diff(self.handed_over_us) >= HANDOVER_EVERY_US as u64
            && self.relays[0].slots > 0
            && self.fair_share(index, concurrency, now_us) == 0
            && !own.plugins.iter().all(is_served)
    }

    /// Relays take turns. If slots are limited too, those with the same plugins instead split each period by their slots, since a
    /// relay with a few of them would let most of a whole turn lapse.
    fn take_starts(
        &mut self,
        index: usize,
        rate: Rate,
        concurrency: Option<usize>,
        wanted: usize,
        now_us: i64,
    ) -> Vec<Duration> {
        // The database's clock may have been set back.
        self.last_start_us = self.last_start_us.min(now_us + HORIZON_US);
        let interval_us = microseconds(rate.interval()).max(1);
        let first_in_us = (self.last_start_us.saturating_add(interval_us).saturating_sub(now_us)).max(0);
        let own = &self.relays[index];
        let waiting = self.others(index).filter(|other| other.wants_starts && !other.is_silent(now_us));
        let (peers, others): (Vec<_>, Vec<_>) =
            waiting.partition(|other| concurrency.is_some() && other.plugins == own.plugins);
        let is_behind = others.iter().any(|other| other.served_us < own.served_us);
        if !own.wants_starts || (first_in_us > LAST_CALL_US && is_behind) {
            return Vec::new();
        }
        let slots = peers.iter().fold(own.slots as f64, |slots, peer| slots + peer.slots as f64);
        let part = RENEW_EVERY.div_duration_f64(rate.interval()) * own.slots as f64 / slots;
        let count = if peers.is_empty() { wanted } else { wanted.min(part.ceil() as usize) };
        let starts = Vec::from_iter((first_in_us..HORIZON_US).step_by(interval_us as usize).take(count));
        if let Some(last) = starts.last() {
            self.last_start_us = now_us + last;
            self.relays[index].served_us = now_us;
        }
        starts.into_iter().map(|start| Duration::from_micros(start as u64)).collect()
    }
}

impl Entry {
    fn is_silent(&self, now_us: i64) -> bool {
        now_us.saturating_sub(self.renewed_us) > SILENT_US
    }
}

fn microseconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(1000)).unwrap_or(i64::MAX)
}
