//! Defines [`Capacity`], and the steps that queue, start and finish a claimed message.
//!
//! `Capacity` only decides. When an outbox should claim again or a message should be released, it
//! adds that to a list, which its caller empties after each change.
//!
//! An *account* is one limit together with its current use. A plugin's `messages()` are those that
//! are running, queued or being claimed. They can outnumber the relay slots that they use
//! (`relay_slots_for`), because a batch uses one, and messages that were claimed ahead use none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::PluginLimits;
use outboxd_core::concurrency::{Bounds, CONCURRENCY_START, CallEnd};
use outboxd_core::shared_limit::SharedLimit;

use super::accounts::Account;
use super::message::{Finished, MessageInfo, OutboxId, Queued, Slot};
use super::plugin::PluginAccount;
use super::shared::{SharedAccount, SharedUsage};

/// A queued message is released if it has not started within this time, so that another relay can
/// take it.
const QUEUED_FOR_MAX: Duration = Duration::from_secs(1);
/// Automatic concurrency leaves this many of the relay's slots unused, for plugins that become busy
/// later. A relay with few slots leaves a quarter.
const SLOTS_KEPT_FREE: usize = 4 * CONCURRENCY_START;

/// The slots, rate limits and queued messages of one relay process.
///
/// `M` is the caller's type for a claimed message. The maps are sorted, so that a simulation can be
/// replayed.
pub struct Capacity<M> {
    /// The most concurrent calls of all plugins.
    pub(super) calls_max: usize,
    /// Whether the plugins' concurrency adapts to their targets.
    is_automatic: bool,
    /// How many plugins are loaded. One slot is kept free for each idle plugin.
    pub(super) plugin_count: usize,
    pub(super) plugins: BTreeMap<Arc<str>, PluginAccount<M>>,
    /// The limits that all relays share, by name.
    pub(super) shared: BTreeMap<Arc<str>, SharedAccount>,
    pub(super) outbox_count: usize,
    last_outbox_id: OutboxId,
    /// The outboxes that may be able to claim now.
    pub(super) to_wake: Vec<OutboxId>,
    /// The messages that have to be returned to the table.
    pub(super) to_release: Vec<Released<M>>,
}

/// A message that has got a slot. The caller has to run it, and then call [`Capacity::finish`].
pub struct Start<M> {
    pub message: M,
    pub slot: Slot,
    /// Whether the message has spent any time in the queue.
    pub has_waited: bool,
}

/// A queued message that has to be returned to the table, and why.
pub enum Released<M> {
    /// It has waited too long for a slot.
    Stale(M),
    /// Its outbox is stopping.
    Stopped(M),
}

impl<M> Capacity<M> {
    pub fn automatic(calls_max: usize) -> Self {
        Capacity { is_automatic: true, ..Capacity::fixed(calls_max) }
    }

    pub fn fixed(calls_max: usize) -> Self {
        Capacity {
            calls_max,
            is_automatic: false,
            plugin_count: 0,
            outbox_count: 0,
            last_outbox_id: 0,
            plugins: BTreeMap::new(),
            shared: BTreeMap::new(),
            to_wake: Vec::new(),
            to_release: Vec::new(),
        }
    }

    /// Takes an outbox that may be able to claim now. The caller wakes it.
    pub fn next_to_wake(&mut self) -> Option<OutboxId> {
        self.to_wake.pop()
    }

    /// Takes the messages that have to be returned to the table. The caller releases them.
    pub fn take_released(&mut self) -> Vec<Released<M>> {
        std::mem::take(&mut self.to_release)
    }

    pub fn set_plugin_count(&mut self, count: usize) {
        self.plugin_count = count;
    }

    /// Applies the limits of a plugin's current version.
    pub fn set_limits(&mut self, name: &Arc<str>, limits: &PluginLimits, now: Instant) {
        self.upsert_plugin(name, limits, now);
    }

