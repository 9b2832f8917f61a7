//! The reasons why the guard rejects a request, and their responses.

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde_json::json;

use crate::operations::actor::Via;
use crate::token_rate_limit::WINDOW;

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The Host is not a loopback name: another site may have pointed its name here (DNS
    /// rebinding).
    ForeignHost,
    /// The browser says that another site sent the request.
    CrossSite,
    /// The Origin differs from the Host, and nothing shows that a proxy is the reason.
    ForeignOrigin,
    Unauthorized,
    /// An open page refreshes itself with a token that no longer works, as after a restart. The
    /// browser must not open its login dialog for that.
    OutdatedPage,
    /// The read-only token was used for a change.
    ReadOnly,
    TooManyWrongTokens,
    TooLarge,
    TooSlow,
}

impl Refusal {
    pub fn response(self, via: Via) -> Response {
        let (status, text) = self.status_and_text();
        let line = format!("{text}\n");
        match self {
            Refusal::Unauthorized => {
                // Chromium shows no login dialog if both challenges share one header.
                let challenges = ["Basic realm=\"outboxd\"", "Bearer"]
                    .map(|challenge| (WWW_AUTHENTICATE, challenge));
                (status, AppendHeaders(challenges), line).into_response()
            }
            Refusal::TooManyWrongTokens => {
                (status, [(RETRY_AFTER, WINDOW.as_secs())], line).into_response()
            }
            Refusal::ReadOnly if matches!(via, Via::Api) => {
                (status, Json(json!({ "error": text }))).into_response()
            }
            _ => (status, line).into_response(),
        }
    }

    fn status_and_text(&self) -> (StatusCode, &'static str) {
        match self {
            Refusal::ForeignHost => (
                StatusCode::FORBIDDEN,
                "the Host of this request is not served here; use a loopback name such as localhost, or set admin_token",
            ),
            Refusal::CrossSite => (StatusCode::FORBIDDEN, "requests of other sites are not served"),
            Refusal::ForeignOrigin => (
                StatusCode::FORBIDDEN,
                "requests of other sites are not served, and this request's Origin differs from its Host header; behind a \
                 proxy, use HTTPS, or set admin_token and log in with it, then reload the page",
            ),
            Refusal::Unauthorized | Refusal::OutdatedPage => (
                StatusCode::UNAUTHORIZED,
                "the admin token is required, as a Bearer token or as the password with any user name; unless you have set \
                 admin_token, each start makes a new one, which \"outboxd ui --token\" prints if you run it as the relay's \
                 account, with the relay's OUTBOXD_CACHE if it has one",
            ),
            Refusal::ReadOnly => {
                (StatusCode::FORBIDDEN, "this token is read-only; changes require the admin_token")
            }
            Refusal::TooManyWrongTokens => (
                StatusCode::TOO_MANY_REQUESTS,
                "too many wrong tokens from this address; try again in a minute",
            ),
            Refusal::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "the request is too large"),
            Refusal::TooSlow => (StatusCode::REQUEST_TIMEOUT, "the request came too slowly"),
        }
    }
}
