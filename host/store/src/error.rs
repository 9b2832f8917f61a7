//! The store's error type, and how each database's errors are classified into it.

use std::time::Duration;

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;
use sqlx::postgres::PgDatabaseError;
use tokio::task::JoinError;

/// The reason why a statement failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    /// The database is down, busy or slow. The statement may still have been executed. Try again.
    #[error("the database is unavailable: {0}")]
    Unavailable(String),
    /// Another session kept a lock on a row or on the table for longer than the lock timeout.
    /// Nothing was written.
    #[error("the database is unavailable: {0}")]
    Locked(String),
    /// A constraint, a type or the encoding rejected one of the rows or values. Nothing was
    /// written, but the other rows would be accepted without that one.
    #[error("{0}")]
    Refused(String),
    /// Retrying will not help: the table or a privilege is missing, or the schema has another
    /// version.
    #[error("{0}{advice}", advice = if self.is_missing_privilege() { format!("; {GRANTS}") } else { String::new() })]
    Broken(String),
}

/// The advice for a missing privilege.
pub(crate) const GRANTS: &str = "\"outboxd privileges\" prints the grants that a role needs";

/// The end of the error for a table or a column that does not exist.
const MISSING_ADVICE: &str = "; run \"outboxd migrate\"";

impl StoreError {
    /// Whether a table or a column does not exist, as after a drop or during a restore.
    pub fn is_missing_object(&self) -> bool {
        matches!(self, StoreError::Broken(reason) if reason.ends_with(MISSING_ADVICE))
    }

    /// Whether the outbox is absent, incomplete or too old to deliver from. All those errors end
    /// with the same advice.
    #[doc(hidden)]
    pub fn needs_migration(&self) -> bool {
        matches!(self, StoreError::Broken(reason) if reason.ends_with("run \"outboxd migrate\""))
    }

    /// Whether the role may not use a table or a column, by the codes of PostgreSQL and MySQL.
    pub(crate) fn is_missing_privilege(&self) -> bool {
        ["(42501)", "(1142)", "(1143)"].iter().any(|code| self.reason().ends_with(code))
    }

    /// Whether the server ended the statement at its timeout, by the codes of PostgreSQL, MariaDB
    /// and MySQL.
    pub(crate) fn is_statement_timeout(&self) -> bool {
        ["(57014)", "(1969)", "(3024)"].iter().any(|code| self.reason().ends_with(code))
    }

    /// Returns what to do about a failure to connect, which is `otherwise` unless the server is
    /// full.
    pub(crate) fn connection_advice(&self, otherwise: &'static str) -> &'static str {
        if self.is_too_many_connections() {
            "close idle connections, shrink your pools, or raise the server's or the user's limit"
        } else {
            otherwise
        }
    }

    /// Whether the server has no free connection, by the codes of PostgreSQL and MySQL.
    pub(crate) fn is_too_many_connections(&self) -> bool {
        ["(53300)", "(1040)"].iter().any(|code| self.reason().ends_with(code))
    }

    /// The error for a statement that did not respond in time.
    pub(crate) fn timed_out(after: Duration) -> Self {
        StoreError::Unavailable(format!(
            "no response within {:.1} s; the connection was closed",
            after.as_secs_f64()
        ))
    }

    pub(crate) fn aborted(error: JoinError) -> Self {
        StoreError::Unavailable(format!("the statement's task ended: {error}"))
    }

    pub(crate) fn invalid_url(error: impl std::fmt::Display) -> Self {
        StoreError::Broken(format!("the database URL cannot be used: {error}"))
    }

    /// The message without the prefix and the advice that `Display` adds.
    pub(crate) fn reason(&self) -> &str {
        let (Self::Unavailable(reason)
        | Self::Locked(reason)
        | Self::Refused(reason)
        | Self::Broken(reason)) = self;
        reason
    }
}

/// Cancels `work` after `limit`. Use it only for work that can safely be dropped halfway, together
/// with its connection.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(StoreError::timed_out(limit)))
}

