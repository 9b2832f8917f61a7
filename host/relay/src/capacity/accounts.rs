//! The accounts that limit a plugin's messages. A message is claimed, and later started, only if each of them has room.

use std::time::{Duration, Instant};

use outboxd_base::plugins::Bottleneck;
use outboxd_core::concurrency::Restraint;

use super::batches::BatchLoad;
use super::calls::Capacity;
use super::message::{Finished, OutboxId, Slot};
use super::plugin::PluginAccount;
use super::prefetch::claim_min;

/// Shorter calls are limited by the CPU, not by their number.
const WAITING_CALL: Duration = Duration::from_millis(20);
/// A plugin with at least this concurrency keeps its last slot for an outbox that has no call in flight.
const SPARE_SLOT_FROM: usize = 4;

/// Which messages a claim may take, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Any message, but no more per plugin than its concurrency.
    Careful,
    /// As many as each plugin's throughput justifies, but only messages whose lease has never expired.
    Prefetch,
    /// The same for a settle's claim, which is cheap however small it is.
    Successors,
}

/// An outbox's request to claim a plugin's messages.
pub(super) struct Request<'a> {
    pub outbox: OutboxId,
    pub plugin: &'a str,
    pub calls_max: usize,
    pub reach: Reach,
    pub now: Instant,
}

/// A number of messages to claim.
#[derive(Clone, Copy, Default)]
pub(super) struct Room {
    pub idle: usize,
    pub prefetch: usize,
}

impl Room {
    pub fn all(self) -> usize {
        self.idle + self.prefetch
    }

