//! The API route that corrects a dead letter's payload.

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::{Extension, Json};
use outboxd_core::binary;
use serde::Deserialize;

use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::repair::{Repaired, repair};
use crate::query::parse_id;

/// A dead letter and its whole corrected payload, in the form in which you get a message.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RepairRequest {
    /// The full ID.
    id: String,
    /// A string that contains the JSON.
    payload: Option<String>,
    /// The bytes of a binary payload.
    payload_base64: Option<String>,
}

/// Repair a dead letter
///
/// Replaces its payload and redrives it. It keeps its ID and its place in its key's order, so a
/// receiver that deduplicates may ignore it.
#[utoipa::path(
    post,
    path = "/repair",
    tag = "messages",
    request_body = RepairRequest,
    responses((status = OK, description = "The message is pending again.", body = Repaired)),
)]
pub async fn repair_message(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    request: Result<Json<RepairRequest>, JsonRejection>,
) -> Result<Json<Repaired>, RequestError> {
    let Json(request) = request?;
    let payload = match (request.payload, request.payload_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(encoded)) => binary::from_base64(&encoded).map_err(RequestError::BadRequest)?,
        _ => return Err(RequestError::BadRequest("pass either payload or payload_base64".into())),
    };
    Ok(Json(repair(&*admin.store, &operator, parse_id(&request.id)?, &payload).await?))
}
