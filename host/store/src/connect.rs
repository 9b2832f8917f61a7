//! Opens the store that a URL names.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::delivery::DeliveryStore;
use outboxd_core::DatabaseKind;
use outboxd_core::connection::SeenAddresses;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::sqlite::SqliteConnectOptions;

use crate::connector::Driver as _;
use crate::error::{driver_error, with_timeout};
use crate::mysql::{self, MySql};
use crate::postgres::{self, Postgres};
use crate::sqlite::{self, Sqlite, open_error};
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

/// The driver's options for the server that a relay would use.
pub enum Primary {
    Postgres(PgConnectOptions),
    MySql(MySqlConnectOptions),
    Sqlite(SqliteConnectOptions),
}

/// Connects once, as a relay does, for a caller that opens its own connections.
pub async fn find_primary(options: &StoreOptions) -> Result<Primary, OutboxError> {
    const TIMEOUT: Duration = Duration::from_secs(60);
    Ok(match kind(&options.url)? {
        DatabaseKind::Postgres => Primary::Postgres(
            with_timeout(TIMEOUT, postgres::connector(options)?.find_primary()).await?,
        ),
        DatabaseKind::MySql => {
            Primary::MySql(with_timeout(TIMEOUT, mysql::connector(options)?.find_primary()).await?)
        }
        DatabaseKind::Sqlite => Primary::Sqlite(sqlite::parse_url(&options.url)?),
    })
}

/// Fails if a relay would refuse the URL. It doesn't connect.
pub fn check_url(url: &str) -> Result<(), OutboxError> {
    match kind(url)? {
        DatabaseKind::Postgres => PgConnection::servers(url).map(drop),
        DatabaseKind::MySql => MySqlConnection::servers(url).map(drop),
        DatabaseKind::Sqlite => sqlite::parse_url(url).map(drop),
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