    /// Queues a claimed message.
    pub fn push(
        &mut self,
        name: &Arc<str>,
        limits: &PluginLimits,
        message: M,
        info: MessageInfo,
        now: Instant,
    ) {
        self.upsert_plugin(name, limits, now).push(Queued { message, info, since: now });
    }

    /// Replaces the definitions of the shared limits.
    pub fn define_shared(&mut self, limits: BTreeMap<String, SharedLimit>, now: Instant) {
        self.shared.values_mut().for_each(|account| account.limit = None);
        for (name, limit) in limits {
            self.shared_account(&name.into()).limit = Some(limit);
        }
        self.wake_waiting(None, now);
    }

    pub fn shared_account(&mut self, name: &Arc<str>) -> &mut SharedAccount {
        self.shared.entry(name.clone()).or_default()
    }

    /// Creates the plugin's account if it has none, applies `limits`, and returns the account.
    pub(super) fn upsert_plugin(
        &mut self,
        name: &Arc<str>,
        limits: &PluginLimits,
        now: Instant,
    ) -> &mut PluginAccount<M> {
        if let Some(shared) = &limits.shared {
            self.shared.entry(shared.clone()).or_default();
        }
        let plugin = self.plugins.entry(name.clone()).or_insert_with(|| PluginAccount::new(now));
        let scaling = if self.is_automatic { limits.scaling } else { None };
        plugin.set_limits(PluginLimits { scaling, ..limits.clone() }, now);
        plugin
    }

    /// Returns the account of a plugin that is known to have one, because it has had a message or a
    /// reservation. Panics otherwise.
    pub(super) fn existing_plugin(&mut self, name: &str) -> &mut PluginAccount<M> {
        self.plugins.get_mut(name).expect("a plugin's account is never removed")
    }

    /// Returns how many of the relay's slots are used by messages that have started.
    pub(super) fn running_calls(&self) -> usize {
        self.plugins
            .values()
            .map(|plugin| plugin.relay_slots_for(plugin.outboxes.total.running))
            .sum()
    }

    /// Returns how many more of the relay's slots a plugin may take, up to `at_most`. One slot is
    /// left for each other plugin that is idle. If this plugin is idle, it gets at least one, as
    /// long as any is free.
    pub(super) fn free_slots(&self, name: &str, at_most: usize) -> usize {
        let used: usize =
            self.plugins.values().map(|plugin| plugin.relay_slots_for(plugin.messages())).sum();
        let free = self.calls_max.saturating_sub(used).min(at_most);
        let busy_plugins = self.plugins.values().filter(|plugin| plugin.messages() > 0).count();
        let is_idle = self.plugins.get(name).is_none_or(|plugin| plugin.messages() == 0);
        let other_idle_plugins =
            self.plugin_count.saturating_sub(busy_plugins + usize::from(is_idle));
        let available = free.saturating_sub(other_idle_plugins);
        if is_idle && free > 0 { available.max(1) } else { available }
    }

    /// Counts the calls of all plugins that use the shared limit `name`.
    pub fn shared_usage(&self, name: &str) -> SharedUsage {
        let mut usage = SharedUsage::default();
        for plugin in
            self.plugins.values().filter(|plugin| plugin.limits.shared.as_deref() == Some(name))
        {
            // A plugin that takes batches counts batch calls. Any other has one call per message.
            let (running, running_or_upcoming) = match plugin.batch_load() {
                Some(load) => {
                    // A call that has started takes no more messages, however few it has. So the
                    // remaining messages need further calls.
                    let waiting_messages = load.messages.saturating_sub(plugin.batched_messages);
                    let further_calls = waiting_messages.div_ceil(load.messages_per_call);
                    (plugin.batch_calls, (plugin.batch_calls + further_calls).min(load.concurrency))
                }
                None => (plugin.outboxes.total.running, plugin.messages()),
            };
            usage.running += running;
            usage.upcoming += running_or_upcoming.saturating_sub(running);
        }
        usage
    }

