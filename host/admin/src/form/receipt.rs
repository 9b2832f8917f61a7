//! Identifies a submission, and the browser that made it.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use uuid::{Builder, Uuid};

use crate::query::Fields;

/// A digest of a form's nonce, path and fields. Only the browser that has the form can produce it,
/// and it is never stored.
///
/// The fields are included because Back can bring back a form with its old nonce. If the user then
/// enters something else, that is a new submission.
pub struct Receipt {
    digest: String,
    /// When the form was rendered. Milliseconds since the epoch.
    rendered_at_ms: u64,
}

impl Receipt {
    pub fn new(nonce: Uuid, path: &str, fields: &Fields) -> Receipt {
        let content = serde_json::json!([nonce.to_string(), path, Vec::from_iter(fields.pairs())]);
        let digest = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(content.to_string()));
        Receipt { digest, rendered_at_ms: time_ms(nonce) }
    }

    pub fn backdated(self, by: Duration) -> Receipt {
        Receipt { rendered_at_ms: self.rendered_at_ms - by.as_millis() as u64, ..self }
    }

    /// Returns the submission's ID, which doesn't reveal the receipt.
    pub fn id(&self) -> Uuid {
        let hash = Sha256::digest(&self.digest);
        let bytes = hash.first_chunk().expect("a hash has 32 bytes");
        Builder::from_unix_timestamp_millis(self.rendered_at_ms, bytes).into_uuid()
    }

    /// Returns the header value that gives the browser this receipt for a minute.
    pub fn cookie(&self) -> String {
        let name = cookie_name(self.id());
        format!("{name}={}; Max-Age=60; Path=/; HttpOnly; SameSite=Strict", self.digest)
    }
}

/// Whether a request comes from the browser that made this submission.
pub fn has_receipt(headers: &HeaderMap, submission: Uuid) -> bool {
    cookies(headers, &cookie_name(submission))
        .map(|digest| Receipt { digest: digest.into(), rendered_at_ms: time_ms(submission) })
        .any(|receipt| receipt.id() == submission)
}

/// Returns the values of a request's cookies with this name.
pub fn cookies<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(COOKIE).iter().map(|line| line.as_bytes());
    lines
        .flat_map(|line| line.split(|byte| *byte == b';'))
        .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='))
        .filter_map(move |(known, value)| (known == name).then_some(value))
}

/// Returns the time in a UUID of version 7, which is its first 48 bits.
pub fn time_ms(id: Uuid) -> u64 {
    id.as_u64_pair().0 >> 16
}

fn cookie_name(submission: Uuid) -> String {
    format!("outboxd-receipt-{submission}")
}
