//! The pages that cover several outboxes. They only read: each row leads to the page of its outbox,
//! which has the actions.

mod lists;
mod overview;

use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use axum::{Extension, Router};
use maud::html;

use super::frame::{self, ErrorPage, Page};
use super::layout::hidden;
use crate::RelayInfo;
use crate::fleet::{FleetAdmin, SelectedOutboxes};
use crate::query::Fields;

/// Most names that the field for an outbox suggests.
const SUGGESTIONS_MAX: usize = 1000;

pub fn router(relay: RelayInfo) -> Router<FleetAdmin> {
    Router::new()
        .route("/", get(overview::show))
        .route("/failures", get(lists::failures))
        .route("/messages", get(lists::messages))
        .route("/messages/{id}", get(lists::message))
        .route("/keys", get(lists::keys))
        .route("/changes", get(lists::changes))
        .fallback(choose_outbox)
        .layer(from_fn_with_state(relay, frame::render_in_frame))
        .merge(super::assets())
}

/// Returns a router that shows an error page, with the status and text from the request's
/// extensions.
pub fn error_router(relay: RelayInfo) -> Router {
    let show = |Extension((status, why)): Extension<(StatusCode, String)>| async move {
        (status, Page::of_error(&why))
    };
    Router::new().fallback(show).layer(from_fn_with_state(relay, frame::render_in_frame))
}

/// Shows a form that asks for an outbox. It is the fallback for pages that only exist for a single
/// outbox.
async fn choose_outbox(
    Extension(selection): Extension<SelectedOutboxes>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> Result<(StatusCode, Page), ErrorPage> {
    let Query(fields) = fields?;
    let body = html! {
        h1 { "Choose an outbox" }
        p.hint { "This page applies to one outbox." }
        form.filter.panel {
            @for (name, value) in fields.pairs() { (hidden(name, value)) }
            label { "Outbox " input name="outbox" list="outboxes" required; }
            datalist #outboxes { @for outbox in selection.outboxes.iter().take(SUGGESTIONS_MAX) { option value=(outbox.name) {} } }
            button.primary { "Continue" }
        }
    };
    Ok((StatusCode::BAD_REQUEST, Page::new("Choose an outbox", body)))
}
