//! Token responses, key files, origins, and the signatures and uploads of AWS SDKs.

use http::{HeaderMap, HeaderValue};
use outboxd_plugin::egress::Origin;
use outboxd_plugin::egress::credentials::Endpoint;
use outboxd_plugin::fuzzing::{account_key, aws_scope, token_response, without_chunks};

use crate::assert_readable;

/// The text is read as a token response, a key file, a token endpoint, an origin, an SDK's
/// signature and its upload.
pub fn try_one(text: &str) {
    for read in token_response(text) {
        match read {
            Ok(fits) => assert!(fits, "a token would break its header"),
            Err(error) => assert_readable(&error),
        }
    }
    account_key(text).unwrap_or_else(|error| assert_readable(&error));
    match Endpoint::parse(text) {
        Ok(endpoint) => assert!(!endpoint.to_string().contains('?'), "{endpoint} shows its query"),
        Err(error) => assert_readable(&error),
    }
    match Origin::parse(text) {
        Ok(origin) => assert!(origin.covers(&origin), "{origin}"),
        Err(error) => assert_readable(&error),
    }
    if let Some((region, service)) = aws_scope(text) {
        assert!(
            !format!("{region}{service}").contains(['/', ',', ' ', '\n']),
            "a scope could extend the signature"
        );
    }

    let name = "x-amz-content-sha256";
    let mut headers = HeaderMap::new();
    headers.insert(name, HeaderValue::from_static("STREAMING-UNSIGNED-PAYLOAD-TRAILER"));
    if let Some(content) = without_chunks(&mut headers, text.as_bytes()) {
        assert!(content.len() < text.len());
        assert!(
            headers.keys().all(|key| key == name || key.as_str().starts_with("x-amz-checksum-")),
            "{headers:?}"
        );
    }
}
