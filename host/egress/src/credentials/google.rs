//! Fetches the tokens of a Google service account.
//!
//! With a key file, the relay signs a JWT and exchanges it for a token. On a Google instance, it
//! asks the metadata server instead. The token is an ID token if an audience is configured, and
//! otherwise an access token.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Request;
use serde_json::{Value, json};

use super::client::{FetchError, TokenClient};
use super::jwt::JwtKey;
use super::oauth2::{LIFETIME_DEFAULT, parse_token_response};
use super::options::{Endpoint, Google, GoogleAccount};
use super::token::AuthData;
use crate::http::percent;

/// The contents of a service account's key file.
pub(super) struct AccountKey {
    email: String,
    key: JwtKey,
    pub(super) endpoint: Endpoint,
}

impl AccountKey {
    pub(super) fn parse(file: &str, endpoint: Option<&Endpoint>) -> Result<AccountKey, String> {
        let json: Value = serde_json::from_str(file).unwrap_or_default();
        let field = |name: &str| {
            let missing = || {
                format!("google is not the JSON key file of a service account: it has no {name}")
            };
            json[name].as_str().ok_or_else(missing)
        };
        Ok(AccountKey {
            email: field("client_email")?.into(),
            key: JwtKey::parse(field("private_key")?, None, json["private_key_id"].as_str())?,
            endpoint: match endpoint {
                Some(endpoint) => endpoint.clone(),
                None => Endpoint::parse(field("token_uri")?)?,
            },
        })
    }
}

pub(super) async fn fetch(
    client: &TokenClient,
    google: &Google,
) -> Result<(AuthData, Duration), FetchError> {
    let (key, subject) = match &google.account {
        GoogleAccount::Instance(server) => return from_metadata(client, server, google).await,
        GoogleAccount::Key { file, endpoint, subject } => {
            (AccountKey::parse(file.expose(), endpoint.as_ref())?, subject)
        }
    };
    // Google expects this audience whichever of its endpoints receives the assertion.
    let mut claims = json!({ "iss": key.email, "aud": "https://oauth2.googleapis.com/token" });
    for (name, value) in
        [("scope", &google.scope), ("target_audience", &google.audience), ("sub", subject)]
    {
        if let Some(value) = value {
            claims[name] = value.as_str().into();
        }
    }
    let assertion = key.key.sign(claims, SystemTime::now())?;
    client.hide_in_errors(&assertion);
    let form = [
        ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"),
        ("assertion", assertion.as_str()),
    ];
    let body = client.post(&key.endpoint, Request::builder(), &form).await?;
    let token_field = if google.audience.is_some() { "id_token" } else { "access_token" };
    Ok(parse_token_response(&key.endpoint, &body, token_field)?)
}

async fn from_metadata(
    client: &TokenClient,
    server: &Endpoint,
    google: &Google,
) -> Result<(AuthData, Duration), FetchError> {
    let encoded = |text: &str| percent::encoded(text.as_bytes(), b"-._~");
    let resource = match (&google.audience, &google.scope) {
        (Some(audience), _) => format!("identity?format=full&audience={}", encoded(audience)),
        (None, Some(scope)) => format!("token?scopes={}", encoded(&scope.replace(' ', ","))),
        (None, None) => "token".into(),
    };
    let endpoint = server
        .join(&format!("/computeMetadata/v1/instance/service-accounts/default/{resource}"))?;
    let body = client
        .send(&endpoint, Request::builder().header("metadata-flavor", "Google"), String::new())
        .await?;
    let is_id_token = google.audience.is_some();
    if !is_id_token {
        return Ok(parse_token_response(&endpoint, &body, "access_token")?);
    }
    // An ID token is the whole body, without JSON around it.
    if body.trim().is_empty() {
        return Err(format!("the response of {endpoint} is empty").into());
    }
    Ok((
        AuthData::header("Bearer", &body)?,
        lifetime_of(&body, SystemTime::now()).unwrap_or(LIFETIME_DEFAULT),
    ))
}

/// Reads from an ID token's `exp` claim how long it stays valid. The metadata server may return a
/// cached token that is already old.
fn lifetime_of(token: &str, now: SystemTime) -> Option<Duration> {
    let encoded_claims = token.split('.').nth(1)?;
    let claims: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(encoded_claims).ok()?).ok()?;
    let expires = Duration::from_secs(claims["exp"].as_u64()?);
    Some(expires.saturating_sub(now.duration_since(SystemTime::UNIX_EPOCH).ok()?))
}

/// Wraps an access token in the three parts that Google's Managed Service for Apache Kafka expects.
pub(crate) fn kafka_token(
    token: &str,
    account: &str,
    now: SystemTime,
    valid_for: Duration,
) -> String {
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let header = json!({ "typ": "JWT", "alg": "GOOG_OAUTH2_TOKEN" });
    let claims = json!({ "iat": now, "exp": now + valid_for.as_secs(), "iss": "Google", "scope": "kafka", "sub": account });
    [&header.to_string(), &claims.to_string(), token]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_for_kafka_has_three_parts_and_a_cached_token_is_valid_until_its_expiry() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);

        let token =
            kafka_token("ya29.a", "relay@shop.example", at(1000), Duration::from_secs(3600));

        let parts = Vec::from_iter(
            token
                .split('.')
                .map(|part| String::from_utf8(URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap()),
        );
        assert!(
            parts[0].contains("GOOG_OAUTH2_TOKEN")
                && parts[1].contains("relay@shop.example")
                && parts[2] == "ya29.a"
        );
        assert_eq!(lifetime_of(&token, at(4500)), Some(Duration::from_secs(100)));
        assert_eq!(
            (lifetime_of(&token, at(9000)), lifetime_of("opaque", at(0))),
            (Some(Duration::ZERO), None)
        );
    }
}
