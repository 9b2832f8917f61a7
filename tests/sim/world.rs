//! Runs the simulation of one seed.
//!
//! For 40 seconds of virtual time, a [`World`] publishes messages, injects faults into its relays,
//! and acts as an operator. Then it ends all faults, and waits until every message is delivered or
//! dead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::{Jitter, MessageId};
use outboxd_fakes::Unaudited as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_relay::delivery::{Concurrency, SharedState};
use outboxd_relay::delivery::{Relay, RelayOptions};
use outboxd_relay::maintenance::release_held::unorder_until;
use outboxd_store::{Changed, KeyFilter, KeyState, OutboxAdmin, Selection};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::counters::Counters;
use crate::effects::Shop;
use crate::faults::{FaultyStore, Link, LinkFault, Random};
use crate::ledger::Ledger;
use crate::plugins::{FakePlugins, PluginBehavior};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// No faults but the plugins' own.
    NoFaults,
    /// Every kind of fault in relays and in the database.
    Chaos,
    /// One message kills every relay that handles it. There are no other injected faults.
    Poison,
    /// The faults of `Chaos`, for plugins with subscribers, follow-ups and checkpoints.
    Effects,
    /// `Chaos` in each of several outboxes, whose loops share their relays' slots. An outbox is
    /// removed where a relay would crash.
    Fleet,
}

/// The outboxes of [`Scenario::Fleet`].
const OUTBOXES: u64 = 3;

/// The concurrency of each relay. It is high enough for one plugin to fill all of its slots,
/// although the relay reserves a slot for each other plugin. With fewer, hardly any message would
/// be prefetched.
const CONCURRENCY: usize = 9;
/// The size of a relay's result buffer, for each of its slots.
const RESULTS_PER_SLOT: usize = 2;
pub const RESULTS_MAX: usize = RESULTS_PER_SLOT * CONCURRENCY;
pub const LEASE: Duration = Duration::from_secs(2);
/// How long faults are injected, in virtual time.
const FAULTS_FOR: Duration = Duration::from_secs(40);
/// How long the remaining messages may take after the last fault, in virtual time.
const HEALED_MAX: Duration = Duration::from_secs(1800);

pub fn run(seed: u64, scenario: Scenario) -> Counters {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    // Everything is created inside the runtime, because outside of it the clock is the real one.
    runtime.block_on(async {
        if scenario != Scenario::Fleet {
            return World::new(seed, scenario).run().await;
        }
        let slots = Arc::new([(); 2].map(|()| SharedState::new(Concurrency::Fixed(CONCURRENCY))));
        let worlds = (0..OUTBOXES).map(|outbox| {
            let seed = seed.wrapping_mul(OUTBOXES).wrapping_add(outbox);
            World { slots: Some(slots.clone()), ..World::new(seed, Scenario::Chaos) }.run()
        });
        let mut counters = Counters::default();
        futures::future::join_all(worlds).await.iter().for_each(|outbox| counters.add(outbox));
        counters
    })
}

struct World {
    scenario: Scenario,
    /// Whether ordering is switched off and on during the run.
    reorders: bool,
    random: Random,
    store: Arc<MemoryStore>,
    ledger: Ledger,
    behavior: PluginBehavior,
    shop: Shop,
    relays: Vec<RunningRelay>,
    ids: Vec<MessageId>,
    /// The slots of the processes that this outbox shares with others.
    slots: Option<Arc<[SharedState; 2]>>,
}

/// The handles to kill, disturb or stop a relay.
struct RunningRelay {
    link: Arc<Link>,
    shutdown: CancellationToken,
}

impl World {
    fn new(seed: u64, scenario: Scenario) -> Self {
        let random = Random::new(seed);
        // With faults, messages must not run out of attempts, because exhausted messages would hide
        // lost ones.
        let max_attempts = if scenario == Scenario::NoFaults { 4 } else { 1000 };
        // Some runs switch ordering off and on, as a changed manifest does. Held messages must
        // still be delivered then, but their order can't be checked.
        let reorders = scenario == Scenario::Chaos && random.chance(0.2);
        // The shop checks the order of its copies by itself.
        let ledger = Ledger::new(max_attempts, !reorders && scenario != Scenario::Effects);
        let shop = Shop::new(random.clone(), ledger.clone());
        let behavior = PluginBehavior {
            random: random.clone(),
            ledger: ledger.clone(),
            is_broken: Arc::new(AtomicBool::new(scenario == Scenario::Chaos)),
            may_break: Arc::new(AtomicBool::new(scenario == Scenario::Chaos)),
            has_bad_messages: Arc::new(AtomicBool::new(true)),
            poison_messages: Arc::default(),
            ordered: Arc::new(AtomicBool::new(true)),
            is_target_down: Arc::default(),
            usual_ms: if random.chance(0.5) { 3 } else { 50 },
            slowest_ms: if scenario == Scenario::Chaos { 6000 } else { 3000 },
            max_attempts,
        };
        World {
            scenario,
            reorders,
            random,
            store: Arc::default(),
            ledger,
            behavior,
            shop,
            relays: Vec::new(),
            ids: Vec::new(),
            slots: None,
        }
    }

