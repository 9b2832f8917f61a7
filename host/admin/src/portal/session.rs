//! A browser's session, which is the link's token in a cookie. A relay stores nothing about it.
//!
//! A session's pages and its cookie have a path with the token's digest. So two links in two tabs
//! don't mix, and a cookie that a neighboring subdomain has planted is ignored.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use outboxd_base::times::now_ms;
use sha2::{Digest as _, Sha256};

use super::failure::Failure;
use super::state::Portal;
use super::token::TokenError;
use crate::form::cookies;

const COOKIE: &str = "portal";

/// Exchanges a link's token for a cookie. The script sends it in a header, which no form can, and
/// which proxies don't log.
pub async fn open(
    State(portal): State<Arc<Portal>>,
    headers: HeaderMap,
) -> Result<Response, Failure> {
    let claims = bearer_token(&headers).and_then(|token| Ok((token, portal.verify(token)?)));
    let (token, claims) = match claims {
        // The script then opens a page without a session, which returns to the application.
        Err(TokenError::Expired) => return Ok(page_to_open("/s/expired").into_response()),
        claims => claims?,
    };
    let path = path_of(token);
    let seconds = claims.seconds_left(now_ms()).ceil();
    let secure = if portal.options.url.starts_with("https:") { "; Secure" } else { "" };
    let cookie = format!(
        "{COOKIE}={token}; Path={path}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
    );
    Ok(([(SET_COOKIE, cookie)], page_to_open(&path)).into_response())
}

fn page_to_open(session: &str) -> Json<serde_json::Value> {
    Json(serde_json::json!({ "location": format!("{session}/endpoints") }))
}

pub fn bearer_token(headers: &HeaderMap) -> Result<&str, TokenError> {
    match headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
        _ => Err(TokenError::Expired),
    }
}

/// Returns the token of the session that a page belongs to.
pub fn cookie_token<'a>(headers: &'a HeaderMap, page: &str) -> Result<&'a str, TokenError> {
    let belongs = |token: &&str| Some(path_of(token).as_str()) == path_in(page);
    cookies(headers, COOKIE).find(belongs).ok_or(TokenError::Expired)
}

/// Returns the start of a page's path that names its session.
pub fn path_in(page: &str) -> Option<&str> {
    let (digest, _) = page.strip_prefix("/s/")?.split_once('/')?;
    Some(&page[.."/s/".len() + digest.len()])
}

fn path_of(token: &str) -> String {
    format!("/s/{}", BASE64_URL_SAFE_NO_PAD.encode(&Sha256::digest(token)[..15]))
}
