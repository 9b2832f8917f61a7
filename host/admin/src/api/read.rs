//! The read-only routes of the API. The doc comments of the handlers appear in the OpenAPI
//! document.

use std::time::Duration;

use crate::operations::activity::Activity;
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use outboxd_plugin::PluginInfo;
use outboxd_store::{Extent, Intervention, KeySummary, Listed, MessageFilter, Search};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

use super::document::Filters;
use super::responses::{Broker, FailedAttempt};
use crate::error::RequestError;
use crate::fleet::OutboxStatus;
use crate::operations::attempts::FullStory;
use crate::operations::causes::Causes;
use crate::operations::events::Event;
use crate::operations::filter::Filter;
use crate::operations::find::{self, Rows};
use crate::operations::stable_ids::row_id;
use crate::problems::{self, RelayProblem};
use crate::query::{Fields, KeysQuery, parse_id};
use crate::schedules::{self, ScheduleStatus};
use crate::topics::{self, Topic};
use crate::{Admin, RelayInfo};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Limit {
    /// The most items to return: 100 by default, and at most 1,000.
    limit: Option<u32>,
}

impl Limit {
    pub(super) fn get(&self) -> u32 {
        self.limit.unwrap_or(100).min(1000)
    }
}

/// List topics
///
/// Returns the number of messages in each state, as this relay last counted them.
#[utoipa::path(get, path = "/stats", tag = "topics", responses((status = OK, description = "The topics by name.", body = Vec<Topic>)))]
pub async fn list_topics(State(admin): State<Admin>) -> Json<Vec<Topic>> {
    Json(topics::by_name(&admin))
}

/// List problems
///
/// Returns what needs an operator's attention on this relay, as the overview shows it. It responds
/// while the database is down.
#[utoipa::path(get, path = "/problems", tag = "relay", responses((status = OK, description = "The problems. Empty if there is none.", body = Vec<RelayProblem>)))]
pub async fn list_problems(State(admin): State<Admin>) -> Json<Vec<RelayProblem>> {
    Json(problems::of_relay(&admin))
}

/// One page of the outboxes.
#[derive(Default, Serialize, ToSchema)]
pub struct OutboxList {
    /// By name.
    pub outboxes: Vec<OutboxStatus>,
    /// Pass it as `after` to continue. Null at the end.
    pub next: Option<String>,
    /// Failed discovery queries and skipped names.
    pub discovery_errors: Vec<String>,
}

/// List outboxes
///
/// Returns the outboxes of `[outboxes]`, including discovered ones. A relay with a single
/// `database` has none.
#[utoipa::path(
    get,
    path = "/outboxes",
    tag = "relay",
    params(Limit, ("after" = Option<String>, Query, description = "The `next` of the previous page.")),
    responses((status = OK, description = "The outboxes with their status.", body = OutboxList)),
)]
pub async fn list_outboxes() -> Json<OutboxList> {
    // A relay with `[outboxes]` serves this path from `fleet.rs` instead.
    Json(OutboxList::default())
}

/// List brokers
#[utoipa::path(get, path = "/brokers", tag = "relay", responses((status = OK, description = "The brokers of this relay.", body = Vec<Broker>)))]
pub async fn list_brokers(State(admin): State<Admin>) -> Json<Vec<Broker>> {
    Json(admin.brokers.list().into_iter().map(Broker::from).collect())
}

/// List schedules
#[utoipa::path(get, path = "/schedules", tag = "relay", responses((status = OK, description = "The schedules of this relay's plugins.", body = Vec<ScheduleStatus>)))]
pub async fn list_schedules(
    State(admin): State<Admin>,
) -> Result<Json<Vec<ScheduleStatus>>, RequestError> {
    Ok(Json(schedules::list(&admin).await?))
}

/// Get this relay's version and database
#[utoipa::path(get, path = "/relay", tag = "relay", responses((status = OK, description = "This relay.", body = RelayInfo)))]
pub async fn get_relay(State(admin): State<Admin>) -> Json<RelayInfo> {
    Json(admin.relay)
}

/// List plugins
#[utoipa::path(get, path = "/plugins", tag = "relay", responses((status = OK, description = "The plugins of this relay.", body = Vec<PluginInfo>)))]
pub async fn list_plugins(State(admin): State<Admin>) -> Json<Vec<PluginInfo>> {
    Json((admin.plugins)())
}

