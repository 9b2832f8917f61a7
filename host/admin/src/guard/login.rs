//! Logs a browser in with a generated token. The link `/login?token=…` stores it in a cookie.

use axum::extract::Query;
use axum::http::header::{SET_COOKIE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Redirect, Response};
use maud::{DOCTYPE, html};
use secrecy::{ExposeSecret as _, SecretString};

use super::token::{cookie_name, secrets_match};
use crate::prefix::root_of;
use crate::query::Fields;

pub const PATH: &str = "/login";

/// Responds to the link, or to the form of [`page`].
pub fn log_in(uri: &Uri, headers: &HeaderMap, token: &SecretString) -> Response {
    let token = token.expose_secret();
    let has_token = Query::<Fields>::try_from_uri(uri).is_ok_and(|fields| {
        fields
            .get("token")
            .is_some_and(|sent| secrets_match(sent.trim().as_bytes(), token.as_bytes()))
    });
    if !has_token {
        return page(PATH);
    }
    // `Lax` lets the link in an alert open a page. Without a path, the cookie stays below the
    // prefix of a proxy.
    let cookie = format!("{}={token}; HttpOnly; SameSite=Lax", cookie_name(headers));
    ([(SET_COOKIE, cookie)], Redirect::to("./")).into_response()
}

/// The page that a browser gets at `path` until it has logged in.
pub fn page(path: &str) -> Response {
    let root = root_of(path);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { "Log in · outboxd" }
                link rel="icon" href={ (root) "assets/icon.svg" };
                link rel="stylesheet" href={ (root) "assets/style.css" };
            }
            body { main { div.panel.pad.question {
                h1 { "Log in to outboxd" }
                p { "Open the link that the relay printed when it started. To print it again, run " code { "outboxd ui" } " on the relay's machine. Each start of the relay makes a new link." }
                p { "Or paste the output of " code { "outboxd ui --token" } " here:" }
                form.actions action={ (root) "login" } {
                    input type="password" name="token" aria-label="Token" autocomplete="off" required;
                    button.primary { "Log in" }
                }
            } } }
        }
    };
    (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], Html(page.into_string()))
        .into_response()
}
