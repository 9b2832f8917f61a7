//! Starts and finishes calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_base::plugins::PluginLimits;
use outboxd_core::concurrency::{CONCURRENCY_START, CallEnd, Headroom};
use outboxd_core::shared_limit::SharedLimit;

use super::accounts::Account;
use super::message::{Facts, Finished, OutboxId, Queued, Slot};
use super::plugin::PluginAccount;
use super::shared::{SharedAccount, SharedUsage};

/// A queued message is released if it has not started within this time, so that another relay can take it.
const QUEUED_FOR_MAX: Duration = Duration::from_secs(1);
/// No plugin grows into this many of the relay's slots, which are for those that start to work.
const UNGROWN_SLOTS: usize = 4 * CONCURRENCY_START;

/// `M` is a claimed message. The maps are sorted, so that a simulation can be replayed.
pub struct Capacity<M> {
    /// The most concurrent calls of all plugins.
    pub(super) calls_max: usize,
    /// The bytes that automatic concurrency may fill with instances. `None` if the concurrency is fixed.
    memory_budget: Option<u64>,
    /// How many plugins are loaded. Each that is idle has a slot set aside.
    pub(super) plugin_count: usize,
    pub(super) plugins: BTreeMap<Arc<str>, PluginAccount<M>>,
    pub(super) shared: BTreeMap<Arc<str>, SharedAccount>,
    pub(super) outbox_count: usize,
    last_outbox: OutboxId,
    pub(super) to_wake: Vec<OutboxId>,
    pub(super) to_release: Vec<Released<M>>,
}

pub struct Start<M> {
    pub message: M,
    pub slot: Slot,
    pub has_waited: bool,
}

pub enum Released<M> {
    /// It has waited too long for a slot.
    Stale(M),
    /// Its outbox is stopping.
    Stopped(M),
}

