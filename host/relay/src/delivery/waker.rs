//! *Wakes* an outbox's waiting messages, which means making them due before their delay has passed.
//!
//! - A retry is woken when the cause of its failure has recovered, when its plugin has a new
//!   version, or to probe a target that is down. [`EarlyRetries`] decides that.
//! - A held-back message is woken when its destination has room. [`HeldBackTopic`] decides that.
//!
//! Each waiting message has a *cause*, which is a [`Dependency`]. For a retry it is what failed,
//! such as a target. For a held-back message it is the *line* that it waits in. A destination has
//! one line for first attempts and one for retries.
//!
//! The two deciding types are pure. This task asks them which pages of waiting messages to read,
//! and wakes the messages that they choose. Now and then it also runs a *discovery*: it lists all
//! topics with unfinished messages, to find waiting ones that another relay has left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::Backoff;
use outboxd_core::failure::{DelayedMessage, Dependency, EarlyRetries, Outages, Position, Wait};
use outboxd_store::delivery::{DeliveryStore, Scan, Waiting, WaitingPage};
use outboxd_store::{OutboxError, SleeperPage};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::held_back::{HeldBackTopic, PageRequest};
use super::planner::Until;
use super::slots::{Destinations, now};
use crate::capacity::LineRoom;

/// The most messages in a page, and so the most that one page can wake.
const PAGE_SIZE: u32 = 250;
/// The most topics that are read in one round. Those that have waited longest go first.
const TOPICS_AT_ONCE: usize = 16;
/// How often pages are read. A slow query stretches this, so reading uses at most a fifth of the
/// time.
const PAGE_EVERY: Duration = Duration::from_millis(100);
/// How often to check whether the causes of retries have recovered. That needs no statement.
const CHECK_CAUSES_EVERY: Duration = Duration::from_millis(500);
/// The shortest interval between discoveries. It grows with the relay's uptime, up to
/// [`DISCOVER_EVERY_MAX`], since a relay that is being replaced leaves its last messages soon after
/// this one starts. Each discovery is also a full scan for due messages, which saves the delivery
/// loop from running those slow scans.
const DISCOVER_EVERY_MIN: Duration = Duration::from_secs(1);
/// After a resume or another relay's end, waiting messages must continue within 30 seconds.
const DISCOVER_EVERY_MAX: Duration = Duration::from_secs(25);
/// After a wake, a topic's next page is read only once the topic has *drained*, so that it has no
/// due messages. With a backlog of new messages it never would, so that wait ends after this time.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Like [`DRAIN_WAIT_MAX`], for held-back messages, of which few are woken at once.
const HELD_BACK_DRAIN_WAIT_MAX: Duration = Duration::from_secs(1);

pub struct Waker {
    store: Arc<dyn DeliveryStore>,
    plugins: Arc<dyn Plugins>,
    /// The topics that may have waiting messages. To avoid deadlocks, lock this before `outages`
    /// and the capacity.
    topics: Mutex<BTreeMap<Arc<str>, Topic>>,
    outages: Arc<Mutex<Outages>>,
    destinations: Arc<dyn Destinations>,
    /// `Stopped` in a normal relay, and `NothingIsDue` for `run --once`.
    until: Until,
    /// Whether the outbox has had unfinished messages since the last discovery. If not, no
    /// discovery runs, so an idle outbox needs no timer.
    has_messages: AtomicBool,
    /// Ends the sleep of an idle waker.
    has_work: Notify,
}

/// What the waker knows about one topic's waiting messages.
struct Topic {
    retries: EarlyRetries,
    held_back: HeldBackTopic,
    /// When it was last chosen for reading.
    chosen_at: Instant,
    /// Until this time, the next page waits for the woken messages to be claimed.
    draining_until: Instant,
}

/// The pages to read for one topic: of retries, of held-back messages, or both.
struct TopicPages {
    topic: Arc<str>,
    plugin: Arc<str>,
    /// The position after which the page of retries starts (`None` for the first page), and the
    /// longest delay that they can have. Messages that are due later than that are not read.
    retries: Option<(Option<Position>, Duration)>,
    held_back: Vec<PageRequest>,
    chosen_at: Instant,
    draining_until: Instant,
}

impl Topic {
    fn new() -> Topic {
        Topic {
            retries: EarlyRetries::new(now()),
            held_back: HeldBackTopic::default(),
            chosen_at: now(),
            draining_until: now(),
        }
    }
}

