//! What surrounds every page, and the pages that need no session.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Html, html};

use crate::form::nonce_field;
use crate::operations::format::sentence;
use crate::portal::failure::Failure;
use crate::portal::session;
use crate::portal::state::Portal;
use crate::ui::layout::{escape_path_segment, hidden, text};

const TABS: [(&str, &str); 3] =
    [("/endpoints", "Endpoints"), ("/events", "Event types"), ("/signatures", "Signatures")];

/// Renders pages and links for one request.
#[derive(Clone)]
pub struct Site {
    title: String,
    /// The start of the session's paths.
    session: Option<String>,
    path: String,
}

impl Site {
    pub fn new(portal: &Portal, path: &str) -> Site {
        let session = session::path_in(path).map(Into::into);
        Site { title: portal.options.title.clone(), session, path: path.into() }
    }

    pub fn url(&self, page: &str) -> String {
        format!("{}{page}", self.session.as_deref().unwrap_or_default())
    }

    /// Returns the URL of an endpoint's page, followed by `rest`.
    pub fn endpoint_url(&self, id: &str, rest: &str) -> String {
        self.url(&format!("/endpoints/{}{rest}", escape_path_segment(id)))
    }

    /// Renders a form for an endpoint, which returns to the endpoint's page.
    pub fn endpoint_form(&self, id: &str, action: &str, content: Html) -> Html {
        post_form(&self.endpoint_url(id, action), &self.endpoint_url(id, ""), content)
    }

    pub fn page(&self, name: &str, status: StatusCode, content: Html) -> Response {
        let product = format!("{} Webhooks", self.title);
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="robots" content="noindex";
                    title { (name) " · " (product.trim()) }
                    link rel="icon" href="data:,";
                    link rel="stylesheet" href="/assets/portal.css";
                    script src="/assets/portal.js" defer {}
                }
                body {
                    a.skip href="#content" { "Skip to content" }
                    header { div.top {
                        span.name { (self.title) span.to { "Webhooks" } }
                        @if self.session.is_some() {
                            nav aria-label="Sections" {
                                @for (page, label) in TABS {
                                    @let url = self.url(page);
                                    a href=(url) aria-current=[self.path.starts_with(&url).then_some("page")] { (label) }
                                }
                            }
                        }
                    } }
                    main #content tabindex="-1" { (content) }
                }
            }
        };
        (status, page).into_response()
    }
}

/// `back` is the page that follows the form's success.
pub fn post_form(action: &str, back: &str, content: Html) -> Html {
    html! { form method="post" action=(action) { (nonce_field()) (hidden("back", back)) (content) } }
}

/// The page that a link opens. Its script exchanges the token for a session.
pub async fn entrance(State(portal): State<Arc<Portal>>) -> Response {
    let content = html! {
        noscript { p.caveat { "Turn on JavaScript to open this link." } }
        div #entrance .panel.blank hidden {
            h1 { "This link doesn't work" }
            p #reason .hint {}
            (way_back(&portal))
        }
    };
    Site::new(&portal, "/").page("Opening", StatusCode::OK, content)
}

pub fn failure_page(portal: &Portal, path: &str, failure: &Failure) -> Response {
    let has_session = failure.status != StatusCode::UNAUTHORIZED;
    let site = Site::new(portal, if has_session { path } else { "/" });
    let heading = match failure.status {
        StatusCode::UNAUTHORIZED => "Your session has ended",
        StatusCode::NOT_FOUND => "Not found",
        _ => "That didn't work",
    };
    let content = html! {
        div.panel.blank data-expired[failure.has_expired] {
            h1 { (heading) }
            @if has_session { p { (text(&sentence(&failure.text), 1000)) "." } }
            @if site.session.is_some() { a.button href=(site.url("/endpoints")) { "Back to your endpoints" } }
            @else { (way_back(portal)) }
        }
    };
    site.page(heading, failure.status, content)
}

fn way_back(portal: &Portal) -> Html {
    html! {
        p { "Open the webhook settings again from your account." }
        @if let Some(back) = &portal.options.return_url { a #new-link .button.primary href=(back.url) { "Continue" } }
    }
}