impl<M> Capacity<M> {
    pub fn new(calls_max: usize, memory_budget: Option<u64>) -> Self {
        Capacity {
            calls_max,
            memory_budget,
            plugin_count: 0,
            outbox_count: 0,
            last_outbox: 0,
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

    /// Takes the messages that have to go back to the table. The caller releases them.
    pub fn take_released(&mut self) -> Vec<Released<M>> {
        std::mem::take(&mut self.to_release)
    }

    pub fn set_plugin_count(&mut self, count: usize) {
        self.plugin_count = count;
    }

    /// Follows the limits of a plugin's current version.
    pub fn set_limits(&mut self, name: &Arc<str>, limits: &PluginLimits, now: Instant) {
        self.plugin(name, limits, now);
    }

    /// Queues a claimed message.
    pub fn push(&mut self, name: &Arc<str>, limits: &PluginLimits, message: M, facts: Facts, now: Instant) {
        self.plugin(name, limits, now).push(Queued { message, facts, since: now });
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

    pub(super) fn plugin(&mut self, name: &Arc<str>, limits: &PluginLimits, now: Instant) -> &mut PluginAccount<M> {
        if let Some(shared) = &limits.shared {
            self.shared.entry(shared.clone()).or_default();
        }
        let plugin = self.plugins.entry(name.clone()).or_insert_with(|| PluginAccount::new(now));
        plugin.set_limits(PluginLimits { scaling: self.memory_budget.and(limits.scaling), ..limits.clone() }, now);
        plugin
    }

    pub(super) fn running_plugin(&mut self, name: &str) -> &mut PluginAccount<M> {
        self.plugins.get_mut(name).expect("a plugin's account is never removed")
    }

    pub(super) fn running_calls(&self) -> usize {
        self.plugins.values().map(|plugin| plugin.calls_for(plugin.outboxes.total.running)).sum()
    }

    /// Returns how many of the relay's slots a plugin may add. Each other plugin that is idle keeps one.
    pub(super) fn free_calls(&self, name: &str, at_most: usize) -> usize {
        let used: usize = self.plugins.values().map(|plugin| plugin.calls_for(plugin.messages())).sum();
        let free = self.calls_max.saturating_sub(used).min(at_most);
        let busy_plugins = self.plugins.values().filter(|plugin| plugin.messages() > 0).count();
        let own_slot = usize::from(self.plugins.get(name).is_none_or(|plugin| plugin.messages() == 0));
        free.saturating_sub(self.plugin_count.saturating_sub(busy_plugins + own_slot)).max(own_slot.min(free))
    }

    pub fn shared_usage(&self, name: &str) -> SharedUsage {
        let mut usage = SharedUsage::default();
        for plugin in self.plugins.values().filter(|plugin| plugin.limits.shared.as_deref() == Some(name)) {
            let (running, all) = match plugin.batch_load() {
                Some(load) => {
                    // A call that has started takes no more messages, however few it has.
                    let waiting = load.messages.saturating_sub(plugin.batched_messages).div_ceil(load.per_call);
                    (plugin.batch_calls, (plugin.batch_calls + waiting).min(load.concurrency))
                }
                None => (plugin.outboxes.total.running, plugin.messages()),
            };
            usage.running += running;
            usage.upcoming += all.saturating_sub(running);
        }
        usage
    }

    /// Returns when every account lets one of the plugin's messages start, unless that takes a finished call.
    fn next_start_of(&self, plugin: &PluginAccount<M>, now: Instant) -> Option<Instant> {
        let mut accounts = Account::ALL.into_iter().rev();
        accounts.try_fold(now, |at, account| Some(at.max(account.next_start(self, plugin, now)?)))
    }

    /// Starts a message, if one can start. The plugin that has waited longest goes first.
    pub fn start(&mut self, now: Instant) -> Option<Start<M>> {
        let ready =
            self.plugins.iter().filter(|(_, plugin)| self.next_start_of(plugin, now).is_some_and(|at| at <= now));
        let name = ready.min_by_key(|(_, plugin)| plugin.outboxes.oldest_queued_at())?.0.clone();
        let plugin = self.plugins.get_mut(&name)?;
        let Queued { message, facts, since } = plugin.outboxes.pop(plugin.may_retry())?;
        plugin.starts += 1;
        let mut slot =
            Slot { plugin: name, facts, number: plugin.starts, started: now, is_over_share: false, shared_start: None };
        for account in Account::ALL.into_iter().rev() {
            account.start(self, &mut slot, now);
        }
        Some(Start { message, slot, has_waited: since < now })
    }

    /// Starts a batch call. If its plugin's shared limit has no room, returns when to try again, if that is known.
    pub fn start_batch(&mut self, name: &str, messages: usize, now: Instant) -> Result<(), Option<Instant>> {
        if let Some(shared) = self.plugins.get(name).and_then(|plugin| plugin.limits.shared.clone()) {
            let running = self.shared_usage(&shared).running;
            let account = self.shared.entry(shared).or_default();
            let at = account.next_start(running, now);
            at.filter(|at| *at <= now).ok_or(at)?;
            account.start(running, now);
        }
        let plugin = self.plugins.get_mut(name).ok_or(None)?;
        plugin.batch_calls += 1;
        plugin.batched_messages += messages;
        Ok(())
    }

    pub fn finish_batch(&mut self, outbox: OutboxId, name: &str, messages: usize, now: Instant) {
        if let Some(plugin) = self.plugins.get_mut(name) {
            plugin.batch_calls -= 1;
            plugin.batched_messages -= messages;
            let has_waiting = !plugin.allows_successors(outbox, now);
            self.to_wake.extend((has_waiting && plugin.has_room(now)).then_some(outbox));
        }
        self.wake_waiting(None, now);
    }

    pub fn finish(&mut self, slot: &Slot, finished: Finished, now: Instant) {
        for account in Account::ALL {
            account.finish(self, slot, finished, now);
        }
        let plugin = self.running_plugin(&slot.plugin);
        // The settle of such a result claims its key's next message, or else wakes the outbox. Other retries may be waiting for
        // the slot of a retry.
        let needs_no_claim = slot.facts.may_have_successor
            && !slot.facts.is_retry
            && finished == Finished::Called(CallEnd::Success)
            && plugin.allows_successors(slot.facts.outbox, now);
        if plugin.has_room(now) {
            self.wake_waiting(None, now);
            self.to_wake.extend((!needs_no_claim).then_some(slot.facts.outbox));
        }
    }

    /// Bounds a plugin's automatic slots by what the others leave.
    pub(super) fn update_headroom(&mut self, name: &str) {
        let Some(scaling) = self.plugins.get(name).and_then(|plugin| plugin.limits.scaling) else { return };
        let mut slots = self.calls_max.saturating_sub(UNGROWN_SLOTS);
        let mut memory = self.memory_budget.unwrap_or(0);
        for (_, other) in self.plugins.iter().filter(|(other, plugin)| ***other != *name && plugin.messages() > 0) {
            let instance_bytes = other.limits.scaling.map_or(0, |scaling| scaling.instance_bytes);
            slots = slots.saturating_sub(other.slots());
            memory = memory.saturating_sub(instance_bytes * other.slots() as u64);
        }
        let instances = usize::try_from(memory / scaling.instance_bytes.max(1)).unwrap_or(usize::MAX);
        if let Some(plugin) = self.plugins.get_mut(name) {
            plugin.automatic.headroom = Headroom { slots, instances, deadline: scaling.deadline };
        }
    }

    /// Wakes the outboxes that wait for any account, since a slot that one plugin frees may be what another lacks.
    pub fn wake_waiting(&mut self, except: Option<OutboxId>, now: Instant) {
        for plugin in self.plugins.values_mut() {
            self.to_wake.extend(plugin.outboxes.next_to_claim(None).filter(|_| plugin.has_room(now)));
        }
        let refused = self.shared.values().flat_map(SharedAccount::refused_outboxes);
        self.to_wake.extend(refused.filter(|outbox| Some(*outbox) != except));
    }

    /// Returns when a message can start or has to be released, if nothing else happens until then.
    pub fn next_event(&self, now: Instant) -> Option<Instant> {
        let of_plugin = |plugin: &PluginAccount<M>| {
            let stale_at = plugin.outboxes.oldest_queued_at().map(|since| since + QUEUED_FOR_MAX);
            earlier(stale_at, self.next_start_of(plugin, now))
        };
        self.plugins.values().filter_map(of_plugin).min()
    }

    /// Gives up the messages that have waited in memory for too long.
    pub fn release_stale(&mut self, now: Instant) {
        for plugin in self.plugins.values_mut() {
            let stale = plugin.outboxes.remove(|queued| now >= queued.since + QUEUED_FOR_MAX);
            self.to_release.extend(stale.into_iter().map(|queued| Released::Stale(queued.message)));
        }
        if !self.to_release.is_empty() {
            self.wake_waiting(None, now);
        }
    }

    pub fn join(&mut self) -> OutboxId {
        self.outbox_count += 1;
        self.last_outbox += 1;
        self.last_outbox
    }

    /// Forgets an outbox that has stopped.
    pub fn leave(&mut self, outbox: OutboxId, now: Instant) {
        self.outbox_count -= 1;
        self.line_up(outbox, &[], false, now);
        self.end_reservation(outbox, now);
        self.plugins.values_mut().for_each(|plugin| plugin.outboxes.leave(outbox));
    }

    /// Gives up all waiting messages of an outbox that stops.
    pub fn stop(&mut self, outbox: OutboxId, now: Instant) {
        let is_own = |queued: &Queued<M>| queued.facts.outbox == outbox;
        for plugin in self.plugins.values_mut() {
            let queued = plugin.outboxes.remove(is_own).into_iter().map(|queued| queued.message);
            self.to_release.extend(queued.map(Released::Stopped));
            plugin.outboxes.line_up(outbox, None);
        }
        self.shared.values_mut().for_each(|shared| shared.set_due(outbox, None, std::iter::empty(), now));
        self.wake_waiting(None, now);
    }
}

pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.min(other).or(one).or(other)
}
