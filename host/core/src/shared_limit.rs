//! Divides a shared limit (`[limits.NAME]` in outboxd.toml) among relays.
//!
//! The limit has one row in the database, which holds a [`Ledger`]. Several times a second, each
//! relay with work reads the row, calls [`Ledger::renew`], and writes it back unless another relay
//! has changed it meanwhile.
//!
//! A rate limit is handed out as *start times*, each of which allows one call to start. A
//! concurrency limit is handed out as slots that expire. So there is no counter that a crashed
//! relay could fail to decrement. All times are microseconds on the database's clock.
//!
//! Relays that have work for the same plugins are *peers*: it doesn't matter which of them does it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Rate;

/// How often a relay with work renews its share.
pub const RENEW_EVERY: Duration = Duration::from_millis(250);
/// Start times are handed out this far ahead, which covers the time until the next renewal.
const HORIZON_US: i64 = 450_000;
/// A start time that is this close goes to whichever relay asks, because the relay that has waited
/// longest may not ask in time.
const IMMINENT_US: i64 = 100_000;
/// A relay that hasn't renewed its share for this long is *silent*. It keeps its slots until they
/// expire, but gets no more.
const SILENT_AFTER_US: i64 = 1_000_000;
/// Passing a slot to another relay leaves it idle for a moment, so that happens at most this often.
const HANDOVER_EVERY_US: i64 = 1_000_000;

/// The settings of one `[limits.NAME]` in outboxd.toml.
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
    /// When a relay without slots was last moved to the front of `relays`.
    handed_over_us: i64,
    /// In order of priority: if the slots don't divide evenly, the first relays get the remainder.
    relays: Vec<RelayEntry>,
}

/// One relay's share of the limit, and what it last asked for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct RelayEntry {
    relay: u64,
    slots: usize,
    wanted_slots: usize,
    /// The relay wants start times, and has or will soon have a free slot to use them.
    wants_starts: bool,
    /// When the relay last got start times.
    served_us: i64,
    plugins: Vec<String>,
    renewed_us: i64,
    expires_us: i64,
}

/// What a relay asks for. With the default, it gives up its share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareRequest {
    /// The relay's calls in flight, which keep their slots.
    pub running: usize,
    /// How many slots the relay wants in total.
    pub slots: usize,
    /// How many more start times it wants.
    pub starts: usize,
    /// Whether the relay has started a call since its last renewal. If so, it is likely to free a
    /// slot before the next one.
    pub has_started_calls: bool,
    /// The relay's plugins that have due messages. Each string also identifies the outboxes that
    /// those are in. Relays with equal lists are peers.
    pub plugins: Vec<String>,
}

/// What a relay may use once the row is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Share {
    pub slots: usize,
    /// The start times, as delays from when the row was read.
    pub starts: Vec<Duration>,
}

impl Ledger {
    /// Computes a new share for `relay`, and records it in the ledger. Its slots expire after
    /// `lease`.
    pub fn renew(
        &mut self,
        limit: SharedLimit,
        relay: u64,
        wanted: &ShareRequest,
        lease: Duration,
        now_us: i64,
    ) -> Share {
        let is_leaving = wanted.slots == 0;
        self.relays
            .retain(|entry| entry.expires_us > now_us && !(is_leaving && entry.relay == relay));
        if is_leaving {
            return Share::default();
        }

        // Record what the relay asks for.
        let mut index =
            self.relays.iter().position(|entry| entry.relay == relay).unwrap_or_else(|| {
                self.relays.push(RelayEntry { relay, ..RelayEntry::default() });
                self.relays.len() - 1
            });
        let own = &mut self.relays[index];
        own.wanted_slots = wanted.slots;
        own.plugins.clone_from(&wanted.plugins);
        own.renewed_us = now_us;
        own.expires_us = now_us.saturating_add(microseconds(lease));

        // Hand out slots. Without a concurrency limit, they are unlimited.
        let mut slots = usize::MAX;
        if let Some(concurrency) = limit.concurrency {
            if self.is_starved(index, concurrency, now_us) {
                // Move the relay to the front, so that it gets the next slot that becomes free.
                self.relays[..=index].rotate_right(1);
                self.handed_over_us = now_us;
                index = 0;
            }
            let due_slots = match limit.rate {
                Some(_) => self.pooled_slots(index, concurrency, now_us),
                None => self.fair_slots(index, concurrency, now_us),
            };
            let held_by_others =
                self.others(index).map(|entry| entry.slots).fold(0, usize::saturating_add);
            slots = due_slots.min(concurrency.saturating_sub(held_by_others));
        }
        // The ledger records the slots that the relay may occupy: no more than it wants, but its
        // calls in flight keep theirs even if it now gets fewer.
        let own = &mut self.relays[index];
        own.slots = slots.min(wanted.slots).max(wanted.running);

        // Hand out start times.
        let has_free_slot = slots > wanted.running;
        let will_free_slot = slots > 0 && wanted.has_started_calls;
        own.wants_starts = wanted.starts > 0 && (has_free_slot || will_free_slot);
        let starts = limit
            .rate
            .map(|rate| self.take_starts(index, rate, limit.concurrency, wanted.starts, now_us));
        Share { slots, starts: starts.unwrap_or_default() }
    }

