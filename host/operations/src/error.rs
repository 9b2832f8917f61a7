//! Why an operation failed.

use outboxd_store::OutboxError;

use crate::bulk::ChangeError;

#[derive(Debug)]
pub enum OperationError {
    /// The request is invalid. The message says how to fix it.
    Invalid(String),
    NotFound(String),
    /// The request is valid, but not for the current state. It may be a repeat, or out of date.
    Conflict(String),
    Store(ChangeError),
}

impl From<ChangeError> for OperationError {
    fn from(failure: ChangeError) -> Self {
        OperationError::Store(failure)
    }
}

impl From<OutboxError> for OperationError {
    fn from(error: OutboxError) -> Self {
        OperationError::Store(ChangeError { changed: 0, error })
    }
}