    fn at_most(self, most: usize) -> Room {
        Room { idle: self.idle.min(most), prefetch: self.prefetch.min(most.saturating_sub(self.idle)) }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Account {
    Relay,
    Plugin,
    Rate,
    Outbox,
    Shared,
}

impl Account {
    /// In this order, each account divides what those before it leave.
    pub const ALL: [Account; 5] = [Account::Relay, Account::Plugin, Account::Rate, Account::Outbox, Account::Shared];

    /// Lowers `room` to what this account allows. Returns its name if it refuses.
    pub fn limit<M>(self, capacity: &mut Capacity<M>, request: &Request, room: &mut Room) -> Option<Bottleneck> {
        let Request { outbox, plugin: name, reach, now, .. } = *request;
        match self {
            Account::Relay => {
                let unbatched = capacity.plugins.values().filter(|plugin| plugin.limits.batch.is_none());
                let prefetched = unbatched.map(|plugin| plugin.messages().saturating_sub(plugin.slots())).sum();
                room.prefetch = room.prefetch.saturating_sub(prefetched);
                room.idle = capacity.free_calls(name, room.idle);
                return (room.idle == 0).then_some(Bottleneck::Relay);
            }
            Account::Plugin => *room = plugin_room(capacity.plugins.get_mut(name)?, *room, reach, now),
            Account::Rate => {
                let tokens = capacity.plugins.get(name)?.bucket_after_claims(now)?.whole();
                *room = room.at_most(tokens);
                return (tokens == 0).then_some(Bottleneck::Rate);
            }
            Account::Outbox if capacity.outbox_count <= 1 || reach == Reach::Successors => {}
            Account::Outbox => *room = outbox_room(capacity.plugins.get_mut(name)?, outbox, *room, now),
            Account::Shared => {
                let (name, plugin) = capacity.plugins.get_key_value(name)?;
                let (limit, shared) = capacity.shared.get_key_value(plugin.limits.shared.as_ref()?)?;
                let usage = capacity.shared_usage(limit);
                let calls = shared.claimable(name, usage, plugin.prefetch.finished_per_claim(), now);
                let refuses = calls == 0 && room.all() > 0;
                let per_call =
                    plugin.batch_load().map(|load| load.per_call).or(plugin.limits.batch.map(|batch| batch.count));
                *room = room.at_most(calls.saturating_mul(per_call.unwrap_or(1)));
                return refuses.then(|| Bottleneck::Shared { problem: shared.problem(limit), name: limit.clone() });
            }
        }
        None
    }

    /// Returns when it lets one of the plugin's queued messages start, unless that takes a finished call.
    pub fn next_start<M>(self, capacity: &Capacity<M>, plugin: &PluginAccount<M>, now: Instant) -> Option<Instant> {
        let total = plugin.outboxes.total;
        match self {
            Account::Relay => {
                let needs_slot = plugin.calls_for(total.running + 1) > plugin.calls_for(total.running);
                (!needs_slot || capacity.running_calls() < capacity.calls_max).then_some(now)
            }
            Account::Plugin => (plugin.limits.batch.is_some() || total.running < plugin.slots()).then_some(now),
            Account::Rate => Some(plugin.bucket_after(0, now).map_or(now, |bucket| now + bucket.until_next())),
            Account::Outbox => {
                (total.queued > if plugin.may_retry() { 0 } else { total.queued_retries }).then_some(now)
            }
            // A shared limit counts a batch's call, not its messages.
            Account::Shared => match plugin.limits.shared.as_ref().filter(|_| plugin.limits.batch.is_none()) {
                Some(name) => capacity.shared.get(name)?.next_start(capacity.shared_usage(name).running, now),
                None => Some(now),
            },
        }
    }

    pub fn start<M>(self, capacity: &mut Capacity<M>, slot: &mut Slot, now: Instant) {
        let plugin = capacity.running_plugin(&slot.plugin);
        match self {
            Account::Relay => {}
            Account::Plugin => slot.is_over_share = plugin.start(slot, now),
            Account::Rate => plugin.bucket = plugin.bucket_after(1, now).map(|bucket| (bucket, now)),
            Account::Outbox => plugin.outboxes.change(slot.facts.outbox, |account| {
                account.running += 1;
                account.running_retries += usize::from(slot.facts.is_retry);
            }),
            Account::Shared => {
                let Some(name) = plugin.limits.shared.clone().filter(|_| plugin.limits.batch.is_none()) else { return };
                let running = capacity.shared_usage(&name).running;
                slot.shared_start = capacity.shared_account(&name).start(running, now);
            }
        }
    }

    /// A call that has sent nothing gets its token and its start time back.
    pub fn finish<M>(self, capacity: &mut Capacity<M>, slot: &Slot, finished: Finished, now: Instant) {
        let plugin = capacity.running_plugin(&slot.plugin);
        match (self, finished.end()) {
            // A fixed limit that is the bottleneck is shown to operators.
            (Account::Relay, Some(_)) if now >= slot.started + WAITING_CALL => {
                if plugin.outboxes.total.running >= plugin.slots() {
                    plugin.full = Some((now, Restraint::PluginSetting));
                } else if capacity.running_calls() + capacity.plugin_count > capacity.calls_max {
                    capacity.running_plugin(&slot.plugin).full = Some((now, Restraint::RelaySetting));
                }
            }
            (Account::Plugin, _) => plugin.finish(slot, finished, now),
            (Account::Rate, None) => {
                plugin.bucket.iter_mut().for_each(|(bucket, _)| bucket.fill(bucket.rate().interval()))
            }
            (Account::Outbox, _) => plugin.outboxes.change(slot.facts.outbox, |account| {
                account.running -= 1;
                account.running_retries -= usize::from(slot.facts.is_retry);
            }),
            (Account::Shared, None) => {
                if let Some((name, start)) = plugin.limits.shared.clone().zip(slot.shared_start.clone()) {
                    capacity.shared_account(&name).refund(start);
                }
            }
            (Account::Relay | Account::Rate | Account::Shared, _) => {}
        }
    }
}

/// Returns how much a plugin can take of what the relay has `free`. Once its slots are full, it may prefetch.
fn plugin_room<M>(plugin: &mut PluginAccount<M>, free: Room, reach: Reach, now: Instant) -> Room {
    let slots = plugin.slots();
    let room = match plugin.batch_load() {
        Some(_) if plugin.limits.batch.is_none() => Room::default(),
        Some(load) => {
            // The messages of fast batches may wait for a call, like those that are prefetched.
            let calls_in_flight = if plugin.fast_batch_claim(now).is_some() { 0 } else { load.calls_in_flight };
            Room { idle: BatchLoad { calls_in_flight, ..load }.room(free.idle), prefetch: 0 }
        }
        None => {
            let idle = slots.saturating_sub(plugin.messages()).min(free.idle);
            let prefetch_max = plugin.prefetch_max(now);
            let prefetch = (slots + prefetch_max).saturating_sub(plugin.messages() + idle);
            let is_large = prefetch >= claim_min(prefetch_max) || reach == Reach::Successors;
            let is_worthwhile = plugin.messages() + idle >= slots && is_large;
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

pub(super) fn has_backlog<M>(plugin: &PluginAccount<M>, outbox: OutboxId) -> bool {
    plugin.outboxes.of(outbox).last_claim >= plugin.slots()
}