    /// Returns when all accounts let one of the plugin's messages start. Returns `None` if time
    /// alone is not enough, for example because a call has to finish first.
    fn next_start_of(&self, plugin: &PluginAccount<M>, now: Instant) -> Option<Instant> {
        let mut latest = now;
        // The relay's account comes last, because it is the most expensive to check.
        for account in Account::ALL.into_iter().rev() {
            latest = latest.max(account.next_start(self, plugin, now)?);
        }
        Some(latest)
    }

    /// Starts a message, if one can start. The plugin that has waited longest goes first.
    pub fn start(&mut self, now: Instant) -> Option<Start<M>> {
        let ready = self
            .plugins
            .iter()
            .filter(|(_, plugin)| self.next_start_of(plugin, now).is_some_and(|at| at <= now));
        let (name, _) = ready.min_by_key(|(_, plugin)| plugin.outboxes.oldest_queued_at())?;
        let name = name.clone();
        let plugin = self.plugins.get_mut(&name)?;
        let Queued { message, info, since } = plugin.outboxes.pop(plugin.may_retry())?;
        plugin.started_messages += 1;
        let mut slot = Slot {
            plugin: name,
            info,
            number: plugin.started_messages,
            started: now,
            exceeds_failing_share: false,
            shared_start: None,
        };
        // In reverse, because the shared limit needs the number of running calls without this one.
        for account in Account::ALL.into_iter().rev() {
            account.start(self, &mut slot, now);
        }
        Some(Start { message, slot, has_waited: since < now })
    }

    /// Counts a batch call that starts. Fails if the plugin's shared limit has no room. The error
    /// is the time to try again, if that is known.
    pub fn start_batch(
        &mut self,
        name: &str,
        messages: usize,
        now: Instant,
    ) -> Result<(), Option<Instant>> {
        if let Some(shared) = self.plugins.get(name).and_then(|plugin| plugin.limits.shared.clone())
        {
            let running = self.shared_usage(&shared).running;
            let account = self.shared.entry(shared).or_default();
            let next_start = account.next_start(running, now);
            if next_start.is_none_or(|at| at > now) {
                return Err(next_start);
            }
            account.start(running, now);
        }
        let Some(plugin) = self.plugins.get_mut(name) else { return Err(None) };
        plugin.batch_calls += 1;
        plugin.batched_messages += messages;
        Ok(())
    }

    /// Stops counting a batch call, and wakes the outboxes that can use its slot.
    pub fn finish_batch(
        &mut self,
        outbox: OutboxId,
        name: &str,
        messages: usize,
        started: Instant,
        now: Instant,
    ) {
        if let Some(plugin) = self.plugins.get_mut(name) {
            plugin.measure_batch(messages, now - started);
            if plugin.limits.batch.is_some_and(|batch| batch.runs && 2 * messages >= batch.count) {
                plugin.long_run_at = Some(now);
            }
            plugin.batch_calls -= 1;
            plugin.batched_messages -= messages;
            // A message of the batch that has no follower wakes the outbox when it finishes.
            if plugin.followers == 0 && plugin.has_room_for_claim(now) {
                self.to_wake.push(outbox);
            }
        }
        self.wake_waiting(None, now);
    }

    /// Frees a message's slot, and wakes the outboxes that can use it.
    pub fn finish(&mut self, slot: &Slot, finished: Finished, now: Instant) {
        for account in Account::ALL {
            account.finish(self, slot, finished, now);
        }
        let plugin = self.existing_plugin(&slot.plugin);
        // The outbox need not be woken if a follower takes the slot, and nothing else waits for it.
        let outbox = slot.info.outbox;
        let run_continues = slot.info.has_follower
            && finished == Finished::Called(CallEnd::Success)
            && !plugin.outboxes.account(outbox).was_refused;
        if plugin.has_room_for_claim(now) {
            plugin.outboxes.change(outbox, |account| account.was_refused = false);
            self.wake_waiting(None, now);
            if !run_continues {
                self.to_wake.push(outbox);
            }
        }
    }

