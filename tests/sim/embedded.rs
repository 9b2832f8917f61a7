//! A program written against be50e690, which embeds a relay with its own handler and store wrapper.
//! It catches the changed types that `tests/scripts/semver` misses, so never adapt it to a change.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::handler::*;
use outboxd_core::{
    Admission, Checkpoint, Claim, Held, Jitter, Lane, LeaseStatus, Order, Outcome, RetryPolicy,
    Settlement,
};
use outboxd_relay::concurrency::ObservedHandlers;
use outboxd_relay::delivery::*;
use outboxd_relay::metrics::{Metered, MeteredHandlers};
use outboxd_store::*;
use tokio_util::sync::CancellationToken;

struct Wrapper {
    inner: Arc<MemoryStore>,
    offers_retries: bool,
    settled: AtomicUsize,
}

#[async_trait]
impl OutboxStore for Wrapper {
    async fn due_topics(&self) -> Result<Due, StoreError> {
        self.inner.due_topics().await
    }

    async fn claim(
        &self,
        lanes: &[Lane],
        lease: Duration,
        lapses_max: u32,
    ) -> Result<Claimed, StoreError> {
        let Claimed { claims, more } = self.inner.claim(lanes, lease, lapses_max).await?;
        Ok(Claimed { claims: claims.into_iter().collect::<Vec<Claim>>(), more })
    }

    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, StoreError> {
        self.inner.renew(held, lease).await
    }

    async fn settle(&self, settlements: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError> {
        self.settled.fetch_add(settlements.len(), Relaxed);
        self.inner.settle(settlements).await
    }

    async fn release(&self, released: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError> {
        self.inner.release(released).await
    }

    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, StoreError> {
        self.inner.save(held, checkpoint).await
    }

    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), StoreError> {
        self.inner.saved(held).await
    }

    async fn missing_insert(&self) -> Result<Option<String>, StoreError> {
        Ok(None)
    }

    async fn wait_for_work(&self, at_most: Duration) -> Wake {
        self.inner.wait_for_work(at_most).await
    }

    fn retries(&self) -> Option<&dyn OutboxRetries> {
        self.inner.retries().filter(|_| self.offers_retries)
    }
}

/// Delivers each message at its second attempt.
struct Shop;

#[async_trait]
impl Handler for Shop {
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled {
        let CallControl { stop: _, checkpoints, outbox, endpoints: _, recipient: _, batch_wait: _ } =
            call;
        assert!(checkpoints.is_some() && outbox.as_deref() == Some("main"));
        Handled::new(if claim.attempt.0 == 2 {
            Outcome::Success
        } else {
            Outcome::Retry { error: "later".into(), after: None }
        })
    }
}

impl Handlers for Shop {
    fn route(&self, _: &str) -> Option<Route> {
        Some(Route {
            plugin: "shop".into(),
            handler: Arc::new(Shop),
            policy: Arc::new(RetryPolicy::default()),
            concurrency: 16,
            batch: None,
            order: Order::None,
            spacing: Duration::ZERO,
            rate: None,
            admission: Admission::Open,
        })
    }

    fn plugins(&self) -> usize {
        1
    }

    fn scaling(&self, _: &str) -> Option<Scaling> {
        Some(Scaling { deadline: Duration::from_secs(15), instance_bytes: 1 })
    }
}

#[tokio::test(start_paused = true)]
async fn it_still_compiles_and_delivers() {
    for offers_retries in [false, true] {
        let inner = Arc::new(MemoryStore::default());
        let id = inner.put(MemoryMessage {
            topic: "orders".into(),
            payload: b"{}".to_vec(),
            ..MemoryMessage::default()
        });
        let wrapper = Arc::new(Wrapper { inner: inner.clone(), offers_retries, settled: 0.into() });
        let store = Store {
            outbox: Arc::new(Metered::new(wrapper.clone(), Arc::default())),
            ..Store::memory(inner)
        };
        let second = Duration::from_secs(1);
        let options = RelayOptions {
            concurrency: 0,
            poll_interval: second,
            lease: 30 * second,
            grace: second,
            max_lapses: 3,
            places_per_call: 16,
        };
        let handlers = Arc::new(MeteredHandlers::new(Arc::new(ObservedHandlers::new(
            Arc::new(Shop),
            &options,
            1 << 30,
        ))));
        let slots = Slots::new(options.calls_max());
        let relay =
            Relay::new(store.outbox, handlers.clone(), Arc::new(|| Jitter::new(0.5)), options)
                .sharing(&slots, "main".into());

        assert_eq!(
            relay.run_once(CancellationToken::new()).await.unwrap(),
            Once { stopped: Stopped::Drained, has_claimed: true }
        );
        tokio::time::timeout(5 * second, relay.run(CancellationToken::new())).await.unwrap_err();

        assert_eq!(store.admin.show(id).await.unwrap().unwrap().summary.state, "delivered");
        assert_eq!(wrapper.settled.load(Relaxed), if offers_retries { 0 } else { 2 });
        assert!(handlers.concurrency()[0].is_automatic && handlers.route("orders").is_some());
    }
}
