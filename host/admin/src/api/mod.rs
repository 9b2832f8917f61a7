//! The admin API: JSON routes that read and change messages, topics and keys. Requests that change
//! something must have a JSON body, which a form on another site cannot send.
//!
//! Each handler is registered once, in `api`. That creates both its route and its entry in the
//! OpenAPI document.

pub mod document;
pub mod endpoints;
mod erase;
pub mod fleet;
mod nulls;
mod read;
mod repair;
mod replay;
mod responses;
mod write;

use std::sync::{Arc, LazyLock};

use axum::body::to_bytes;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use utoipa::openapi::OpenApi;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};
use utoipa_axum::routes;

use crate::Admin;
use crate::error::RequestError;
use crate::query::Fields;

pub fn router() -> Router<Admin> {
    let (router, _document) = api().split_for_parts();
    router
}

fn api() -> OpenApiRouter<Admin> {
    let routes = [
        routes!(read::list_topics),
        routes!(read::list_problems),
        routes!(read::list_outboxes),
        routes!(read::get_relay),
        routes!(read::list_plugins),
        routes!(read::list_brokers),
        routes!(read::list_schedules),
        routes!(read::list_failures),
        routes!(read::list_messages),
        routes!(read::get_message),
        routes!(read::search_messages),
        routes!(read::list_causes),
        routes!(read::get_activity),
        routes!(read::list_changes),
        routes!(read::list_keys),
        nulls::checked(routes!(write::act_on_messages)),
        routes!(write::act_on_topic),
        routes!(write::act_on_plugin),
        routes!(write::act_on_key),
        nulls::checked(routes!(replay::replay_messages)),
        routes!(repair::repair_message),
        routes!(erase::erase_messages),
        routes!(endpoints::list_endpoints),
        routes!(endpoints::add_endpoint),
        routes!(endpoints::get_endpoint),
        routes!(endpoints::list_deliveries),
        routes!(endpoints::update_endpoint),
        routes!(endpoints::rotate_endpoint),
        routes!(endpoints::disable_endpoint),
        routes!(endpoints::enable_endpoint),
        routes!(endpoints::delete_endpoint),
        routes!(endpoints::test_endpoint),
        routes!(endpoints::get_catalog),
        routes!(get_openapi),
    ];
    let api = routes
        .into_iter()
        .map(with_parameter_check)
        .fold(OpenApiRouter::new(), OpenApiRouter::routes);
    let api = api.fallback(|| async { RequestError::NotFound("the API has no such path".into()) });
    OpenApiRouter::with_openapi(document::base())
        .nest("/api", api.layer(map_response(escape_control_characters)))
}

/// Get this OpenAPI document
#[utoipa::path(get, path = "/openapi.json", tag = "relay", responses((status = OK, description = "The document.", body = Object)))]
async fn get_openapi() -> Json<&'static OpenApi> {
    static DOCUMENT: LazyLock<OpenApi> = LazyLock::new(|| {
        document::with_errors(document::with_outboxes(api().into_openapi()), &document::ERRORS)
    });
    Json(LazyLock::force(&DOCUMENT))
}

/// Makes a route reject query parameters that it does not document, so that no filter is silently
/// ignored.
pub fn with_parameter_check<S: Clone + Send + Sync + 'static>(
    (schemas, paths, route): UtoipaMethodRouter<S>,
) -> UtoipaMethodRouter<S> {
    let allowed: Arc<[String]> = document::query_parameters(&paths).into();
    (schemas, paths, route.route_layer(from_fn_with_state(allowed, check_parameters)))
}

async fn check_parameters(
    State(allowed): State<Arc<[String]>>,
    request: Request,
    next: Next,
) -> Result<Response, RequestError> {
    let Query(fields) = Query::<Fields>::try_from_uri(request.uri())?;
    fields.reject_unknown(&[&Vec::from_iter(allowed.iter().map(String::as_str))])?;
    fields.reject_empty_customer()?;
    Ok(next.run(request).await)
}

/// Escapes the control characters that JSON permits in strings, since responses are often printed
/// by `curl`.
pub async fn escape_control_characters(response: Response) -> Response {
    let (head, body) = response.into_parts();
    let Ok(json) = to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    Response::from_parts(
        head,
        outboxd_base::escape::json(&String::from_utf8_lossy(&json)).into_owned().into(),
    )
}

impl IntoResponse for RequestError {
    fn into_response(self) -> Response {
        (self.status(), Json(document::Error { error: self.text(), changed: self.changed() }))
            .into_response()
    }
}
