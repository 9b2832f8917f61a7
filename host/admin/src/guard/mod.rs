//! Decides whether a request to the admin UI or the API is served: [`site`] checks where a browser
//! sent it from, and [`token`] checks its credentials.

mod refusal;
mod site;
mod token;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use secrecy::SecretString;
use tokio::time::timeout;

use self::refusal::Refusal;
use self::site::Site;
use self::token::Credentials;
pub use self::token::{Access, CSRF_FIELD};
use crate::operations::actor::{Person, Via};
use crate::server::Peer;
use crate::token_rate_limit::TokenRateLimit;

/// Largest request body in bytes.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Longest time in which a request body must arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The path of the link that `outboxd ui` prints.
const LOGIN_PATH: &str = "/login";

/// Headers that allow only the UI's own files, no inline script or style, and no framing. The
/// referrer policy `same-origin` lets browsers send Origin with forms.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         frame-src 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The state of the [`check_request`] middleware.
#[derive(Clone)]
pub struct Guard {
    pub token: Arc<ArcSwapOption<SecretString>>,
    pub read_only_token: Arc<ArcSwapOption<SecretString>>,
    pub rate_limit: Arc<TokenRateLimit>,
}

/// What the guard knows about a request that it admitted. It is an extension of the request.
#[derive(Clone, Default)]
pub struct Session {
    pub access: Access,
    /// The CSRF token for forms, if the operator has logged in with a browser.
    pub csrf_token: Option<String>,
}

/// The middleware that rejects a request or passes it on, and adds the security headers to the
/// response.
pub async fn check_request(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let via = if path.starts_with("/api/") { Via::Api } else { Via::Page };
    let mut response = match guard.admit(request, via).await {
        Ok(request) if request.uri().path() == LOGIN_PATH => leave_link(request.headers()),
        Ok(request) => next.run(request).await,
        Err(refusal) => refusal.response(via),
    };
    // The preview of an email brings a policy of its own.
    for (name, value) in SECURITY_HEADERS {
        response
            .headers_mut()
            .entry(HeaderName::from_static(name))
            .or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Redirects to the overview. The browser keeps the link's credentials for this port. A relative
/// URL would also keep them in the address bar, and in every link that the operator copies.
fn leave_link(headers: &HeaderMap) -> Response {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    Redirect::to(&format!("//{host}/")).into_response()
}

impl Guard {
    /// Checks a request, and adds the operator and the [`Session`] to its extensions. It also reads
    /// the whole body, so that no handler waits for a slow client.
    async fn admit(&self, request: Request, via: Via) -> Result<Request, Refusal> {
        let peer = request
            .extensions()
            .get()
            .map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |Peer(peer)| *peer);
        let (mut head, body) = request.into_parts();
        let admin_token = self.token.load_full();
        let credentials = Credentials::from_headers(&head.headers);
        let requires_token = admin_token.is_some();
        let site = site::check(&head.method, &head.headers, requires_token)?;
        let session = match &admin_token {
            Some(admin_token) => {
                self.authenticate(admin_token, &credentials, &head.headers, peer)?
            }
            // With `admin_token = "none"`, every request has full access.
            None => Session::default(),
        };
        if session.access == Access::ReadOnly && !matches!(head.method, Method::GET | Method::HEAD)
        {
            return Err(Refusal::ReadOnly);
        }
        let body = match timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await {
            Ok(Ok(body)) => body,
            Ok(Err(_)) => return Err(Refusal::TooLarge),
            Err(_elapsed) => return Err(Refusal::TooSlow),
        };
        let (sent_csrf_token, body) = token::split_csrf_token(body);
        let has_valid_csrf_token = match (&sent_csrf_token, &session.csrf_token) {
            (Some(sent), Some(expected)) => token::secrets_match(sent, expected.as_bytes()),
            _ => false,
        };
        // If the headers don't show that the request comes from the admin UI, the CSRF token must.
        if site == Site::Unknown && !has_valid_csrf_token {
            return Err(Refusal::ForeignOrigin);
        }
        head.extensions
            .insert(Person { who: credentials.audit_name(peer, admin_token.is_some()), via });
        head.extensions.insert(session);
        Ok(Request::from_parts(head, Body::from(body)))
    }

    /// Checks the request's token against the admin token and the read-only one. A peer that has
    /// sent too many wrong tokens is refused, unless its token is too long to have been guessed.
    /// Otherwise any local account could lock out the operator.
    fn authenticate(
        &self,
        admin_token: &SecretString,
        credentials: &Credentials,
        headers: &HeaderMap,
        peer: IpAddr,
    ) -> Result<Session, Refusal> {
        let Some(authorization) = headers.get(AUTHORIZATION) else {
            return Err(Refusal::Unauthorized);
        };
        let access = credentials.access(admin_token, self.read_only_token.load().as_deref());
        let is_locked_out = !self.rate_limit.allows(peer);
        match access {
            Some(access) if !is_locked_out || credentials.is_unguessable() => {
                let csrf_token = credentials.csrf_token().filter(|_| access == Access::Full);
                Ok(Session { access, csrf_token })
            }
            _ if is_locked_out => Err(Refusal::TooManyWrongTokens),
            _ => {
                self.rate_limit.record_wrong_token(peer, authorization.as_bytes());
                let is_script = headers.get("sec-fetch-mode").is_some_and(|mode| mode == "cors");
                Err(if is_script { Refusal::OutdatedPage } else { Refusal::Unauthorized })
            }
        }
    }
}
