//! Admits a request, and gives its handler a [`Tenant`]. A refusal here costs no query.

use std::sync::Arc;

use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::failure::Failure;
use super::limits::{Action, BODY_BYTES_MAX, BODY_TIMEOUT};
use super::pages::frame::Site;
use super::session;
use super::state::Portal;
use super::tenant::{self, Tenant};
use super::token::Claims;
use crate::query::Fields;

/// The middleware of the API. It ignores cookies, so no other site can act for a customer.
pub async fn by_bearer(
    State(portal): State<Arc<Portal>>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let claims = portal.verify(session::bearer_token(request.headers())?)?;
    admit(&portal, claims, request, next).await
}

/// The middleware of the pages.
pub async fn by_cookie(
    State(portal): State<Arc<Portal>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let path = request.uri().path();
    let claims = portal.verify(session::cookie_token(request.headers(), path)?)?;
    if !request.method().is_safe() && !is_from(&portal.options.url, request.headers()) {
        return Err(Failure::new(StatusCode::FORBIDDEN, "forms of other sites are not accepted"));
    }
    let site = Site::new(&portal, path);
    request.extensions_mut().insert(site);
    admit(&portal, claims, request, next).await
}

/// Returns whether the browser says that a request comes from `origin`. A proxy's referrer policy
/// may hide Origin, and old browsers send no Sec-Fetch-Site.
fn is_from(origin: &str, headers: &HeaderMap) -> bool {
    match headers.get("sec-fetch-site") {
        Some(site) => site == "same-origin",
        None => headers.get("origin").is_some_and(|sent| sent == origin),
    }
}

async fn admit(
    portal: &Portal,
    claims: Claims,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let (mut head, body) = request.into_parts();
    let quota = portal.quotas.of(claims.outbox.clone(), claims.sub.clone());
    quota.spend(Action::Request)?;
    let in_flight = quota.enter()?;
    tenant::refuse_named(&Query::<Fields>::try_from_uri(&head.uri)?.0)?;
    let is_change = !head.method.is_safe();
    if is_change {
        tenant::require_write(&claims)?;
        quota.spend(Action::Change)?;
    }
    // A slow client must not hold the database.
    let body = read(body).await?;
    let tenant = Tenant::new(portal, claims, quota).await?;
    head.extensions.insert(tenant.clone());
    let response = next.run(Request::from_parts(head, body));
    // A statement continues if its client disconnects, so the request keeps its permits.
    let run_to_end = async move {
        let response = response.await;
        if is_change {
            tenant.note_change();
        }
        drop(in_flight);
        response
    };
    tokio::spawn(run_to_end.in_current_span()).await.map_err(Failure::internal)
}

async fn read(body: Body) -> Result<Body, Failure> {
    let too_large = Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "the request is over 64 KiB");
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large);
    }
    match timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(bytes) => bytes.map(Body::from).map_err(|_| too_large),
        Err(_) => Err(Failure::new(StatusCode::REQUEST_TIMEOUT, "the request came too slowly")),
    }
}
