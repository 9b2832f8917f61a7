//! Tracks each plugin's workers, queued messages, throughput and rate limit.
//!
//! A plugin has one worker per concurrent call. A worker is a task that delivers messages one after another, which
//! saves about 2 µs per message over spawning a task for each. All outboxes of a relay share the workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use outboxd_base::handler::Route;
use outboxd_core::failure::retry_slots;
use outboxd_core::{Bucket, Rate};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::batches::{BatchLoad, BatchSize};
use super::pace::{Pace, claim_min};
use super::shares::{OutboxId, Queued, Shares};
use super::usage::{PluginSlots, PluginUsage, Usage};

/// One outbox's access to the workers and queues of all plugins of its relay.
pub struct Plugins<Message> {
    all: Arc<All<Message>>,
    outbox: OutboxId,
    /// Whether other outboxes may use the same workers.
    is_shared: bool,
    room: Arc<Notify>,
}

struct All<Message> {
    /// The maximum number of concurrent calls across all plugins.
    concurrency: usize,
    /// A sorted map, so that outboxes are woken in the same order each time a simulation is replayed.
    plugins: Mutex<BTreeMap<Arc<str>, Plugin<Message>>>,
    planning: Mutex<()>,
    outboxes: AtomicU64,
}

struct Plugin<Message> {
    /// The maximum number of workers.
    concurrency: usize,
    workers: usize,
    /// The workers whose message is a retry.
    retries: usize,
    shares: Shares<Message>,
    pace: Pace,
    /// Set if it takes batches. It then has a worker for each message, and no queue.
    batch: Option<BatchSize>,
    /// The rate limit's token bucket, if there is one, and when it was last refilled.
    allowance: Option<(Bucket, Instant)>,
}

/// What must happen to a message that was added.
pub enum Added<Message> {
    /// A new worker must be started with it.
    StartWorker(Message, Worker<Message>),
    Queued,
    /// It was queued, and a task must be started to release stale messages.
    QueuedUnwatched,
    /// It must be released. Its claim was slow, and other outboxes have used up the slots or the rate limit meanwhile.
    TooLate(Message),
}

/// A permit to call a plugin with one message after another.
pub struct Worker<Message> {
    all: Arc<All<Message>>,
    plugin: Arc<str>,
    /// The outbox of its current message.
    outbox: OutboxId,
    is_retry: bool,
    /// The plugin's concurrency, as this worker has last seen it.
    concurrency: usize,
    has_ended: bool,
}

/// Slots that other outboxes can't claim until this is dropped.
pub struct Reservation<'a, Message> {
    plugins: &'a Plugins<Message>,
    slots: &'a [PluginSlots],
}

impl<Message> Plugins<Message> {
    pub fn new(concurrency: usize) -> Arc<Self> {
        let all = All { concurrency, plugins: Mutex::default(), planning: Mutex::default(), outboxes: 1.into() };
        Arc::new(Plugins { all: Arc::new(all), outbox: 0, is_shared: false, room: Arc::default() })
    }

