//! A connection that listens on a channel.

use sqlx::postgres::{PgConnectOptions, PgListener, PgPool, PgPoolOptions};
use tokio::sync::Mutex;

use super::driver::{PgConnector, application_name};
use super::session::Session;
use crate::StoreError;
use crate::connections::Writable as _;
use crate::error::READ_ONLY;

const SHARED: &str =
    "the URL leads to a pooler in transaction mode; set pooler = \"transaction\", and listen_database to a direct URL";

/// The driver's listener takes its connection only from a pool. This pool has one connection and never reconnects.
pub(super) struct Subscription {
    pub(super) listener: PgListener,
    pool: ClosedOnDrop,
}

impl Subscription {
    pub(super) async fn open(connector: &PgConnector, name: &str, channel: &str) -> Result<Self, StoreError> {
        let mut subscription = Self::connect(connector, name, &Mutex::default()).await?;
        subscription.listener.listen(channel).await?;
        Ok(subscription)
    }

    /// Connects without listening on a channel yet. Behind a pooler this briefly needs a second connection, which is `spare`.
    pub(super) async fn connect(connector: &PgConnector, name: &str, spare: &Mutex<()>) -> Result<Self, StoreError> {
        let (mut session, options) = Session::probe(connector, application_name()).await?;
        let checked = check(&mut session, &options, spare).await;
        session.hang_up();
        checked?;
        let options = options.application_name(name);
        let pool = PgPoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
        let pool = ClosedOnDrop(pool.connect_lazy_with(options));
        let mut listener = PgListener::connect_with(&pool.0).await?;
        listener.eager_reconnect(false);
        Ok(Subscription { listener, pool })
    }

    /// Waits until the connection is closed, which dropping does not.
    pub(super) async fn close(self) {
        let Subscription { listener, pool } = self;
        drop(listener);
        pool.0.close().await;
    }
}

/// Fails if listening would be useless. Behind a pooler in transaction mode, other clients would get the notifications.
async fn check(session: &mut Session, options: &PgConnectOptions, spare: &Mutex<()>) -> Result<(), StoreError> {
    if !session.is_writable().await? {
        return Err(StoreError::Unavailable(READ_ONLY.into()));
    }
    if session.is_direct {
        return Ok(());
    }
    let _spare = spare.lock().await;
    if session.is_shared(options).await? { Err(StoreError::Broken(SHARED.into())) } else { Ok(()) }
}

/// Only a pool that is closed says goodbye to the server.
struct ClosedOnDrop(PgPool);

impl Drop for ClosedOnDrop {
    fn drop(&mut self) {
        let pool = self.0.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { pool.close().await });
        }
    }
}
