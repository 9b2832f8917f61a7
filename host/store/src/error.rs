//! The store's error type. Decisions use its cause, and never its text.
//!
//! `drivers.rs` classifies each database's errors, and `shortage.rs` those of this machine.

mod drivers;
pub(crate) mod shortage;

use std::fmt;
use std::time::Duration;

use outboxd_core::machine::Shortage;
use tokio::task::JoinError;

pub(crate) use self::drivers::{
    MYSQL_TABLE_MISSING, driver_error, is_lock_timeout, is_read_only, mysql_error,
};

/// The advice for a missing privilege.
pub(crate) const GRANTS: &str = "\"outboxd privileges\" prints the grants that a role needs";

/// The advice for a table or a column that does not exist.
pub(crate) const MIGRATE: &str = "run \"outboxd migrate\"";

/// The advice for an older schema.
pub(crate) const UPGRADE: &str =
    "stop any relays older than 0.8.0, then run \"outboxd migrate\" (docs/guides/upgrading.md)";

pub(crate) const READ_ONLY: &str =
    "the server is read-only; the database URL must lead to the primary";

/// Why an operation on an outbox failed, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboxError {
    cause: ErrorCause,
    message: String,
    /// Replaces the advice of the cause.
    advice: Option<String>,
}

/// The cause of an [`OutboxError`], from the driver's code or from the place that made the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCause {
    /// The server ended the statement at its timeout.
    StatementTimeout,
    /// The server or the account has no free connection.
    TooManyConnections,
    /// The server accepts no writes, as after a failover.
    ReadOnly,
    /// Another process kept SQLite's file locked. Unlike a row's lock, that stops every write.
    FileLocked,
    /// This process has reached a limit of its machine. The database may be fine.
    Shortage(Shortage),
    /// Any other temporary cause.
    Unavailable,
    /// See [`ErrorClass::Locked`].
    Locked,
    /// Two messages would have the same topic and dedup key.
    DuplicateDedupKey,
    /// Any other cause of [`ErrorClass::Refused`].
    Refused,
    /// A table or a column does not exist, as after a drop or during a restore.
    MissingObject,
    /// The outbox is absent or incomplete.
    NeedsMigration,
    /// The outbox has an older schema than this binary.
    NeedsUpgrade,
    /// The role may not use a table or a column.
    MissingPrivilege,
    /// SQLite's file does not exist.
    MissingFile,
    /// SQLite cannot open a file that isn't known to be missing.
    InaccessibleFile,
    /// Any other permanent cause.
    Broken,
}

/// What an error means for a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// Try again. The statement may still have been executed.
    Unavailable,
    /// Another session kept a lock on a row or on the table for too long. Nothing was written.
    Locked,
    /// One of the rows or values was rejected. Nothing was written, but the other rows would be
    /// accepted without that one.
    Refused,
    /// Retrying will not help.
    Broken,
}

impl ErrorCause {
    pub fn class(self) -> ErrorClass {
        match self {
            Self::StatementTimeout
            | Self::TooManyConnections
            | Self::ReadOnly
            | Self::FileLocked
            | Self::Shortage(_)
            | Self::Unavailable => ErrorClass::Unavailable,
            Self::Locked => ErrorClass::Locked,
            Self::DuplicateDedupKey | Self::Refused => ErrorClass::Refused,
            Self::MissingObject
            | Self::NeedsMigration
            | Self::NeedsUpgrade
            | Self::MissingPrivilege
            | Self::MissingFile
            | Self::InaccessibleFile
            | Self::Broken => ErrorClass::Broken,
        }
    }

    fn advice(self) -> Option<&'static str> {
        match self {
            Self::MissingObject | Self::NeedsMigration => Some(MIGRATE),
            Self::NeedsUpgrade => Some(UPGRADE),
            Self::MissingPrivilege => Some(GRANTS),
            Self::InaccessibleFile => Some(
                "check that it is a file, and that this user may write to it and to its folder",
            ),
            Self::Shortage(shortage) => Some(shortage.advice()),
            _ => None,
        }
    }
}

