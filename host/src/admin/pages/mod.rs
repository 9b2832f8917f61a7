//! The page for people, rendered on the server. It works without scripts; the only one refreshes the numbers. Templates
//! escape every text. Forms are answered with a redirect, so that a reload of the page does not repeat an action.

mod brokers;
mod forms;
mod keys;
mod layout;
mod messages;
mod overview;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use maud::html;

use super::Admin;
use super::error::Problem;
use layout::page;

pub fn router() -> Router<Admin> {
    let file = |kind: &'static str, text: &'static str| get(move || async move { ([(CONTENT_TYPE, kind)], text) });
    Router::new()
        .route("/", get(overview::show))
        .route("/messages", get(messages::list))
        .route("/messages/{id}", get(messages::show))
        .route("/keys", get(keys::show))
        .route("/do/messages/{action}", post(forms::act))
        .route("/do/topics/{action}", post(forms::act_on_topic))
        .route("/do/keys/{action}", post(forms::act_on_key))
        .route("/assets/style.css", file("text/css; charset=utf-8", include_str!("../assets/style.css")))
        .route("/assets/page.js", file("text/javascript; charset=utf-8", include_str!("../assets/page.js")))
        .route("/assets/icon.svg", file("image/svg+xml", include_str!("../assets/icon.svg")))
}

/// Shows a [`Problem`] as a page.
struct ProblemPage(Problem);

impl<E: Into<Problem>> From<E> for ProblemPage {
    fn from(error: E) -> Self {
        ProblemPage(error.into())
    }
}

impl IntoResponse for ProblemPage {
    fn into_response(self) -> Response {
        let body = html! {
            h1 { "That did not work" }
            p { (self.0.text()) }
            p { a href="/" { "Back to the overview" } }
        };
        (self.0.status(), page("outboxd", None, body)).into_response()
    }
}