impl Waker {
    pub fn new(
        store: Arc<dyn DeliveryStore>,
        plugins: Arc<dyn Plugins>,
        outages: Arc<Mutex<Outages>>,
        destinations: Arc<dyn Destinations>,
        until: Until,
    ) -> Waker {
        let topics = Mutex::default();
        Waker {
            store,
            plugins,
            topics,
            outages,
            destinations,
            until,
            has_messages: false.into(),
            has_work: Notify::new(),
        }
    }

    /// Returns whether this waker wakes retries. If it doesn't, no retry may be delayed beyond its
    /// backoff.
    pub fn wakes_retries(&self) -> bool {
        self.until == Until::Stopped
    }

    pub fn runs_once(&self) -> bool {
        self.until == Until::NothingIsDue
    }

    /// Notes that the outbox has messages that are not finished.
    pub fn saw_messages(&self) {
        if self.wakes_retries() && !self.has_messages.swap(true, Relaxed) {
            self.has_work.notify_one();
        }
    }

    /// Records that a message of the topic now waits in the table, and what for.
    pub fn add(&self, topic: &Arc<str>, wait: &Wait, is_held_back: bool) {
        let mut topics = self.topics.lock();
        let topic = topics.entry(topic.clone()).or_insert_with(Topic::new);
        if is_held_back {
            topic.held_back.add(wait.cause, now() + Duration::from_millis(wait.delay_ms), now());
        } else {
            topic.retries.add(wait, now());
        }
        self.saw_messages();
        self.has_work.notify_one();
    }

    /// See [`HeldBackTopic::is_from_front`].
    pub fn is_from_front(&self, topic: &str, cause: Dependency, due: Instant) -> bool {
        let topics = self.topics.lock();
        topics.get(topic).is_some_and(|topic| topic.held_back.is_from_front(cause, due))
    }

    /// Reads the first page of each topic, so that `run --once` knows which messages an earlier run
    /// has held back.
    pub async fn discover_once(&self) -> Result<(), OutboxError> {
        let became_due = Notify::new();
        // A full scan without pages only discovers the topics. The rounds after it read their
        // pages.
        let topic_count = self.read_and_wake(Vec::new(), Scan::Full, &became_due).await?;
        for _ in 0..topic_count.div_ceil(TOPICS_AT_ONCE) {
            self.read_and_wake(self.next_pages(), Scan::Quick, &became_due).await?;
        }
        self.has_work.notify_one();
        Ok(())
    }

    /// Returns whether `run --once` has to keep running for held-back messages.
    pub fn must_wait_for_held_back(&self) -> bool {
        if !self.runs_once() {
            return false;
        }
        let is_worth_waiting_for = |topic: &str, cause| {
            self.plugins
                .route(topic)
                .is_some_and(|route| !self.line_room(&route.plugin, cause).is_refused)
        };
        let topics = self.topics.lock();
        topics.iter().any(|(name, topic)| {
            topic.held_back.is_searching()
                || topic.held_back.causes().any(|cause| is_worth_waiting_for(name, cause))
        })
    }

    /// Returns the room for a plugin's held-back messages that wait for `cause`. `is_refused` means
    /// that they are retries for a destination that refuses every request. `run --once` wakes none
    /// of those, or it would last as long as the outage.
    fn line_room(&self, plugin: &str, cause: Dependency) -> LineRoom {
        match self.destinations.line_room(plugin, cause) {
            room if room.is_refused && self.runs_once() => LineRoom { calls: Some(0), ..room },
            room => room,
        }
    }

