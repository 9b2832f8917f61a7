//! Helpers for cancel, replace and endpoints, which all call *routines* in the database: functions
//! on PostgreSQL, procedures on MySQL, and tables with triggers on SQLite.
//!
//! A routine must run only inside the caller's transaction, which the database may have ended
//! without sqlx noticing. On PostgreSQL, [`mark_transaction`] and [`IN_TRANSACTION`] together
//! ensure that.

use outboxd_core::quoted;
use sqlx::PgConnection;

use crate::{Outbox, PublishError};

/// Makes a PostgreSQL statement do nothing unless [`mark_transaction`] ran in the same transaction.
pub(crate) const IN_TRANSACTION: &str =
    "where current_setting('outboxd.transaction', true) = 'marked'";

/// Sets a setting that lasts until the transaction ends. Outside a transaction, it is gone by the
/// next statement.
pub(crate) async fn mark_transaction(connection: &mut PgConnection) -> sqlx::Result<()> {
    sqlx::raw_sql("select set_config('outboxd.transaction', 'marked', true)")
        .execute(connection)
        .await
        .map(drop)
}

/// The quoted, qualified name of an object that belongs to the table, such as `outbox_cancel` for
/// the suffix `cancel`.
impl Outbox {
    pub(crate) fn postgres_name(&self, suffix: &str) -> String {
        format!(
            "{}.{}",
            quoted(self.table.schema_or_default()),
            quoted(&self.table.derived(suffix))
        )
    }

    pub(crate) fn mysql_name(&self, suffix: &str) -> String {
        self.table.in_mysql(&self.table.derived(suffix))
    }

    pub(crate) fn sqlite_name(&self, suffix: &str) -> String {
        format!("main.{}", quoted(&self.table.derived(suffix)))
    }
}

/// If the error says that a routine is missing, replaces it with one that says how to create it.
/// `routine` is the start of the routine's suffix.
pub(crate) fn with_advice(error: PublishError, outbox: &Outbox, routine: &str) -> PublishError {
    let name = outbox.table.derived(routine);
    let is_missing = |message: &str| {
        message.contains(&name)
            && (message.ends_with("does not exist")
                || message.ends_with("doesn't exist")
                || message.starts_with("no such table"))
    };
    match &error {
        PublishError::Database(sqlx::Error::Database(cause)) if is_missing(cause.message()) => {
            PublishError::Invalid(format!("{name} does not exist: run \"outboxd migrate\""))
        }
        _ => error,
    }
}
