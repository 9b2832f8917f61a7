//! Gives calls access to the customer endpoints of their outbox.
//!
//! Every attempt reads its endpoint from the database, because with a cache it could send to a
//! deleted endpoint. To keep that cheap, reads are batched: all that arrive while one statement
//! runs share the next statement.

use std::collections::BTreeSet;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::endpoints::{Choices, Endpoints, Recipient};
use outboxd_base::problems::{Report, Reports};
use outboxd_core::Draft;
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{Endpoint, EndpointState, EndpointTarget, OutboxError};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

type Store = Arc<dyn DeliveryStore>;

/// The calls of a round start within about this time, so its first read waits for the others.
const LINGER: Duration = Duration::from_millis(1);
/// The pause between the reads of two rounds. In a backlog it is shorter, and no read waits.
const BETWEEN_ROUNDS: Range<Duration> = Duration::from_millis(20)..Duration::from_secs(1);

/// Lists the problem that an endpoint's sealed values can't be opened. Its webhooks are tried again
/// before that expires.
static MISSING_KEY: LazyLock<Report> =
    LazyLock::new(|| Reports::of_process().add_on_demand("endpoint-keys"));

pub struct StoredEndpoints {
    store: Store,
    /// The relay's runtime. Statements run in their own tasks there, because a call may be dropped
    /// midway.
    runtime: Handle,
    by_tenant: Arc<BatchedLookup<Endpoint>>,
    by_id: Arc<BatchedLookup<EndpointTarget>>,
}

impl StoredEndpoints {
    pub fn new(store: Store, runtime: Handle) -> Self {
        StoredEndpoints {
            by_tenant: BatchedLookup::new(|store, tenants| {
                Box::pin(async move { store.endpoints().endpoints_of(&tenants).await })
            }),
            by_id: BatchedLookup::new(|store, ids| {
                Box::pin(async move { store.endpoints().endpoint_targets(&ids).await })
            }),
            store,
            runtime,
        }
    }

