//! The token in a link: a JWT that the application signs with HS256.

use std::time::Duration;

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use outboxd_core::endpoint_rules::check_tenant;
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::hs256;
use super::options::PortalOptions;

/// A token can't be revoked, so it must expire within this time.
pub const LINK_LIFETIME_MAX: Duration = Duration::from_secs(3600);

/// How far the application's clock may be ahead of the relay's.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);

/// A token must fit into a cookie.
const TOKEN_BYTES_MAX: usize = 3 << 10;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Claims {
    /// The tenant.
    pub sub: String,
    /// Seconds since the epoch.
    pub exp: f64,
    #[serde(default)]
    pub scope: Scope,
    /// The name for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbox: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    #[default]
    Read,
    Write,
}

#[derive(Debug)]
pub enum TokenError {
    /// The token has expired, or there is none. A new link helps.
    Expired,
    /// The application has made a mistake, which the text describes.
    Invalid(String),
}

impl Claims {
    /// Signs the claims with the first key.
    pub fn sign(&self, options: &PortalOptions) -> Result<String, String> {
        hs256::install();
        let keys = options.keys.get();
        let key = keys.first().ok_or("a variable or a file of portal.keys is missing here")?;
        let mut claims = serde_json::json!(self);
        claims["aud"] = options.url.as_str().into();
        claims["exp"] = (self.exp as u64).into();
        EncodingKey::from_secret(key.expose_secret().as_bytes())
            .and_then(|key| jsonwebtoken::encode(&Header::new(Algorithm::HS256), &claims, &key))
            .map_err(|error| format!("cannot sign the link: {error}"))
    }

    pub(super) fn verify(
        token: &str,
        options: &PortalOptions,
        now_ms: i64,
    ) -> Result<Claims, TokenError> {
        let invalid = |why: &str| Err(TokenError::Invalid(why.into()));
        if token.len() > TOKEN_BYTES_MAX {
            return invalid("it is larger than 3 KiB");
        }
        let claims = decode(token, options).map_err(|error| describe(&error, &options.url))?;
        // The library has checked the types of the required claims.
        let claims: Claims = serde_path_to_error::deserialize(claims).map_err(|error| {
            TokenError::Invalid(format!("its \"{}\" is invalid: {}", error.path(), error.inner()))
        })?;
        let seconds_left = claims.seconds_left(now_ms);
        if check_tenant(&claims.sub).is_err() {
            invalid("its \"sub\" must have 1 to 255 bytes and no control characters")
        } else if seconds_left > (LINK_LIFETIME_MAX + CLOCK_SKEW_MAX).as_secs_f64() {
            invalid("its \"exp\" is more than an hour ahead")
        } else if seconds_left <= 0.0 {
            Err(TokenError::Expired)
        } else {
            Ok(claims)
        }
    }

    pub(super) fn seconds_left(&self, now_ms: i64) -> f64 {
        self.exp - now_ms as f64 / 1000.0
    }
}

/// Checks the algorithm, the signature and the audience.
fn decode(token: &str, options: &PortalOptions) -> Result<Value, Error> {
    hs256::install();
    let mut validation = Validation::new(Algorithm::HS256);
    validation.set_audience(&[options.url.clone(), format!("{}/", options.url)]);
    validation.set_required_spec_claims(&["sub", "aud", "exp"]);
    // The leeway is only for `nbf`. The caller checks `exp`, without any.
    validation.leeway = CLOCK_SKEW_MAX.as_secs();
    validation.validate_nbf = true;
    validation.validate_exp = false;
    let with_key = |key: &SecretString| {
        let key = DecodingKey::from_secret(key.expose_secret().as_bytes())?;
        jsonwebtoken::decode(token, &key, &validation).map(|data| data.claims)
    };
    let is_other_key = |result: &Result<Value, Error>| {
        result.as_ref().is_err_and(|error| matches!(error.kind(), ErrorKind::InvalidSignature))
    };
    let found = options.keys.get().iter().map(with_key).find(|result| !is_other_key(result));
    found.unwrap_or_else(|| Err(ErrorKind::InvalidSignature.into()))
}

fn describe(error: &Error, audience: &str) -> TokenError {
    TokenError::Invalid(match error.kind() {
        ErrorKind::InvalidSignature => "it was signed with another key".into(),
        ErrorKind::InvalidAlgorithm => "its algorithm must be HS256".into(),
        ErrorKind::InvalidAudience => format!("its \"aud\" must be {audience}"),
        ErrorKind::MissingRequiredClaim(name) if name == "sub" => {
            "it has no string in \"sub\"".into()
        }
        ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
            format!("it has no valid {name:?}")
        }
        ErrorKind::ImmatureSignature => "its \"nbf\" is in the future".into(),
        _ => "it must be a JWT with HS256".into(),
    })
}