    /// Computes how far a plugin's automatic concurrency may grow, from the slots that the other
    /// busy plugins leave.
    pub(super) fn update_bounds(&mut self, name: &str) {
        let Some(scaling) = self.plugins.get(name).and_then(|plugin| plugin.limits.scaling) else {
            return;
        };
        let mut slots = self.calls_max.saturating_sub(SLOTS_KEPT_FREE.min(self.calls_max / 4));
        for (other_name, other) in &self.plugins {
            if &**other_name != name && other.messages() > 0 {
                slots = slots.saturating_sub(other.slots());
            }
        }
        self.existing_plugin(name).automatic.bounds = Bounds { slots, deadline: scaling.deadline };
    }

    /// Wakes the next waiting outbox of each plugin that has room, and the outboxes that wait for a
    /// shared limit. It checks all plugins, since a slot that one frees may be what another lacks.
    /// The outbox `except`, if given, is not woken for a shared limit.
    pub fn wake_waiting(&mut self, except: Option<OutboxId>, now: Instant) {
        for plugin in self.plugins.values_mut() {
            if let Some(outbox) = plugin.outboxes.next_to_claim(None)
                && plugin.has_room_for_claim(now)
            {
                self.to_wake.push(outbox);
            }
        }
        let waiting_for_shared = self.shared.values().flat_map(SharedAccount::waiting_outboxes);
        self.to_wake.extend(waiting_for_shared.filter(|outbox| Some(*outbox) != except));
    }

    /// Returns when a message can start or has to be released, if nothing else happens until then.
    pub fn next_event(&self, now: Instant) -> Option<Instant> {
        let next_event_of = |plugin: &PluginAccount<M>| {
            let stale_at = plugin.outboxes.oldest_queued_at().map(|since| since + QUEUED_FOR_MAX);
            earlier(stale_at, self.next_start_of(plugin, now))
        };
        self.plugins.values().filter_map(next_event_of).min()
    }

    /// Marks the messages for release that have been queued for too long.
    pub fn release_stale(&mut self, now: Instant) {
        for plugin in self.plugins.values_mut() {
            let stale = plugin.outboxes.remove_while(|queued| now >= queued.since + QUEUED_FOR_MAX);
            self.to_release.extend(stale.into_iter().map(|queued| Released::Stale(queued.message)));
        }
        if !self.to_release.is_empty() {
            self.wake_waiting(None, now);
        }
    }

    /// Registers an outbox, and returns its ID.
    pub fn add_outbox(&mut self) -> OutboxId {
        self.outbox_count += 1;
        self.last_outbox_id += 1;
        self.last_outbox_id
    }

    /// Forgets an outbox that has stopped.
    pub fn remove_outbox(&mut self, outbox: OutboxId, now: Instant) {
        self.outbox_count -= 1;
        // It awaits no plugin now, which takes it off the lists of outboxes that wait for slots.
        let is_ready = false;
        self.update_wait_list(outbox, &[], is_ready, now);
        self.end_reservation(outbox, now);
        self.plugins.values_mut().for_each(|plugin| plugin.outboxes.forget(outbox));
    }

    /// Marks all queued messages of a stopping outbox for release, and takes it off the wait lists.
    pub fn stop_outbox(&mut self, outbox: OutboxId, now: Instant) {
        let is_own = |queued: &Queued<M>| queued.info.outbox == outbox;
        for plugin in self.plugins.values_mut() {
            let queued =
                plugin.outboxes.remove_while(is_own).into_iter().map(|queued| queued.message);
            self.to_release.extend(queued.map(Released::Stopped));
            plugin.outboxes.update_wait_list(outbox, None);
        }
        // With no due plugins, it no longer waits for any shared limit.
        self.shared
            .values_mut()
            .for_each(|shared| shared.set_due(outbox, None, std::iter::empty(), now));
        self.wake_waiting(None, now);
    }
}

/// Returns the earlier of two times. A missing time is ignored.
pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}