    /// Returns the same workers for one of several outboxes.
    pub fn share(&self) -> Arc<Self> {
        let outbox = self.all.outboxes.fetch_add(1, Ordering::Relaxed);
        Arc::new(Plugins { all: self.all.clone(), outbox, is_shared: true, room: Arc::default() })
    }

    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Adds a message to the route's plugin.
    pub fn add(&self, message: Message, message_bytes: usize, is_retry: bool, route: &Route) -> Added<Message> {
        let now = Instant::now();
        let mut plugins = self.all.plugins.lock();
        // A single outbox never claims more than the limits allow. One of several may, once its reservation has ended.
        let is_full = self.is_shared && plugins.values().map(Plugin::calls).sum::<usize>() >= self.all.concurrency;
        let plugin = plugins.entry(route.plugin.clone()).or_insert_with(|| Plugin::new(now));
        // A new plugin version may have a different concurrency.
        plugin.concurrency = route.concurrency.max(1);
        plugin.batch = route.batch.map(|limits| BatchSize::after(plugin.batch, limits, message_bytes));
        plugin.set_rate(route.rate, now);
        plugin.shares.claimed(self.outbox, &self.room);
        let is_over_rate = self.is_shared && plugin.allowance(now).is_some_and(|bucket| bucket.whole() == 0);
        if is_over_rate || (is_full && plugin.workers == 0) {
            return Added::TooLate(message);
        }
        if let Some((bucket, _)) = &mut plugin.allowance {
            bucket.take();
        }
        plugin.pace.claimed(message_bytes);
        let may_start = plugin.workers < plugin.concurrency && !is_full && (!is_retry || plugin.may_retry());
        let share = plugin.shares.join(self.outbox, &self.room);
        if plugin.batch.is_some() || may_start {
            plugin.workers += 1;
            plugin.retries += usize::from(is_retry);
            share.running += 1;
            let (all, plugin) = (self.all.clone(), route.plugin.clone());
            return Added::StartWorker(
                message,
                Worker { all, plugin, outbox: self.outbox, is_retry, concurrency: route.concurrency, has_ended: false },
            );
        }
        let is_watched = std::mem::replace(&mut share.is_watched, true);
        plugin.shares.push(self.outbox, Queued { since: now, is_retry, message }, plugin.concurrency);
        if is_watched { Added::Queued } else { Added::QueuedUnwatched }
    }

    /// Returns when this outbox's oldest message for the plugin was queued. If there is none, the watching task must
    /// exit.
    pub fn oldest_queued_at(&self, plugin: &str) -> Option<Instant> {
        let mut plugins = self.all.plugins.lock();
        let share = plugins.get_mut(plugin)?.shares.get(self.outbox)?;
        let since = share.oldest_queued_at();
        share.is_watched = since.is_some();
        since
    }

    /// Removes this outbox's oldest message for the plugin if it has waited for `at_least`.
    pub fn take_stale(&self, plugin: &str, at_least: Duration) -> Option<Message> {
        let is_stale = |since: Instant| since.elapsed() >= at_least;
        self.all.change(plugin, self.outbox, |plugin| plugin.shares.pop_stale(self.outbox, is_stale)).flatten()
    }

    /// Returns how many of this outbox's messages are queued.
    pub fn queued(&self) -> usize {
        self.all.plugins.lock().values().map(|plugin| plugin.shares.standing(self.outbox).queued).sum()
    }

    /// Waits until a plugin has capacity for a claim. Safe to cancel.
    pub async fn room(&self) {
        self.room.notified().await;
    }

    /// Keeps other outboxes from planning a claim, from [`Plugins::usage`] until [`Plugins::reserve`].
    pub fn planning(&self) -> MutexGuard<'_, ()> {
        self.all.planning.lock()
    }

    /// Returns the load of all outboxes. Reserved slots count as used.
    pub fn usage(&self) -> Usage {
        let now = Instant::now();
        let own = self.is_shared.then(Default::default);
        let mut usage = Usage { concurrency: self.all.concurrency, own, ..Usage::default() };
        for (name, plugin) in &mut *self.all.plugins.lock() {
            // With several outboxes, a fast plugin often runs dry between two claims, and must still count as fast.
            if plugin.held() > 0 || (self.is_shared && plugin.usage(now).ahead > 0) {
                usage.plugins.insert(name.clone(), plugin.usage(now));
            }
            if let Some(load) = plugin.batch_load() {
                usage.batches.insert(name.clone(), load);
            }
            if let Some(mut bucket) = plugin.allowance(now).copied() {
                (0..plugin.shares.reserved).for_each(|_| bucket.take());
                usage.allowed.insert(name.clone(), bucket);
            }
            if let Some(own) = &mut usage.own {
                own.insert(name.clone(), plugin.shares.standing(self.outbox));
            }
        }
        usage
    }

    /// Sets slots aside for a claim that is about to start.
    pub fn reserve<'a>(&'a self, slots: &'a [PluginSlots]) -> Reservation<'a, Message> {
        for PluginSlots { plugin, slots, concurrency, rate } in slots {
            let now = Instant::now();
            let mut plugins = self.all.plugins.lock();
            let plugin = plugins.entry(plugin.clone()).or_insert_with(|| Plugin::new(now));
            plugin.concurrency = (*concurrency).max(1);
            plugin.set_rate(*rate, now);
            plugin.shares.reserve(self.outbox, &self.room, *slots);
        }
        Reservation { plugins: self, slots }
    }

    /// Puts this outbox in line for the `wanted` plugins, and for no other. Only a ready outbox is woken for its turn.
    pub fn line_up(&self, wanted: &[Arc<str>], is_ready: bool) {
        if !self.is_shared {
            return;
        }
        let now = Instant::now();
        let mut plugins = self.all.plugins.lock();
        for name in wanted {
            plugins.entry(name.clone()).or_insert_with(|| Plugin::new(now)).shares.join(self.outbox, &self.room);
        }
        for (name, plugin) in &mut *plugins {
            if plugin.shares.line_up(self.outbox, wanted.contains(name).then_some(is_ready)) && plugin.has_room(now) {
                plugin.shares.wake_next();
            }
        }
    }
}

