//! The frame around every page, including error pages: the navigation, the search field and the
//! name of the outbox.
//!
//! A handler returns a [`Page`], which travels in the extensions of an empty response. The
//! middleware [`render_in_frame`] takes it out, and renders the whole HTML document.

use axum::Extension;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{DOCTYPE, Html, html};

use super::context::{Context, filter_fields, relative, url};
use super::filters::trimmed_url;
use super::layout::text;
use super::notice::Notice;
use crate::error::RequestError;
use crate::fleet::OutboxScope;
use crate::form::Input;
use crate::guard::{Access, Session};
use crate::{Capturing, RelayInfo};

const NAVIGATION: [(&str, &str); 7] = [
    ("Overview", "/"),
    ("Failures", "/failures"),
    ("Dead letters", "/messages?state=dead"),
    ("Messages", "/messages"),
    ("Keys", "/keys"),
    ("Endpoints", "/endpoints"),
    ("Audit log", "/changes"),
];

pub type PageResult = Result<Page, ErrorPage>;

/// A page without its frame.
#[derive(Clone)]
pub struct Page {
    title: &'static str,
    body: Html,
    status: StatusCode,
    is_live: bool,
}

impl Page {
    pub fn new(title: &'static str, body: Html) -> Page {
        Page { title, body, status: StatusCode::OK, is_live: false }
    }

    /// Makes the browser refresh the page, with its forms. Don't use it for a page that asks a
    /// question, which would change while the operator decides.
    pub fn live(self) -> Page {
        Page { is_live: true, ..self }
    }

    /// Gives the page the status of its form's input. A page with rejected input isn't refreshed.
    pub fn with_status_of(self, input: &Input) -> Page {
        Page { status: input.status(), is_live: self.is_live && !input.is_rejected(), ..self }
    }

    pub fn of_error(why: &str) -> Page {
        let body = html! {
            h1 { "Request failed" }
            p.panel.pad { (text(why, 2000)) }
            p { a href=(url("/")) { "Back to the overview" } }
        };
        Page::new("Error", body)
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        (self.status, Extension(self)).into_response()
    }
}

/// Shows a [`RequestError`] as a page.
pub struct ErrorPage(RequestError);

impl<E: Into<RequestError>> From<E> for ErrorPage {
    fn from(error: E) -> Self {
        ErrorPage(error.into())
    }
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        (self.0.status(), Page::of_error(&self.0.text())).into_response()
    }
}

/// Runs a handler within the request's [`Context`]. If it returns a [`Page`], this renders the page
/// in the frame. If it redirects, this makes the location relative.
pub async fn render_in_frame(
    State(relay): State<RelayInfo>,
    request: Request,
    next: Next,
) -> Response {
    let Session { access, csrf_token, .. } =
        request.extensions().get::<Session>().cloned().unwrap_or_default();
    // Only a relay with several outboxes sets this.
    let outbox_scope = request.extensions().get::<OutboxScope>().cloned();
    let outbox_name = outbox_scope.as_ref().and_then(|scope| scope.name.as_deref());
    let context = Context::new(request.uri().path(), outbox_name, csrf_token);
    let is_capturing = request.extensions().get::<Capturing>().is_some();
    let respond = async {
        let (notice, mut response) = match Query::<Notice>::try_from_uri(request.uri()) {
            _ if let Some(trimmed) = trimmed_url(request.uri()) => {
                (html! {}, Redirect::to(&trimmed).into_response())
            }
            Ok(Query(notice)) => (notice.render(), next.run(request).await),
            Err(rejection) => (html! {}, ErrorPage::from(rejection).into_response()),
        };
        if let Some(location) = response.headers_mut().get_mut(LOCATION)
            && let Some(relative_location) =
                location.to_str().ok().and_then(|path| url(path).parse().ok())
        {
            *location = relative_location;
        }
        let Some(page) = response.extensions_mut().remove::<Page>() else { return response };
        let notice = html! {
            @if is_capturing {
                p.caveat { b { "Capturing. " } "This relay records what plugins send, and calls only the targets of " code { "--pass" } ". Other relays on this outbox still send." }
            }
            (notice)
        };
        (response.status(), document(&relay, outbox_scope.as_ref(), access, notice, page))
            .into_response()
    };
    context.scope(respond).await
}

fn document(
    relay: &RelayInfo,
    scope: Option<&OutboxScope>,
    access: Access,
    notice: Html,
    page: Page,
) -> Html {
    let outbox = scope.and_then(|scope| scope.name.as_deref());
    let database_and_table = match scope {
        Some(scope) => scope.outbox.as_ref().map(|outbox| (&outbox.database, &outbox.table)),
        None => Some((&relay.database, &relay.table)),
    };
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (page.title) " · " @if let Some(name) = outbox { (name) " · " } @if let Some(name) = &relay.environment { (name) " · " } "outboxd" }
                link rel="icon" href=(relative("/assets/icon.svg"));
                link rel="stylesheet" href=(relative("/assets/style.css"));
                // This is not a module script. Browsers request those with an Origin header, which
                // would look like another site's behind a proxy.
                script src=(relative("/assets/page.js")) defer {}
            }
            body.read-only[access == Access::ReadOnly] {
                a.skip href="#main" { "Skip to content" }
                header {
                    div.top {
                        a.name href=(url("/")) { img src=(relative("/assets/icon.svg")) alt="" width="22" height="22"; "outboxd" }
                        @if let Some(name) = &relay.environment { span.environment { (text(name, 100)) } }
                        @if let Some(name) = outbox { span.tag #outbox { (text(name, 200)) } a.hint href=(url("/?outbox=")) { "All outboxes" } }
                        @if access == Access::ReadOnly { span.tag { "Read-only" } }
                        nav aria-label="Pages" {
                            @for (name, path) in NAVIGATION {
                                a href=(url(path)) aria-current=[(name == page.title).then_some("page")] { (name) }
                            }
                        }
                        form role="search" action=(relative("/messages")) {
                            (filter_fields())
                            input #search type="search" name="text" aria-label="Find a message" aria-keyshortcuts="/"
                                placeholder="Find an ID, key or text";
                        }
                    }
                    p #stale role="alert" {}
                }
                main #main tabindex="-1" data-live[page.is_live] { (notice) (page.body) }
                footer {
                    @if let Some((database, table)) = database_and_table { (text(database, 300)) " · table " (text(table, 200)) " · " }
                    "outboxd " (relay.version)
                }
            }
        }
    }
}