pub(crate) const READ_ONLY: &str =
    "the server is read-only; the database URL must lead to the primary";

/// A driver's error never contains the URL, so it cannot leak a password.
impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        match &error {
            sqlx::Error::Database(response) => {
                let code = response.code().unwrap_or_default();
                if let Some(error) = response.try_downcast_ref::<PgDatabaseError>() {
                    postgres_error(error)
                } else if let Some(error) = response.try_downcast_ref::<MySqlDatabaseError>() {
                    mysql_error(error)
                } else {
                    sqlite_error(&code, response.message())
                }
            }
            sqlx::Error::Configuration(_)
            | sqlx::Error::ColumnDecode { .. }
            | sqlx::Error::ColumnNotFound(_)
            | sqlx::Error::ColumnIndexOutOfBounds { .. }
            | sqlx::Error::Decode(_)
            | sqlx::Error::TypeNotFound { .. } => StoreError::Broken(error.to_string()),
            sqlx::Error::Io(io) => StoreError::Unavailable(io.to_string()),
            _ => StoreError::Unavailable(error.to_string()),
        }
    }
}

/// PgBouncer uses one code for all of its errors. These messages mark the permanent ones. The
/// others, such as an unreachable server, are temporary.
const PERMANENT_POOLER_ERRORS: [&str; 4] = [
    "statement pooling mode",
    "no such database",
    "does not exist",
    "password authentication failed",
];

const LOCK_NOT_AVAILABLE: &str = "55P03";

/// Whether PostgreSQL gave up waiting for a lock.
pub(crate) fn is_lock_timeout(error: &sqlx::Error) -> bool {
    error.as_database_error().and_then(DatabaseError::code).as_deref() == Some(LOCK_NOT_AVAILABLE)
}

/// Classifies PostgreSQL's errors by their SQLSTATE.
fn postgres_error(error: &PgDatabaseError) -> StoreError {
    let code = error.code();
    let message = error.message();
    let class = code.get(..2).unwrap_or_default();
    match (class, code) {
        (_, "08P01")
            if PERMANENT_POOLER_ERRORS.iter().any(|permanent| message.contains(permanent)) =>
        {
            StoreError::Broken(format!("{message} ({code})"))
        }
        // A connection error, a transaction rollback, insufficient resources, an operator's
        // intervention, a system error or an internal error.
        ("08" | "40" | "53" | "57" | "58" | "XX", _) => {
            StoreError::Unavailable(format!("{message} ({code})"))
        }
        (_, LOCK_NOT_AVAILABLE) => StoreError::Locked(format!("{message} ({code})")),
        // Read-only transaction, as after a failover.
        (_, "25006") => StoreError::Unavailable(format!("{READ_ONLY} ({code})")),
        // A migration made a cached plan stale, which is temporary. The other "feature not
        // supported" errors are permanent.
        (_, "0A000") if error.routine() == Some("RevalidateCachedQuery") => {
            StoreError::Unavailable(format!("{message} ({code})"))
        }
        // A foreign key violation. Its detail identifies the message. The details of other errors
        // are left out, because they may contain the payload.
        (_, "23503") => {
            let detail = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
            StoreError::Refused(format!("{message} ({code}){detail}"))
        }
        // Invalid data, a constraint, a view's check option, a limit of the server, or an exception
        // that a trigger raised.
        ("22" | "23" | "44" | "54" | "P0", _) => StoreError::Refused(format!("{message} ({code})")),
        // The schema doesn't exist, and a migration would not create it.
        (_, "3F000") => StoreError::Broken(format!(
            "{message}; create it with \"create schema\", or choose another table with --table"
        )),
        // An undefined table or column.
        (_, "42P01" | "42703") => StoreError::Broken(format!("{message}{MISSING_ADVICE}")),
        _ => StoreError::Broken(format!("{message} ({code})")),
    }
}

/// MySQL's error for a table that does not exist.
pub(crate) const MYSQL_TABLE_MISSING: u16 = 1146;

