//! JSON Web Tokens that the host signs.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::{Failure, retry, secrets, to_json};

/// Returns a JSON Web Token with exactly these claims. `secret` names the key, and `algorithm` is
/// `RS256`, `PS256`, `ES256`, `ES384`, `EdDSA` or `HS256`. `header` has further fields of the
/// token's header, such as `kid`.
pub fn sign_jwt(
    claims: &impl Serialize,
    secret: &str,
    algorithm: &str,
    header: &[(&str, &str)],
) -> Result<String, Failure> {
    let fields =
        [("typ", "JWT")].into_iter().chain(header.iter().copied()).chain([("alg", algorithm)]);
    let header: Map<String, Value> =
        fields.map(|(name, value)| (name.into(), value.into())).collect();
    let content = [to_json("header", &header)?, to_json("token", claims)?]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let signature =
        secrets::sign(secret, algorithm, content.as_bytes()).map_err(|why| retry(why, None))?;
    Ok(format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature)))
}