impl<Message> Drop for Plugins<Message> {
    fn drop(&mut self) {
        self.line_up(&[], false);
        self.all.plugins.lock().values_mut().for_each(|plugin| plugin.shares.leave(self.outbox));
    }
}

impl<Message> Reservation<'_, Message> {
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Frees the slots that no message has taken.
    pub fn end(&mut self) {
        let Plugins { all, outbox, .. } = self.plugins;
        for PluginSlots { plugin, .. } in std::mem::take(&mut self.slots) {
            let mut plugins = all.plugins.lock();
            if let Some(plugin) = plugins.get_mut(plugin) {
                plugin.shares.end_reservation(*outbox);
            }
            wake_next(&mut plugins);
        }
    }
}

impl<Message> Drop for Reservation<'_, Message> {
    fn drop(&mut self) {
        self.end();
    }
}

impl<Message> All<Message> {
    /// Applies `end` to a plugin. If that leaves capacity for a claim, it wakes `outbox` and those that are next in line.
    fn change<T>(&self, plugin: &str, outbox: OutboxId, end: impl FnOnce(&mut Plugin<Message>) -> T) -> Option<T> {
        let mut plugins = self.plugins.lock();
        let plugin = plugins.get_mut(plugin)?;
        let ended = end(plugin);
        if plugin.has_room(Instant::now()) {
            let room = plugin.shares.get(outbox).map(|share| share.room.clone());
            wake_next(&mut plugins);
            drop(plugins);
            if let Some(room) = room {
                room.notify_one();
            }
        }
        Some(ended)
    }
}

/// Wakes the next outbox of every plugin with capacity, since a slot that one plugin frees may be what another lacks.
fn wake_next<Message>(plugins: &mut BTreeMap<Arc<str>, Plugin<Message>>) {
    for plugin in plugins.values_mut() {
        if plugin.shares.has_line() && plugin.has_room(Instant::now()) {
            plugin.shares.wake_next();
        }
    }
}

impl<Message> Plugin<Message> {
    fn new(now: Instant) -> Self {
        Plugin {
            concurrency: 1,
            workers: 0,
            retries: 0,
            shares: Shares::new(),
            pace: Pace::new(now),
            batch: None,
            allowance: None,
        }
    }

    fn held(&self) -> usize {
        self.workers + self.shares.queued + self.shares.reserved
    }

    /// Returns how many of the relay's slots its workers use.
    fn calls(&self) -> usize {
        self.batch.map_or(self.workers, |size| size.load(self.concurrency, self.workers).calls())
    }

    fn batch_load(&self) -> Option<BatchLoad> {
        Some(self.batch?.load(self.concurrency, self.held()))
    }

    fn usage(&mut self, now: Instant) -> PluginUsage {
        if self.batch.is_some() {
            return PluginUsage { running: self.held(), waiting: 0, ahead: 0 };
        }
        let ahead = self.pace.ahead(self.concurrency, now);
        let running = self.workers + self.shares.reserved.min(self.concurrency.saturating_sub(self.workers));
        PluginUsage { running, waiting: self.held() - running, ahead }
    }