/// Whether the server rejected a statement because it is read-only, as a former primary is after a
/// failover.
pub(crate) fn is_read_only(error: &(dyn DatabaseError + 'static)) -> bool {
    // 1290 is for `read_only`, 1836 and 1874 are for `innodb_read_only`.
    let is_mysql_read_only = |error: &MySqlDatabaseError| {
        matches!(error.number(), 1290 | 1836 | 1874) || is_replica(error)
    };
    let is_postgres_read_only = error.code().is_some_and(|code| code == "25006");
    is_postgres_read_only || error.try_downcast_ref().is_some_and(is_mysql_read_only)
}

/// Whether this is the error that `require_writable.sql` provokes on a read-only server.
fn is_replica(error: &MySqlDatabaseError) -> bool {
    error.number() == 1231 && error.message().contains("server_is_read_only")
}

/// Classifies the errors of MySQL and MariaDB by their numbers and SQLSTATE classes.
pub(crate) fn mysql_error(error: &MySqlDatabaseError) -> StoreError {
    let number = error.number();
    let message = error.message();
    let summary = format!("{message} ({number})");
    let class = error.code().and_then(|code| code.get(..2)).unwrap_or_default();
    match (number, class) {
        _ if is_replica(error) => StoreError::Unavailable(READ_ONLY.into()),
        // A row that changed since it was read, a lock wait timeout, a deadlock, or a `nowait` lock
        // that was taken.
        (1020 | 1205 | 1213 | 3572, _) => StoreError::Locked(summary),
        // An undefined table or column.
        (MYSQL_TABLE_MISSING | 1054, _) => StoreError::Broken(format!("{message}{MISSING_ADVICE}")),
        // An invalid or missing value, an error in a trigger, a packet that is too large, or a
        // check constraint. The two classes are invalid data and constraint violations.
        (1265 | 1364 | 1366 | 1442 | 1644 | 1153 | 3819, _) | (_, "22" | "23") => {
            StoreError::Refused(summary)
        }
        // The account has reached its limit of connections or statements.
        (1203 | 1226, _) => StoreError::Unavailable(summary),
        // No account for this host, a statement-based binary log, or a server that requires TLS.
        // The classes cover credentials, privileges, syntax and the choice of database.
        (1130 | 1665 | 3159, _) | (_, "28" | "42" | "3D") => StoreError::Broken(summary),
        // Most errors have no class: timeouts, a full disk, a server that is read-only or shuts
        // down.
        _ => StoreError::Unavailable(summary),
    }
}

/// Classifies SQLite's errors by their primary result code, which is the low byte.
fn sqlite_error(code: &str, message: &str) -> StoreError {
    match code.parse::<u32>().map(|code| code & 0xff) {
        Ok(5 | 6) => StoreError::Unavailable(format!(
            "the database file stayed locked by another process ({message})"
        )),
        Ok(13) => StoreError::Unavailable(format!("the disk is full ({message})")),
        Ok(10) => StoreError::Unavailable(format!(
            "the database file cannot be read or written; the disk may be full or failing ({message})"
        )),
        // Out of memory, interrupted, a locking protocol error, or a changed schema.
        Ok(7 | 9 | 15 | 17) => StoreError::Unavailable(message.into()),
        Ok(8) => {
            StoreError::Broken(format!("the database file or its folder is read-only ({message})"))
        }
        Ok(14) => StoreError::Broken(format!(
            "the database file cannot be opened ({message}); check its folder (a relative path starts at the working \
             directory), or create it with \"outboxd migrate\""
        )),
        // A value that is too big, a constraint violation, or a type mismatch.
        Ok(18..=20) => StoreError::Refused(message.into()),
        Ok(1) if message.starts_with("no such table") || message.starts_with("no such column") => {
            StoreError::Broken(format!("{message}{MISSING_ADVICE}"))
        }
        _ => StoreError::Broken(message.into()),
    }
}
