//! Opens the store that a URL names.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::DatabaseKind;
use outboxd_core::connection::SeenAddresses;

use crate::error::within;
use crate::memory::MemoryStore;
use crate::mysql::{self, MySql};
use crate::postgres::{self, Postgres};
use crate::sqlite::Sqlite;
use crate::{Notify, OutboxAdmin, OutboxStore, Schema, StoreError, StoreOptions};

/// One outbox, with an interface for relays and one for people.
#[derive(Clone)]
pub struct Store {
    pub outbox: Arc<dyn OutboxStore>,
    pub admin: Arc<dyn OutboxAdmin>,
    /// The addresses that the database listens on, as far as its name could be resolved: plugins may not connect to
    /// them.
    pub addresses: Arc<[SocketAddr]>,
    /// The addresses that new connections have found since, as after a failover.
    pub seen_addresses: SeenAddresses,
}

impl Store {
    /// Opens no connection yet, so it succeeds while the database is down; later calls return the errors. Fails on an
    /// invalid URL or table name. Must be called within a Tokio runtime, since the listener is a task.
    pub async fn connect(options: &StoreOptions) -> Result<Self, StoreError> {
        let addresses = addresses(options).await?;
        let store = match kind(&options.url)? {
            DatabaseKind::Postgres => Self::over(Arc::new(Postgres::connect(options)?)),
            DatabaseKind::MySql => Self::over(Arc::new(MySql::connect(options)?)),
            DatabaseKind::Sqlite => Self::over(Arc::new(Sqlite::connect(options)?)),
        };
        Ok(Store { addresses, seen_addresses: options.seen_addresses.clone(), ..store })
    }

    /// Makes an outbox in memory, for simulation and tests; see [`MemoryStore::put`].
    pub fn memory(store: Arc<MemoryStore>) -> Self {
        Self::over(store)
    }

    /// Returns the relay's interface to the outbox.
    #[doc(hidden)]
    pub fn delivery(&self) -> Arc<dyn crate::delivery::DeliveryStore> {
        crate::adapt(self.outbox.clone())
    }

    pub(crate) fn over<S: OutboxStore + OutboxAdmin + 'static>(store: Arc<S>) -> Self {
        Store { outbox: store.clone(), admin: store, addresses: Arc::new([]), seen_addresses: SeenAddresses::default() }
    }
}

/// The addresses of the servers, as far as their names can be resolved.
pub(crate) async fn addresses(options: &StoreOptions) -> Result<Arc<[SocketAddr]>, StoreError> {
    let addresses = match kind(&options.url)? {
        DatabaseKind::Postgres => postgres::addresses(options).await?,
        DatabaseKind::MySql => mysql::connector(options)?.addresses().await?,
        DatabaseKind::Sqlite => Vec::new(),
    };
    Ok(addresses.into())
}

/// Connects once, as a relay does, and returns a URL of the server that it chose, for use with sqlx.
pub async fn primary_url(options: &StoreOptions) -> Result<String, StoreError> {
    const AT_MOST: Duration = Duration::from_secs(60);
    match kind(&options.url)? {
        DatabaseKind::Postgres => Ok(within(AT_MOST, postgres::connector(options)?.choose()).await?.url),
        DatabaseKind::MySql => Ok(within(AT_MOST, mysql::connector(options)?.choose()).await?.url),
        DatabaseKind::Sqlite => Ok(options.url.clone()),
    }
}

/// Connects once to read the schema's state.
pub async fn schema(options: &StoreOptions) -> Result<Schema, StoreError> {
    admin(options).await?.schema().await
}

/// Opens the outbox for a few statements, without a listener.
pub(crate) async fn admin(options: &StoreOptions) -> Result<Arc<dyn OutboxAdmin>, StoreError> {
    Ok(Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options.clone() }).await?.admin)
}

pub(crate) fn kind(url: &str) -> Result<DatabaseKind, StoreError> {
    DatabaseKind::of(url).map_err(StoreError::Broken)
}
