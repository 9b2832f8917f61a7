//! Gives calls access to the customer endpoints of their outbox.
//!
//! Every attempt reads its endpoint, and a cache would send to a deleted one. Instead, the reads that arrive while a
//! statement runs share the next statement.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::endpoints::{EndpointTopics, Endpoints, Recipient};
use outboxd_core::Draft;
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::{Endpoint, EndpointState, EndpointTarget, OutboxEndpoints, StoreError};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

type Store = Arc<dyn DeliveryStore>;

pub struct StoredEndpoints {
    store: Store,
    /// The relay's runtime. Statements run in their own tasks there, because a call may be dropped midway.
    threads: Handle,
    by_tenant: Arc<Lookup<Endpoint>>,
    by_id: Arc<Lookup<EndpointTarget>>,
}

impl StoredEndpoints {
    pub fn new(store: Store, threads: Handle) -> Self {
        StoredEndpoints {
            by_tenant: Lookup::new(|store, tenants| {
                Box::pin(async move { table(&store)?.endpoints_of(&tenants).await })
            }),
            by_id: Lookup::new(|store, ids| Box::pin(async move { table(&store)?.endpoint_targets(&ids).await })),
            store,
            threads,
        }
    }

    /// Returns the rows for `key`, among those for other keys.
    async fn read<T: Send + Sync + 'static>(&self, lookup: &Arc<Lookup<T>>, key: &str) -> Rows<T> {
        let (sender, rows) = oneshot::channel();
        if lookup.add(key, sender) {
            self.threads.spawn(lookup.clone().run(self.store.clone()));
        }
        rows.await.map_err(|_| "the relay is stopping".to_owned())?
    }

    async fn write<T: Send + 'static>(
        &self,
        statement: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, String> {
        self.threads.spawn(statement).await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Endpoints for StoredEndpoints {
    async fn of_tenant(&self, tenant: &str) -> Result<Vec<EndpointTopics>, String> {
        let rows = self.read(&self.by_tenant, tenant).await?;
        let own = rows.iter().filter(|endpoint| endpoint.tenant == tenant);
        Ok(own.map(|endpoint| EndpointTopics { id: endpoint.id.clone(), topics: endpoint.topics.clone() }).collect())
    }

    async fn load(&self, id: &str) -> Result<Option<Recipient>, String> {
        let rows = self.read(&self.by_id, id).await?;
        Ok(rows.iter().find(|target| target.endpoint.id == id).map(recipient))
    }

    async fn record_failure(&self, endpoint: &Recipient, error: &str) -> Result<(), String> {
        let (store, id, revision, error) =
            (self.store.clone(), endpoint.id.clone(), endpoint.revision, error.to_owned());
        self.write(async move { table(&store)?.record_endpoint_failure(&id, revision, &error).await }).await
    }

    async fn record_success(&self, endpoint: &Recipient) -> Result<(), String> {
        let (store, id, revision) = (self.store.clone(), endpoint.id.clone(), endpoint.revision);
        self.write(async move { table(&store)?.record_endpoint_success(&id, revision).await }).await
    }

    async fn disable(&self, endpoint: &Recipient, reason: &str, notification: Draft) -> Result<bool, String> {
        let (store, id, revision, reason) =
            (self.store.clone(), endpoint.id.clone(), endpoint.revision, reason.to_owned());
        self.write(async move { table(&store)?.disable_failing_endpoint(&id, revision, &reason, &notification).await })
            .await
    }
}

fn table(store: &Store) -> Result<&dyn OutboxEndpoints, StoreError> {
    store.endpoints().ok_or_else(|| StoreError::Broken("this outbox has no endpoints".into()))
}

fn recipient(target: &EndpointTarget) -> Recipient {
    let endpoint = &target.endpoint;
    let since = |at_ms: i64| Duration::from_millis(target.now_ms.saturating_sub(at_ms).try_into().unwrap_or(0));
    Recipient {
        id: endpoint.id.clone(),
        tenant: endpoint.tenant.clone(),
        url: endpoint.url.clone(),
        headers: target.headers.clone(),
        secrets: target.secrets.iter().map(|secret| secret.as_str().into()).collect(),
        is_enabled: endpoint.state == EndpointState::Enabled,
        failing_for: endpoint.failing_since_ms.map(since),
        revision: endpoint.revision,
        ..Recipient::default()
    }
}

type Rows<T> = Result<Arc<Vec<T>>, String>;
type Waiter<T> = (String, oneshot::Sender<Rows<T>>);
type Statement<T> = fn(Store, Vec<String>) -> Pin<Box<dyn Future<Output = Result<Vec<T>, StoreError>> + Send>>;

/// A statement that reads the rows of several keys, and the calls that wait for its next run.
struct Lookup<T> {
    statement: Statement<T>,
    /// `None` while no task runs the statement.
    waiting: Mutex<Option<Vec<Waiter<T>>>>,
}

impl<T> Lookup<T> {
    fn new(statement: Statement<T>) -> Arc<Self> {
        Arc::new(Lookup { statement, waiting: Mutex::new(None) })
    }

    /// Returns whether the caller has to start [`Lookup::run`].
    fn add(&self, key: &str, sender: oneshot::Sender<Rows<T>>) -> bool {
        let mut waiting = self.waiting.lock();
        let was_idle = waiting.is_none();
        waiting.get_or_insert_default().push((key.to_owned(), sender));
        was_idle
    }

    fn next_batch(&self) -> Option<Vec<Waiter<T>>> {
        let mut waiting = self.waiting.lock();
        let batch = waiting.take().filter(|batch| !batch.is_empty())?;
        *waiting = Some(Vec::new());
        Some(batch)
    }

    async fn run(self: Arc<Self>, store: Store) {
        let describe = |error: StoreError| format!("cannot read the endpoints: {error}");
        while let Some(batch) = self.next_batch() {
            let keys: BTreeSet<String> = batch.iter().map(|(key, _)| key.clone()).collect();
            let is_shared = keys.len() > 1;
            let together = (self.statement)(store.clone(), keys.into_iter().collect()).await;
            // One tenant's unreadable row must not fail the others.
            let splits = is_shared && matches!(together, Err(StoreError::Refused(_) | StoreError::Broken(_)));
            let together = together.map(Arc::new).map_err(describe);
            for (key, sender) in batch {
                let rows = match splits {
                    true => (self.statement)(store.clone(), vec![key]).await.map(Arc::new).map_err(describe),
                    false => together.clone(),
                };
                // The call may have ended.
                let _ = sender.send(rows);
            }
        }
    }
}