impl OutboxError {
    pub fn new(cause: ErrorCause, message: impl Into<String>) -> Self {
        OutboxError { cause, message: message.into(), advice: None }
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorCause::Unavailable, message)
    }

    pub fn locked(message: impl Into<String>) -> Self {
        Self::new(ErrorCause::Locked, message)
    }

    pub fn refused(message: impl Into<String>) -> Self {
        Self::new(ErrorCause::Refused, message)
    }

    pub fn broken(message: impl Into<String>) -> Self {
        Self::new(ErrorCause::Broken, message)
    }

    pub(crate) fn read_only() -> Self {
        Self::new(ErrorCause::ReadOnly, READ_ONLY)
    }

    /// The error for a statement that did not respond in time.
    pub(crate) fn timed_out(after: Duration) -> Self {
        Self::unavailable(format!(
            "no response within {:.1} s; the connection was closed",
            after.as_secs_f64()
        ))
    }

    pub(crate) fn aborted(error: JoinError) -> Self {
        Self::unavailable(format!("the statement's task ended: {error}"))
    }

    pub(crate) fn invalid_url(error: impl fmt::Display) -> Self {
        Self::broken(format!("the database URL cannot be used: {error}"))
    }

    /// Replaces the advice, and keeps the cause.
    pub(crate) fn with_advice(self, advice: impl Into<String>) -> Self {
        OutboxError { advice: Some(advice.into()), ..self }
    }

    /// Puts `prefix` before the message, and keeps the cause.
    pub(crate) fn with_prefix(self, prefix: &str) -> Self {
        OutboxError { message: format!("{prefix}{}", self.message), ..self }
    }

    pub fn cause(&self) -> ErrorCause {
        self.cause
    }

    pub fn class(&self) -> ErrorClass {
        self.cause.class()
    }

    pub fn is_unavailable(&self) -> bool {
        self.class() == ErrorClass::Unavailable
    }

    pub fn is_locked(&self) -> bool {
        self.class() == ErrorClass::Locked
    }

    pub fn is_refused(&self) -> bool {
        self.class() == ErrorClass::Refused
    }

    /// Whether the error is permanent for any cause, except a rejected row.
    pub fn is_broken(&self) -> bool {
        self.class() == ErrorClass::Broken
    }

    /// Whether the same statement may succeed later.
    pub fn is_temporary(&self) -> bool {
        self.is_unavailable() || self.is_locked()
    }

    pub fn is_shortage(&self) -> bool {
        matches!(self.cause, ErrorCause::Shortage(_))
    }

    pub fn is_missing_object(&self) -> bool {
        self.cause == ErrorCause::MissingObject
    }

    /// Whether the outbox is absent or incomplete.
    pub fn needs_migration(&self) -> bool {
        matches!(self.cause, ErrorCause::MissingObject | ErrorCause::NeedsMigration)
    }

    pub fn needs_upgrade(&self) -> bool {
        self.cause == ErrorCause::NeedsUpgrade
    }

    pub(crate) fn is_missing_privilege(&self) -> bool {
        self.cause == ErrorCause::MissingPrivilege
    }

    /// What happened, without advice.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// What to do, if that is known.
    pub fn advice(&self) -> Option<&str> {
        self.advice.as_deref().or(self.cause.advice())
    }

    /// The message with its advice, for use inside another text. It leaves out the general advice
    /// about privileges.
    pub fn reason(&self) -> String {
        let has_general_advice = self.is_missing_privilege() && self.advice.is_none();
        match self.advice() {
            Some(advice) if !has_general_advice => format!("{}; {advice}", self.message),
            _ => self.message.clone(),
        }
    }
}

impl fmt::Display for OutboxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_temporary() && !self.is_shortage() {
            f.write_str("the database is unavailable: ")?;
        }
        f.write_str(&self.message)?;
        self.advice().map_or(Ok(()), |advice| write!(f, "; {advice}"))
    }
}

impl std::error::Error for OutboxError {}

/// Cancels `work` after `limit`. Use it only for work that can safely be dropped halfway, together
/// with its connection.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, OutboxError>>,
) -> Result<T, OutboxError> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(OutboxError::timed_out(limit)))
}