    /// Returns whether there is capacity for a full-sized claim. Otherwise each finished call would trigger a claim of
    /// one.
    fn has_room(&mut self, now: Instant) -> bool {
        if let Some(load) = self.batch_load() {
            return load.room(self.concurrency) > 0;
        }
        let ahead = self.pace.ahead(self.concurrency, now);
        self.held() <= self.concurrency + ahead - claim_min(ahead)
    }

    /// Sets the rate limit. The bucket is reset only if the rate changed.
    fn set_rate(&mut self, rate: Option<Rate>, now: Instant) {
        if self.allowance.map(|(bucket, _)| bucket.rate()) != rate {
            self.allowance = rate.map(|rate| (Bucket::full(rate), now));
        }
    }

    /// Refills the token bucket and returns it.
    fn allowance(&mut self, now: Instant) -> Option<&Bucket> {
        let (bucket, filled) = self.allowance.as_mut()?;
        bucket.fill(now.saturating_duration_since(*filled));
        *filled = now.max(*filled);
        Some(bucket)
    }

    /// Returns whether another retry may start. Prefetched ones would otherwise take every worker, and might all hang.
    fn may_retry(&self) -> bool {
        self.retries < retry_slots(self.concurrency)
    }

    fn message_ended(&mut self, outbox: OutboxId, was_retry: bool) {
        self.retries -= usize::from(was_retry);
        if let Some(share) = self.shares.get(outbox) {
            share.running -= 1;
        }
    }
}

impl<Message> Worker<Message> {
    /// Finishes a message and returns the next one, which may be another outbox's. `None` ends the worker, either
    /// because the queue is empty or because the plugin's concurrency was lowered.
    pub fn next(&mut self, was_called: bool) -> Option<Message> {
        if self.has_ended {
            return None;
        }
        let ended = self.outbox;
        let next = self.all.change(&self.plugin, ended, |plugin| {
            if was_called && plugin.batch.is_none() {
                plugin.pace.call_ended();
            }
            plugin.message_ended(ended, self.is_retry);
            let is_wanted = plugin.workers <= plugin.concurrency;
            let next = if is_wanted { plugin.shares.pop(plugin.may_retry()) } else { None };
            // Retire under the same lock, so that a message added afterwards starts a new worker.
            match &next {
                Some((_, queued)) => plugin.retries += usize::from(queued.is_retry),
                None => plugin.workers -= 1,
            }
            next
        });
        let next = next.flatten();
        self.has_ended = next.is_none();
        let (outbox, Queued { is_retry, message, .. }) = next?;
        (self.outbox, self.is_retry) = (outbox, is_retry);
        Some(message)
    }

    /// Applies a change of the plugin's concurrency. No message is added while its queue is longer than that allows.
    pub fn follow(&mut self, concurrency: usize) {
        if std::mem::replace(&mut self.concurrency, concurrency) != concurrency
            && let Some(plugin) = self.all.plugins.lock().get_mut(&self.plugin)
        {
            plugin.concurrency = concurrency.max(1);
        }
    }

    pub fn plugin(&self) -> &Arc<str> {
        &self.plugin
    }

    /// Returns whether the plugin has no other message of the same outbox, running or queued.
    pub fn has_single_message(&self) -> bool {
        let mut plugins = self.all.plugins.lock();
        let share = plugins.get_mut(&self.plugin).and_then(|plugin| plugin.shares.get(self.outbox));
        share.is_none_or(|share| share.held() <= 1)
    }

    /// Returns whether any message of the same outbox is queued for the plugin.
    pub fn has_backlog(&self) -> bool {
        let mut plugins = self.all.plugins.lock();
        let share = plugins.get_mut(&self.plugin).and_then(|plugin| plugin.shares.get(self.outbox));
        share.is_some_and(|share| share.oldest_queued_at().is_some())
    }
}

