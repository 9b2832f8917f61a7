//! The API routes for customers' webhook endpoints. The doc comments of the handlers appear in the
//! OpenAPI document.
//!
//! Each route for one endpoint takes an optional `tenant`, and responds with 404 if the endpoint
//! belongs to another one. An application can therefore safely pass on an endpoint ID that its
//! customer supplied.

use std::collections::BTreeMap;

use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use axum::{Extension, Json};
use outboxd_store::{Deliveries, Endpoint};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::catalog::{Catalog, CheckedConfig};
use crate::operations::endpoints::{
    self, DeliveryPage, EndpointPage, IfChanged, Rotation, Update, parse_grace,
};
use crate::operations::selected::is_zero;
use crate::query::parse_id;
use crate::replays::parse_rate;

pub type Body<T> = Result<Json<T>, JsonRejection>;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct EndpointId {
    /// The ID of the endpoint.
    id: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TenantCheck {
    /// Responds with 404 unless the endpoint belongs to this tenant.
    tenant: Option<String>,
}

/// An extractor that loads the endpoint whose ID is in the path, and checks its tenant.
pub struct RequestedEndpoint(Endpoint);

impl FromRequestParts<Admin> for RequestedEndpoint {
    type Rejection = RequestError;

    async fn from_request_parts(parts: &mut Parts, admin: &Admin) -> Result<Self, RequestError> {
        let path: Result<Path<EndpointId>, PathRejection> =
            Path::from_request_parts(parts, admin).await;
        let Path(EndpointId { id }) = path?;
        let Query(TenantCheck { tenant }) = Query::<TenantCheck>::try_from_uri(&parts.uri)?;
        Ok(RequestedEndpoint(endpoints::find(&*admin.store, &id, tenant.as_deref()).await?))
    }
}

/// Loads an endpoint again after a change. Its tenant has already been checked.
async fn reload(admin: &Admin, endpoint: &Endpoint) -> Result<Endpoint, RequestError> {
    Ok(endpoints::find(&*admin.store, &endpoint.id, None).await?)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Paging {
    /// The `next` of the previous page.
    after: Option<String>,
    /// The most items to return: 100 by default, and at most 1,000.
    limit: Option<u32>,
}

impl Paging {
    fn limit(&self) -> u32 {
        self.limit.unwrap_or(100).clamp(1, 1000)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListFilter {
    /// The exact name of a tenant.
    tenant: Option<String>,
    /// `enabled`, `disabled`, or `failing` for enabled endpoints whose last attempt failed.
    state: Option<String>,
}

/// List endpoints
#[utoipa::path(get, path = "/endpoints", tag = "endpoints", params(ListFilter, Paging), responses((status = OK, description = "One page, oldest first.", body = EndpointPage)))]
pub async fn list_endpoints(
    State(admin): State<Admin>,
    filter: Result<Query<ListFilter>, QueryRejection>,
    paging: Result<Query<Paging>, QueryRejection>,
) -> Result<Json<EndpointPage>, RequestError> {
    let Query(ListFilter { tenant, state }) = filter?;
    let Query(paging) = paging?;
    let filter = (tenant.as_deref(), state.as_deref());
    Ok(Json(
        endpoints::list_by_state(&*admin.store, filter, paging.after.as_deref(), paging.limit())
            .await?,
    ))
}

/// Get an endpoint
///
/// The response has neither the secret nor the values of the headers, and tokens in the URL are
/// redacted.
#[utoipa::path(get, path = "/endpoints/{id}", tag = "endpoints", params(EndpointId, TenantCheck), responses((status = OK, description = "The endpoint.", body = Endpoint)))]
pub async fn get_endpoint(RequestedEndpoint(endpoint): RequestedEndpoint) -> Json<Endpoint> {
    Json(endpoint)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DeliveryFilter {
    /// Only dead letters and deliveries that wait for a retry.
    failed: Option<bool>,
}

/// List an endpoint's deliveries
#[utoipa::path(get, path = "/endpoints/{id}/deliveries", tag = "endpoints", params(EndpointId, TenantCheck, DeliveryFilter, Paging), responses((status = OK, description = "One page, newest first.", body = DeliveryPage)))]
pub async fn list_deliveries(
    State(admin): State<Admin>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    filter: Result<Query<DeliveryFilter>, QueryRejection>,
    paging: Result<Query<Paging>, QueryRejection>,
) -> Result<Json<DeliveryPage>, RequestError> {
    let which = if filter?.failed == Some(true) { Deliveries::Failed } else { Deliveries::All };
    let Query(paging) = paging?;
    let after = paging.after.as_deref().map(parse_id).transpose()?;
    Ok(Json(endpoints::deliveries(&*admin.store, &endpoint, which, after, paging.limit()).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddEndpointRequest {
    tenant: String,
    url: String,
    /// Patterns such as `orders.*`, for topics or, if the plugin has `event_type`, for types. The
    /// default is all.
    topics: Option<Vec<String>>,
    /// Extra headers for each request.
    headers: Option<BTreeMap<String, String>>,
    /// Its filter and format, as in `{"filter": {"payload.region": ["eu"]}, "format": "slack"}`.
    #[schema(value_type = Option<Object>)]
    config: Option<Box<RawValue>>,
    /// An existing `whsec_…` secret to import. By default, one is generated.
    secret: Option<String>,
}

fn checked(
    admin: &Admin,
    config: Option<Box<RawValue>>,
) -> Result<Option<CheckedConfig>, RequestError> {
    let check = |json: Box<RawValue>| CheckedConfig::new(json.get(), &admin.handlers.routing());
    Ok(config.map(check).transpose()?)
}

/// An endpoint's secret. No later request returns it.
#[derive(Serialize, ToSchema)]
pub struct EndpointSecret {
    pub id: String,
    pub secret: String,
}

/// Add an endpoint
#[utoipa::path(post, path = "/endpoints", tag = "endpoints", request_body = AddEndpointRequest, responses((status = OK, description = "Its ID and secret.", body = EndpointSecret)))]
pub async fn add_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    request: Body<AddEndpointRequest>,
) -> Result<Json<EndpointSecret>, RequestError> {
    let Json(AddEndpointRequest { tenant, url, topics, headers, config, secret }) = request?;
    let fields = Update { url: Some(url), topics, headers, config: checked(&admin, config)? };
    let (id, secret) = endpoints::add(&*admin.store, &operator, &tenant, fields, secret).await?;
    Ok(Json(EndpointSecret { id, secret }))
}

/// The fields to replace. The others stay as they are.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateEndpointRequest {
    /// It also applies to deliveries that are waiting.
    url: Option<String>,
    topics: Option<Vec<String>>,
    /// Replaces all extra headers.
    headers: Option<BTreeMap<String, String>>,
    /// Replaces both the filter and the format. `{}` removes them.
    #[schema(value_type = Option<Object>)]
    config: Option<Box<RawValue>>,
}

/// Update an endpoint
#[utoipa::path(post, path = "/endpoints/{id}/update", tag = "endpoints", params(EndpointId, TenantCheck), request_body = UpdateEndpointRequest, responses((status = OK, description = "The updated endpoint.", body = Endpoint)))]
pub async fn update_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<UpdateEndpointRequest>,
) -> Result<Json<Endpoint>, RequestError> {
    let Json(UpdateEndpointRequest { url, topics, headers, config }) = request?;
    endpoints::update(
        &*admin.store,
        &operator,
        &endpoint,
        Update { url, topics, headers, config: checked(&admin, config)? },
        IfChanged::Apply,
    )
    .await?;
    Ok(Json(reload(&admin, &endpoint).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateEndpointRequest {
    /// How long the previous secret also signs, such as `1h`, or `0s` if it has leaked. The default
    /// is `24h`.
    grace: Option<String>,
    /// An existing `whsec_…` secret to import. By default, one is generated.
    secret: Option<String>,
    /// Also ends the old secrets of earlier rotations.
    #[serde(default)]
    force: bool,
}

/// Rotate an endpoint's secret
///
/// The old secrets of earlier rotations keep their grace periods, unless you set `force` or a
/// `grace` of `0s`. To make the request safe to retry, pass your own `secret`.
#[utoipa::path(post, path = "/endpoints/{id}/rotate", tag = "endpoints", params(EndpointId, TenantCheck), request_body = RotateEndpointRequest, responses((status = OK, description = "The new secret.", body = EndpointSecret)))]
pub async fn rotate_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<RotateEndpointRequest>,
) -> Result<Json<EndpointSecret>, RequestError> {
    let Json(RotateEndpointRequest { grace, secret, force }) = request?;
    let rotation = Rotation { secret, grace: parse_grace(grace.as_deref())?, force };
    let (secret, _) = endpoints::rotate(&*admin.store, &operator, &endpoint, &rotation).await?;
    Ok(Json(EndpointSecret { id: endpoint.id, secret }))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DisableEndpointRequest {
    /// Stored as `disabled_reason`. The default is `manual`.
    reason: Option<String>,
}

/// Disable an endpoint
///
/// Its waiting and future deliveries become dead letters, which you can resend when you enable it.
#[utoipa::path(post, path = "/endpoints/{id}/disable", tag = "endpoints", params(EndpointId, TenantCheck), request_body = DisableEndpointRequest, responses((status = OK, description = "The disabled endpoint.", body = Endpoint)))]
pub async fn disable_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<DisableEndpointRequest>,
) -> Result<Json<Endpoint>, RequestError> {
    let Json(DisableEndpointRequest { reason }) = request?;
    endpoints::disable(&*admin.store, &operator, &endpoint, reason.as_deref()).await?;
    Ok(Json(reload(&admin, &endpoint).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnableEndpointRequest {
    /// Also redrives the endpoint's dead letters, except those that are expired, discarded or in
    /// doubt.
    #[serde(default)]
    resend: bool,
    /// The rate of the resend, such as `20/s`. The default is `100/s`.
    rate: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct EnabledEndpoint {
    #[serde(flatten)]
    endpoint: Endpoint,
    /// The number of messages that will be resent.
    resent: u64,
    /// Dead letters that stay dead because they are in doubt. Redrive them with the filter
    /// `in_doubt`. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    in_doubt_skipped: u64,
}

/// Enable an endpoint
///
/// With `resend`, it also gets what it missed. The request is safe to repeat, and resends for an
/// enabled endpoint too.
#[utoipa::path(post, path = "/endpoints/{id}/enable", tag = "endpoints", params(EndpointId, TenantCheck), request_body = EnableEndpointRequest, responses((status = OK, description = "The enabled endpoint.", body = EnabledEndpoint)))]
pub async fn enable_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<EnableEndpointRequest>,
) -> Result<Json<EnabledEndpoint>, RequestError> {
    let Json(EnableEndpointRequest { resend, rate }) = request?;
    let store = &*admin.store;
    let spacing = parse_rate(rate.as_deref())?;
    let resent = if resend {
        endpoints::resend(store, &operator, &endpoint, spacing, admin.handlers.routing()).await?
    } else {
        endpoints::enable(store, &operator, &endpoint).await?;
        endpoints::Resent::default()
    };
    let endpoint = reload(&admin, &endpoint).await?;
    Ok(Json(EnabledEndpoint {
        endpoint,
        resent: resent.count,
        in_doubt_skipped: resent.in_doubt_skipped,
    }))
}

/// An empty object. A form on another site cannot send JSON.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EmptyRequest {}

/// Delete an endpoint
///
/// It receives nothing more, and its waiting deliveries become dead letters.
#[utoipa::path(post, path = "/endpoints/{id}/delete", tag = "endpoints", params(EndpointId, TenantCheck), request_body = EmptyRequest, responses((status = OK, description = "The endpoint is deleted.", body = Done)))]
pub async fn delete_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<EmptyRequest>,
) -> Result<Json<Done>, RequestError> {
    // The empty body is required so that a form on another site cannot make this request.
    let Json(EmptyRequest {}) = request?;
    endpoints::delete(&*admin.store, &operator, &endpoint).await?;
    Ok(Json(Done { changed: 1, more: false }))
}

#[derive(Serialize, ToSchema)]
pub struct TestEvent {
    /// The `message_id` of its delivery, and its `webhook-id`.
    message_id: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TestEndpointRequest {
    /// Sends the catalog's example of this type. The default is `outboxd.endpoint.test`.
    #[serde(rename = "type")]
    event_type: Option<String>,
}

/// Send a test event to an endpoint
#[utoipa::path(post, path = "/endpoints/{id}/test", tag = "endpoints", params(EndpointId, TenantCheck), request_body = TestEndpointRequest, responses((status = OK, description = "The event is published.", body = TestEvent)))]
pub async fn test_endpoint(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    RequestedEndpoint(endpoint): RequestedEndpoint,
    request: Body<TestEndpointRequest>,
) -> Result<Json<TestEvent>, RequestError> {
    let Json(TestEndpointRequest { event_type }) = request?;
    let plugins = admin.handlers.routing();
    let id = endpoints::send_test_event(
        &*admin.store,
        &operator,
        &endpoint,
        event_type.as_deref(),
        &plugins,
    )
    .await?;
    Ok(Json(TestEvent { message_id: id.to_string() }))
}

/// Get the catalog
///
/// It lists the event types and the formats that an endpoint can choose.
#[utoipa::path(get, path = "/catalog", tag = "endpoints", responses((status = OK, description = "The catalog.", body = Catalog)))]
pub async fn get_catalog(State(admin): State<Admin>) -> Json<Catalog> {
    Json(Catalog::of(&admin.handlers.routing()))
}
