//! The API route that erases the messages that match a filter.

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::{Extension, Json};
use outboxd_core::Routing;
use outboxd_store::OutboxError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::erase_plan::ErasePlan;
use crate::operations::filter::Terms;

/// The messages to erase. Pass at least one filter. A message must match all of them, and its
/// copies match too.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EraseRequest {
    /// The exact name of a topic.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    topic: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    key: Option<String>,
    /// A header as `NAME=VALUE`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    header: Option<String>,
    /// A tenant, as the plugins with customer endpoints read it.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    tenant: Option<String>,
    /// Only the messages and copies that this plugin gets.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    plugin: Option<String>,
    /// Only the copies for the endpoint with this ID.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    endpoint: Option<String>,
    /// Text in the payload, key, headers or last error, as in a search. In a waiting message, it
    /// must not begin or end inside a word or number.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    text: Option<String>,
    /// An ID, or at least 8 of its first or last digits.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    id: Option<String>,
    /// The state of the messages.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    state: Option<String>,
    /// The reason of the last failure.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    reason: Option<String>,
    /// The cause of the last failure.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    cause: Option<String>,
    /// The earliest time, as in a search.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    since: Option<String>,
    /// The end of the range that `since` starts.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    until: Option<String>,
    /// Only dead letters and messages that wait for a retry. It can only be `true`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    failed: Option<bool>,
    /// Only dead letters that may have arrived. It can only be `true`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    in_doubt: Option<bool>,
    /// Only messages that wait for the end of their delay. It can only be `true`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    scheduled: Option<bool>,
    /// Only messages that `run --capture` has recorded. It can only be `true`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    captured: Option<bool>,
    /// Also deletes messages that wait or are in flight.
    #[serde(default)]
    include_waiting: bool,
    /// Counts the messages and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

/// Rejects `null`, which usually comes from an unset variable in a script. Ignoring that filter
/// would erase too much.
fn not_null<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// The result of an erasure.
#[derive(Default, Serialize, ToSchema)]
pub struct EraseResult {
    /// The messages that were selected.
    count: u64,
    /// The messages that were deleted.
    changed: u64,
    /// The matches that stay, because they wait and `include_waiting` is not set.
    kept_waiting: u64,
    /// The messages that stay, because `text` is only inside a longer word or number.
    spared: u64,
    /// Matching messages are still being published. Stop that, and repeat the request.
    more: bool,
    /// The places where data may remain, each with its error.
    warnings: Vec<String>,
}

/// Erase messages
///
/// Permanently deletes messages of any age, with their copies, their dead-letter events and what
/// was derived from them. It reads the whole outbox, and continues if you disconnect.
#[utoipa::path(
    post,
    path = "/erase",
    tag = "messages",
    request_body = EraseRequest,
    responses((status = OK, description = "The result, or the counts of a dry run.", body = EraseResult)),
)]
pub async fn erase_messages(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    request: Result<Json<EraseRequest>, JsonRejection>,
) -> Result<Json<EraseResult>, RequestError> {
    let Json(request) = request?;
    let plan = request.plan(&admin).map_err(RequestError::BadRequest)?;
    // The erasure runs in its own task, so that it continues if the client disconnects.
    let erasure = tokio::spawn(async move {
        let ignore_progress = |_: u64| {};
        let found = plan.select(&*admin.store, &ignore_progress).await?;
        let kept_waiting = if plan.includes_waiting { 0 } else { found.waiting };
        let counts = EraseResult {
            count: found.count(),
            kept_waiting,
            spared: found.spared,
            ..EraseResult::default()
        };
        if request.dry_run {
            return Ok(Json(counts));
        }
        let (done, warnings) =
            plan.carry_out(&*admin.store, &operator, found, &ignore_progress).await?;
        Ok(Json(EraseResult { changed: done.changed, more: done.more, warnings, ..counts }))
    });
    erasure.await.map_err(|_| OutboxError::unavailable("the erasure was interrupted; repeat it"))?
}

impl EraseRequest {
    fn plan(&self, admin: &Admin) -> Result<ErasePlan, String> {
        let flag = |flag: Option<bool>| flag.map(|flag| flag.to_string());
        // The length makes the compiler check that every filter of a search is here.
        let filters: [_; Terms::NAMES.len()] = [
            ("topic", &self.topic),
            ("key", &self.key),
            ("header", &self.header),
            ("tenant", &self.tenant),
            ("plugin", &self.plugin),
            ("endpoint", &self.endpoint),
            ("text", &self.text),
            ("id", &self.id),
            ("state", &self.state),
            ("reason", &self.reason),
            ("cause", &self.cause),
            ("since", &self.since),
            ("until", &self.until),
            ("failed", &flag(self.failed)),
            ("in_doubt", &flag(self.in_doubt)),
            ("scheduled", &flag(self.scheduled)),
            ("captured", &flag(self.captured)),
        ];
        let terms: Terms =
            filters.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?))).collect();
        if terms.with("state", &[]).is_empty() {
            return Err(
                "no messages are selected; pass a filter, such as topic, key, tenant or text"
                    .into(),
            );
        }
        if terms.pairs().any(|(_, value)| value.is_empty() || value.contains('\0')) {
            return Err("a filter is empty or contains a NUL".into());
        }
        let routing = match self.tenant {
            Some(_) => routing_for_tenant_filter(admin)?,
            None => admin.handlers.routing(),
        };
        ErasePlan::new(&terms, routing, self.include_waiting)
    }
}

/// Returns the plugins' routing, which says where a message names its tenant.
///
/// Fails unless every plugin is live. A plugin that isn't may read the tenant from another place,
/// and the wrong messages would be erased.
fn routing_for_tenant_filter(admin: &Admin) -> Result<Vec<Routing>, String> {
    if let Some(plugin) = (admin.plugins)().iter().find(|plugin| !plugin.is_live()) {
        return Err(format!(
            "tenant needs every plugin to be live, but {:?} is not; use header or key",
            plugin.name
        ));
    }
    let plugins = admin.handlers.routing();
    if plugins.iter().all(|plugin| plugin.tenant.is_none()) {
        return Err("no plugin has `endpoints`, which says where a message names its tenant; use header or key".into());
    }
    Ok(plugins)
}