    /// Runs until `end` is cancelled. `became_due` is notified when messages have become due.
    pub async fn run(
        self: Arc<Self>,
        became_due: Arc<Notify>,
        mut outage: Outage,
        end: CancellationToken,
    ) {
        let running_since = now();
        let mut next_discovery = running_since;
        loop {
            let started = now();
            let is_discovery_due = self.has_messages.load(Relaxed) && started >= next_discovery;
            let pages = self.next_pages();
            let has_held_back = self.topics.lock().values().any(|topic| !topic.held_back.is_idle());
            let mut delay = if has_held_back { PAGE_EVERY } else { CHECK_CAUSES_EVERY };
            if is_discovery_due || !pages.is_empty() {
                // A discovery needs a full scan. A quick one also lists empty topics, and each of
                // those would then be searched for waiting messages.
                let scan = if is_discovery_due { Scan::Full } else { Scan::Quick };
                let result = self.read_and_wake(pages, scan, &became_due).await;
                let took = now() - started;
                // Pause for four times as long, so that reading takes a fifth of the time.
                delay = (4 * took).clamp(PAGE_EVERY, DRAIN_WAIT_MAX);
                match &result {
                    Ok(_) => outage.over(),
                    Err(error) => delay = delay.max(outage.note(error)),
                }
                if is_discovery_due {
                    // The interval grows with the uptime. A failed discovery is repeated sooner,
                    // but one that keeps timing out must leave time for reading the pages.
                    let uptime = started - running_since;
                    let interval = if result.is_ok() { uptime } else { 2 * took };
                    next_discovery = now() + interval.clamp(DISCOVER_EVERY_MIN, DISCOVER_EVERY_MAX);
                }
            }
            // With a margin, in case the next round is slower.
            self.keep_turns_for_held_back(3 * delay);
            let is_idle = !self.has_messages.load(Relaxed) && self.topics.lock().is_empty();
            let wait =
                async { if is_idle { self.has_work.notified().await } else { sleep(delay).await } };
            if end.run_until_cancelled(wait).await.is_none() {
                return;
            }
        }
    }

    /// Keeps new messages from passing the held-back ones that still wait for their destination.
    fn keep_turns_for_held_back(&self, time: Duration) {
        for (name, topic) in self.topics.lock().iter() {
            let causes = Vec::from_iter(topic.held_back.causes_with_backlog());
            if !causes.is_empty()
                && let Some(route) = self.plugins.route(name)
            {
                self.destinations.keep_turns(&route.plugin, &causes, time);
            }
        }
    }

    /// Returns the pages to read in this round, for the topics that were chosen least recently.
    fn next_pages(&self) -> Vec<TopicPages> {
        let mut topics = self.topics.lock();
        let mut pages = Vec::new();
        for (name, topic) in topics.iter_mut() {
            let Some(route) = self.plugins.route(name) else {
                // Without a plugin, nothing can be sent, so there is no point in waking anything.
                topic.held_back = HeldBackTopic::default();
                continue;
            };
            // Report the plugin's current version, since a new one may fix the retries.
            topic.retries.serve(&route.plugin, self.plugins.digest(name).as_ref(), now());
            topic.retries.set_messages_per_call(route.limits.batch.map_or(1, |batch| batch.count));
            let wants_retries =
                self.wakes_retries() && topic.retries.wants_page(&mut self.outages.lock(), now());
            // The plugin version that chose a retry's delay may have allowed a longer one than this
            // version does.
            let delay_max = route.policy.backoff.max.max(Backoff::default().max);
            let retries = wants_retries.then(|| (topic.retries.position(), delay_max));
            let held_back =
                topic.held_back.next_requests(&|cause| self.line_room(&route.plugin, cause), now());
            if retries.is_some() || !held_back.is_empty() {
                let Topic { chosen_at, draining_until, .. } = *topic;
                pages.push(TopicPages {
                    topic: name.clone(),
                    plugin: route.plugin,
                    retries,
                    held_back,
                    chosen_at,
                    draining_until,
                });
            }
        }
        pages.sort_by_key(|pages| pages.chosen_at);
        pages.truncate(TOPICS_AT_ONCE);
        for TopicPages { topic, .. } in &pages {
            topics.entry(topic.clone()).and_modify(|topic| topic.chosen_at = now());
        }
        pages
    }

