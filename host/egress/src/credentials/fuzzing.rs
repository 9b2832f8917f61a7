//! Entry points for the fuzz tests of the credential parsers. They are not a public API.

use std::time::UNIX_EPOCH;

use http::HeaderValue;
use secrecy::ExposeSecret as _;

use super::google::AccountKey;
use super::options::Endpoint;
use super::{aws_roles, oauth2};

/// Parses a token endpoint's response both as an OAuth2 token and as AWS keys. Each result says
/// whether the parsed values are valid in a header.
pub fn token_response(body: &str) -> [Result<bool, String>; 2] {
    let endpoint = Endpoint::parse("https://login.example.com/token").expect("a valid URL");
    let results = [
        oauth2::parse_token_response(&endpoint, body, "access_token"),
        aws_roles::parse_keys(&endpoint, body, UNIX_EPOCH),
    ];
    results.map(|parsed| {
        parsed.map(|(auth_data, _)| {
            auth_data.sent_secrets().all(|sent| HeaderValue::from_str(sent.expose_secret()).is_ok())
        })
    })
}

/// Reads the key file of a Google service account, which contains a PEM key and a URL.
pub fn account_key(file: &str) -> Result<(), String> {
    AccountKey::parse(file, None).map(drop)
}
