//! Makes an outbox's waiting messages due early. [`Sleepers`] decides that for retries: when their cause has recovered, when
//! their plugin has a new version, or as a probe. [`HeldTopic`] decides it for held-back messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::Backoff;
use outboxd_core::due_bounds::SWEEP_EVERY_MAX;
use outboxd_core::failure::{Dependency, HOLD_MAX, Outages, Position, Sleeper, Sleepers, Wait};
use outboxd_store::delivery::{DeliveryStore, Scan, Waiting, WaitingPage};
use outboxd_store::{SleeperPage, StoreError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::held_topic::{HeldTopic, Read};
use super::next::Until;
use super::slots::now;
use crate::capacity::LineRoom;

/// The messages of a topic that are read, and at most woken, at once.
const PAGE: u32 = 250;
/// The most topics of which a page is read at once. They take turns.
const TOPICS_AT_ONCE: usize = 16;
/// How often pages are read. A slow query stretches this, so reading uses at most a fifth of the time.
const PAGE_EVERY: Duration = Duration::from_millis(100);
/// The interval between looks at the causes of retries, which need no statement.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The interval between searches for topics in which another relay may have left messages. It grows with the
/// relay's uptime, since a relay that is being replaced leaves its last ones soon after this one starts.
/// Each search is also a sweep of the due messages, which saves the delivery loop from running slow ones.
const DISCOVER_EVERY: (Duration, Duration) = (Duration::from_secs(1), SWEEP_EVERY_MAX);
/// A topic's next page waits for the woken messages to be claimed, but a backlog of new ones holds it up no longer than
/// this.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(5);
/// The same for held-back messages, of which few are woken at once.
const HELD_DRAIN_WAIT_MAX: Duration = Duration::from_secs(1);

/// Returns the room of one of a plugin's lines.
type RoomOf = Box<dyn Fn(&str, Dependency) -> LineRoom + Send + Sync>;

pub struct Waker {
    store: Arc<dyn DeliveryStore>,
    plugins: Arc<dyn Plugins>,
    /// Locked before `outages` and the capacity.
    topics: Mutex<BTreeMap<Arc<str>, Topic>>,
    outages: Arc<Mutex<Outages>>,
    room: RoomOf,
    until: Until,
    /// Whether the outbox was seen with unfinished messages since the last search. Without any, no timer runs.
    has_messages: AtomicBool,
    has_work: Notify,
}

struct Topic {
    retries: Sleepers,
    held_back: HeldTopic,
    /// When it last had its turn for a page.
    chosen_at: Instant,
    /// Until when the next page waits for the last one's messages.
    draining_until: Instant,
}

/// The pages that a topic needs.
struct Pages {
    topic: Arc<str>,
    plugin: Arc<str>,
    /// Where the page of retries starts, and their longest delay.
    retries: Option<(Option<Position>, Duration)>,
    held_back: Option<Read>,
    chosen_at: Instant,
    draining_until: Instant,
}

impl Topic {
    fn new() -> Topic {
        Topic {
            retries: Sleepers::new(now()),
            held_back: HeldTopic::default(),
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
        room: RoomOf,
        until: Until,
    ) -> Waker {
        let topics = Mutex::default();
        Waker { store, plugins, topics, outages, room, until, has_messages: false.into(), has_work: Notify::new() }
    }

    /// Returns whether retries are woken. None may be slowed otherwise.
    pub fn wakes_retries(&self) -> bool {
        self.until == Until::Stopped && self.store.can_wake()
    }

    /// Notes that the outbox has messages that are not finished.
    pub fn saw_messages(&self) {
        if self.wakes_retries() && !self.has_messages.swap(true, Relaxed) {
            self.has_work.notify_one();
        }
    }

    /// Notes that a message of the topic was given this wait.
    pub fn add(&self, topic: &Arc<str>, wait: &Wait, is_held_back: bool) {
        let mut topics = self.topics.lock();
        let topic = topics.entry(topic.clone()).or_insert_with(Topic::new);
        match is_held_back {
            true => topic.held_back.add(wait.cause, now() + Duration::from_millis(wait.delay_ms)),
            false => topic.retries.add(wait, now()),
        }
        self.saw_messages();
        self.has_work.notify_one();
    }

    /// Reads the first page of each topic, so that a single run knows what an earlier one has held back.
    pub async fn look_once(&self) -> Result<(), StoreError> {
        let woken = Notify::new();
        let live = self.read(Vec::new(), Scan::Full, &woken).await?;
        for _ in 0..live.div_ceil(TOPICS_AT_ONCE) {
            self.read(self.next_pages(), Scan::Quick, &woken).await?;
        }
        self.has_work.notify_one();
        Ok(())
    }

    /// Returns whether a single run has to wait for held-back messages.
    pub fn has_held_back(&self) -> bool {
        let is_awaited = |topic: &str, cause| {
            self.plugins.route(topic).is_some_and(|route| !self.room(&route.plugin, cause).is_refused)
        };
        self.until == Until::NothingIsDue
            && self
                .topics
                .lock()
                .iter()
                .any(|(name, topic)| topic.held_back.causes().any(|cause| is_awaited(name, cause)))
    }

    /// A single run leaves retries that would only be refused again, or it would last as long as the outage.
    fn room(&self, plugin: &str, cause: Dependency) -> LineRoom {
        match (self.room)(plugin, cause) {
            room if room.is_refused && self.until == Until::NothingIsDue => LineRoom { calls: Some(0), ..room },
            room => room,
        }
    }

    /// Runs until `end` is cancelled. `woken` is notified when messages have become due.
    pub async fn run(self: Arc<Self>, woken: Arc<Notify>, mut outage: Outage, end: CancellationToken) {
        let running_since = now();
        let mut next_discovery = running_since;
        loop {
            let started = now();
            let discovers = self.has_messages.load(Relaxed) && started >= next_discovery;
            let pages = self.next_pages();
            let is_holding = self.topics.lock().values().any(|topic| !topic.held_back.is_idle());
            let mut pause = if is_holding { PAGE_EVERY } else { LOOK_EVERY };
            if discovers || !pages.is_empty() {
                // A quick scan also lists empty topics, each of which would get a survey.
                let scan = if discovers { Scan::Full } else { Scan::Quick };
                let read = self.read(pages, scan, &woken).await;
                let took = now() - started;
                pause = (4 * took).clamp(PAGE_EVERY, DRAIN_WAIT_MAX);
                match &read {
                    Ok(_) => outage.over(),
                    Err(error) => pause = pause.max(outage.note(error)),
                }
                if discovers {
                    // A search that keeps timing out must leave time for the pages.
                    let interval = if read.is_ok() { started - running_since } else { 2 * took };
                    next_discovery = now() + interval.clamp(DISCOVER_EVERY.0, DISCOVER_EVERY.1);
                }
            }
            let is_idle = !self.has_messages.load(Relaxed) && self.topics.lock().is_empty();
            let wait = async { if is_idle { self.has_work.notified().await } else { sleep(pause).await } };
            if end.run_until_cancelled(wait).await.is_none() {
                return;
            }
        }
    }

    fn next_pages(&self) -> Vec<Pages> {
        let mut topics = self.topics.lock();
        let mut pages = Vec::new();
        for (name, topic) in topics.iter_mut() {
            let Some(route) = self.plugins.route(name) else {
                topic.held_back = HeldTopic::default();
                continue;
            };
            topic.retries.serve(&route.plugin, self.plugins.digest(name).as_ref(), now());
            let wants_retries = self.wakes_retries() && topic.retries.wants_page(&mut self.outages.lock(), now());
            // The version that chose the delay may have allowed a longer one.
            let retries =
                wants_retries.then(|| (topic.retries.position(), route.policy.backoff.max.max(Backoff::default().max)));
            let held_back = topic.held_back.next_read(&|cause| self.room(&route.plugin, cause), now());
            if retries.is_some() || held_back.is_some() {
                let Topic { chosen_at, draining_until, .. } = *topic;
                pages.push(Pages {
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
        for Pages { topic, .. } in &pages {
            topics.entry(topic.clone()).and_modify(|topic| topic.chosen_at = now());
        }
        pages
    }

    /// Returns how many topics are live.
    async fn read(&self, pages: Vec<Pages>, scan: Scan, woken: &Notify) -> Result<usize, StoreError> {
        let live = self.store.live_topics(scan).await?;
        let due_ms = BTreeMap::from_iter(live.iter().map(|(due_ms, topic)| (topic.as_str(), *due_ms)));
        for pages in pages {
            let due_ms = due_ms.get(&*pages.topic);
            let is_behind = due_ms.is_some_and(|due_ms| *due_ms >= PAGE_EVERY.as_millis() as i64 / 2);
            if is_behind && now() < pages.draining_until {
                continue;
            }
            let chosen = self.choose(&pages, due_ms.is_some()).await?;
            if !chosen.is_empty() {
                // The sweep of retries starts anew, since it has passed messages that could not be woken.
                let forget = |_: &_| {
                    self.topics
                        .lock()
                        .entry(pages.topic.clone())
                        .and_modify(|topic| topic.retries = Sleepers::new(now()));
                };
                self.store.wake(&pages.topic, &chosen).await.inspect_err(forget)?;
                woken.notify_one();
            }
        }
        let mut topics = self.topics.lock();
        topics.retain(|name, topic| match self.plugins.route(name) {
            Some(_) => !(topic.retries.is_empty() && topic.held_back.is_idle()),
            None => due_ms.contains_key(&**name),
        });
        if scan == Scan::Full {
            self.has_messages.store(false, Relaxed);
            for name in due_ms.keys() {
                topics.entry((*name).into()).or_insert_with(Topic::new).held_back.needs_first_page = true;
            }
        }
        Ok(live.len())
    }

    /// Reads a topic's pages, and returns the messages to wake. A paused topic isn't live, and its messages stay where they are.
    async fn choose(&self, pages: &Pages, is_live: bool) -> Result<Vec<Position>, StoreError> {
        let read = async |kind, after, within| match is_live {
            true => self.store.waiting(kind, SleeperPage { topic: &pages.topic, after, within, limit: PAGE }).await,
            false => Ok(WaitingPage::default()),
        };
        let mut retries = None;
        if let Some((after, within)) = pages.retries {
            retries = Some(read(Waiting::Failed, after, within).await?);
        }
        let mut held_back = None;
        if let Some(asked) = pages.held_back {
            held_back = Some((asked, read(Waiting::HeldBack, asked.after, HOLD_MAX).await?));
        }

        let mut topics = self.topics.lock();
        let topic = topics.entry(pages.topic.clone()).or_insert_with(Topic::new);
        let mut chosen = Vec::new();
        if let Some(WaitingPage { mut messages, next }) = retries {
            // The sweep continues after the last message that it is given.
            messages.extend(next.map(|position| Sleeper { position, last: None }));
            chosen = topic.retries.choose(&messages, next.is_none(), &mut self.outages.lock(), now());
        }
        if let Some((asked, page)) = held_back {
            chosen.extend(topic.held_back.choose(asked, &page, &|cause| self.room(&pages.plugin, cause), now()));
        }
        let drain_wait = if pages.held_back.is_some() { HELD_DRAIN_WAIT_MAX } else { DRAIN_WAIT_MAX };
        topic.draining_until = if chosen.len() > 1 { now() + drain_wait } else { now() };
        Ok(chosen)
    }
}
