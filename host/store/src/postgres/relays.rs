//! Detects relays of another environment that are connected to this database.
//!
//! A relay puts its environment into the `application_name` of its connections. Connections are
//! evidence that rows can't give: a copy of a database has the original's rows, but not its
//! connections.

use outboxd_core::DatabaseKind;
use sqlx::{AssertSqlSafe, Connection as _};

use super::Statements;
use super::driver::{APPLICATION_NAME, connector};
use crate::error::with_timeout;
use crate::{OutboxError, StoreOptions, connect};

/// Adds an environment to the name of this process's connections. Call it before the first one is
/// opened.
pub fn name_connections(environment: &str) {
    APPLICATION_NAME.get_or_init(|| format!("outboxd ({environment})"));
}

/// Returns the address of a connected relay of another environment. On other databases than
/// PostgreSQL this is always `None`, since they don't show whose a connection is.
///
/// Set `has_siblings` if one connection may serve many outboxes. Otherwise only connections whose
/// last query used this outbox count, as far as this role can see that.
pub async fn foreign_relay(
    options: &StoreOptions,
    has_siblings: bool,
) -> Result<Option<String>, OutboxError> {
    if connect::kind(&options.url)? != DatabaseKind::Postgres {
        return Ok(None);
    }
    with_timeout(options.client_timeout(), async {
        let mut connection = connector(options)?.open().await?.connection;
        // Behind a pooler, only a transaction stays on one server connection.
        let mut transaction = connection.begin().await?;
        let query =
            sqlx::query_scalar(AssertSqlSafe(Statements::of(options).foreign_relay.clone()))
                .bind(has_siblings);
        let address = query.persistent(false).fetch_optional(&mut *transaction).await?;
        transaction.rollback().await?;
        connection.close().await.ok();
        Ok(address)
    })
    .await
}
