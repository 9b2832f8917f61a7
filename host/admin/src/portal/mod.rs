//! The customer portal: pages and a JSON API in which a tenant manages its own endpoints.
//!
//! It is open to the internet, so it shares no listener, route or handler with the admin UI. A
//! request passes `guard`, which verifies the token that the application has signed. Its handler
//! then gets a `Tenant`, and has no other way to the store.

mod api;
mod choices;
mod failure;
mod guard;
mod hs256;
mod limits;
mod offer;
mod options;
mod pages;
mod session;
mod state;
mod tenant;
mod token;
mod views;

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{get, post};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::failure::Failure;
pub use self::offer::Offer;
pub use self::options::{Keys, PortalOptions, ReturnUrl, parse_url};
pub use self::state::Portal;
pub use self::token::{Claims, LINK_LIFETIME_MAX, Scope};
use crate::server::serve_within;

/// Serves the portal until `end` is cancelled.
pub async fn serve(listener: TcpListener, portal: Arc<Portal>, end: CancellationToken) {
    let router = Arc::new(ArcSwap::from_pointee(router(portal)));
    serve_within(limits::SERVER, listener, router, end).await;
}

pub fn router(portal: Arc<Portal>) -> Router {
    let pages = pages::router().route_layer(from_fn_with_state(portal.clone(), guard::by_cookie));
    let api = api::router().route_layer(from_fn_with_state(portal.clone(), guard::by_bearer));
    Router::new()
        .route("/", get(pages::frame::entrance))
        .route("/session", post(session::open))
        .route("/healthz", get(async || "ok\n"))
        .route("/api/openapi.json", get(api::document))
        .with_state(portal.clone())
        .merge(pages::assets())
        .merge(pages)
        .merge(api)
        .fallback(async || Failure::new(StatusCode::NOT_FOUND, "there is no such page"))
        .layer(from_fn_with_state(portal, finish))
}

/// Renders a page's failure, and adds the headers that tell browsers what is allowed.
async fn finish(State(portal): State<Arc<Portal>>, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    let is_api = path.starts_with("/api/");
    let is_preflight = is_api && request.method() == "OPTIONS";
    let mut response = if is_preflight { Response::default() } else { next.run(request).await };
    let failure = response.extensions_mut().remove::<Failure>();
    if let Some(failure) = failure.filter(|_| !is_api && path != "/session") {
        response = pages::frame::failure_page(&portal, &path, &failure);
    }

    let application = portal.options.return_url.as_ref().map(|url| url.origin.as_str());
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors {}",
        application.unwrap_or("'none'")
    );
    let mut headers = vec![
        ("content-security-policy", policy.as_str()),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cache-control", "no-store"),
    ];
    // The application's own pages may call the API, which takes no cookies.
    if let Some(origin) = application.filter(|_| is_api) {
        headers.push(("access-control-allow-origin", origin));
        headers.push(("access-control-allow-headers", "authorization, content-type"));
        headers.push(("access-control-expose-headers", "retry-after"));
    }
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        headers.push(("retry-after", "60"));
    }
    for (name, value) in headers {
        let value = HeaderValue::from_str(value).expect("an origin is valid in a header");
        response.headers_mut().insert(HeaderName::from_static(name), value);
    }
    response
}
