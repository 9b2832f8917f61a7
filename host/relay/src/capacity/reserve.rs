//! Decides how many messages an outbox claims from each topic, and sets their slots aside.
//!
//! Each idle plugin keeps one of the relay's slots, so that another's hung calls cannot starve it. Lanes name topics, never
//! patterns, because `due_topics.sql` skips from topic to topic in the index.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Instant;

use outboxd_base::plugins::{Account, PluginLimits};
use outboxd_core::{Lane, Order};

use super::accounts::{Capacity, earlier};
use super::message::OutboxId;
use super::plugin::PluginAccount;
use super::prefetch::{AHEAD_MAX, claim_min};
use super::retries::ClaimShare;

/// A plugin with at least this concurrency keeps its last slot for an outbox that has no call in flight.
const SPARE_SLOT_FROM: usize = 4;

/// Which messages a claim may take, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Any message, but no more per plugin than its concurrency.
    Careful,
    /// As many as each plugin's throughput justifies, but only messages whose lease has never expired.
    Prefetch,
}

/// A plugin's due topics in one outbox, oldest due first.
pub struct Demand {
    pub plugin: Arc<str>,
    pub limits: PluginLimits,
    pub topics: Vec<(Arc<str>, Order)>,
}

/// The next claim.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub grants: Vec<Grant>,
    /// Whether it takes more of a plugin's messages than can run at once.
    pub prefetches: bool,
    /// When a rate limit next lets a plugin claim.
    pub allowed_at: Option<Instant>,
    /// Whether a plugin with due messages has a shared limit that works, and whether one waits for it.
    pub has_shared_limit: bool,
    pub waits_for_shared_limit: bool,
    /// The plugins for which the outbox has to wait in line behind others.
    pub wanted: Vec<Arc<str>>,
    /// The plugins whose shared limit has just become unavailable, each with the reason.
    pub new_problems: Vec<(Arc<str>, Arc<str>)>,
}

/// One plugin's part of a claim.
#[derive(Debug, Default, PartialEq)]
pub struct Grant {
    pub plugin: Arc<str>,
    /// Its due topics, oldest due first. There may be more of them than slots.
    pub topics: Vec<(Arc<str>, Order)>,
    pub slots: usize,
    /// How many of the slots can start immediately.
    pub idle: usize,
    pub retries: ClaimShare,
}

impl Grant {
    /// Spreads `slots` over these of its topics, once the claim has `taken` of its messages.
    pub fn lanes(&self, topics: &[(Arc<str>, Order)], slots: usize, taken: usize) -> Vec<Lane> {
        let shares = split(slots, topics.len()).zip(split(self.idle.saturating_sub(taken).min(slots), topics.len()));
        let lanes = topics.iter().zip(shares).filter(|(_, (slots, _))| *slots > 0);
        lanes.map(|((topic, order), (slots, idle))| Lane { topic: topic.clone(), slots, idle, order: *order }).collect()
    }
}

/// Splits `slots` evenly among `topics`; the first topics get the remainder.
fn split(slots: usize, topics: usize) -> impl Iterator<Item = u32> {
    (0..topics)
        .map(move |index| u32::try_from(slots / topics + usize::from(index < slots % topics)).unwrap_or(u32::MAX))
}

/// A number of messages to claim.
#[derive(Clone, Copy, Default)]
struct Room {
    idle: usize,
    prefetch: usize,
}

impl Room {
    fn all(self) -> usize {
        self.idle + self.prefetch
    }

    fn at_most(self, most: usize) -> Room {
        Room { idle: self.idle.min(most), prefetch: self.prefetch.min(most.saturating_sub(self.idle)) }
    }
}