    /// Returns all relays except the one at `index`.
    fn others(&self, index: usize) -> impl Iterator<Item = &RelayEntry> {
        self.relays[..index].iter().chain(&self.relays[index + 1..])
    }

    /// Returns a relay's fair part of the slots. They are dealt out in rounds, in which each relay
    /// that wants more gets one.
    fn fair_slots(&self, index: usize, concurrency: usize, now_us: i64) -> usize {
        let wanted = |entry: &RelayEntry| {
            if entry.is_silent(now_us) { entry.slots } else { entry.wanted_slots }
        };
        let mut undealt = concurrency;
        let mut own_slots = 0;
        for round in 0..self.relays[index].wanted_slots {
            for (receiver, entry) in self.relays.iter().enumerate() {
                if undealt == 0 {
                    return own_slots;
                }
                if wanted(entry) > round {
                    undealt -= 1;
                    own_slots += usize::from(receiver == index);
                }
            }
        }
        own_slots
    }

    /// Returns a relay's slots if the limit also has a rate. Peers pool their fair parts, and the
    /// first of them takes all that it wants before the next gets any.
    ///
    /// A relay's start times follow each other at the full rate, and it couldn't keep up with them
    /// if it had only a small part of the slots.
    fn pooled_slots(&self, index: usize, concurrency: usize, now_us: i64) -> usize {
        let is_peer = |other: &usize| {
            self.relays[*other].plugins == self.relays[index].plugins
                && !self.relays[*other].is_silent(now_us)
        };
        let pool: usize = (0..self.relays.len())
            .filter(is_peer)
            .map(|peer| self.fair_slots(peer, concurrency, now_us))
            .sum();
        let earlier_peers = (0..index).filter(is_peer);
        let left = earlier_peers
            .fold(pool, |left, peer| left.saturating_sub(self.relays[peer].wanted_slots));
        left.min(self.relays[index].wanted_slots)
    }

    /// Returns whether a relay should be moved to the front. That is the case if it would get no
    /// slot, and has work for a plugin that no relay with a slot is running.
    fn is_starved(&self, index: usize, concurrency: usize, now_us: i64) -> bool {
        let own = &self.relays[index];
        let is_served = |plugin| {
            self.others(index).any(|other| other.slots > 0 && other.plugins.contains(plugin))
        };
        let is_handover_allowed = now_us.abs_diff(self.handed_over_us) >= HANDOVER_EVERY_US as u64;
        // Otherwise the relay at the front is itself still waiting for a slot.
        let front_has_slot = self.relays[0].slots > 0;
        own.slots == 0
            && is_handover_allowed
            && front_has_slot
            && self.fair_slots(index, concurrency, now_us) == 0
            && !own.plugins.iter().all(is_served)
    }

    /// Hands out up to `wanted` start times to a relay, as delays from now.
    ///
    /// The relay that has waited longest gets the next ones. If the limit also has a concurrency,
    /// peers instead split each renewal's start times in proportion to their slots. A relay with
    /// only a few slots could not use a whole renewal's start times before they expire.
    fn take_starts(
        &mut self,
        index: usize,
        rate: Rate,
        concurrency: Option<usize>,
        wanted: usize,
        now_us: i64,
    ) -> Vec<Duration> {
        // If the database's clock was set back, the last start time may be far in the future, and
        // would block all calls until then.
        self.last_start_us = self.last_start_us.min(now_us + HORIZON_US);
        let interval_us = microseconds(rate.interval()).max(1);
        let first_in_us =
            (self.last_start_us.saturating_add(interval_us).saturating_sub(now_us)).max(0);

        // Decide whether it is this relay's turn.
        let own = &self.relays[index];
        let waiting =
            self.others(index).filter(|other| other.wants_starts && !other.is_silent(now_us));
        let (peers, competitors): (Vec<_>, Vec<_>) =
            waiting.partition(|other| concurrency.is_some() && other.plugins == own.plugins);
        let another_has_waited_longer =
            competitors.iter().any(|other| other.served_us < own.served_us);
        let must_give_way = another_has_waited_longer && first_in_us > IMMINENT_US;
        if !own.wants_starts || must_give_way {
            return Vec::new();
        }

        let mut count = wanted;
        if !peers.is_empty() {
            let group_slots =
                peers.iter().fold(own.slots as f64, |slots, peer| slots + peer.slots as f64);
            let starts_per_renewal = RENEW_EVERY.div_duration_f64(rate.interval());
            let own_part = starts_per_renewal * own.slots as f64 / group_slots;
            count = wanted.min(own_part.ceil() as usize);
        }
        let starts =
            Vec::from_iter((first_in_us..HORIZON_US).step_by(interval_us as usize).take(count));
        if let Some(last) = starts.last() {
            self.last_start_us = now_us + last;
            self.relays[index].served_us = now_us;
        }
        starts.into_iter().map(|start| Duration::from_micros(start as u64)).collect()
    }
}

impl RelayEntry {
    fn is_silent(&self, now_us: i64) -> bool {
        now_us.saturating_sub(self.renewed_us) > SILENT_AFTER_US
    }
}

fn microseconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(1000)).unwrap_or(i64::MAX)
}
