//! Decides how many messages an outbox claims from each topic, and sets their slots aside.
//!
//! Each idle plugin keeps one of the relay's slots, so that another's hung calls cannot starve it. Lanes name topics, never
//! patterns, because `due_topics.sql` skips from topic to topic in the index.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Instant;

use outboxd_base::plugins::{Bottleneck, PluginLimits};
use outboxd_core::{Lane, Order};

use super::accounts::{Account, Reach, Request, Room, has_backlog};
use super::calls::{Capacity, earlier};
use super::message::OutboxId;
use super::prefetch::AHEAD_MAX;
use super::retries::ClaimShare;
use super::successors::DRAINED_FOR;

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
    /// When a rate limit next lets a plugin claim, or a search that was left out is due.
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
    /// How many of the slots can start immediately, and are worth a search for further keys.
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
            let (mut room, bottleneck) = self.room(&Request { outbox, plugin: &name, calls_max, reach, now });
            let Some(plugin) = self.plugins.get_mut(&name) else { continue };
            let is_refused = room.all() == 0;
            if let Some((limit, shared)) =
                plugin.limits.shared.as_ref().and_then(|limit| Some((limit, self.shared.get_mut(limit)?)))
            {
                plan.has_shared_limit |= shared.problem(limit).is_none();
                if !matches!(bottleneck, Bottleneck::Shared { .. }) {
                    shared.satisfy(outbox, &name, !is_refused);
                }
            }
            match &bottleneck {
                Bottleneck::Shared { problem: Some(problem), .. } => {
                    if plugin.refused.replace((now, bottleneck.clone())).is_none_or(|(_, before)| before != bottleneck)
                    {
                        plan.new_problems.push((name, problem.clone()));
                    }
                    // An outbox that got in line would keep `run --once` waiting.
                    continue;
                }
                Bottleneck::Shared { .. } => plan.waits_for_shared_limit = true,
                Bottleneck::Rate if plugin.outboxes.next_to_claim(Some(outbox)) == Some(outbox) => {
                    let allowed_at = plugin.bucket_after_claims(now).map(|bucket| now + bucket.until_next());
                    plan.allowed_at = earlier(plan.allowed_at, allowed_at);
                }
                Bottleneck::Rate | Bottleneck::Relay | Bottleneck::Plugin => {}
            }
            // A careful claim is capped for crash suspects, so a backlog keeps its place in line.
            let takes_more = plugin.prefetch_max(now) > 0 || plugin.limits.batch.is_some();
            let wants_more = is_refused || (reach == Reach::Careful && takes_more && has_backlog(plugin, outbox));
            if wants_more && self.outbox_count > 1 {
                plan.wanted.push(name.clone());
            }
            if is_refused {
                // Any plugin's successor would take a slot of the relay that these messages wait for.
                let waits_for_relay = bottleneck == Bottleneck::Relay;
                plugin.refused = Some((now, bottleneck));
                for (_, plugin) in self.plugins.iter_mut().filter(|(other, _)| waits_for_relay || **other == name) {
                    plugin.outboxes.change(outbox, |account| account.drained_at = None);
                }
                continue;
            }
            let messages = plugin.messages();
            calls_max = calls_max.saturating_sub(plugin.calls_for(messages + room.idle) - plugin.calls_for(messages));
            plan.prefetches |= room.prefetch > 0 || room.idle > plugin.slots();
            if let Some(most) = plugin.fast_batch_claim(now) {
                room = Room { idle: 0, prefetch: room.all().min(most) };
                // The next claim has to end while settles may still claim successors.
                plan.allowed_at = earlier(plan.allowed_at, Some(now + DRAINED_FOR / 2));
            }
            let retries = plugin.reserve(outbox, room.all(), now);
            plan.grants.push(Grant { plugin: name, topics, slots: room.all(), idle: room.idle, retries });
        }
        self.line_up(outbox, &plan.wanted, plan.grants.is_empty(), now);
        plan
    }

    /// Returns the least that any account lets an outbox claim for a plugin. If that is nothing, the bottleneck is why.
    pub(super) fn room(&mut self, request: &Request) -> (Room, Bottleneck) {
        let mut room = Room { idle: request.calls_max, prefetch: AHEAD_MAX };
        let mut bottleneck = None;
        for account in Account::ALL {
            bottleneck = account.limit(self, request, &mut room).or(bottleneck);
        }
        (room, bottleneck.unwrap_or(Bottleneck::Plugin))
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