impl<Message> Drop for Worker<Message> {
    /// Frees the worker's permit if it panicked.
    fn drop(&mut self) {
        if !self.has_ended {
            self.all.change(&self.plugin, self.outbox, |plugin| {
                plugin.message_ended(self.outbox, self.is_retry);
                plugin.workers -= 1;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::fakes::route;

    fn add(plugins: &Arc<Plugins<u32>>, message: u32, concurrency: usize) -> Added<u32> {
        plugins.add(message, 100, false, &route("shop", concurrency))
    }

    fn begin(plugins: &Arc<Plugins<u32>>, message: u32, concurrency: usize) -> Worker<u32> {
        match add(plugins, message, concurrency) {
            Added::StartWorker(_, worker) => worker,
            _ => panic!("message {message} waits"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_begin_up_to_the_plugins_concurrency_and_take_the_waiting_messages_in_their_order() {
        let plugins = Plugins::new(64);
        let mut workers = [begin(&plugins, 1, 2), begin(&plugins, 2, 2)];
        assert!(matches!(add(&plugins, 3, 2), Added::QueuedUnwatched));
        assert!(matches!([add(&plugins, 4, 2), add(&plugins, 5, 2)], [Added::Queued, Added::Queued]));

        assert_eq!([0, 1, 0, 1].map(|worker| workers[worker].next(true)), [Some(3), Some(4), Some(5), None]);
        assert!(matches!(add(&plugins, 6, 2), Added::StartWorker(6, _)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_too_many_ends_and_one_that_panicked_makes_room() {
        let plugins = Plugins::new(64);
        let (mut first, second) = (begin(&plugins, 1, 2), begin(&plugins, 2, 2));
        assert!(matches!(add(&plugins, 3, 1), Added::QueuedUnwatched));

        assert_eq!(first.next(true), None);
        drop(first);
        assert!(matches!(add(&plugins, 4, 1), Added::Queued));
        drop(second);

        assert!(matches!(add(&plugins, 5, 1), Added::StartWorker(5, _)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_waits_for_too_long_is_taken_out() {
        let plugins = Plugins::new(64);
        let _busy = begin(&plugins, 1, 1);
        let began = Instant::now();
        add(&plugins, 2, 1);
        tokio::time::advance(Duration::from_millis(600)).await;
        add(&plugins, 3, 1);
        assert_eq!(plugins.oldest_queued_at("shop"), Some(began));
        tokio::time::advance(Duration::from_millis(400)).await;

        let late = [(); 2].map(|()| plugins.take_stale("shop", Duration::from_secs(1)));
        assert_eq!(late, [Some(2), None]);
        assert_eq!(plugins.oldest_queued_at("shop"), Some(began + Duration::from_millis(600)));
        assert!(matches!(add(&plugins, 4, 1), Added::Queued));

        let all = [(); 3].map(|()| plugins.take_stale("shop", Duration::ZERO));
        assert_eq!((all, plugins.oldest_queued_at("shop")), ([Some(3), Some(4), None], None));
        assert!(matches!(add(&plugins, 5, 1), Added::QueuedUnwatched));
    }

    #[tokio::test(start_paused = true)]
    async fn a_plugin_whose_messages_are_given_back_without_a_call_is_not_quick() {
        let ahead_after = async |was_called: bool| {
            let plugins = Plugins::new(64);
            let mut worker = begin(&plugins, 0, 1);
            (0..200).for_each(|message| drop(add(&plugins, message, 1)));
            tokio::time::advance(Duration::from_millis(5)).await;
            (0..100).for_each(|_| assert!(worker.next(was_called).is_some()));
            plugins.usage().of("shop").ahead
        };

        assert_eq!(ahead_after(false).await, 0);
        assert!(ahead_after(true).await > 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_knows_whether_others_are_beside_it() {
        let plugins = Plugins::new(64);
        let first = begin(&plugins, 1, 2);
        assert!(first.has_single_message() && !first.has_backlog());

        let _second = begin(&plugins, 2, 2);
        assert!(!first.has_single_message() && !first.has_backlog());

        add(&plugins, 3, 2);
        assert!(!first.has_single_message() && first.has_backlog());
    }
}
