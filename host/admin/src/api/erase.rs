//! The API route that erases the messages of a topic, a key or a tenant.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::{Extension, Json};
use outboxd_core::Routing;
use outboxd_store::{Search, StoreError};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Admin;
use crate::error::RequestError;
use crate::operations::actor::Person;
use crate::operations::erase::Erasure;
use crate::operations::erase_plan::ErasePlan;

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
    /// Also deletes messages that wait or are in flight.
    #[serde(default)]
    include_waiting: bool,
    /// Counts the messages and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

/// Rejects `null`, which usually comes from an unset variable in a script. Ignoring that filter
/// would erase too much.
fn not_null<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    String::deserialize(field).map(Some)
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
        let counts = EraseResult { count: found.count(), kept_waiting, ..EraseResult::default() };
        if request.dry_run {
            return Ok(Json(counts));
        }
        let (done, warnings) =
            plan.carry_out(&*admin.store, &operator, found, &ignore_progress).await?;
        Ok(Json(EraseResult { changed: done.changed, more: done.more, warnings, ..counts }))
    });
    erasure
        .await
        .map_err(|_| StoreError::Unavailable("the erasure was interrupted; repeat it".into()))?
}

impl EraseRequest {
    fn plan(&self, admin: &Admin) -> Result<ErasePlan, String> {
        let filters = Vec::from_iter(
            [&self.topic, &self.key, &self.header, &self.tenant, &self.plugin, &self.endpoint]
                .into_iter()
                .flatten(),
        );
        if filters.is_empty() {
            return Err(
                "no messages are selected; pass topic, key, header, tenant, plugin or endpoint"
                    .into(),
            );
        }
        if filters.iter().any(|value| value.is_empty() || value.contains('\0')) {
            return Err("a filter is empty or contains a NUL".into());
        }
        let mut headers = BTreeMap::new();
        if let Some(header) = &self.header {
            let (name, value) =
                header.split_once('=').ok_or(format!("header {header:?} is not NAME=VALUE"))?;
            headers.insert(name.into(), value.into());
        }
        let search = Search {
            topics: Vec::from_iter(self.topic.clone()),
            keys: Vec::from_iter(self.key.clone()),
            headers,
            ..Search::default()
        };
        let tenant = match &self.tenant {
            Some(tenant) => Some((tenant.clone(), routing_for_tenant_filter(admin)?)),
            None => None,
        };
        let recipients = ErasePlan::recipients(
            self.plugin.as_slice(),
            self.endpoint.as_slice(),
            &admin.handlers.routing(),
        )?;
        Ok(ErasePlan {
            filter: Erasure { search, tenant },
            recipients,
            includes_waiting: self.include_waiting,
        })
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
