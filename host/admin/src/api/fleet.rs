//! The read-only API routes for requests that cover several outboxes.
//!
//! The responses are the same as for one outbox (see `read.rs`), with the field `outbox` added to
//! each item. An outbox that doesn't respond is left out, and counted in a response header.
//!
//! A handler queries the outboxes concurrently through an [`Across`], which merges their results
//! and remembers which outboxes were unavailable.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use crate::operations::activity::Activity;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::middleware::{from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use outboxd_store::{Extent, OutboxError};
use serde::Serialize;
use serde_json::json;

use super::document::{self, UNAVAILABLE_HEADER};
use super::read::{Limit, OutboxList};
use super::responses::{Broker, FailedAttempt};
use crate::Admin;
use crate::error::RequestError;
use crate::fleet::{FleetAdmin, SelectedOutboxes};
use crate::operations::across::{Across, Named};
use crate::operations::events::Event;
use crate::operations::find::{self, Found};
use crate::operations::stable_ids::row_id;
use crate::problems::RelayProblem;
use crate::query::{Fields, KeysQuery, parse_id};
use crate::{schedules, topics};

type QueryResult<T> = Result<Query<T>, QueryRejection>;

/// The most failed attempts in a response, as for one outbox.
const FAILURES_MAX: usize = 50;

pub fn router() -> Router<FleetAdmin> {
    let routes = [
        ("/outboxes", get(list_outboxes)),
        ("/problems", get(list_problems)),
        ("/stats", get(list_topics)),
        ("/relay", get(|State(fleet): State<FleetAdmin>| async move { Json(fleet.relay()) })),
        ("/plugins", get(|State(fleet): State<FleetAdmin>| async move { Json((fleet.plugins)()) })),
        ("/brokers", get(list_brokers)),
        ("/schedules", get(list_schedules)),
        ("/failures", get(list_failures)),
        ("/messages", get(list_messages)),
        ("/messages/{id}", get(get_message)),
        ("/search", get(search_messages)),
        ("/causes", get(list_causes)),
        ("/activity", get(get_activity)),
        ("/changes", get(list_changes)),
        ("/keys", get(list_keys)),
        ("/openapi.json", get(super::get_openapi)),
    ];
    let documented_paths = super::api().into_openapi().paths;
    let mut router = Router::new();
    for (path, route) in routes {
        // Each route accepts the query parameters that its single-outbox version documents.
        let mut only_this_path = documented_paths.clone();
        only_this_path.paths.retain(|full_path, _| full_path.strip_prefix("/api") == Some(path));
        let allowed: Arc<[String]> = document::query_parameters(&only_this_path).into();
        router = router
            .route(path, route.route_layer(from_fn_with_state(allowed, super::check_parameters)));
    }
    let outbox_required = || async {
        RequestError::BadRequest(
            "this request applies to one outbox; add ?outbox=NAME to its URL".into(),
        )
    };
    router
        .fallback(outbox_required)
        .method_not_allowed_fallback(outbox_required)
        .layer(map_response(super::escape_control_characters))
}

/// Builds a JSON response, with a header that counts the outboxes that are missing from it.
fn partial_response(across: &Across<Admin>, body: impl Serialize) -> Response {
    ([(UNAVAILABLE_HEADER, across.unavailable.len().to_string())], Json(body)).into_response()
}

async fn list_outboxes(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
    limit: QueryResult<Limit>,
) -> Result<Json<OutboxList>, RequestError> {
    let Query(fields) = fields?;
    let limit = limit?.get().max(1) as usize;
    let after = fields.get("after").unwrap_or_default();
    let page_start = selection.outboxes.partition_point(|outbox| outbox.name.as_str() <= after);
    let remaining = &selection.outboxes[page_start..];
    let has_next_page = remaining.len() > limit;
    Ok(Json(OutboxList {
        outboxes: remaining.iter().take(limit).map(|outbox| outbox.status()).collect(),
        next: has_next_page.then(|| remaining[limit - 1].name.clone()),
        discovery_errors: selection
            .discovery_errors
            .iter()
            .map(|(error, _)| error.clone())
            .collect(),
    }))
}

/// Calls `items` for each open outbox, and labels the results with the outbox's name. It is for
/// data that the relay has in memory.
fn collect_from_each<T>(
    selection: &SelectedOutboxes,
    items: impl Fn(&Admin) -> Vec<T>,
) -> Vec<Named<T>> {
    let mut all = Vec::new();
    for (name, admin) in selection.opened() {
        all.extend(items(admin).into_iter().map(|item| Named { outbox: name.into(), item }));
    }
    all
}

async fn list_topics(Extension(selection): Extension<SelectedOutboxes>) -> Response {
    partial_response(&selection.across(), collect_from_each(&selection, topics::by_name))
}

async fn list_problems(
    State(fleet): State<FleetAdmin>,
    Extension(selection): Extension<SelectedOutboxes>,
) -> Json<Vec<RelayProblem>> {
    Json(fleet.problems(&selection))
}

async fn list_brokers(State(fleet): State<FleetAdmin>) -> Json<Vec<Broker>> {
    Json(fleet.brokers.list().into_iter().map(Broker::from).collect())
}