/// List this relay's latest failed attempts
#[utoipa::path(get, path = "/failures", tag = "failures", responses((status = OK, description = "The attempts, newest first.", body = Vec<FailedAttempt>)))]
pub async fn list_failures(State(admin): State<Admin>) -> Json<Vec<FailedAttempt>> {
    Json(admin.recent.failures().into_iter().map(FailedAttempt::from).collect())
}

/// List messages
///
/// Searches until the page is full or no message is left. Use `/api/search` for a count and a
/// bounded response time.
#[utoipa::path(
    get,
    path = "/messages",
    tag = "messages",
    params(Filters, Limit, ("after" = Option<String>, Query, description = "The last ID of the previous page.")),
    responses((status = OK, description = "The messages without their payloads, newest first.", body = Vec<Event>)),
)]
pub async fn list_messages(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
    limit: Result<Query<Limit>, QueryRejection>,
) -> Result<Json<Vec<Event>>, RequestError> {
    let Query(fields) = fields?;
    let limit = limit?.get();
    let filter = fields.filter(&admin.handlers.routing())?;
    let after = fields.after()?;
    let listed: Vec<Listed> = if let Some(list_filter) = as_list_filter(&filter) {
        // This faster query returns neither the last attempt nor the start of the payload.
        let summaries = admin.store.list(&list_filter, after, limit).await?;
        summaries
            .into_iter()
            .map(|summary| Listed { summary, last: None, payload_start: String::new() })
            .collect()
    } else {
        let ids = find::all(&*admin.store, &filter, after, limit as usize).await?;
        admin.store.listed(&ids, Extent::ROWS).await?
    };
    // An `Event` adds a message's event type and recipients, if it has any.
    Ok(Json(Event::all(&*admin.store, listed, &admin.event_types()).await?))
}

/// Converts a filter that has at most one state and no other condition. The store can list such
/// messages directly, which reads fewer rows than a search.
fn as_list_filter(filter: &Filter) -> Option<MessageFilter> {
    let state = filter.search.states.first().copied();
    let mut only_state =
        Filter::from(Search { states: Vec::from_iter(state), ..Search::default() });
    only_state.search.recipients.copies = filter.search.recipients.copies;
    if *filter != only_state {
        return None;
    }
    Some(MessageFilter { state, topic: None, reason: None })
}

/// The attempts of a period, and which of them only routed a message.
#[derive(Serialize, utoipa::ToSchema)]
pub struct Traffic {
    #[serde(flatten)]
    activity: Activity,
    /// By topic, the part of `delivered` that was only copied for subscribers or endpoints.
    routed: BTreeMap<String, Vec<i64>>,
}

impl From<Activity> for Traffic {
    fn from(mut activity: Activity) -> Traffic {
        Traffic { routed: std::mem::take(&mut activity.routed), activity }
    }
}

/// One page of a search.
#[derive(Serialize, ToSchema)]
pub struct SearchResult {
    /// The matches, newest first.
    messages: Vec<Event>,
    /// The matches among the searched messages from this page on, up to 10,000.
    count: u64,
    /// More than 10,000 messages match.
    more: bool,
    /// Pass it as `after` to continue. Null at the end.
    next: Option<String>,
    /// The number of messages that were searched, if older ones were not.
    searched: Option<u32>,
    /// A preview of the undelivered matches among those older messages.
    older_undelivered: Vec<Event>,
    /// Present if the request covers several outboxes: a preview of delivered matches beyond
    /// `next`.
    #[serde(skip_serializing_if = "Option::is_none")]
    older_delivered: Option<Vec<Event>>,
}

