//! Fetches tokens with the OAuth2 client credentials grant (RFC 6749, 4.4).

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Request;
use http::header::{ACCEPT, AUTHORIZATION};
use serde_json::{Value, json};
use uuid::Uuid;

use super::client::{FetchError, TokenClient, describe_missing_field};
use super::jwt::JwtKey;
use super::options::{Assertion, ClientAuth, Endpoint, OAuth2};
use super::token::AuthData;
use crate::http::percent;

/// The lifetime of a token whose response does not state one. If it expires sooner, a 401 replaces
/// it.
pub(super) const LIFETIME_DEFAULT: Duration = Duration::from_secs(600);
const ASSERTION_TYPE: (&str, &str) =
    ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer");

/// Returns a token and its lifetime.
///
/// RFC 6749 (2.3.1) requires the client ID and secret in a Basic header to be form-encoded.
/// Otherwise a "+" in a secret arrives as a space. But many servers don't decode them, so a
/// rejected request is repeated once without that encoding.
pub(super) async fn fetch(
    client: &TokenClient,
    options: &OAuth2,
) -> Result<(AuthData, Duration), FetchError> {
    let encoded = |part: &str| percent::encoded(part.as_bytes(), b"-._~");
    let fetched = request_token(client, options, encoded).await;
    let ClientAuth::SecretInHeader(secret) = &options.client_auth else { return fetched };
    let encoding_matters =
        [options.client_id.as_str(), secret.expose()].iter().any(|part| encoded(part) != *part);
    match fetched {
        Err(error) if error.is_rejection && encoding_matters => {
            let without_encoding = request_token(client, options, str::to_owned).await;
            // If that fails too, report the first error.
            without_encoding.or(Err(error))
        }
        fetched => fetched,
    }
}

/// Sends one token request. `encode` is applied to the client ID and the secret in a Basic header.
async fn request_token(
    client: &TokenClient,
    options: &OAuth2,
    encode: fn(&str) -> String,
) -> Result<(AuthData, Duration), FetchError> {
    let OAuth2 { endpoint, client_id, client_auth, params } = options;
    let mut request = Request::builder().header(ACCEPT, "application/json");
    let signed;
    let mut form = vec![("grant_type", "client_credentials"), ("client_id", client_id.as_str())];
    match client_auth {
        ClientAuth::SecretInHeader(secret) => {
            let basic =
                STANDARD.encode([client_id.as_str(), secret.expose()].map(encode).join(":"));
            client.hide_in_errors(&basic);
            client.hide_in_errors(secret.expose());
            request = request.header(AUTHORIZATION, format!("Basic {basic}"));
            // Remove `client_id`, because some servers reject a client that identifies itself in
            // two places.
            form.pop();
        }
        ClientAuth::SecretInForm(secret) => {
            client.hide_in_errors(secret.expose());
            form.push(("client_secret", secret.expose()));
        }
        ClientAuth::Assertion(assertion) => {
            let audience = assertion.audience.clone().unwrap_or_else(|| endpoint.uri.to_string());
            let id = Uuid::new_v4().to_string();
            let claims = json!({ "iss": client_id, "sub": client_id, "aud": audience, "jti": id });
            signed = assertion_key(assertion)?.sign(claims, SystemTime::now())?;
            client.hide_in_errors(&signed);
            form.extend([ASSERTION_TYPE, ("client_assertion", signed.as_str())]);
        }
        ClientAuth::IssuedAssertion(issued) => {
            form.extend([ASSERTION_TYPE, ("client_assertion", issued.expose())])
        }
        ClientAuth::Certificate => {}
    }
    // The operator's `params` override our own fields.
    form.retain(|(name, _)| !params.contains_key(*name));
    for (name, value) in params {
        form.push((name.as_str(), value.as_str()));
    }
    let body = client.post(endpoint, request, &form).await?;
    Ok(parse_token_response(endpoint, &body, "access_token")?)
}

pub(super) fn assertion_key(assertion: &Assertion) -> Result<JwtKey, String> {
    JwtKey::parse(assertion.private_key.expose(), assertion.algorithm, assertion.key_id.as_deref())
}

/// Reads the token in `field` of a token response, and its lifetime.
pub(super) fn parse_token_response(
    endpoint: &Endpoint,
    body: &str,
    field: &str,
) -> Result<(AuthData, Duration), String> {
    const BYTE_ORDER_MARK: char = '\u{feff}';
    let Ok(json) = serde_json::from_str::<Value>(body.trim_start_matches(BYTE_ORDER_MARK)) else {
        return Err(format!("the response of {endpoint} is not JSON; check the URL"));
    };
    let Some(token) = json[field].as_str().filter(|token| !token.trim().is_empty()) else {
        return Err(describe_missing_field(endpoint, body, field));
    };
    // Some servers send the number as a string, and some send -1 for a token that does not expire.
    // Such a token gets the default lifetime.
    let seconds =
        json["expires_in"].as_f64().or_else(|| json["expires_in"].as_str()?.trim().parse().ok());
    let lifetime = seconds
        .filter(|seconds| *seconds != -1.0)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)).ok());
    Ok((AuthData::header("Bearer", token)?, lifetime.unwrap_or(LIFETIME_DEFAULT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<u64, String> {
        let endpoint = Endpoint::parse("https://login.test/token?key=hidden").unwrap();
        parse_token_response(&endpoint, body, "access_token")
            .map(|(_, lifetime)| lifetime.as_secs())
    }

    #[test]
    fn a_lifetime_may_be_a_string_or_missing() {
        for (expires_in, seconds) in [
            ("60", 60),
            ("\"3599\"", 3599),
            ("59.5", 59),
            ("null", 600),
            ("0", 0),
            ("-7", 0),
            ("-1", 600),
            ("1e99", 600),
        ] {
            assert_eq!(
                read(&format!(r#"{{"access_token": "t", "expires_in": {expires_in}}}"#)),
                Ok(seconds)
            );
        }
    }

    #[test]
    fn a_response_without_a_usable_token_is_explained_and_not_quoted() {
        for (body, expected) in [
            ("access_token=hidden", "is not JSON"),
            (
                r#"{"token": "hidden"}"#,
                "https://login.test/token has no access_token; check the URL",
            ),
            (r#"{"access_token": "", "error": "bad_scope"}"#, "has no access_token; bad_scope"),
            (r#"{"access_token": "hidden\r\nx: y"}"#, "contains a line break"),
            ("[]", "has no access_token"),
        ] {
            let error = read(body).unwrap_err();

            assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
        }
    }
}