impl<M> Capacity<M> {
    /// Divides the free slots, at most `calls_max`, among the plugins with due messages. They stay reserved until their
    /// messages are queued, or until [`Capacity::end_reservation`].
    pub fn reserve(
        &mut self,
        outbox: OutboxId,
        outbox_name: Option<&Arc<str>>,
        due: Vec<Demand>,
        mut calls_max: usize,
        reach: Reach,
        now: Instant,
    ) -> Plan {
        for demand in &due {
            self.plugin(&demand.plugin, &demand.limits, now);
            self.update_headroom(&demand.plugin);
        }
        for (name, shared) in &mut self.shared {
            let members = due.iter().filter(|demand| demand.limits.shared.as_ref() == Some(name));
            shared.set_due(outbox, outbox_name, members.map(|demand| &demand.plugin), now);
        }
        // Of those in a shared limit that have not had a turn, the newest goes first: the oldest is the backlog.
        let turn = |demand: &Demand| Some(self.shared.get(demand.limits.shared.as_ref()?)?.turn_of(&demand.plugin));
        let mut due = Vec::from_iter(due.into_iter().enumerate());
        due.sort_by_key(|(age, demand)| turn(demand).map(|turn| (turn, Reverse(*age))));

        let mut plan = Plan::default();
        for (_, Demand { plugin: name, topics, .. }) in due {
            let (room, account) = self.room(outbox, &name, calls_max, reach, now);
            let Some(plugin) = self.plugins.get_mut(&name) else { continue };
            let is_refused = room.all() == 0;
            if let Some((limit, shared)) =
                plugin.limits.shared.as_ref().and_then(|limit| Some((limit, self.shared.get_mut(limit)?)))
            {
                plan.has_shared_limit |= shared.problem(limit).is_none();
                if !matches!(account, Account::Shared { .. }) {
                    shared.satisfy(outbox, &name, !is_refused);
                }
            }
            match &account {
                Account::Shared { problem: Some(problem), .. } => {
                    if plugin.refused.replace((now, account.clone())).is_none_or(|(_, before)| before != account) {
                        plan.new_problems.push((name, problem.clone()));
                    }
                    // An outbox that got in line would keep `run --once` waiting.
                    continue;
                }
                Account::Shared { .. } => plan.waits_for_shared_limit = true,
                Account::Rate if plugin.outboxes.next_to_claim(Some(outbox)) == Some(outbox) => {
                    let allowed_at = plugin.bucket_after_claims(now).map(|bucket| now + bucket.until_next());
                    plan.allowed_at = earlier(plan.allowed_at, allowed_at);
                }
                Account::Rate | Account::Relay | Account::Plugin => {}
            }
            // A careful claim is capped for crash suspects, so a backlog keeps its place in line.
            let takes_more = plugin.prefetch_max(now) > 0 || plugin.limits.batch.is_some();
            let wants_more = is_refused || (reach == Reach::Careful && takes_more && has_backlog(plugin, outbox));
            if wants_more && self.outbox_count > 1 {
                plan.wanted.push(name.clone());
            }
            if is_refused {
                // Any plugin's successor would take a slot of the relay that these messages wait for.
                let waits_for_relay = account == Account::Relay;
                plugin.refused = Some((now, account));
                for (_, plugin) in self.plugins.iter_mut().filter(|(other, _)| waits_for_relay || **other == name) {
                    plugin.outboxes.change(outbox, |account| account.drained_at = None);
                }
                continue;
            }
            let messages = plugin.messages();
            calls_max = calls_max.saturating_sub(plugin.calls_for(messages + room.idle) - plugin.calls_for(messages));
            plan.prefetches |= room.prefetch > 0 || room.idle > plugin.slots();
            let retries = plugin.reserve(outbox, room.all(), now);
            plan.grants.push(Grant { plugin: name, topics, slots: room.all(), idle: room.idle, retries });
        }
        self.line_up(outbox, &plan.wanted, plan.grants.is_empty(), now);
        plan
    }

    /// Returns the least that any account lets an outbox claim for a plugin. If that is nothing, the account is the one that
    /// refuses.
    fn room(
        &mut self,
        outbox: OutboxId,
        name: &Arc<str>,
        calls_max: usize,
        reach: Reach,
        now: Instant,
    ) -> (Room, Account) {
        let unbatched = self.plugins.values().filter(|plugin| plugin.limits.batch.is_none());
        let prefetched = unbatched.map(|plugin| plugin.messages().saturating_sub(plugin.slots())).sum();
        let free = Room { idle: self.free_calls(name, calls_max), prefetch: AHEAD_MAX.saturating_sub(prefetched) };
        let shared = self.plugins.get(name).and_then(|plugin| plugin.limits.shared.clone());
        let shared = shared.map(|limit| (self.shared_usage(&limit), limit));
        let Some(plugin) = self.plugins.get_mut(name) else { return (Room::default(), Account::Plugin) };

        let mut room = plugin_room(plugin, free, reach, now);
        let mut account = if free.idle == 0 { Account::Relay } else { Account::Plugin };
        if let Some(bucket) = plugin.bucket_after_claims(now) {
            room = room.at_most(bucket.whole());
            if bucket.whole() == 0 {
                account = Account::Rate;
            }
        }
        if self.outbox_count > 1 {
            room = outbox_room(plugin, outbox, room, now);
        }
        if let Some((usage, limit)) = shared
            && let Some(shared) = self.shared.get(&limit)
        {
            let calls = shared.claimable(name, usage, plugin.prefetch.finished_per_claim(), now);
            if calls == 0 && room.all() > 0 {
                account = Account::Shared { problem: shared.problem(&limit), name: limit };
            }
            let per_call =
                plugin.batch_load().map(|load| load.per_call).or(plugin.limits.batch.map(|batch| batch.count));
            room = room.at_most(calls.saturating_mul(per_call.unwrap_or(1)));
        }
        (room, account)
    }