/// Search messages
///
/// Examines a bounded number of messages. A message must match every filter, and one value of a
/// repeated filter.
#[utoipa::path(
    get,
    path = "/search",
    tag = "messages",
    params(Filters, Limit, ("after" = Option<String>, Query, description = "The `next` of the previous page.")),
    responses((status = OK, description = "The matches.", body = SearchResult)),
)]
pub async fn search_messages(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
    limit: Result<Query<Limit>, QueryRejection>,
) -> Result<Json<SearchResult>, RequestError> {
    let Query(fields) = fields?;
    let limit = limit?.get().max(1);
    let filter = fields.filter(&admin.handlers.routing())?;
    let time_to_fill_page = Duration::ZERO;
    let found = find::page(
        Rows::Messages,
        &*admin.store,
        &filter,
        fields.after()?,
        limit as usize,
        time_to_fill_page,
    )
    .await?;
    Ok(Json(SearchResult {
        messages: Event::all(&*admin.store, found.messages, &admin.event_types()).await?,
        count: found.count.count,
        more: found.count.more,
        next: found.next.map(|id| id.to_string()),
        searched: found.searched,
        older_undelivered: Event::all(&*admin.store, found.older_undelivered, &admin.event_types())
            .await?,
        older_delivered: None,
    }))
}

/// Get a message
#[utoipa::path(
    get,
    path = "/messages/{id}",
    tag = "messages",
    params(("id" = String, Path, description = "The full ID.")),
    responses((status = OK, description = "The message with its payload, headers, attempts, checkpoint and related messages.", body = FullStory)),
)]
pub async fn get_message(
    State(admin): State<Admin>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Json<FullStory>, RequestError> {
    let Path(id) = id?;
    // The ID that a target saw for a copy may differ from the ID of the copy's row.
    let id_of_row = row_id(&*admin.store, parse_id(&id)?).await?;
    let message = admin.load_message(id_of_row).await?;
    message.map(Json).ok_or_else(|| RequestError::NotFound(format!("there is no message {id}")))
}

/// Get deliveries, failures and waits over time
#[utoipa::path(
    get,
    path = "/activity",
    tag = "topics",
    params(
        ("topic" = Option<Vec<String>>, Query, description = "The exact name of a topic."),
        ("period" = Option<String>, Query, description = "`hour` (the default) or `day`."),
    ),
    responses((status = OK, description = "A number for each time slot.", body = Traffic)),
)]
pub async fn get_activity(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> Result<Json<Traffic>, RequestError> {
    let Query(fields) = fields?;
    Ok(Json(topics::traffic(&admin, fields.period()?, &fields.get_all("topic")).await.into()))
}

/// Group failures by cause
#[utoipa::path(
    get,
    path = "/causes",
    tag = "failures",
    params(
        ("topic" = Option<Vec<String>>, Query, description = "The exact name of a topic."),
        ("plugin" = Option<Vec<String>>, Query, description = "The name of a plugin."),
        ("cause" = Option<Vec<String>>, Query, description = "The exact cause."),
        ("period" = Option<String>, Query, description = "The period in which attempts are counted: `hour` (the default) or `day`."),
    ),
    responses((status = OK, description = "The failures of all relays.", body = Causes)),
)]
pub async fn list_causes(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> Result<Json<Causes>, RequestError> {
    let Query(fields) = fields?;
    let filter = fields.filter(&admin.handlers.routing())?;
    let (causes, _activity) = topics::causes(&admin, fields.period()?, &filter).await?;
    Ok(Json(causes))
}

/// Read the audit log
#[utoipa::path(
    get,
    path = "/changes",
    tag = "audit log",
    params(Limit),
    responses((status = OK, description = "The changes that operators made, newest first.", body = Vec<Intervention>)),
)]
pub async fn list_changes(
    State(admin): State<Admin>,
    limit: Result<Query<Limit>, QueryRejection>,
) -> Result<Json<Vec<Intervention>>, RequestError> {
    Ok(Json(admin.store.interventions(limit?.get()).await?))
}

/// List keys
///
/// Returns the keys of topics that are ordered or limited by key.
#[utoipa::path(
    get,
    path = "/keys",
    tag = "keys",
    params(KeysQuery, Limit),
    responses((status = OK, description = "The keys, longest wait first.", body = Vec<KeySummary>)),
)]
pub async fn list_keys(
    State(admin): State<Admin>,
    query: Result<Query<KeysQuery>, QueryRejection>,
    limit: Result<Query<Limit>, QueryRejection>,
) -> Result<Json<Vec<KeySummary>>, RequestError> {
    let filter = query?.filter()?;
    let limit = limit?.get();
    Ok(Json(admin.store.keys(&filter, limit).await?))
}
