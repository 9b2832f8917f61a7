//! The tenant API, which takes a link's token. The doc comments of the handlers appear in its
//! OpenAPI document.

use std::sync::LazyLock;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use axum::middleware::map_response;
use axum::{Json, Router};
use outboxd_store::Deliveries;
use serde::{Deserialize, Serialize};
use utoipa::openapi::OpenApi;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::choices::EndpointSettings;
use super::failure::Failure;
use super::tenant::{Owned, Tenant};
use super::views::{DeliveryDetails, DeliveryPage, Endpoint, Resent};
use crate::api::document::{Error, JSON, SharedError, with_errors};
use crate::api::endpoints::{Body, EmptyRequest, EndpointId, EndpointSecret};
use crate::api::{escape_control_characters, with_parameter_check};
use crate::operations::catalog::Catalog;
use crate::query::parse_id;

type Reply<T> = Result<Json<T>, Failure>;

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "Webhooks API",
        description = "Manage your webhook endpoints, and inspect and resend their deliveries. Times are milliseconds since the epoch.",
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0"),
    ),
    components(schemas(Error)),
    security(("bearer" = [])),
)]
struct BaseDocument;

const ERRORS: [SharedError; 9] = [
    ("400", "BadRequest", &[JSON], "A parameter or the body is invalid or not supported."),
    ("401", "Unauthorized", &[JSON], "The token is missing, invalid or expired."),
    ("403", "Forbidden", &[JSON], "The token is read-only."),
    ("404", "NotFound", &[JSON], "You have no such endpoint or delivery."),
    ("408", "RequestTimeout", &[JSON], "The body arrived too slowly."),
    ("409", "Conflict", &[JSON], "The endpoint's current state doesn't permit it."),
    ("413", "ContentTooLarge", &[JSON], "The body is too large."),
    ("429", "TooManyRequests", &[JSON], "You have reached a rate limit."),
    ("503", "Unavailable", &[JSON], "Try again later."),
];

pub fn router() -> Router {
    api().split_for_parts().0.layer(map_response(escape_control_characters))
}

pub async fn document() -> Json<&'static OpenApi> {
    static DOCUMENT: LazyLock<OpenApi> = LazyLock::new(|| {
        let mut document = with_errors(api().into_openapi(), &ERRORS);
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        document.components.get_or_insert_default().add_security_scheme("bearer", bearer);
        document
    });
    Json(LazyLock::force(&DOCUMENT))
}

fn api() -> OpenApiRouter {
    let routes = [
        routes!(get_catalog),
        routes!(list_endpoints),
        routes!(add_endpoint),
        routes!(get_endpoint),
        routes!(update_endpoint),
        routes!(rotate_secret),
        routes!(enable_endpoint),
        routes!(disable_endpoint),
        routes!(delete_endpoint),
        routes!(send_test),
        routes!(list_deliveries),
        routes!(get_delivery),
        routes!(resend_delivery),
        routes!(resend_deliveries),
    ];
    let api = OpenApiRouter::with_openapi(<BaseDocument as utoipa::OpenApi>::openapi());
    routes.into_iter().map(with_parameter_check).fold(api, OpenApiRouter::routes)
}

/// Get the event types and formats
#[utoipa::path(get, path = "/api/catalog", tag = "endpoints", responses((status = OK, description = "The catalog.", body = Catalog)))]
async fn get_catalog(tenant: Tenant) -> Json<Catalog> {
    Json(tenant.offer().catalog())
}

#[derive(Serialize, ToSchema)]
struct EndpointList {
    endpoints: Vec<Endpoint>,
}

/// List your endpoints
#[utoipa::path(get, path = "/api/endpoints", tag = "endpoints", responses((status = OK, description = "All of them, oldest first.", body = EndpointList)))]
async fn list_endpoints(tenant: Tenant) -> Reply<EndpointList> {
    Ok(Json(EndpointList { endpoints: tenant.endpoints().await? }))
}

