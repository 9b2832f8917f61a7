//! The admin UI, rendered on the server with `maud` templates, which escape all text.
//!
//! It works without JavaScript. The one script refreshes the pages that are marked as live, and
//! adds a few shortcuts. Templates get their URLs and forms from `context`. Every route below
//! `/do/` takes effect once, as [`crate::form`] describes.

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
mod endpoint_config;
mod endpoint_edit;
mod endpoint_forms;
mod endpoint_secret;
mod endpoints;
mod failures;
mod filters;
pub mod fleet;
mod forms;
mod frame;
mod keys;
pub mod layout;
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
mod shown;
mod skip;
mod status;
mod waits;

use axum::Router;
use axum::extract::Request;
use axum::extract::State;
use axum::handler::Handler;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{MethodRouter, get, post};

use self::endpoint_forms::EndpointAction;
use self::frame::ErrorPage;
use super::{Admin, RelayInfo};
use crate::actions::{KeyAction, TopicAction};
use crate::form;
use crate::operations::act::Action;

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
        .route("/endpoints", get(endpoints::show))
        .route("/endpoints/{id}", get(endpoint::show))
        .route("/endpoints/{id}/secret", get(endpoint_secret::show))
        // A POST to these pages changes nothing.
        .route("/try", get(dry_run::show).post(dry_run::run))
        .route("/confirm/{action}", get(confirm::show).post(confirm::ask))
        .route("/confirm/replay", get(replay::show).post(confirm::ask))
        .route("/confirm/skip", get(skip::show).post(skip::ask))
        .route("/confirm/repair", get(repair::show))
        .route("/confirm/endpoints/update", get(endpoint_edit::show))
        .route("/confirm/endpoints/configure", get(endpoint_config::show))
        .route("/confirm/endpoints/rotate", get(endpoint_secret::confirm_rotation))
        .route("/confirm/endpoints/delete", get(endpoint_forms::confirm_deletion))
        .route("/do/messages/redrive", action(forms::act_on_messages, Action::Redrive))
        .route("/do/messages/stop-redrive", action(forms::act_on_messages, Action::StopRedrive))
        .route("/do/messages/retry-now", action(forms::act_on_messages, Action::RetryNow))
        .route("/do/messages/discard", action(forms::act_on_messages, Action::Discard))
        .route("/do/replay", action(replay::run, ()))
        .route("/do/repair", action(repair::run, ()))
        .route("/do/topics/pause", action(forms::act_on_topic, TopicAction::Pause))
        .route("/do/topics/resume", action(forms::act_on_topic, TopicAction::Resume))
        .route("/do/plugins/pause", action(forms::act_on_plugin, TopicAction::Pause))
        .route("/do/plugins/resume", action(forms::act_on_plugin, TopicAction::Resume))
        .route("/do/keys/skip", action(forms::act_on_keys, KeyAction::Skip))
        .route("/do/keys/resume-key", action(forms::act_on_keys, KeyAction::ResumeKey))
        .route("/do/endpoints/add", action(endpoint_edit::add, ()))
        .route("/do/endpoints/update", action(endpoint_edit::update, ()))
        .route("/do/endpoints/configure", action(endpoint_config::configure, ()))
        .route("/do/endpoints/rotate", action(endpoint_secret::rotate, ()))
        .route("/do/endpoints/disable", action(endpoint_forms::act, EndpointAction::Disable))
        .route("/do/endpoints/enable", action(endpoint_forms::act, EndpointAction::Enable))
        .route("/do/endpoints/resend", action(endpoint_forms::act, EndpointAction::Resend))
        .route("/do/endpoints/resend-one", action(endpoint_forms::act, EndpointAction::ResendOne))
        .route("/do/endpoints/delete", action(endpoint_forms::act, EndpointAction::Delete))
        .route("/do/endpoints/test", action(endpoint_forms::act, EndpointAction::Test))
        .route_layer(from_fn_with_state(relay, frame::render_in_frame))
        .route_layer(from_fn(form::run_to_end))
        .merge(assets())
}

/// Makes the route of a form. Its handler runs once for each submission, and gets `which` as an
/// extension.
fn action<T: 'static>(
    handler: impl Handler<T, Admin>,
    which: impl Clone + Send + Sync + 'static,
) -> MethodRouter<Admin> {
    post(move |State(admin): State<Admin>, mut request: Request| async move {
        request.extensions_mut().insert(which);
        let run = |request| handler.call(request, admin.clone());
        form::once(&*admin.store, form::LIFETIME_MAX, request, run).await.map_err(ErrorPage::from)
    })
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