    async fn run(mut self) -> Counters {
        let count = if self.scenario == Scenario::Poison {
            3
        } else {
            self.random.draw(|rng| rng.usize(1..4))
        };
        for _ in 0..count {
            self.start();
        }
        let handlers = outboxd_fakes::plugins(Arc::new(FakePlugins::new(
            self.behavior.clone(),
            Link::new(0.0),
        )));
        tokio::spawn(unorder_until(self.store.clone(), handlers, CancellationToken::new()));
        let until = Instant::now() + FAULTS_FOR;
        while Instant::now() < until {
            self.publish();
            match self.scenario {
                Scenario::NoFaults => {}
                Scenario::Effects => self.inject_fault(),
                Scenario::Chaos | Scenario::Fleet => {
                    self.inject_fault();
                    self.act_as_operator().await;
                }
                Scenario::Poison => self.restart_killed_relays(),
            }
            sleep(self.random.millis(20..1500)).await;
        }
        self.heal();
        match self.scenario {
            Scenario::Effects => self.shop.finish(&self.store, HEALED_MAX).await,
            _ => self.finish().await,
        }
        // Stop the relays, and let their last calls end, so that those are checked too.
        for running in &self.relays {
            running.shutdown.cancel();
        }
        sleep(Duration::from_secs(60)).await;
        self.ledger.counters()
    }

    fn start(&mut self) {
        let loss =
            if matches!(self.scenario, Scenario::Chaos | Scenario::Effects) { 0.05 } else { 0.0 };
        let link = Link::new(loss);
        let store = FaultyStore {
            inner: self.store.clone(),
            link: link.clone(),
            random: self.random.clone(),
            ledger: self.ledger.clone(),
        };
        let handlers: Arc<dyn Plugins> = match self.scenario {
            Scenario::Effects => self.shop.plugins(link.clone()),
            _ => outboxd_fakes::plugins(Arc::new(FakePlugins::new(
                self.behavior.clone(),
                link.clone(),
            ))),
        };
        let random = self.random.clone();
        let options = RelayOptions {
            concurrency: Concurrency::Fixed(CONCURRENCY),
            round_interval: Duration::from_millis(10),
            poll_interval: Duration::from_millis(300),
            lease: LEASE,
            grace: Duration::from_secs(1),
            max_lapses: if self.scenario == Scenario::Poison { 3 } else { 1000 },
            results_per_call: RESULTS_PER_SLOT,
        };
        let jitter = Arc::new(move || Jitter::new(random.draw(|rng| rng.f64())));
        let (shared, outbox) = match &self.slots {
            Some(slots) => (
                slots[self.random.draw(|rng| rng.usize(..slots.len()))].clone(),
                Some("outbox".into()),
            ),
            None => (SharedState::new(options.concurrency), None),
        };
        let relay = Relay::new(Arc::new(store), handlers, shared, outbox, jitter, options);
        let shutdown = CancellationToken::new();
        let token = shutdown.clone();
        tokio::spawn(async move { relay.run(token).await });
        self.relays.push(RunningRelay { link, shutdown });
    }

    fn publish(&mut self) {
        if self.scenario == Scenario::Effects {
            return self.shop.publish_orders(&self.store);
        }
        let all = [
            "shop.a", "shop.b", "mail.a", "mail.b", "broken.a", "block.a", "skip.a", "limit.a",
            "paced.a",
        ];
        let (topics, many) = match self.random.draw(|rng| rng.u8(0..100)) {
            // Some bursts are large enough to fill a result buffer, or to keep a fast plugin busy
            // until its messages are prefetched.
            0..5 => (&all[..], 80),
            5..7 => (&all[..1], 300),
            7 => (&all[4..5], 300),
            _ => (&all[..], 6),
        };
        for _ in 0..self.random.draw(|rng| rng.usize(0..many)) {
            let topic = self.random.draw(|rng| topics[rng.usize(..topics.len())]);
            let delay =
                if self.random.chance(0.2) { self.random.millis(0..3000) } else { Duration::ZERO };
            let key = ["a", "b", "c"][self.random.draw(|rng| rng.usize(..3))];
            let message = MemoryMessage {
                topic: topic.into(),
                key: Some(key.into()),
                payload: b"{}".to_vec(),
                delay,
                ..Default::default()
            };
            let id = self.store.put(message);
            self.ledger.published(id, topic, key);
            self.ids.push(id);
            // A run has only one poison message. With two, a healthy message that has lost leases
            // because of the first could lose its last one because of the second.
            let mut poison_messages = self.behavior.poison_messages.lock().expect("not poisoned");
            if self.scenario == Scenario::Poison
                && poison_messages.is_empty()
                && self.random.chance(0.1)
            {
                poison_messages.push(id);
            }
        }
    }

