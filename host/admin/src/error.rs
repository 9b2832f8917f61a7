//! The error of a request to the API or the admin UI, and its HTTP status.

use axum::extract::rejection::{FormRejection, JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use outboxd_store::OutboxError;

use crate::operations::OperationError;
use crate::operations::bulk::ChangeError;

#[derive(Debug)]
pub enum RequestError {
    /// The request is invalid. The text says how to correct it.
    BadRequest(String),
    NotFound(String),
    /// The request doesn't fit the current state. It may be a repeat, or out of date.
    Conflict(String),
    /// The database failed, possibly after some messages were changed.
    Store(ChangeError),
}

impl RequestError {
    pub fn status(&self) -> StatusCode {
        match self {
            RequestError::BadRequest(_) => StatusCode::BAD_REQUEST,
            RequestError::NotFound(_) => StatusCode::NOT_FOUND,
            RequestError::Conflict(_) => StatusCode::CONFLICT,
            RequestError::Store(ChangeError { error, .. }) if error.is_temporary() => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            RequestError::Store(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    pub fn text(&self) -> String {
        match self {
            RequestError::BadRequest(text)
            | RequestError::NotFound(text)
            | RequestError::Conflict(text) => text.clone(),
            RequestError::Store(failure) => failure.to_string(),
        }
    }

    /// Number of messages that were changed before the error.
    pub fn changed(&self) -> u64 {
        match self {
            RequestError::BadRequest(_) | RequestError::NotFound(_) | RequestError::Conflict(_) => {
                0
            }
            RequestError::Store(failure) => failure.changed,
        }
    }
}

impl From<OperationError> for RequestError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Invalid(text) => RequestError::BadRequest(text),
            OperationError::NotFound(text) => RequestError::NotFound(text),
            OperationError::Conflict(text) => RequestError::Conflict(text),
            OperationError::Store(failure) => RequestError::Store(failure),
        }
    }
}

impl From<ChangeError> for RequestError {
    fn from(failure: ChangeError) -> Self {
        RequestError::Store(failure)
    }
}

impl From<OutboxError> for RequestError {
    fn from(error: OutboxError) -> Self {
        RequestError::Store(ChangeError { changed: 0, error })
    }
}

impl From<PathRejection> for RequestError {
    fn from(rejection: PathRejection) -> Self {
        RequestError::NotFound(rejection.body_text())
    }
}

impl From<QueryRejection> for RequestError {
    fn from(rejection: QueryRejection) -> Self {
        RequestError::BadRequest(rejection.body_text())
    }
}

impl From<JsonRejection> for RequestError {
    fn from(rejection: JsonRejection) -> Self {
        RequestError::BadRequest(rejection.body_text())
    }
}

impl From<FormRejection> for RequestError {
    fn from(rejection: FormRejection) -> Self {
        RequestError::BadRequest(rejection.body_text())
    }
}
