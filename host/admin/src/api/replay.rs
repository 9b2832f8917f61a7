//! The API route that replays delivered messages. The doc comments of the handler appear in the
//! OpenAPI document.

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::{Extension, Json};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::replay::{Counts, oldest_delivery};
use crate::operations::selected::is_zero;
use crate::replays::ReplayRequest;

/// What a replay did, or would do.
#[derive(Serialize, ToSchema)]
pub struct ReplayResult {
    /// The number of messages that were selected.
    count: u64,
    /// The number of messages that will be sent. It is 0 in a dry run, and below `count` if some
    /// were purged or changed.
    changed: u64,
    /// More messages match than one request sends.
    more: bool,
    #[serde(flatten)]
    counts: Counts,
    /// Messages that match, but are skipped because they are in doubt. The filter `in_doubt` sends
    /// them. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    in_doubt_skipped: u64,
    /// The plugins that the skipped `fanned_out` messages went to. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    left_out: Vec<String>,
    /// When the oldest message that retention has kept was delivered. A replay reaches back no
    /// further.
    oldest_delivery_ms: Option<i64>,
    /// Pass it to the replay to send only the messages that were counted here. Present if you set
    /// `with_selection`.
    #[serde(skip_serializing_if = "Option::is_none")]
    selection: Option<String>,
}

/// Replay delivered messages
///
/// Sends messages again under their IDs. A message that was fanned out requires `subscriber`,
/// `endpoint` or `include_recipients`. A named recipient gets it even if it never had a copy or its
/// copy is dead. Fails if more than 10,000 messages match, except with `missed`: then repeat the
/// request while `more` is true.
#[utoipa::path(
    post,
    path = "/replay",
    tag = "messages",
    request_body = ReplayRequest,
    responses((status = OK, description = "The result, or the counts of a dry run.", body = ReplayResult)),
)]
pub async fn replay_messages(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    request: Result<Json<ReplayRequest>, JsonRejection>,
) -> Result<Json<ReplayResult>, RequestError> {
    let Json(request) = request?;
    let dry_run = request.dry_run;
    let with_selection = request.with_selection;
    let prepared = request.prepare(&admin).await?;
    let oldest_delivery_ms = oldest_delivery(&*admin.store).await?;
    let changed = if dry_run { 0 } else { prepared.carry_out(&admin, &operator).await?.changed };
    Ok(Json(ReplayResult {
        count: prepared.previewed_count,
        changed,
        more: prepared.selection.more,
        counts: prepared.selection.counts(),
        in_doubt_skipped: prepared.selection.in_doubt_skipped(),
        left_out: prepared.selection.left_out().names.iter().cloned().collect(),
        oldest_delivery_ms,
        selection: with_selection.then(|| prepared.token()),
    }))
}
