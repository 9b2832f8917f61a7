//! The admin UI, rendered on the server with `maud` templates, which escape all text.
//!
//! It works without JavaScript. The one script refreshes the elements that are marked `data-live`,
//! and adds a few shortcuts. Templates get their URLs and hidden fields from `context`. Forms
//! respond with a redirect, so that reloading the page does not repeat an action.

mod attempts;
mod audit_log;
mod brokers;
mod chart;
mod confirm;
mod context;
mod deliveries;
mod dry_run;
mod email;
mod endpoint;
mod endpoint_forms;
mod endpoints;
mod failures;
pub mod fleet;
mod forms;
mod frame;
mod keys;
mod layout;
mod message;
mod messages;
mod notice;
mod orphans;
mod overview;
mod plugin;
mod plugin_table;
mod plugins;
mod recipients;
mod related;
mod repair;
mod replay;
mod schedules;
mod status;
mod waits;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};

use super::{Admin, RelayInfo};

pub fn router(relay: RelayInfo) -> Router<Admin> {
    Router::new()
        .route("/", get(overview::show))
        .route("/failures", get(failures::show))
        .route("/messages", get(messages::show))
        .route("/messages/{id}", get(message::show))
        .route("/messages/{id}/emails/{attempt}/{exchange}", get(email::html_body))
        .route("/plugins/{name}", get(plugin::show))
        .route("/keys", get(keys::show))
        .route("/changes", get(audit_log::show))
        .route("/try", get(dry_run::show).post(dry_run::run))
        .route("/confirm/{action}", get(confirm::show))
        .route("/do/messages/{action}", post(forms::act_on_messages))
        .route("/confirm/replay", get(replay::show))
        .route("/do/replay", post(replay::run))
        .route("/confirm/repair", get(repair::show))
        .route("/do/repair", post(repair::run))
        .route("/endpoints", get(endpoints::show))
        .route("/endpoints/{id}", get(endpoint::show))
        .route("/do/endpoints/add", post(endpoint_forms::add))
        .route("/do/endpoints/{action}", post(endpoint_forms::act))
        .route("/do/topics/{action}", post(forms::act_on_topic))
        .route("/do/plugins/{action}", post(forms::act_on_plugin))
        .route("/do/keys/{action}", post(forms::act_on_key))
        .route_layer(from_fn_with_state(relay, frame::render_in_frame))
        .merge(assets())
}

fn assets<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route(
            "/assets/style.css",
            file("text/css; charset=utf-8", include_str!("assets/style.css")),
        )
        .route(
            "/assets/page.js",
            file("text/javascript; charset=utf-8", include_str!("assets/page.js")),
        )
        .route("/assets/icon.svg", file("image/svg+xml", include_str!("assets/icon.svg")))
}
