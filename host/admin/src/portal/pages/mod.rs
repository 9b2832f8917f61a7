//! The portal's pages. They are read by customers, so their text has none of outboxd's own terms.
//!
//! A form is posted to the path of its page, and takes effect once, as [`crate::form`] describes.

mod actions;
mod delivery;
mod edit;
mod endpoint;
mod endpoints;
mod filter_rows;
pub mod frame;
mod parts;
mod reference;
mod secret;

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use axum::routing::{MethodRouter, get, post};

use super::tenant::{Tenant, refuse_named};

pub fn router() -> Router {
    let routes = [
        ("/endpoints", get(endpoints::show)),
        ("/endpoints/new", form(edit::add).get(edit::show_new)),
        ("/endpoints/{id}", get(endpoint::show)),
        ("/endpoints/{id}/edit", form(edit::update).get(edit::show)),
        ("/endpoints/{id}/secret", get(secret::show)),
        ("/endpoints/{id}/rotate", form(secret::rotate).get(secret::confirm_rotation)),
        ("/endpoints/{id}/test", form(actions::test)),
        ("/endpoints/{id}/enable", form(actions::enable)),
        ("/endpoints/{id}/disable", form(actions::disable)),
        ("/endpoints/{id}/delete", form(actions::delete).get(actions::confirm_deletion)),
        ("/endpoints/{id}/resend", form(actions::resend_since).get(actions::ask_since)),
        ("/endpoints/{id}/deliveries/{delivery}", get(delivery::show)),
        ("/endpoints/{id}/deliveries/{delivery}/resend", form(delivery::resend)),
        ("/events", get(reference::event_types)),
        ("/signatures", get(reference::signatures)),
    ];
    routes.into_iter().fold(Router::new(), |router, (path, route)| {
        router.route(&format!("/s/{{session}}{path}"), route)
    })
}

fn form<T: 'static>(handler: impl Handler<T, ()>) -> MethodRouter {
    post(move |tenant: Tenant, request: Request| async move {
        let run = |request: Request| async move {
            match request.extensions().get().map_or(Ok(()), refuse_named) {
                Ok(()) => handler.call(request, ()).await,
                Err(failure) => failure.into_response(),
            }
        };
        tenant.once(request, run).await
    })
}

pub fn assets() -> Router {
    // The admin UI's colors, panels and forms, followed by what differs.
    const STYLE: &str =
        concat!(include_str!("../../ui/assets/style.css"), include_str!("../assets/portal.css"));
    const SCRIPT: &str = include_str!("../assets/portal.js");
    let file = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/assets/portal.css", file("text/css; charset=utf-8", STYLE))
        .route("/assets/portal.js", file("text/javascript; charset=utf-8", SCRIPT))
}
