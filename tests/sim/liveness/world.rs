//! Runs a plan: real relays with their default options, on the memory store.

use std::sync::Arc;
use std::time::Duration;

use crate::assembly;
use outboxd_core::{Jitter, Order, PAYLOAD_BYTES_MAX_DEFAULT};
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_relay::delivery::Dispatcher;
use outboxd_store::{OnDelivered, OutboxAdmin};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::HOUR;
use super::plan::{INCIDENT_START, Incident, Kind, Plan, Restart};
use super::plugin::VersionedPlugin;
use super::rules::{Journal, Totals};
use crate::assembly::simulate;
use crate::faults::Random;

const BURST: usize = 200;

pub fn run(plan: &Plan) -> Totals {
    simulate(async {
        let store = Arc::new(MemoryStore::new(PAYLOAD_BYTES_MAX_DEFAULT, OnDelivered::Delete));
        let world =
            World { store, journal: Arc::new(Journal::new(*plan)), random: Random::new(plan.seed) };
        let (ids, ()) = tokio::join!(world.publish(), world.serve());
        let mut dead = Vec::new();
        for id in ids {
            let shown = world.store.show(id).await.expect("memory never fails");
            dead.extend(shown.filter(|shown| shown.summary.state == "dead").map(|_| id));
        }
        world.journal.check(&dead)
    })
}

struct World {
    store: Arc<MemoryStore>,
    journal: Arc<Journal>,
    random: Random,
}

impl World {
    async fn serve(&self) {
        let plan = &self.journal.plan;
        let mut relays: Vec<CancellationToken> = (0..plan.relays).map(|_| self.start()).collect();
        sleep((INCIDENT_START + plan.incident.lasts().max(INCIDENT_START)).mul_f64(0.9)).await;
        for relay in relays.iter_mut().filter(|_| plan.restart == Restart::Rolling) {
            std::mem::replace(relay, self.start()).cancel();
            sleep(Duration::from_secs(1)).await;
        }
        if let Restart::AllAt(at) = plan.restart {
            sleep(at - self.journal.now()).await;
            relays.iter_mut().for_each(|relay| std::mem::replace(relay, self.start()).cancel());
        }
        sleep(
            INCIDENT_START + plan.traffic.max(plan.incident.lasts()) + plan.quiet
                - self.journal.now(),
        )
        .await;
    }

    fn start(&self) -> CancellationToken {
        let random = self.random.clone();
        let jitter = self.journal.plan.jitter;
        let jitter =
            Arc::new(move || Jitter::new(jitter.unwrap_or_else(|| random.draw(|rng| rng.f64()))));
        let options = assembly::options(self.journal.plan.concurrency);
        let plugins = outboxd_fakes::plugins(Arc::new(VersionedPlugin::new(self.journal.clone())));
        let relay = Dispatcher::new(plugins, options, jitter).relay(self.store.clone(), None);
        let shutdown = CancellationToken::new();
        let token = shutdown.clone();
        tokio::spawn(async move { relay.run(token).await });
        shutdown
    }

    async fn publish(&self) -> Vec<outboxd_core::MessageId> {
        let plan = &self.journal.plan;
        let mut ids = Vec::new();
        let mut burst = if let Incident::Burst(kind) = plan.incident { Some(kind) } else { None };
        while self.journal.now() < INCIDENT_START + plan.traffic {
            if let Some(kind) = burst.take_if(|_| self.journal.now() >= INCIDENT_START) {
                ids.extend((0..BURST).map(|_| self.put(kind, 0)));
            }
            let kind = plan.bad.filter(|_| ids.len() % 10 == 5).unwrap_or(Kind::Valid);
            ids.push(self.put(kind, u8::from(self.random.chance(0.2))));
            sleep(plan.every).await;
        }
        ids
    }

    /// Every message expires, though long after the run.
    fn put(&self, kind: Kind, partner: u8) -> outboxd_core::MessageId {
        let keys = if let Order::ByKey { .. } = self.journal.plan.order { 100 } else { 2 };
        let key = format!("{partner}/{}", self.random.draw(|rng| rng.u8(..keys)));
        let topic =
            format!("orders.{}", self.random.draw(|rng| rng.u8(..self.journal.plan.topics)));
        let payload = b"{}".to_vec();
        let expires = Some(100 * HOUR);
        let id = self.store.put(MemoryMessage {
            topic,
            key: Some(key.clone()),
            payload,
            expires,
            ..Default::default()
        });
        self.journal.published(id, kind, partner, key);
        id
    }
}
