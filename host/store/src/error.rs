use std::time::Duration;

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;
use sqlx::postgres::PgDatabaseError;
use tokio::task::JoinError;

/// The reason why a statement failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StoreError {
    /// The database is down, busy or slow. The statement may have been carried out all the same. Try again.
    #[error("the database is unavailable: {0}")]
    Unavailable(String),
    /// Another session kept a lock on a row or on the table for longer than the lock timeout. Nothing was written.
    #[error("the database is unavailable: {0}")]
    Locked(String),
    /// A constraint, a type or the encoding refuses one of the rows or values. Nothing was written; the others would be
    /// accepted without it.
    #[error("{0}")]
    Refused(String),
    /// Another try will not help: the table or a privilege is missing, or the schema has another version.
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

    /// Whether the outbox is absent, incomplete or too old to deliver from.
    #[doc(hidden)]
    pub fn needs_migration(&self) -> bool {
        matches!(self, StoreError::Broken(reason) if reason.ends_with("run \"outboxd migrate\""))
    }

    /// Whether the role may not use a table or a column, by the codes of PostgreSQL and MySQL.
    pub(crate) fn is_missing_privilege(&self) -> bool {
        ["(42501)", "(1142)", "(1143)"].iter().any(|code| self.reason().ends_with(code))
    }

    /// Whether the server ended the statement at its timeout, by the codes of PostgreSQL, MariaDB and MySQL.
    pub(crate) fn is_statement_timeout(&self) -> bool {
        ["(57014)", "(1969)", "(3024)"].iter().any(|code| self.reason().ends_with(code))
    }

    /// The error of a statement that did not answer in time.
    pub(crate) fn late(after: Duration) -> Self {
        StoreError::Unavailable(format!("no response within {:.1} s; the connection was closed", after.as_secs_f64()))
    }

    pub(crate) fn aborted(error: JoinError) -> Self {
        StoreError::Unavailable(format!("the statement's task ended: {error}"))
    }

    pub(crate) fn invalid_url(error: impl std::fmt::Display) -> Self {
        StoreError::Broken(format!("the database URL cannot be used: {error}"))
    }

    /// The text without the introduction that `Display` adds.
    pub(crate) fn reason(&self) -> &str {
        let (Self::Unavailable(reason) | Self::Locked(reason) | Self::Refused(reason) | Self::Broken(reason)) = self;
        reason
    }
}

/// Gives `work` up after `limit`. Only for work that may be dropped half-way, together with its connection.
pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(StoreError::late(limit)))
}

pub(crate) const READ_ONLY: &str = "the server is read-only; the database URL must lead to the primary";

