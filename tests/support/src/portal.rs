//! A customer portal's settings, and tokens that are signed without the product's code.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::stage::{PATIENCE, Stage};

pub const KEY: &str = "a-key-for-the-portal-of-32-bytes";

pub const MANIFEST: &str =
    "component = 'builtin:webhook'\nsubscribe = ['orders.*']\nretry.max_attempts = 1
grants.endpoints = { hosts = ['http://127.0.0.1:*', 'https://*:*'] }
endpoints = { tenant = '{key}', catalog = 'events.json', formats = ['standard', 'slack'] }\n";

pub const CATALOG: &str = r#"{
"orders.paid": {"description": "A buyer has paid an order.", "summary": "Order {payload.order} was paid",
    "example": {"order": 7, "region": "eu", "total": 120.5}},
"orders.shipped": {"description": "An order has left the warehouse.", "summary": "Order {payload.order} was shipped",
    "example": {"order": 7, "region": "eu", "carrier": "DHL"}}}"#;

/// Installs the plugin `hooks` with its catalog, and adds `[portal]` with these settings.
pub fn install(stage: &Stage, settings: &str) {
    let key = stage.path().join("portal.key");
    std::fs::write(&key, KEY).expect("written");
    std::fs::write(stage.plugins().join("events.json"), CATALOG).expect("written");
    std::fs::write(stage.plugins().join("hooks.toml"), MANIFEST).expect("written");
    stage.configure(&format!("[portal]\nkeys = [{{ file = {key:?} }}]\n{settings}"));
}

/// Returns the time in `seconds` from now, as a claim has it.
pub fn from_now(seconds: i64) -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs() as i64 + seconds
}

/// Returns the claims of a token that may write, with `changes`. A null removes a claim.
pub fn claims(url: &str, tenant: &str, changes: Value) -> Value {
    let mut claims = json!({ "sub": tenant, "aud": url, "exp": from_now(3000), "scope": "write" });
    let all = claims.as_object_mut().expect("an object");
    all.extend(changes.as_object().expect("an object").clone());
    all.retain(|_, value| !value.is_null());
    claims
}

pub fn token(url: &str, tenant: &str, changes: Value) -> String {
    sign("HS256", &claims(url, tenant, changes), KEY)
}

/// Signs with HMAC-SHA256, whatever `algorithm` says.
pub fn sign(algorithm: &str, claims: &Value, key: &str) -> String {
    let encode = |part: &Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
    let message = format!("{}.{}", encode(&json!({ "alg": algorithm })), encode(claims));
    let mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("any key will do");
    let signature = mac.chain_update(&message).finalize().into_bytes();
    format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

/// Returns the start of the paths of a token's session.
pub fn session_path(token: &str) -> String {
    format!("/s/{}", BASE64_URL_SAFE_NO_PAD.encode(&Sha256::digest(token)[..15]))
}

/// Waits for a condition that sends a request to a portal, slowly enough for its rate limit.
pub fn wait_slowly(mut condition: impl FnMut() -> bool) -> bool {
    crate::wait_for(PATIENCE, || {
        let holds = condition();
        if !holds {
            std::thread::sleep(Duration::from_millis(150));
        }
        holds
    })
}
