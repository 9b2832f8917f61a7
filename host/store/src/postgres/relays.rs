//! Tells by their connections whether relays of another environment use a database. A copy has the original's rows, but not
//! its connections.

use outboxd_core::DatabaseKind;
use sqlx::{AssertSqlSafe, Connection as _};

use super::Statements;
use super::driver::{APPLICATION_NAME, connector};
use crate::error::within;
use crate::{StoreError, StoreOptions, connect};

/// Adds an environment to the name of this process's connections. Call it before the first one is opened.
pub fn name_connections(environment: &str) {
    APPLICATION_NAME.get_or_init(|| format!("outboxd ({environment})"));
}

/// Returns the address of such a relay. Only PostgreSQL shows whose a connection is. `has_siblings` says that one connection
/// may serve many outboxes.
pub async fn foreign_relay(options: &StoreOptions, has_siblings: bool) -> Result<Option<String>, StoreError> {
    if connect::kind(&options.url)? != DatabaseKind::Postgres {
        return Ok(None);
    }
    within(options.give_up_after(), async {
        let mut connection = connector(options)?.open().await?.connection;
        // Behind a pooler only a transaction is served by one backend.
        let mut transaction = connection.begin().await?;
        let query = sqlx::query_scalar(AssertSqlSafe(Statements::of(options).foreign_relay.clone())).bind(has_siblings);
        let address = query.persistent(false).fetch_optional(&mut *transaction).await?;
        transaction.rollback().await?;
        connection.close().await.ok();
        Ok(address)
    })
    .await
}
