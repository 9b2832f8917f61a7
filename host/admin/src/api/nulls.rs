//! Rejects a null in a field that narrows a change. It usually comes from an unset variable, and
//! ignoring it would change the messages of all topics or customers.

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use serde_json::Value;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::Admin;
use crate::error::RequestError;

const FIELDS: [&str; 6] = ["message", "tenant", "endpoint", "subscriber", "topic", "reason"];

pub fn checked((schemas, paths, route): UtoipaMethodRouter<Admin>) -> UtoipaMethodRouter<Admin> {
    (schemas, paths, route.route_layer(from_fn(check)))
}

async fn check(request: Request, next: Next) -> Result<Response, RequestError> {
    let (head, body) = request.into_parts();
    let body = Bytes::from_request(Request::from_parts(head.clone(), body), &())
        .await
        .map_err(axum::extract::rejection::JsonRejection::from)?;
    // The route itself reports invalid JSON.
    let fields: Value = serde_json::from_slice(&body).unwrap_or_default();
    if let Some(name) = FIELDS.iter().find(|name| fields.get(name).is_some_and(Value::is_null)) {
        let error = format!("{name} is null; give it a value, or leave it out");
        return Err(RequestError::BadRequest(error));
    }
    Ok(next.run(Request::from_parts(head, Body::from(body))).await)
}
