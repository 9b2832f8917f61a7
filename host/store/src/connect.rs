//! Opens the store that a URL names.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::delivery::DeliveryStore;
use outboxd_core::DatabaseKind;
use outboxd_core::connection::SeenAddresses;
use sqlx::sqlite::SqliteConnectOptions;

use crate::error::{driver_error, with_timeout};
use crate::mysql::{self, MySql};
use crate::postgres::{self, Postgres};
use crate::sqlite::{Sqlite, open_error};
use crate::{OutboxAdmin, OutboxError, StoreOptions};

/// One outbox, with an interface for relays and one for operators.
#[derive(Clone)]
pub struct Store {
    pub outbox: Arc<dyn DeliveryStore>,
    pub admin: Arc<dyn OutboxAdmin>,
    /// The database's addresses, as far as its host name could be resolved. Plugins may not connect
    /// to them.
    pub addresses: Arc<[SocketAddr]>,
    /// The addresses that later connections have resolved, for example after a failover.
    pub seen_addresses: SeenAddresses,
}

impl Store {
    /// Creates the store without opening a connection, so it succeeds even while the database is
    /// down. Fails if the URL or the table name is invalid. It must be called within a Tokio
    /// runtime, because it may start the task that listens for notifications.
    pub async fn connect(options: &StoreOptions) -> Result<Self, OutboxError> {
        let addresses = addresses(options).await?;
        let store = match kind(&options.url)? {
            DatabaseKind::Postgres => Self::from_backend(Arc::new(Postgres::connect(options)?)),
            DatabaseKind::MySql => Self::from_backend(Arc::new(MySql::connect(options)?)),
            DatabaseKind::Sqlite => Self::from_backend(Arc::new(Sqlite::connect(options)?)),
        };
        Ok(Store { addresses, seen_addresses: options.seen_addresses.clone(), ..store })
    }

    pub fn from_backend<S: DeliveryStore + OutboxAdmin + 'static>(store: Arc<S>) -> Self {
        Store {
            outbox: store.clone(),
            admin: store,
            addresses: Arc::new([]),
            seen_addresses: SeenAddresses::default(),
        }
    }
}

/// Resolves the addresses of the URL's servers. Names that cannot be resolved are left out.
pub(crate) async fn addresses(options: &StoreOptions) -> Result<Arc<[SocketAddr]>, OutboxError> {
    let addresses = match kind(&options.url)? {
        DatabaseKind::Postgres => postgres::addresses(options).await?,
        DatabaseKind::MySql => mysql::connector(options)?.addresses().await?,
        DatabaseKind::Sqlite => Vec::new(),
    };
    Ok(addresses.into())
}

/// Connects once, as a relay does, and returns a URL of the server that it chose, for use with
/// sqlx.
pub async fn primary_url(options: &StoreOptions) -> Result<String, OutboxError> {
    const TIMEOUT: Duration = Duration::from_secs(60);
    match kind(&options.url)? {
        DatabaseKind::Postgres => {
            Ok(with_timeout(TIMEOUT, postgres::connector(options)?.find_primary()).await?.url)
        }
        DatabaseKind::MySql => {
            Ok(with_timeout(TIMEOUT, mysql::connector(options)?.find_primary()).await?.url)
        }
        DatabaseKind::Sqlite => Ok(options.url.clone()),
    }
}

/// Classifies the error of a connection to `url` that the caller has opened itself.
pub fn classify_error(error: &sqlx::Error, url: &str) -> OutboxError {
    match (kind(url), url.parse::<SqliteConnectOptions>()) {
        (Ok(DatabaseKind::Sqlite), Ok(connect)) => open_error(error, connect.get_filename()),
        _ => driver_error(error),
    }
}

pub(crate) fn kind(url: &str) -> Result<DatabaseKind, OutboxError> {
    DatabaseKind::of(url).map_err(OutboxError::broken)
}
