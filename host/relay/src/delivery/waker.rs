//! Wakes an outbox's held-back messages when their destination has turns for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::failure::{Dependency, HOLD_MAX};
use outboxd_store::delivery::{DeliveryStore, Scan, Waiting, WaitingPage};
use outboxd_store::{SleeperPage, StoreError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::held_topic::{HeldTopic, PAGE, Read};
use super::slots::now;

/// The interval between rounds of pages. It is at least four times as long as they took.
const PAGE_EVERY: Duration = Duration::from_millis(100);
/// The most topics in a round. They take turns.
const TOPICS_AT_ONCE: usize = 16;
/// More messages are woken once the last ones have been claimed, but a backlog holds that up no longer than this.
const CLAIMED_WITHIN: Duration = Duration::from_secs(1);

/// Asks about one of a plugin's paces.
type OfPace<T> = Box<dyn Fn(&str, Dependency) -> T + Send + Sync>;

/// Returns how many of a plugin's messages this relay has started.
type Starts = Box<dyn Fn(&str) -> u64 + Send + Sync>;

pub struct Waker {
    store: Arc<dyn DeliveryStore>,
    plugins: Arc<dyn Plugins>,
    /// How many messages it wants, or `None` if it slows nothing.
    wanted: OfPace<Option<usize>>,
    /// Whether its messages are left for a later run.
    is_left: OfPace<bool>,
    starts: Starts,
    topics: Mutex<BTreeMap<Arc<str>, HeldTopic>>,
    has_work: Notify,
}

impl Waker {
    pub fn new(
        store: Arc<dyn DeliveryStore>,
        plugins: Arc<dyn Plugins>,
        wanted: OfPace<Option<usize>>,
        is_left: OfPace<bool>,
        starts: Starts,
    ) -> Waker {
        Waker { store, plugins, wanted, is_left, starts, topics: Mutex::default(), has_work: Notify::new() }
    }

    /// Notes that a message was released to wait for a pace.
    pub fn add(&self, topic: &Arc<str>, pace: Dependency, due_in: Duration) {
        self.topics.lock().entry(topic.clone()).or_default().add(pace, due_in, now());
        self.has_work.notify_one();
    }

    /// Starts a survey in each of the outbox's live topics that has had none lately.
    pub fn look_in<'a>(&self, live: impl Iterator<Item = &'a String>) {
        let now = now();
        let mut topics = self.topics.lock();
        topics.retain(|_, topic| !topic.is_idle() || !topic.needs_survey(now));
        for name in live {
            let topic = topics.entry(name.as_str().into()).or_default();
            if topic.needs_survey(now) {
                topic.start_survey(now);
                self.has_work.notify_one();
            }
        }
    }

    /// Reads the first page of each topic, so that a single run knows what an earlier one has held back.
    pub async fn look_once(&self) -> Result<(), StoreError> {
        let live = self.store.live_topics(Scan::Full).await?;
        self.look_in(live.iter().map(|(_, topic)| topic));
        for _ in live.chunks(TOPICS_AT_ONCE) {
            self.read_pages(&Notify::new()).await?;
        }
        Ok(())
    }

    /// Returns whether it has messages to wake.
    pub fn has_messages(&self) -> bool {
        let is_awaited =
            |name: &str, cause| self.plugins.route(name).is_some_and(|route| !(self.is_left)(&route.plugin, cause));
        self.topics.lock().iter().any(|(name, topic)| topic.causes().any(|cause| is_awaited(name, cause)))
    }

    fn wanted(&self, plugin: &str, cause: Dependency) -> Option<usize> {
        if (self.is_left)(plugin, cause) { Some(0) } else { (self.wanted)(plugin, cause) }
    }

    /// Runs until `end` is cancelled. `woken` is notified when messages have become due.
    pub async fn run(self: Arc<Self>, woken: Arc<Notify>, mut outage: Outage, end: CancellationToken) {
        let mut pause = PAGE_EVERY;
        loop {
            let is_idle = self.topics.lock().values().all(HeldTopic::is_idle);
            let wait = async { if is_idle { self.has_work.notified().await } else { sleep(pause).await } };
            if end.run_until_cancelled(wait).await.is_none() {
                return;
            }
            let started = Instant::now();
            pause = match self.read_pages(&woken).await {
                Ok(()) => {
                    outage.over();
                    (4 * started.elapsed()).clamp(PAGE_EVERY, CLAIMED_WITHIN)
                }
                Err(error) => outage.note(&error).max(PAGE_EVERY),
            };
        }
    }

    async fn read_pages(&self, woken: &Notify) -> Result<(), StoreError> {
        let mut pages = self.next_pages();
        if pages.is_empty() {
            return Ok(());
        }
        let live = self.store.live_topics(Scan::Quick).await?;
        let due_ms = BTreeMap::from_iter(live.iter().map(|(due_ms, topic)| (topic.as_str(), *due_ms)));
        let is_behind =
            |name: &str| due_ms.get(name).is_some_and(|due_ms| *due_ms >= PAGE_EVERY.as_millis() as i64 / 2);
        pages.retain(|page| !is_behind(&page.topic) || page.read_at.is_none_or(|at| now() >= at + CLAIMED_WITHIN));
        pages.sort_by_key(|page| page.read_at);
        for NextPage { topic: name, plugin, read, .. } in pages.into_iter().take(TOPICS_AT_ONCE) {
            let bounds = SleeperPage { topic: &name, after: read.after, within: HOLD_MAX, limit: PAGE as u32 };
            // A paused topic's messages stay where they are, until a survey finds them.
            let page = match due_ms.contains_key(&*name) {
                true => self.store.waiting(Waiting::HeldBack, bounds).await?,
                false => WaitingPage::default(),
            };
            let wanted = |pace| self.wanted(&plugin, pace);
            let chosen = self.topics.lock().entry(name.clone()).or_default().choose(read, &page, &wanted, now());
            if !chosen.is_empty() {
                self.store.wake(&name, &chosen).await?;
                woken.notify_one();
            }
        }
        Ok(())
    }

    /// Returns the topics that need a page.
    fn next_pages(&self) -> Vec<NextPage> {
        let mut pages = Vec::new();
        for (name, topic) in self.topics.lock().iter_mut().filter(|(_, topic)| !topic.is_idle()) {
            let Some(route) = self.plugins.route(name) else {
                *topic = HeldTopic::default();
                continue;
            };
            let read = topic.next_read(&|cause| self.wanted(&route.plugin, cause), (self.starts)(&route.plugin), now());
            pages.extend(read.map(|read| NextPage {
                topic: name.clone(),
                plugin: route.plugin,
                read,
                read_at: topic.read_at,
            }));
        }
        pages
    }
}

struct NextPage {
    topic: Arc<str>,
    plugin: Arc<str>,
    read: Read,
    /// When the topic last had a page.
    read_at: Option<std::time::Instant>,
}