async fn list_failures(
    Extension(selection): Extension<SelectedOutboxes>,
) -> Json<Vec<Named<FailedAttempt>>> {
    let mut failures = collect_from_each(&selection, |admin| admin.recent.failures());
    failures.sort_by_key(|failure| Reverse(failure.item.at_ms));
    failures.truncate(FAILURES_MAX);
    Json(
        failures
            .into_iter()
            .map(|Named { outbox, item }| Named { outbox, item: item.into() })
            .collect(),
    )
}

async fn list_schedules(
    Extension(selection): Extension<SelectedOutboxes>,
) -> Result<Response, RequestError> {
    let mut across = selection.across();
    // With no limit and a constant sort key, this joins the lists in the order of their outboxes.
    let found = across
        .first(usize::MAX, |_| 0, |admin: Admin| async move { schedules::list(&admin).await })
        .await?;
    Ok(partial_response(&across, found))
}

async fn list_messages(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
    limit: QueryResult<Limit>,
) -> Result<Response, RequestError> {
    let Query(fields) = fields?;
    let limit = limit?.get() as usize;
    let mut across = selection.across();
    let filter = &fields.filter(&selection.routing())?;
    let after = fields.after()?;
    let load_page = |admin: Admin| async move {
        let ids = find::all(&*admin.store, filter, after, limit).await?;
        let messages = admin.store.listed(&ids, Extent::ROWS).await?;
        Ok::<_, OutboxError>(Found { messages, ..Found::default() })
    };
    let found = across.search(limit, load_page).await?;
    let events = Event::across(&mut across, found.messages, &selection.event_types()).await?;
    Ok(partial_response(&across, events))
}

async fn search_messages(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
    limit: QueryResult<Limit>,
) -> Result<Response, RequestError> {
    let Query(fields) = fields?;
    let limit = limit?.get().max(1) as usize;
    let mut across = selection.across();
    let filter = &fields.filter(&selection.routing())?;
    let after = fields.after()?;
    let found = across
        .search(limit, |admin: Admin| async move {
            // Each outbox scans one window of rows, even if that doesn't fill the page.
            let time_to_fill_page = Duration::ZERO;
            find::page(find::Rows::Messages, &*admin.store, filter, after, limit, time_to_fill_page)
                .await
        })
        .await?;
    // Matches beyond this page are previewed, so that a busy outbox does not hide a quiet one's.
    let older = Event::across(&mut across, found.older, &selection.event_types()).await?;
    let (delivered, undelivered): (Vec<_>, Vec<_>) =
        older.into_iter().partition(|message| message.item.summary.state == "delivered");
    let messages = Event::across(&mut across, found.messages, &selection.event_types()).await?;
    let body = json!({
        "messages": messages,
        "count": found.count.count,
        "more": found.count.more,
        "next": found.next.map(|id| id.to_string()),
        "searched": found.searched,
        "older_undelivered": undelivered,
        "older_delivered": delivered,
    });
    Ok(partial_response(&across, body))
}

async fn get_message(
    Extension(selection): Extension<SelectedOutboxes>,
    id: Result<Path<String>, PathRejection>,
) -> Result<Response, RequestError> {
    let id = parse_id(&id?.0)?;
    let outbox = selection.outbox_of(id).await?;
    let admin = &outbox.handle;
    let id = row_id(&*admin.store, id).await?;
    let message = admin
        .load_message(id)
        .await?
        .ok_or_else(|| RequestError::NotFound(format!("there is no message {id}")))?;
    Ok(Json(Named { outbox: outbox.name, item: message }).into_response())
}

async fn get_activity(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
) -> Result<Response, RequestError> {
    let Query(fields) = fields?;
    let mut across = selection.across();
    let period = fields.period()?;
    let topic_names = &fields.get_all("topic");
    let mut sum = Activity::empty(period);
    let load_traffic = |admin: Admin| async move {
        Ok::<_, OutboxError>(topics::traffic(&admin, period, topic_names).await)
    };
    across.each(load_traffic, |_outbox, traffic| sum.add(traffic)).await?;
    Ok(partial_response(&across, sum))
}

async fn list_causes(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: QueryResult<Fields>,
) -> Result<Response, RequestError> {
    let Query(fields) = fields?;
    let mut across = selection.across();
    let period = fields.period()?;
    let filter = &fields.filter(&selection.routing())?;
    let found = across
        .causes(|admin: Admin| async move {
            topics::causes(&admin, period, filter).await.map(|(causes, _activity)| causes)
        })
        .await?;
    Ok(partial_response(&across, found))
}

async fn list_changes(
    Extension(selection): Extension<SelectedOutboxes>,
    limit: QueryResult<Limit>,
) -> Result<Response, RequestError> {
    let limit = limit?.get();
    let mut across = selection.across();
    let found = across.changes(limit).await?;
    Ok(partial_response(&across, found))
}

async fn list_keys(
    Extension(selection): Extension<SelectedOutboxes>,
    query: QueryResult<KeysQuery>,
    limit: QueryResult<Limit>,
) -> Result<Response, RequestError> {
    let filter = query?.filter()?;
    let limit = limit?.get();
    let mut across = selection.across();
    let found = across.keys(&filter, limit).await?;
    Ok(partial_response(&across, found))
}