    /// Picks a relay, and possibly injects a random fault.
    fn inject_fault(&mut self) {
        let victim = self.random.draw(|rng| rng.usize(..self.relays.len()));
        let link = self.relays[victim].link.clone();
        match self.random.draw(|rng| rng.u8(0..24)) {
            0 if self.slots.is_none() => self.replace(victim, |running| running.link.kill()),
            0 | 1 | 8 | 9 => self.replace(victim, |running| running.shutdown.cancel()),
            2 => link.start_fault(LinkFault::Frozen, self.random.millis(100..7000)),
            3 => link.start_fault(LinkFault::Cut, self.random.millis(50..5000)),
            4 => {
                let time = self.random.millis(50..3000);
                self.relays
                    .iter()
                    .for_each(|running| running.link.start_fault(LinkFault::Cut, time));
            }
            5 => link.start_fault(LinkFault::Stuck, self.random.millis(50..400)),
            6 => link.start_fault(LinkFault::Late, self.random.millis(50..3000)),
            // Fixes the plugin "broken", until it breaks again.
            7 => self.behavior.is_broken.store(false, Ordering::Relaxed),
            11 | 12 => drop(self.behavior.is_target_down.fetch_xor(true, Ordering::Relaxed)),
            10 if self.reorders => {
                self.behavior.ordered.fetch_xor(true, Ordering::Relaxed);
                self.ledger.count(|counters| counters.reordered += 1);
            }
            _ => {}
        }
    }

    /// Randomly discards and redrives recent messages, and unblocks keys.
    async fn act_as_operator(&self) {
        let recent = self.ids.len().saturating_sub(30);
        for id in &self.ids[recent..] {
            let selection = Selection::Ids(vec![*id]);
            if self.random.chance(0.02)
                && self.store.discard(&selection, 1).await.is_ok_and(|count| count > 0)
            {
                self.ledger.discarded(*id);
            }
            let redrive = self.store.redrive(&selection, 1, Duration::ZERO, Duration::ZERO);
            if self.random.chance(0.2) && redrive.await.is_ok_and(|count| count > 0) {
                self.ledger.redriven(*id);
            }
        }
        self.skip_blocked_keys(0.2).await;
    }

    /// Skips the dead letter of each blocked key, with this probability.
    async fn skip_blocked_keys(&self, chance: f64) {
        let filter = KeyFilter { topic: None, state: Some(KeyState::Blocked) };
        for key in self.store.keys(&filter, u32::MAX).await.expect("memory never fails") {
            let skip =
                self.random.chance(chance).then(|| self.store.skip_key(&key.topic, &key.key));
            let Some(skip) = skip else { continue };
            let Some(head) = key.head.and_then(|id| id.parse().ok()) else { continue };
            if skip.await.is_ok_and(|changed| changed == Changed::Yes) {
                self.ledger.skipped(MessageId(head));
            }
        }
    }

    fn replace(&mut self, victim: usize, end: impl FnOnce(&RunningRelay)) {
        let running = self.relays.swap_remove(victim);
        if running.link.in_claim.load(Ordering::Relaxed) && !running.link.was_killed() {
            self.ledger.count(|counters| counters.stopped_in_a_claim += 1);
        }
        end(&running);
        self.start();
    }

    fn restart_killed_relays(&mut self) {
        let before = self.relays.len();
        self.relays.retain(|running| !running.link.was_killed());
        for _ in self.relays.len()..before {
            self.start();
        }
    }

    fn heal(&mut self) {
        self.behavior.may_break.store(false, Ordering::Relaxed);
        self.behavior.is_broken.store(false, Ordering::Relaxed);
        self.behavior.is_target_down.store(false, Ordering::Relaxed);
        self.behavior.has_bad_messages.store(false, Ordering::Relaxed);
        for running in &self.relays {
            running.link.heal();
        }
        self.restart_killed_relays();
    }

    /// Checks that every message is delivered or dead within `HEALED_MAX`.
    async fn finish(&mut self) {
        let until = Instant::now() + HEALED_MAX;
        while !self.ledger.all_finished(&self.ids) {
            let left = || self.ledger.unfinished(&self.ids);
            assert!(Instant::now() < until, "{} messages never ended: {:?}", left().len(), left());
            sleep(Duration::from_millis(500)).await;
            self.restart_killed_relays();
            self.skip_blocked_keys(1.0).await;
        }
        if self.scenario == Scenario::Poison {
            let poison_messages =
                self.behavior.poison_messages.lock().expect("not poisoned").clone();
            let counters = self.ledger.counters();
            assert_eq!(
                counters.crashed,
                poison_messages.len() as u64,
                "all killers end crashed, and nothing beside them"
            );
        }
    }
}
