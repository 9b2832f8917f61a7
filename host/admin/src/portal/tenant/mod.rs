//! A verified token's view of the store, which is the portal's only way to it.
//!
//! No method takes a tenant's name. Those for one endpoint take an [`Owned`], which only
//! [`Tenant::endpoint`] makes, after it has checked the owner.

mod deliveries;
mod endpoints;

use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use outboxd_store::{Endpoint, OutboxAdmin, OutboxError};
use serde::Deserialize;

use super::failure::Failure;
use super::limits::{Action, DatabaseAccess, Quota};
use super::offer::Offer;
use super::state::{Outbox, Portal};
use super::token::{Claims, LINK_LIFETIME_MAX, Scope};
use super::views;
use crate::error::RequestError;
use crate::form;
use crate::operations::actor::{Person, Via};
use crate::operations::{self, OperationError};
use crate::query::Fields;

#[derive(Clone)]
pub struct Tenant(Arc<Inner>);

struct Inner {
    claims: Claims,
    offer: Offer,
    outbox: Outbox,
    access: DatabaseAccess,
    quota: Arc<Quota>,
}

/// An endpoint of the request's tenant. As an extractor, it is the one in the path.
pub struct Owned(Endpoint);

impl Owned {
    pub fn view(&self) -> views::Endpoint {
        views::Endpoint::of(&self.0)
    }
}

impl Tenant {
    /// Waits until the request may use the database. It keeps that right until it is dropped.
    pub async fn new(
        portal: &Portal,
        claims: Claims,
        quota: Arc<Quota>,
    ) -> Result<Tenant, Failure> {
        let offer = portal.offer()?;
        let (outbox, access) = portal.outbox(&claims).await?;
        Ok(Tenant(Arc::new(Inner { claims, offer, outbox, access, quota })))
    }

    pub fn offer(&self) -> &Offer {
        &self.0.offer
    }

    pub fn can_write(&self) -> bool {
        self.0.claims.scope == Scope::Write
    }

    pub fn require_write(&self) -> Result<(), Failure> {
        require_write(&self.0.claims)
    }

    /// Wakes the tasks of an idle outbox.
    pub fn note_change(&self) {
        self.0.outbox.recent.activity.note();
    }

    /// Loads an endpoint. Another tenant's gets the same error as one that doesn't exist.
    pub async fn endpoint(&self, id: &str) -> Result<Owned, Failure> {
        match operations::endpoints::find(self.store(), id, Some(self.name())).await {
            Ok(endpoint) => Ok(Owned(endpoint)),
            Err(OperationError::Store(cause)) => Err(Failure::internal(cause)),
            Err(_) => Err(no_endpoint().into()),
        }
    }

    /// Runs a form's handler once. A form lasts no longer than its session.
    pub async fn once<F: Future<Output = Response>>(
        &self,
        request: Request,
        handler: impl FnOnce(Request) -> F,
    ) -> Result<Response, Failure> {
        let repeated = "this form was already sent; check whether it worked before you try again";
        form::once(self.store(), LINK_LIFETIME_MAX, request, handler).await.map_err(|error| {
            match error {
                RequestError::Conflict(_) => Failure::new(StatusCode::CONFLICT, repeated),
                error => error.into(),
            }
        })
    }

    fn name(&self) -> &str {
        &self.0.claims.sub
    }

    fn store(&self) -> &dyn OutboxAdmin {
        &*self.0.outbox.store
    }

    /// Returns who the audit log names.
    fn person(&self) -> Person {
        let who = self.0.claims.user.as_deref().unwrap_or(self.name());
        Person { who: who.into(), via: Via::Portal }
    }

    /// Counts a test or a resend, which a disabled endpoint can't get.
    fn begin_send(&self, endpoint: &Owned) -> Result<(), Failure> {
        if endpoint.view().status == views::EndpointStatus::Disabled {
            return Err(Failure::new(StatusCode::CONFLICT, "enable the endpoint first"));
        }
        self.0.quota.spend(Action::Send)
    }
}

pub fn require_write(claims: &Claims) -> Result<(), Failure> {
    match claims.scope {
        Scope::Write => Ok(()),
        Scope::Read => Err(Failure::new(StatusCode::FORBIDDEN, "your access is read-only")),
    }
}

/// Refuses a field `tenant`. Ignoring it would let a caller believe that it has an effect.
pub fn refuse_named(fields: &Fields) -> Result<(), Failure> {
    if fields.has("tenant") {
        return Err(Failure::new(StatusCode::BAD_REQUEST, "remove \"tenant\"; the token names it"));
    }
    Ok(())
}

fn no_endpoint() -> RequestError {
    RequestError::NotFound("there is no such endpoint".into())
}

/// Converts an operation's error, whose text is for operators. The input has been validated, so an
/// invalid request means that the store has refused it.
fn for_customer(error: OperationError) -> RequestError {
    match error {
        OperationError::NotFound(_) => no_endpoint(),
        OperationError::Conflict(_) => changed_meanwhile(),
        OperationError::Invalid(cause) => OutboxError::broken(cause).into(),
        OperationError::Store(cause) => cause.into(),
    }
}

pub fn changed_meanwhile() -> RequestError {
    let why =
        "nothing was saved, because the endpoint was changed meanwhile; check it and try again";
    RequestError::Conflict(why.into())
}

impl<S: Send + Sync> FromRequestParts<S> for Tenant {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Tenant, Failure> {
        parts.extensions.get().cloned().ok_or_else(|| Failure::internal("a route has no guard"))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Owned {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Owned, Failure> {
        #[derive(Deserialize)]
        struct Named {
            id: String,
        }
        let Path(Named { id }) = Path::from_request_parts(parts, state).await?;
        Tenant::from_request_parts(parts, state).await?.endpoint(&id).await
    }
}
