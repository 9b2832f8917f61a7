//! Retries an outbox's failed messages early: when their cause has recovered, when their plugin has a new version, or
//! as a probe. [`Sleepers`] decides which.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::due_bounds::SWEEP_EVERY_MAX;
use outboxd_core::failure::{Outages, Position, Sleeper, Sleepers, Wait};
use outboxd_store::delivery::{DeliveryStore, Scan, Waiting, WaitingPage};
use outboxd_store::{SleeperPage, StoreError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::slots::now;
use super::waker::Waker;

/// The messages of a topic that are read, and at most woken, at once.
const PAGE: u32 = 250;

/// The most topics of which a page is read at once. They take turns.
const TOPICS_AT_ONCE: usize = 16;

/// The interval between pages. It is at least four times as long as they took.
const PAGE_EVERY: Duration = Duration::from_millis(100);

/// The interval between looks at the causes, which need no statement.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The interval between searches for topics in which another relay may have left messages. It grows with the
/// relay's uptime, since a relay that is being replaced leaves its last ones soon after this one starts.
/// Each search is also a sweep of the due messages, which saves the delivery loop from running slow ones.
const DISCOVER_EVERY: (Duration, Duration) = (Duration::from_secs(1), SWEEP_EVERY_MAX);

/// A topic's next page waits for the woken messages to be claimed, but a backlog of new ones holds it up no longer than
/// this.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(5);

/// The waiting messages of one outbox.
pub struct Recovery {
    /// Locked before `outages`.
    topics: Mutex<BTreeMap<Arc<str>, Topic>>,
    outages: Arc<Mutex<Outages>>,
    plugins: Arc<dyn Plugins>,
    waker: Arc<Waker>,
    /// Whether the outbox was seen with unfinished messages since the last search. Without any, no timer runs.
    has_messages: AtomicBool,
    started: Notify,
}

struct Topic {
    sleepers: Sleepers,
    /// When it last had its turn for a page.
    chosen_at: Instant,
    /// Until when the next page waits for the last one's messages.
    draining_until: Option<Instant>,
}

/// A topic whose next page is to be read.
struct Sweeping {
    topic: Arc<str>,
    after: Option<Position>,
    within: Duration,
    draining_until: Option<Instant>,
}

impl Recovery {
    pub fn new(outages: Arc<Mutex<Outages>>, plugins: Arc<dyn Plugins>, waker: Arc<Waker>) -> Recovery {
        Recovery {
            topics: Mutex::default(),
            outages,
            plugins,
            waker,
            has_messages: false.into(),
            started: Notify::new(),
        }
    }

    /// Notes that the outbox has messages that are not finished.
    pub fn saw_messages(&self) {
        if !self.has_messages.swap(true, Relaxed) {
            self.started.notify_one();
        }
    }

    /// Notes that a message of the topic was given this wait.
    pub fn add(&self, topic: &Arc<str>, wait: &Wait) {
        self.topics.lock().entry(topic.clone()).or_insert_with(Topic::new).sleepers.add(wait, now());
        self.saw_messages();
    }

    /// Runs until `end` is cancelled. `woken` is notified when messages have become due.
    pub async fn run(&self, store: &dyn DeliveryStore, woken: &Notify, mut outage: Outage, end: CancellationToken) {
        let running_since = Instant::now();
        let mut next_discovery = running_since;
        loop {
            let started = Instant::now();
            let discovers = self.has_messages.load(Relaxed) && started >= next_discovery;
            let sweeping = self.sweeping();
            let mut pause = LOOK_EVERY;
            if discovers || !sweeping.is_empty() {
                match self.sweep(store, sweeping, discovers, woken, &end).await {
                    Ok(()) => {
                        outage.over();
                        if discovers {
                            next_discovery =
                                started + (started - running_since).clamp(DISCOVER_EVERY.0, DISCOVER_EVERY.1);
                        }
                        pause = PAGE_EVERY.max(4 * started.elapsed()).min(DRAIN_WAIT_MAX);
                    }
                    Err(error) => {
                        // A search that keeps timing out must leave time for the pages.
                        if discovers {
                            next_discovery = Instant::now() + (2 * started.elapsed()).min(DISCOVER_EVERY.1);
                        }
                        pause = pause.max(outage.note(&error));
                    }
                }
            }
            let is_idle = !self.has_messages.load(Relaxed) && self.topics.lock().is_empty();
            let wait = async { if is_idle { self.started.notified().await } else { sleep(pause).await } };
            if end.run_until_cancelled(wait).await.is_none() {
                return;
            }
        }
    }

    fn sweeping(&self) -> Vec<Sweeping> {
        let mut topics = self.topics.lock();
        let wanted = topics.iter_mut().filter_map(|(topic, Topic { sleepers, draining_until, .. })| {
            let route = self.plugins.route(topic)?;
            sleepers.serve(&route.plugin, self.plugins.digest(topic).as_ref(), now());
            sleepers.wants_page(&mut self.outages.lock(), now()).then(|| Sweeping {
                topic: topic.clone(),
                after: sleepers.position(),
                // The version that chose the delay may have allowed a longer one.
                within: route.policy.backoff.max.max(outboxd_core::Backoff::default().max),
                draining_until: *draining_until,
            })
        });
        let mut wanted = Vec::from_iter(wanted);
        wanted.sort_by_key(|sweeping| topics.get(&sweeping.topic).map(|topic| topic.chosen_at));
        wanted.truncate(TOPICS_AT_ONCE);
        for Sweeping { topic, .. } in &wanted {
            topics.entry(topic.clone()).and_modify(|topic| topic.chosen_at = Instant::now());
        }
        wanted
    }

    async fn sweep(
        &self,
        store: &dyn DeliveryStore,
        sweeping: Vec<Sweeping>,
        discovers: bool,
        woken: &Notify,
        end: &CancellationToken,
    ) -> Result<(), StoreError> {
        // A quick scan also lists empty topics, each of which would get a survey.
        let scan = if discovers { Scan::Full } else { Scan::Quick };
        let live: BTreeMap<String, i64> =
            store.live_topics(scan).await?.into_iter().map(|(ms, topic)| (topic, ms)).collect();
        for Sweeping { topic, after, within, draining_until } in sweeping {
            let due_ms = live.get(&*topic);
            let is_behind = due_ms.is_some_and(|due_ms| *due_ms >= PAGE_EVERY.as_millis() as i64 / 2);
            if end.is_cancelled() || (is_behind && draining_until.is_some_and(|until| Instant::now() < until)) {
                continue;
            }
            let WaitingPage { messages: mut page, next } = match due_ms {
                Some(_) => {
                    store.waiting(Waiting::Failed, SleeperPage { topic: &topic, after, within, limit: PAGE }).await?
                }
                None => WaitingPage::default(),
            };
            // The sweep continues after the last message that it is given.
            page.extend(next.map(|position| Sleeper { position, last: None }));
            let chosen = self.topics.lock().get_mut(&topic).map_or(Vec::new(), |known| {
                let chosen = known.sleepers.choose(&page, next.is_none(), &mut self.outages.lock(), now());
                known.draining_until = (chosen.len() > 1).then(|| Instant::now() + DRAIN_WAIT_MAX);
                chosen
            });
            if !chosen.is_empty() {
                store.wake(&topic, &chosen).await.inspect_err(|_| self.forget_sweeps(&topic))?;
                woken.notify_one();
            }
        }
        let mut topics = self.topics.lock();
        topics.retain(|topic, known| match self.plugins.route(topic) {
            Some(_) => !known.sleepers.is_empty(),
            None => live.contains_key(&**topic),
        });
        if discovers {
            self.has_messages.store(false, Relaxed);
            self.waker.look_in(live.keys());
            live.into_keys().for_each(|topic| _ = topics.entry(topic.into()).or_insert_with(Topic::new));
        }
        Ok(())
    }

    /// Starts a topic anew, since its sweep has passed messages that could not be woken.
    fn forget_sweeps(&self, topic: &Arc<str>) {
        self.topics.lock().insert(topic.clone(), Topic::new());
    }
}

impl Topic {
    fn new() -> Topic {
        Topic { sleepers: Sleepers::new(now()), chosen_at: Instant::now(), draining_until: None }
    }
}