    /// Reads the pages, and wakes the messages that are chosen from them. With a full scan, it also
    /// discovers topics. Returns how many topics are *live*: not paused, and with unfinished
    /// messages.
    async fn read_and_wake(
        &self,
        pages_by_topic: Vec<TopicPages>,
        scan: Scan,
        became_due: &Notify,
    ) -> Result<usize, OutboxError> {
        let live = self.store.live_topics(scan).await?;
        // For each live topic, how long it has had a due message. It is negative if none is due.
        let due_for_ms = BTreeMap::from_iter(live.iter().map(|(ms, topic)| (topic.as_str(), *ms)));
        for pages in pages_by_topic {
            // If the topic has had a due message for a while, the messages that were last woken may
            // not have been claimed yet. Its pages then wait for a later round.
            let behind_after_ms = PAGE_EVERY.as_millis() as i64 / 2;
            let is_behind = due_for_ms.get(&*pages.topic).is_some_and(|ms| *ms >= behind_after_ms);
            if is_behind && now() < pages.draining_until {
                continue;
            }
            let is_live = due_for_ms.contains_key(&*pages.topic);
            let (retries, held_back) = self.read_pages(&pages, is_live).await?;
            // Held-back messages are older than any backlog that is still unclaimed.
            let lag_ms = due_for_ms.get(&*pages.topic).map_or(0, |ms| (*ms).max(0) as u64);
            let overdue_by = ahead_of_backlog(Duration::from_millis(lag_ms));
            for (messages, overdue_by) in [(retries, Duration::ZERO), (held_back, overdue_by)] {
                if messages.is_empty() {
                    continue;
                }
                if let Err(error) = self.store.wake(&pages.topic, &messages, overdue_by).await {
                    // The position in the retries has already moved past the messages that could
                    // not be woken, so start again from the first page.
                    if let Some(topic) = self.topics.lock().get_mut(&pages.topic) {
                        topic.retries = EarlyRetries::new(now());
                    }
                    return Err(error);
                }
                became_due.notify_one();
            }
        }

        // Forget the topics in which nothing waits. One without a plugin stays while it is live,
        // since its plugin may be loaded later.
        let mut topics = self.topics.lock();
        topics.retain(|name, topic| match self.plugins.route(name) {
            Some(_) => !topic.retries.is_empty() || !topic.held_back.is_idle(),
            None => due_for_ms.contains_key(&**name),
        });
        if scan == Scan::Full {
            // This is a discovery: every live topic will be searched for waiting messages.
            self.has_messages.store(false, Relaxed);
            for name in due_for_ms.keys() {
                let topic = topics.entry((*name).into()).or_insert_with(Topic::new);
                topic.held_back.start_search(now());
            }
        }
        Ok(live.len())
    }

    /// Reads a topic's pages, and returns the retries and the held-back messages to wake. A topic
    /// that isn't live, such as a paused one, is treated as empty.
    async fn read_pages(
        &self,
        pages: &TopicPages,
        is_live: bool,
    ) -> Result<(Vec<Position>, Vec<Position>), OutboxError> {
        let read_page = async |kind, after, within, limit| match is_live {
            true => {
                self.store
                    .waiting(kind, SleeperPage { topic: &pages.topic, after, within, limit })
                    .await
            }
            false => Ok(WaitingPage::default()),
        };
        let mut retries = None;
        if let Some((after, within)) = pages.retries {
            retries = Some(read_page(Waiting::Failed, after, within, PAGE_SIZE).await?);
        }
        let mut held_back = Vec::new();
        for request in &pages.held_back {
            let limit = request.messages_max.unwrap_or(PAGE_SIZE).min(PAGE_SIZE);
            let page = read_page(Waiting::HeldBack, request.after, request.within(), limit).await?;
            held_back.push((*request, page));
        }

        let mut topics = self.topics.lock();
        let topic = topics.entry(pages.topic.clone()).or_insert_with(Topic::new);
        let mut retries_to_wake = Vec::new();
        if let Some(WaitingPage { mut messages, next }) = retries {
            // `choose` continues after the last entry of `messages`. The store may have read rows
            // beyond the last one that it returned, so add a placeholder for where it stopped.
            if let Some(position) = next {
                messages.push(DelayedMessage { position, last: None });
            }
            let is_last_page = next.is_none();
            retries_to_wake =
                topic.retries.choose(&messages, is_last_page, &mut self.outages.lock(), now());
        }
        let mut held_back_to_wake = Vec::new();
        for (request, page) in held_back {
            held_back_to_wake.extend(topic.held_back.choose_to_wake(
                request,
                &page,
                &|cause| self.line_room(&pages.plugin, cause),
                now(),
            ));
        }
        // If several messages are woken, the next page waits until they have been claimed.
        let drain_wait =
            if pages.held_back.is_empty() { DRAIN_WAIT_MAX } else { HELD_BACK_DRAIN_WAIT_MAX };
        let count = retries_to_wake.len() + held_back_to_wake.len();
        topic.draining_until = if count > 1 { now() + drain_wait } else { now() };
        Ok((retries_to_wake, held_back_to_wake))
    }
}

/// Returns how overdue a message has to be to go before those that have been due for `lag`. That is
/// zero without a backlog, since a claim may be slower to find an earlier time (see `due_bounds`).
/// It is whole seconds, because MySQL needs a statement for each distinct value.
pub fn ahead_of_backlog(lag: Duration) -> Duration {
    match lag.as_secs() {
        0 => Duration::ZERO,
        seconds => Duration::from_secs(seconds + 2),
    }
}