/// Add an endpoint
#[utoipa::path(post, path = "/api/endpoints", tag = "endpoints", request_body = EndpointSettings, responses((status = OK, description = "Its ID and secret.", body = EndpointSecret)))]
async fn add_endpoint(tenant: Tenant, settings: Body<EndpointSettings>) -> Reply<EndpointSecret> {
    let (id, secret) = tenant.add(&settings?.0).await?;
    Ok(Json(EndpointSecret { id, secret }))
}

/// Get an endpoint
#[utoipa::path(get, path = "/api/endpoints/{id}", tag = "endpoints", params(EndpointId), responses((status = OK, description = "The endpoint.", body = Endpoint)))]
async fn get_endpoint(endpoint: Owned) -> Json<Endpoint> {
    Json(endpoint.view())
}

async fn reload(tenant: &Tenant, endpoint: &Owned) -> Reply<Endpoint> {
    Ok(Json(tenant.endpoint(&endpoint.view().id).await?.view()))
}

/// Update an endpoint
#[utoipa::path(post, path = "/api/endpoints/{id}/update", tag = "endpoints", params(EndpointId), request_body = EndpointSettings, responses((status = OK, description = "The updated endpoint.", body = Endpoint)))]
async fn update_endpoint(
    tenant: Tenant,
    endpoint: Owned,
    settings: Body<EndpointSettings>,
) -> Reply<Endpoint> {
    tenant.update(&endpoint, &settings?.0).await?;
    reload(&tenant, &endpoint).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RotateRequest {
    /// Ends the old secrets at once, as you should after a leak.
    #[serde(default)]
    expire_now: bool,
}

/// Rotate an endpoint's secret
///
/// The old secret also signs for 24 hours. So do earlier ones, until their own time ends.
#[utoipa::path(post, path = "/api/endpoints/{id}/rotate", tag = "endpoints", params(EndpointId), request_body = RotateRequest, responses((status = OK, description = "The new secret.", body = EndpointSecret)))]
async fn rotate_secret(
    tenant: Tenant,
    endpoint: Owned,
    request: Body<RotateRequest>,
) -> Reply<EndpointSecret> {
    let secret = tenant.rotate(&endpoint, request?.expire_now).await?;
    Ok(Json(EndpointSecret { id: endpoint.view().id, secret }))
}

/// Enable an endpoint
///
/// To get what it has missed, resend its failed deliveries.
#[utoipa::path(post, path = "/api/endpoints/{id}/enable", tag = "endpoints", params(EndpointId), request_body = EmptyRequest, responses((status = OK, description = "The enabled endpoint.", body = Endpoint)))]
async fn enable_endpoint(
    tenant: Tenant,
    endpoint: Owned,
    body: Body<EmptyRequest>,
) -> Reply<Endpoint> {
    let Json(EmptyRequest {}) = body?;
    tenant.enable(&endpoint).await?;
    reload(&tenant, &endpoint).await
}

/// Disable an endpoint
///
/// Its deliveries fail without a request until you enable it.
#[utoipa::path(post, path = "/api/endpoints/{id}/disable", tag = "endpoints", params(EndpointId), request_body = EmptyRequest, responses((status = OK, description = "The disabled endpoint.", body = Endpoint)))]
async fn disable_endpoint(
    tenant: Tenant,
    endpoint: Owned,
    body: Body<EmptyRequest>,
) -> Reply<Endpoint> {
    let Json(EmptyRequest {}) = body?;
    tenant.disable(&endpoint).await?;
    reload(&tenant, &endpoint).await
}

/// Delete an endpoint
#[utoipa::path(post, path = "/api/endpoints/{id}/delete", tag = "endpoints", params(EndpointId), request_body = EmptyRequest, responses((status = OK, description = "The endpoint as it was.", body = Endpoint)))]
async fn delete_endpoint(
    tenant: Tenant,
    endpoint: Owned,
    body: Body<EmptyRequest>,
) -> Reply<Endpoint> {
    let Json(EmptyRequest {}) = body?;
    tenant.delete(&endpoint).await?;
    Ok(Json(endpoint.view()))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TestRequest {
    /// The type whose example is sent.
    event_type: String,
}

#[derive(Serialize, ToSchema)]
struct TestSent {
    /// The `webhook_id` of its delivery.
    webhook_id: String,
}

/// Send a test event
#[utoipa::path(post, path = "/api/endpoints/{id}/test", tag = "deliveries", params(EndpointId), request_body = TestRequest, responses((status = OK, description = "It will be sent shortly.", body = TestSent)))]
async fn send_test(tenant: Tenant, endpoint: Owned, request: Body<TestRequest>) -> Reply<TestSent> {
    let id = tenant.send_test(&endpoint, &request?.event_type).await?;
    Ok(Json(TestSent { webhook_id: id.to_string() }))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct DeliveryQuery {
    /// Only those that have failed or are retried. A page then examines at most 5,000.
    failed: Option<bool>,
    /// The `next` of the previous page.
    after: Option<String>,
    /// The most items to return: 25 by default, and at most 100.
    limit: Option<usize>,
}

/// List an endpoint's deliveries
#[utoipa::path(get, path = "/api/endpoints/{id}/deliveries", tag = "deliveries", params(EndpointId, DeliveryQuery), responses((status = OK, description = "One page, newest first.", body = DeliveryPage)))]
async fn list_deliveries(
    tenant: Tenant,
    endpoint: Owned,
    query: Result<Query<DeliveryQuery>, QueryRejection>,
) -> Reply<DeliveryPage> {
    let Query(DeliveryQuery { failed, after, limit }) = query?;
    let which = if failed == Some(true) { Deliveries::Failed } else { Deliveries::All };
    let after = after.as_deref().map(parse_id).transpose().map_err(|_| {
        Failure::new(StatusCode::BAD_REQUEST, r#""after" must be the "next" of a page"#)
    })?;
    Ok(Json(tenant.deliveries(&endpoint, which, after, limit.unwrap_or(25).clamp(1, 100)).await?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct DeliveryId {
    /// The ID of the delivery.
    pub delivery: String,
}

/// Get a delivery with its requests and responses
#[utoipa::path(get, path = "/api/endpoints/{id}/deliveries/{delivery}", tag = "deliveries", params(EndpointId, DeliveryId), responses((status = OK, description = "The delivery.", body = DeliveryDetails)))]
async fn get_delivery(
    tenant: Tenant,
    endpoint: Owned,
    id: Path<DeliveryId>,
) -> Reply<DeliveryDetails> {
    Ok(Json(tenant.delivery(&endpoint, &id.delivery).await?))
}

/// Resend a delivery
///
/// Nothing is resent if it is on its way, is withdrawn, or no longer matches the endpoint.
#[utoipa::path(post, path = "/api/endpoints/{id}/deliveries/{delivery}/resend", tag = "deliveries", params(EndpointId, DeliveryId), request_body = EmptyRequest, responses((status = OK, description = "Whether it is resent.", body = Resent)))]
async fn resend_delivery(
    tenant: Tenant,
    endpoint: Owned,
    id: Path<DeliveryId>,
    body: Body<EmptyRequest>,
) -> Reply<Resent> {
    let Json(EmptyRequest {}) = body?;
    Ok(Json(tenant.resend(&endpoint, &id.delivery).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ResendRequest {
    since_ms: i64,
    /// Also resends those that were delivered.
    #[serde(default)]
    include_delivered: bool,
}

/// Resend the failed deliveries since a time
///
/// They are sent oldest first, at up to 100 a second. Tests and skipped deliveries are left out.
#[utoipa::path(post, path = "/api/endpoints/{id}/resend", tag = "deliveries", params(EndpointId), request_body = ResendRequest, responses((status = OK, description = "How many are resent.", body = Resent)))]
async fn resend_deliveries(
    tenant: Tenant,
    endpoint: Owned,
    request: Body<ResendRequest>,
) -> Reply<Resent> {
    let Json(ResendRequest { since_ms, include_delivered }) = request?;
    let which = if include_delivered { Deliveries::All } else { Deliveries::Failed };
    Ok(Json(tenant.resend_since(&endpoint, which, since_ms).await?))
}
