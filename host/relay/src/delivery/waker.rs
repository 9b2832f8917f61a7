//! Wakes an outbox's held-back messages when their destination has turns for them.
//!
//! A *pass* reads a topic's held-back messages, soonest first, until no known pace wants more. A *survey* reads them all,
//! because another relay may have left some.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::plugins::Plugins;
use outboxd_core::failure::{Dependency, HOLD_MAX, Position};
use outboxd_store::delivery::{DeliveryStore, Waiting, WaitingPage};
use outboxd_store::{SleeperPage, StoreError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const PAGE: usize = 250;
/// The interval between rounds of pages. It is at least four times as long as they took.
const PAGE_EVERY: Duration = Duration::from_millis(100);
/// The most topics in a round. They take turns.
const TOPICS_AT_ONCE: usize = 16;
/// The shortest interval between surveys. It is at least ten times as long as the last one took.
const SURVEY_EVERY: Duration = Duration::from_secs(20);
/// A pace that slows nothing gets this many messages at first, and then twice as many each time. Its destination may only
/// not have refused this relay yet.
const FIRST_WAKE: usize = 8;
/// A release is expected in the table this soon.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
/// More messages are woken once the last ones have been claimed, but a backlog holds that up no longer than this.
const CLAIMED_WITHIN: Duration = Duration::from_secs(1);

/// Returns how many messages a plugin's pace wants, or `None` if it slows nothing.
type Wanted = Box<dyn Fn(&str, Dependency) -> Option<usize> + Send + Sync>;

pub struct Waker {
    store: Arc<dyn DeliveryStore>,
    plugins: Arc<dyn Plugins>,
    wanted: Wanted,
    topics: Mutex<BTreeMap<Arc<str>, Topic>>,
    has_work: Notify,
}

#[derive(Default)]
struct Topic {
    paces: BTreeMap<Dependency, Awaited>,
    pass: Option<Pass>,
    next_survey: Option<Instant>,
    read_at: Option<Instant>,
}

/// A pace that messages of the topic wait for.
struct Awaited {
    /// When one of them was last seen, or should have been written.
    seen_at: Instant,
    unpaced_wake: usize,
}

#[derive(Clone, Copy)]
struct Pass {
    started: Instant,
    after: Option<Position>,
    is_survey: bool,
}

impl Waker {
    pub fn new(store: Arc<dyn DeliveryStore>, plugins: Arc<dyn Plugins>, wanted: Wanted) -> Waker {
        Waker { store, plugins, wanted, topics: Mutex::default(), has_work: Notify::new() }
    }

    /// Notes that a message was released to wait for a pace.
    pub fn add(&self, topic: &Arc<str>, pace: Dependency) {
        self.topics.lock().entry(topic.clone()).or_default().saw(pace, Instant::now() + WRITTEN_WITHIN);
        self.has_work.notify_one();
    }

    /// Starts a survey in each of the outbox's live topics that has had none lately.
    pub fn look_in<'a>(&self, live: impl Iterator<Item = &'a String>) {
        let now = Instant::now();
        let mut topics = self.topics.lock();
        topics.retain(|_, topic| !topic.is_idle() || topic.next_survey.is_some_and(|at| now < at));
        for name in live {
            let topic = topics.entry(name.as_str().into()).or_default();
            if topic.next_survey.is_none_or(|at| now >= at) && !topic.pass.is_some_and(|pass| pass.is_survey) {
                topic.pass = Some(Pass { started: now, after: None, is_survey: true });
                self.has_work.notify_one();
            }
        }
    }

    pub fn has_messages(&self) -> bool {
        self.topics.lock().values().any(|topic| !topic.paces.is_empty())
    }

    /// Runs until `end` is cancelled. `woken` is notified when messages have become due.
    pub async fn run(self: Arc<Self>, woken: Arc<Notify>, end: CancellationToken) {
        let mut outage = Outage::new("waking held-back messages");
        let mut pause = PAGE_EVERY;
        loop {
            let is_idle = self.topics.lock().values().all(Topic::is_idle);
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
        let mut passes = self.passes();
        if passes.is_empty() {
            return Ok(());
        }
        let live = self.store.live_topics().await?;
        let due_ms = BTreeMap::from_iter(live.iter().map(|(due_ms, topic)| (topic.as_str(), *due_ms)));
        let is_behind =
            |name: &str| due_ms.get(name).is_some_and(|due_ms| *due_ms >= PAGE_EVERY.as_millis() as i64 / 2);
        passes
            .retain(|(read_at, name, ..)| !is_behind(name) || read_at.is_none_or(|at| at.elapsed() >= CLAIMED_WITHIN));
        passes.sort();
        for (_, name, plugin, after) in passes.into_iter().take(TOPICS_AT_ONCE) {
            let bounds = SleeperPage { topic: &name, after, within: HOLD_MAX, limit: PAGE as u32 };
            // A paused topic's messages stay where they are, until a survey finds them.
            let page = match due_ms.contains_key(&*name) {
                true => self.store.waiting(Waiting::HeldBack, bounds).await?,
                false => WaitingPage::default(),
            };
            let wanted = |pace| (self.wanted)(&plugin, pace);
            let chosen = self.topics.lock().entry(name.clone()).or_default().choose(&page, wanted, Instant::now());
            if !chosen.is_empty() {
                self.store.wake(&name, &chosen).await?;
                woken.notify_one();
            }
        }
        Ok(())
    }

    /// Returns the topics that need a page: when each last had one, its name, its plugin, and where the page starts.
    fn passes(&self) -> Vec<NextPage> {
        let mut passes = Vec::new();
        for (name, topic) in self.topics.lock().iter_mut().filter(|(_, topic)| !topic.is_idle()) {
            let Some(route) = self.plugins.route(name) else {
                *topic = Topic::default();
                continue;
            };
            let is_wanted = topic.paces.keys().any(|pace| (self.wanted)(&route.plugin, *pace) != Some(0));
            let new = Pass { started: Instant::now(), after: None, is_survey: false };
            topic.pass = topic.pass.or(Some(new)).filter(|pass| pass.is_survey || is_wanted);
            passes.extend(topic.pass.map(|pass| (topic.read_at, name.clone(), route.plugin, pass.after)));
        }
        passes
    }
}

type NextPage = (Option<Instant>, Arc<str>, Arc<str>, Option<Position>);

impl Topic {
    fn is_idle(&self) -> bool {
        self.paces.is_empty() && self.pass.is_none()
    }

    fn saw(&mut self, pace: Dependency, seen_at: Instant) -> &mut Awaited {
        let awaited = self.paces.entry(pace).or_insert(Awaited { seen_at, unpaced_wake: FIRST_WAKE });
        awaited.seen_at = awaited.seen_at.max(seen_at);
        awaited
    }

    /// Returns the messages of a page that are to be woken, and moves the pass on.
    fn choose(
        &mut self,
        page: &WaitingPage,
        wanted: impl Fn(Dependency) -> Option<usize>,
        now: Instant,
    ) -> Vec<Position> {
        let mut left = BTreeMap::new();
        let mut chosen = Vec::new();
        for message in &page.messages {
            let Some(pace) = message.last.as_ref().and_then(|last| Some(last.wait?.cause)) else { continue };
            let left = left.entry(pace).or_insert_with(|| {
                let awaited = self.saw(pace, now);
                let wanted = wanted(pace);
                let next = if wanted.is_none() { PAGE.min(2 * awaited.unpaced_wake) } else { FIRST_WAKE };
                wanted.unwrap_or(std::mem::replace(&mut awaited.unpaced_wake, next))
            });
            if *left > 0 {
                *left -= 1;
                chosen.push(message.position);
            }
        }
        self.read_at = Some(now);
        let Some(pass) = self.pass.take() else { return chosen };
        if page.next.is_none() {
            self.paces.retain(|_, awaited| awaited.seen_at >= pass.started);
            if pass.is_survey {
                self.next_survey = Some(now + SURVEY_EVERY.max(10 * (now - pass.started)));
            }
        } else if pass.is_survey
            || self.paces.keys().any(|pace| left.get(pace).copied().or_else(|| wanted(*pace)) != Some(0))
        {
            self.pass = Some(Pass { after: page.next, ..pass });
        }
        chosen
    }
}
