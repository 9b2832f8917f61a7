//! Tokens of Google service accounts, from a key file or from the metadata server.

use std::time::{Duration, SystemTime};

use http::Request;
use serde_json::{Value, json};

use super::client::{FetchError, TokenClient};
use super::jwt::JwtKey;
use super::oauth2::{LIFETIME_DEFAULT, bearer};
use super::options::{Endpoint, Google, GoogleAccount};
use super::token::Proof;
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
            let missing = || format!("google is not the JSON key file of a service account: it has no {name}");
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

pub(super) async fn fetch(client: &TokenClient, google: &Google) -> Result<(Proof, Duration), FetchError> {
    let (key, subject) = match &google.account {
        GoogleAccount::Instance(server) => return from_metadata(client, server, google).await,
        GoogleAccount::Key { file, endpoint, subject } => {
            (AccountKey::parse(file.expose(), endpoint.as_ref())?, subject)
        }
    };
    // Google expects this audience whichever of its endpoints receives the assertion.
    let mut claims = json!({ "iss": key.email, "aud": "https://oauth2.googleapis.com/token" });
    for (name, value) in [("scope", &google.scope), ("target_audience", &google.audience), ("sub", subject)] {
        if let Some(value) = value {
            claims[name] = value.as_str().into();
        }
    }
    let assertion = key.key.sign(claims, SystemTime::now())?;
    client.conceal(&assertion);
    let form = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", assertion.as_str())];
    let body = client.post(&key.endpoint, Request::builder(), &form).await?;
    Ok(bearer(&key.endpoint, &body, if google.audience.is_some() { "id_token" } else { "access_token" })?)
}

async fn from_metadata(
    client: &TokenClient,
    server: &Endpoint,
    google: &Google,
) -> Result<(Proof, Duration), FetchError> {
    let encoded = |text: &str| percent::encoded(text.as_bytes(), b"-._~");
    let resource = match (&google.audience, &google.scope) {
        (Some(audience), _) => format!("identity?format=full&audience={}", encoded(audience)),
        (None, Some(scope)) => format!("token?scopes={}", encoded(&scope.replace(' ', ","))),
        (None, None) => "token".into(),
    };
    let endpoint = server.join(&format!("/computeMetadata/v1/instance/service-accounts/default/{resource}"))?;
    let body = client.send(&endpoint, Request::builder().header("metadata-flavor", "Google"), String::new()).await?;
    match google.audience {
        Some(_) if body.trim().is_empty() => Err(format!("the response of {endpoint} is empty").into()),
        Some(_) => Ok((Proof::header("Bearer", &body)?, LIFETIME_DEFAULT)),
        None => Ok(bearer(&endpoint, &body, "access_token")?),
    }
}
