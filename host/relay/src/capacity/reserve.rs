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
    /// Its messages that are running or queued, and the retries among them.
    pub messages: usize,
    pub retries: usize,
    /// Whether retries may get a slot that can't be split.
    pub favors_retries: bool,
    pub has_batches: bool,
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
    /// messages are queued, or until [`Capacity::end_reservation`]. An outbox without a name is the relay's only one.
    pub fn reserve(
        &mut self,
        outbox: OutboxId,
        outbox_name: Option<&Arc<str>>,
        due: Vec<Demand>,
        calls_max: usize,
        reach: Reach,
        now: Instant,
    ) -> Plan {
        let is_alone = outbox_name.is_none();
        for demand in &due {
            self.plugin(&demand.plugin, &demand.limits, now);
        }
        for (name, shared) in &mut self.shared {
            let members = due.iter().filter(|demand| demand.limits.shared.as_ref() == Some(name));
            shared.set_due(outbox, outbox_name, members.map(|demand| &demand.plugin), now);
        }
        // Of those in a shared limit that have not had a turn, the newest goes first: the oldest is the backlog.
        let turn = |demand: &Demand| Some(self.shared.get(demand.limits.shared.as_ref()?)?.turn_of(&demand.plugin));
        let mut due = Vec::from_iter(due.into_iter().enumerate());
        due.sort_by_key(|(age, demand)| turn(demand).map(|turn| (turn, Reverse(*age))));

        let plugins = || self.plugins.values();
        let used: usize = plugins().map(|plugin| plugin.calls_for(plugin.messages())).sum();
        let prefetched = plugins()
            .filter(|plugin| plugin.limits.batch.is_none())
            .map(|plugin| plugin.messages().saturating_sub(plugin.slots()));
        let mut free = Room {
            idle: self.calls_max.saturating_sub(used).min(calls_max),
            prefetch: AHEAD_MAX.saturating_sub(prefetched.sum()),
        };
        let mut idle_plugins =
            self.plugin_count.saturating_sub(plugins().filter(|plugin| plugin.messages() > 0).count());
        let mut plan = Plan::default();
        for (_, Demand { plugin: name, limits, topics }) in due {
            let shared_usage = limits.shared.as_ref().map(|shared| self.shared_usage(shared)).unwrap_or_default();
            let Some(plugin) = self.plugins.get_mut(&name) else { continue };
            let messages = plugin.messages();
            let own_slot = usize::from(messages == 0);
            idle_plugins = idle_plugins.saturating_sub(own_slot);
            let available = free.idle.saturating_sub(idle_plugins).max(own_slot.min(free.idle));

            let mut room = plugin_room(plugin, Room { idle: available, ..free }, reach, now);
            let mut account = if available == 0 { Account::Relay } else { Account::Plugin };
            let is_behind = plugin.outboxes.next_to_claim(Some(outbox)) != Some(outbox);
            if let Some(bucket) = plugin.bucket(messages - plugin.outboxes.total.running, now) {
                room = room.at_most(bucket.whole());
                if bucket.whole() == 0 {
                    account = Account::Rate;
                    plan.allowed_at = earlier(plan.allowed_at, (!is_behind).then(|| now + bucket.until_next()));
                }
            }
            if !is_alone {
                room = outbox_room(plugin, outbox, room, is_behind, now);
            }
            if let Some((limit, shared)) =
                limits.shared.and_then(|limit| Some(limit.clone()).zip(self.shared.get_mut(&limit)))
            {
                let calls = shared.claimable(&name, shared_usage, plugin.prefetch.finished_per_claim(), now);
                let problem = shared.problem(&limit);
                plan.has_shared_limit |= problem.is_none();
                if calls == 0 && room.all() > 0 {
                    account = Account::Shared { name: limit, problem: problem.clone() };
                    if let Some(problem) = problem {
                        if plugin.refused.replace((now, account.clone())).is_none_or(|(_, before)| before != account) {
                            plan.new_problems.push((name, problem));
                        }
                        // An outbox that got in line would keep `run --once` waiting.
                        continue;
                    }
                    plan.waits_for_shared_limit = true;
                } else {
                    shared.satisfy(outbox, &name, room.all() > 0);
                }
                let per_call = plugin.batch_load().map(|load| load.per_call).or(limits.batch.map(|batch| batch.count));
                room = room.at_most(calls.saturating_mul(per_call.unwrap_or(1)));
            }

            // A careful claim is capped for crash suspects, so a backlog keeps its place in line.
            let takes_more = plugin.prefetch_max(now) > 0 || limits.batch.is_some();
            if !is_alone && (room.all() == 0 || (reach == Reach::Careful && takes_more && has_backlog(plugin, outbox)))
            {
                plan.wanted.push(name.clone());
            }
            if room.all() == 0 {
                // Any plugin's successor would take a slot of the relay that these messages wait for.
                let waits_for_relay = account == Account::Relay;
                plugin.refused = Some((now, account));
                for (_, plugin) in self.plugins.iter_mut().filter(|(other, _)| waits_for_relay || **other == name) {
                    plugin.outboxes.change(outbox, |account| account.drained_at = None);
                }
                continue;
            }
            free.idle = free.idle.saturating_sub(plugin.calls_for(messages + room.idle) - plugin.calls_for(messages));
            free.prefetch = free.prefetch.saturating_sub(room.prefetch);
            plan.prefetches |= room.prefetch > 0 || room.idle > plugin.slots();
            plugin.outboxes.change(outbox, |account| {
                account.reserved += room.all();
                account.last_claim = 0;
            });
            let retries = plugin.outboxes.total.running_retries + plugin.outboxes.total.queued_retries;
            let favors_retries = plugin.favors_retries(now);
            plan.grants.push(Grant {
                plugin: name,
                topics,
                slots: room.all(),
                idle: room.idle,
                messages,
                retries,
                favors_retries,
                has_batches: limits.batch.is_some(),
            });
        }
        self.line_up(outbox, &plan.wanted, plan.grants.is_empty(), now);
        plan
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

/// Returns one outbox's part of a plugin's room. `is_behind` says that it is another's turn.
fn outbox_room<M>(plugin: &mut PluginAccount<M>, outbox: OutboxId, room: Room, is_behind: bool, now: Instant) -> Room {
    let room = if is_behind { Room::default() } else { room };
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
