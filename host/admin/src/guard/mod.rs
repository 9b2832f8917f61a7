//! Decides whether a request to the admin UI or the API is served: [`site`] checks where a browser
//! sent it from, and [`token`] checks its credentials.

mod login;
mod refusal;
mod site;
mod token;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use secrecy::SecretString;
use tokio::time::timeout;

use self::refusal::Refusal;
use self::site::Site;
use self::token::Credentials;
pub use self::token::{Access, CSRF_FIELD};
use crate::GeneratedToken;
use crate::operations::actor::{Person, Via};
use crate::server::Peer;
use crate::token_rate_limit::TokenRateLimit;

/// Largest request body in bytes.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Longest time in which a request body must arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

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
    let generated_token = request.extensions().get::<GeneratedToken>().and(guard.token.load_full());
    let mut response = match generated_token {
        Some(token) if path == login::PATH => {
            login::log_in(request.uri(), request.headers(), &token)
        }
        // The login page needs them, and they are the same everywhere.
        Some(_) if matches!(path, "/assets/style.css" | "/assets/icon.svg") => {
            next.run(request).await
        }
        _ => match guard.admit(request, via).await {
            Ok(request) => next.run(request).await,
            Err(refusal) => refusal.response(via),
        },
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
            // It is too long to guess, and a rate limit would let any local account lock out the
            // operator.
            Some(admin_token) if head.extensions.get::<GeneratedToken>().is_some() => self
                .session(admin_token, &credentials)
                .ok_or_else(|| Refusal::NotLoggedIn { path: head.uri.path().into() })?,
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
    /// sent too many wrong tokens is refused without that check.
    fn authenticate(
        &self,
        admin_token: &SecretString,
        credentials: &Credentials,
        headers: &HeaderMap,
        peer: IpAddr,
    ) -> Result<Session, Refusal> {
        if !headers.contains_key(AUTHORIZATION) {
            return Err(Refusal::Unauthorized);
        }
        if !self.rate_limit.allows(peer) {
            return Err(Refusal::TooManyWrongTokens);
        }
        self.session(admin_token, credentials).ok_or_else(|| {
            self.rate_limit.record_wrong_token(peer, headers[AUTHORIZATION].as_bytes());
            Refusal::Unauthorized
        })
    }

    /// Returns `None` if the credentials match neither token.
    fn session(&self, admin_token: &SecretString, credentials: &Credentials) -> Option<Session> {
        let access = credentials.access(admin_token, self.read_only_token.load().as_deref())?;
        let csrf_token = match access {
            Access::Full => credentials.csrf_token(),
            Access::ReadOnly => None,
        };
        Some(Session { access, csrf_token })
    }
}