    /// Returns the rows for `key`, mixed with those of the other keys in its batch. The caller
    /// filters them.
    async fn read<T: Send + Sync + 'static>(
        &self,
        lookup: &Arc<BatchedLookup<T>>,
        key: &str,
    ) -> Rows<T> {
        let (sender, rows) = oneshot::channel();
        if lookup.add(key, sender) {
            self.runtime.spawn(lookup.clone().run(self.store.clone()));
        }
        rows.await.map_err(|_| "the relay is stopping".to_owned())?
    }

    /// Runs a statement in its own task, and waits for its result.
    async fn write<T: Send + 'static>(
        &self,
        statement: impl Future<Output = Result<T, OutboxError>> + Send + 'static,
    ) -> Result<T, String> {
        self.runtime
            .spawn(statement)
            .await
            .map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Endpoints for StoredEndpoints {
    async fn of_tenant(&self, tenant: &str) -> Result<Vec<(String, Choices)>, String> {
        let rows = self.read(&self.by_tenant, tenant).await?;
        let own = rows.iter().filter(|endpoint| endpoint.tenant == tenant);
        Ok(own.map(|endpoint| (endpoint.id.clone(), choices(endpoint))).collect())
    }

    async fn load(&self, id: &str) -> Result<Option<Recipient>, String> {
        let rows = self.read(&self.by_id, id).await?;
        let target = rows.iter().find(|target| target.endpoint.id == id);
        if let Some(error) = target.and_then(|target| target.open_error.as_ref()) {
            MISSING_KEY.set(Some(format!("webhooks wait, because {error}")));
            return Err(error.clone());
        }
        Ok(target.map(recipient))
    }

    async fn record_failure(&self, endpoint: &Recipient, error: &str) -> Result<(), String> {
        let store = self.store.clone();
        let id = endpoint.id.clone();
        let revision = endpoint.revision;
        let error = error.to_owned();
        self.write(
            async move { store.endpoints().record_endpoint_failure(&id, revision, &error).await },
        )
        .await
    }

    async fn record_success(&self, endpoint: &Recipient) -> Result<(), String> {
        let store = self.store.clone();
        let id = endpoint.id.clone();
        let revision = endpoint.revision;
        self.write(async move { store.endpoints().record_endpoint_success(&id, revision).await })
            .await
    }

    async fn notify_of_failure(&self, endpoint: &Recipient, notice: Draft) -> Result<(), String> {
        let store = self.store.clone();
        let id = endpoint.id.clone();
        let revision = endpoint.revision;
        let notify = async move {
            store.endpoints().notify_of_failing_endpoint(&id, revision, &notice).await
        };
        self.write(notify).await.map(drop)
    }

    async fn disable(
        &self,
        endpoint: &Recipient,
        reason: &str,
        notification: Draft,
    ) -> Result<bool, String> {
        let store = self.store.clone();
        let id = endpoint.id.clone();
        let revision = endpoint.revision;
        let reason = reason.to_owned();
        self.write(async move {
            store.endpoints().disable_failing_endpoint(&id, revision, &reason, &notification).await
        })
        .await
    }
}

fn choices(endpoint: &Endpoint) -> Choices {
    Choices { topics: endpoint.topics.clone(), config: endpoint.config.clone() }
}

fn recipient(target: &EndpointTarget) -> Recipient {
    let endpoint = &target.endpoint;
    let since = |at_ms: i64| {
        Duration::from_millis(target.now_ms.saturating_sub(at_ms).try_into().unwrap_or(0))
    };
    Recipient {
        id: endpoint.id.clone(),
        tenant: endpoint.tenant.clone(),
        url: endpoint.url.clone(),
        headers: target.headers.clone(),
        secrets: target.secrets.iter().map(|secret| secret.as_str().into()).collect(),
        is_enabled: endpoint.state == EndpointState::Enabled,
        failing_for: endpoint.failing_since_ms.map(since),
        has_failure_notice: target.has_failure_notice,
        choices: choices(endpoint),
        revision: endpoint.revision,
        ..Recipient::default()
    }
}

/// The result of one statement, which all of its waiters share.
type Rows<T> = Result<Arc<Vec<T>>, String>;
/// A key to read, and where to send the result.
type Waiter<T> = (String, oneshot::Sender<Rows<T>>);
type ReadStatement<T> =
    fn(Store, Vec<String>) -> Pin<Box<dyn Future<Output = Result<Vec<T>, OutboxError>> + Send>>;

/// A statement that reads the rows of several keys, and the calls that wait for its next run.
struct BatchedLookup<T> {
    statement: ReadStatement<T>,
    /// The reads for the next statement. `None` while no task is running [`BatchedLookup::run`].
    waiting: Mutex<Option<Vec<Waiter<T>>>>,
    /// When the last task's latest statement for several reads ended.
    shared_at: Mutex<Option<Instant>>,
}

impl<T> BatchedLookup<T> {
    fn new(statement: ReadStatement<T>) -> Arc<Self> {
        Arc::new(BatchedLookup {
            statement,
            waiting: Mutex::new(None),
            shared_at: Mutex::new(None),
        })
    }

    /// Adds a read to the next batch. Returns whether the caller has to start
    /// [`BatchedLookup::run`].
    fn add(&self, key: &str, sender: oneshot::Sender<Rows<T>>) -> bool {
        let mut waiting = self.waiting.lock();
        let was_idle = waiting.is_none();
        waiting.get_or_insert_default().push((key.to_owned(), sender));
        was_idle
    }

    /// Takes the waiting reads. If there are none, it marks the lookup as idle.
    fn next_batch(&self) -> Option<Vec<Waiter<T>>> {
        let mut waiting = self.waiting.lock();
        let batch = waiting.take()?;
        if batch.is_empty() {
            // `waiting` stays `None`, so the next read starts a new task.
            return None;
        }
        *waiting = Some(Vec::new());
        Some(batch)
    }

    async fn run(self: Arc<Self>, store: Store) {
        let describe = |error: OutboxError| format!("cannot read the endpoints: {error}");
        let shared_at = self.shared_at.lock().take();
        if shared_at.is_some_and(|at| BETWEEN_ROUNDS.contains(&at.elapsed())) {
            sleep(LINGER).await;
        }
        while let Some(batch) = self.next_batch() {
            let keys: BTreeSet<String> = batch.iter().map(|(key, _)| key.clone()).collect();
            let has_several_keys = keys.len() > 1;
            let batch_rows = (self.statement)(store.clone(), keys.into_iter().collect()).await;
            if batch.len() > 1 {
                *self.shared_at.lock() = Some(Instant::now());
            }
            // One tenant's unreadable row must not fail the others.
            let must_read_separately =
                has_several_keys && batch_rows.as_ref().is_err_and(|error| !error.is_temporary());
            let batch_rows = batch_rows.map(Arc::new).map_err(describe);
            for (key, sender) in batch {
                let rows = if must_read_separately {
                    (self.statement)(store.clone(), vec![key]).await.map(Arc::new).map_err(describe)
                } else {
                    batch_rows.clone()
                };
                // The call may have ended.
                let _ = sender.send(rows);
            }
        }
    }
}
