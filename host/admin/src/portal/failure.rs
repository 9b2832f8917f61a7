//! A failed request, in words that a customer may see. The cause of an internal error goes only to
//! the log.

use std::fmt::Display;

use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use outboxd_store::OutboxError;
use tracing::warn;

use super::token::TokenError;
use crate::api::document;
use crate::error::RequestError;
use crate::form::Mistake;

#[derive(Clone, Debug)]
pub struct Failure {
    pub status: StatusCode,
    pub text: String,
    /// Whether a new link would help.
    pub has_expired: bool,
}

impl Failure {
    pub fn new(status: StatusCode, text: impl Into<String>) -> Failure {
        Failure { status, text: text.into(), has_expired: false }
    }

    pub fn unavailable() -> Failure {
        let text = "webhook settings are unavailable right now; try again in a minute";
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    /// Logs `cause`, which is for the operator.
    pub fn internal(cause: impl Display) -> Failure {
        warn!("a request to the portal failed: {cause}");
        Failure::unavailable()
    }
}

/// The API sends this JSON. For a page, the router renders the extension instead.
impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = Json(document::Error { error: self.text.clone(), changed: 0 });
        (self.status, Extension(self), body).into_response()
    }
}

impl From<TokenError> for Failure {
    fn from(error: TokenError) -> Self {
        let has_expired = matches!(error, TokenError::Expired);
        let text = match error {
            TokenError::Expired => "the token is missing or has expired; get a new one".into(),
            TokenError::Invalid(why) => format!("the token is invalid: {why}"),
        };
        Failure { status: StatusCode::UNAUTHORIZED, text, has_expired }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Store(cause) => Failure::internal(cause),
            error => Failure::new(error.status(), error.text()),
        }
    }
}

impl From<Mistake> for Failure {
    fn from(mistake: Mistake) -> Self {
        mistake.into_error().into()
    }
}

impl From<OutboxError> for Failure {
    fn from(error: OutboxError) -> Self {
        Failure::internal(error)
    }
}

impl From<JsonRejection> for Failure {
    fn from(rejection: JsonRejection) -> Self {
        RequestError::from(rejection).into()
    }
}

impl From<QueryRejection> for Failure {
    fn from(rejection: QueryRejection) -> Self {
        RequestError::from(rejection).into()
    }
}

impl From<PathRejection> for Failure {
    fn from(rejection: PathRejection) -> Self {
        RequestError::from(rejection).into()
    }
}