    /// Frees the reserved slots that no message has taken.
    pub fn end_reservation(&mut self, outbox: OutboxId, now: Instant) {
        for plugin in self.plugins.values_mut() {
            let reserved = plugin.outboxes.of(outbox).reserved;
            if reserved > 0 {
                plugin.outboxes.change(outbox, |account| account.reserved -= reserved);
            }
        }
        self.wake_waiting(Some(outbox), now);
    }

    /// Puts an outbox in line for the `wanted` plugins, and for no other. Only a ready outbox is woken for its turn.
    pub fn line_up(&mut self, outbox: OutboxId, wanted: &[Arc<str>], is_ready: bool, now: Instant) {
        for (name, plugin) in &mut self.plugins {
            if plugin.outboxes.line_up(outbox, wanted.contains(name).then_some(is_ready)) && plugin.has_room(now) {
                self.to_wake.extend(plugin.outboxes.next_to_claim(None));
            }
        }
    }
}

/// Returns how much a plugin can take of what the relay has `free`. Once its slots are full, it may prefetch.
fn plugin_room<M>(plugin: &mut PluginAccount<M>, free: Room, reach: Reach, now: Instant) -> Room {
    let slots = plugin.slots();
    let room = match plugin.batch_load() {
        Some(_) if plugin.limits.batch.is_none() => Room::default(),
        Some(load) => Room { idle: load.room(free.idle), prefetch: 0 },
        None => {
            let idle = slots.saturating_sub(plugin.messages()).min(free.idle);
            let prefetch_max = plugin.prefetch_max(now);
            let prefetch = (slots + prefetch_max).saturating_sub(plugin.messages() + idle);
            let is_worthwhile = plugin.messages() + idle >= slots && prefetch >= claim_min(prefetch_max);
            Room { idle, prefetch: if is_worthwhile { prefetch.min(free.prefetch) } else { 0 } }
        }
    };
    if reach == Reach::Careful { room.at_most(slots) } else { room }
}

/// Returns one outbox's part of a plugin's room.
fn outbox_room<M>(plugin: &mut PluginAccount<M>, outbox: OutboxId, room: Room, now: Instant) -> Room {
    let has_turn = plugin.outboxes.next_to_claim(Some(outbox)) == Some(outbox);
    let room = if has_turn { room } else { Room::default() };
    let prefetch_max = plugin.prefetch_max(now);
    if let Some(load) = plugin.batch_load() {
        room.at_most(load.per_call)
    } else if prefetch_max == 0 {
        // It splits the slots with those in line, and leaves one more share for a newcomer in case its claim hangs.
        let spare = usize::from(plugin.slots() >= SPARE_SLOT_FROM && plugin.outboxes.of(outbox).claimed() > 0);
        let idle = room.idle.min(plugin.slots().saturating_sub(plugin.messages() + spare));
        Room { idle: (idle / (plugin.outboxes.others_in_line(outbox) + 2)).max(idle.min(1)), prefetch: 0 }
    } else if has_backlog(plugin, outbox) || plugin.messages() > 2 * prefetch_max {
        // Backlogs take turns, because large claims are cheaper.
        Room { prefetch: room.prefetch.min(prefetch_max.div_ceil(2)), ..room }
    } else {
        // A small claim needs no turn, since a fast plugin gets to it soon.
        Room { prefetch: plugin.slots() - room.idle, ..room }
    }
}

fn has_backlog<M>(plugin: &PluginAccount<M>, outbox: OutboxId) -> bool {
    plugin.outboxes.of(outbox).last_claim >= plugin.slots()
}