/// A driver's error never holds the URL, and so no password.
impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        match &error {
            sqlx::Error::Database(database) => {
                let code = database.code().unwrap_or_default();
                if let Some(answer) = database.try_downcast_ref::<PgDatabaseError>() {
                    postgres_error(answer)
                } else if let Some(answer) = database.try_downcast_ref::<MySqlDatabaseError>() {
                    mysql_error(answer)
                } else {
                    sqlite_error(&code, database.message())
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

/// PgBouncer gives one code to all its errors. These do not pass by themselves; an unreachable server does.
const POOLER_REFUSES: [&str; 4] =
    ["statement pooling mode", "no such database", "does not exist", "password authentication failed"];

/// Sorts PostgreSQL's SQLSTATE classes by the remedy: another try, another row, or an operator.
fn postgres_error(answer: &PgDatabaseError) -> StoreError {
    let (code, message) = (answer.code(), answer.message());
    let class = code.get(..2).unwrap_or_default();
    match (class, code) {
        (_, "08P01") if POOLER_REFUSES.iter().any(|refusal| message.contains(refusal)) => {
            StoreError::Broken(format!("{message} ({code})"))
        }
        // Connection trouble, transaction rollbacks, resources, an operator's intervention, the system itself.
        ("08" | "40" | "53" | "57" | "58" | "XX", _) => StoreError::Unavailable(format!("{message} ({code})")),
        // Lock not available.
        (_, "55P03") => StoreError::Locked(format!("{message} ({code})")),
        // Read-only transaction, as after a failover.
        (_, "25006") => StoreError::Unavailable(format!("{READ_ONLY} ({code})")),
        // A migration made a cached plan stale, which passes. Other unsupported features stay unsupported.
        (_, "0A000") if answer.routine() == Some("RevalidateCachedQuery") => {
            StoreError::Unavailable(format!("{message} ({code})"))
        }
        // The detail of a foreign key's error names the message. Details of other errors may show its payload.
        (_, "23503") => {
            let detail = answer.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
            StoreError::Refused(format!("{message} ({code}){detail}"))
        }
        // Wrong data, constraints, a view's check, a limit of the server's, an exception that a trigger raised.
        ("22" | "23" | "44" | "54" | "P0", _) => StoreError::Refused(format!("{message} ({code})")),
        // A migration does not create the schema.
        (_, "3F000") => StoreError::Broken(format!(
            "{message}; create it with \"create schema\", or choose another table with --table"
        )),
        (_, "42P01" | "42703") => StoreError::Broken(format!("{message}{MISSING_ADVICE}")),
        _ => StoreError::Broken(format!("{message} ({code})")),
    }
}

/// MySQL's error for a table that does not exist.
pub(crate) const MYSQL_TABLE_MISSING: u16 = 1146;

/// Whether the server rejected a statement because it is read-only, as a former primary is after a failover.
pub(crate) fn is_read_only(error: &(dyn DatabaseError + 'static)) -> bool {
    // 1290 is for `read_only`, 1836 and 1874 are for `innodb_read_only`.
    let is_mysqls = |error: &MySqlDatabaseError| matches!(error.number(), 1290 | 1836 | 1874) || is_replica(error);
    error.code().is_some_and(|code| code == "25006") || error.try_downcast_ref().is_some_and(is_mysqls)
}

/// Whether this is the error of `require_writable.sql`.
fn is_replica(error: &MySqlDatabaseError) -> bool {
    error.number() == 1231 && error.message().contains("server_is_read_only")
}

/// Sorts the errors of MySQL and MariaDB by their numbers and SQLSTATE classes.
pub(crate) fn mysql_error(answer: &MySqlDatabaseError) -> StoreError {
    let (number, message) = (answer.number(), answer.message());
    let summary = format!("{message} ({number})");
    match (number, answer.code().and_then(|code| code.get(..2)).unwrap_or_default()) {
        _ if is_replica(answer) => StoreError::Unavailable(READ_ONLY.into()),
        // A row that changed meanwhile, a lock's timeout, a deadlock, a lock that was not waited for.
        (1020 | 1205 | 1213 | 3572, _) => StoreError::Locked(summary),
        (MYSQL_TABLE_MISSING | 1054, _) => StoreError::Broken(format!("{message}{MISSING_ADVICE}")),
        // A wrong text, a trigger's signal, a packet that is too large, a check; wrong data, constraints.
        (1265 | 1364 | 1366 | 1442 | 1644 | 1153 | 3819, _) | (_, "22" | "23") => StoreError::Refused(summary),
        // The user's limits of connections and statements.
        (1203 | 1226, _) => StoreError::Unavailable(summary),
        // A host without a user, a binary log of statements, a server that demands TLS; passwords, privileges, syntax.
        (1130 | 1665 | 3159, _) | (_, "28" | "42" | "3D") => StoreError::Broken(summary),
        // Most errors have no class: timeouts, a full disk, a server that is read-only or shuts down.
        _ => StoreError::Unavailable(summary),
    }
}

/// Sorts SQLite's result codes (the low byte is the primary one).
fn sqlite_error(code: &str, message: &str) -> StoreError {
    match code.parse::<u32>().map(|code| code & 0xff) {
        Ok(5 | 6) => StoreError::Unavailable(format!("the database file stayed locked by another process ({message})")),
        Ok(13) => StoreError::Unavailable(format!("the disk is full ({message})")),
        Ok(10) => StoreError::Unavailable(format!(
            "the database file cannot be read or written; the disk may be full or failing ({message})"
        )),
        Ok(7 | 9 | 15 | 17) => StoreError::Unavailable(message.into()),
        Ok(8) => StoreError::Broken(format!("the database file or its folder is read-only ({message})")),
        Ok(14) => StoreError::Broken(format!(
            "the database file cannot be opened ({message}); check its folder (a relative path starts at the working \
             directory), or create it with \"outboxd migrate\""
        )),
        // Too big, a constraint, a value of another type.
        Ok(18..=20) => StoreError::Refused(message.into()),
        Ok(1) if message.starts_with("no such table") || message.starts_with("no such column") => {
            StoreError::Broken(format!("{message}{MISSING_ADVICE}"))
        }
        _ => StoreError::Broken(message.into()),
    }
}
