//! Reads the optional settings of the admin address: the tokens and the path prefix.

use std::net::SocketAddr;

use outboxd_admin::Prefix;
use outboxd_base::toml_reader::Reader;
use secrecy::{ExposeSecret as _, SecretString};

pub(super) const READ_ONLY_TOKEN: &str = "admin_read_only_token";

/// Returns whether `admin_token` is `"none"`, and reports that unless `address` is on loopback.
pub(super) fn is_open(reader: &Reader, address: Option<SocketAddr>) -> bool {
    let is_open = reader.is_string("admin_token")
        && reader.string("admin_token").is_some_and(|text| text == "none");
    if is_open && address.is_some_and(|address| !address.ip().is_loopback()) {
        reader
            .error("admin_token", "can be \"none\" only if admin is a loopback address; remove it");
    }
    if is_open && reader.has(READ_ONLY_TOKEN) {
        reader.error(
            READ_ONLY_TOKEN,
            "has no effect, because admin_token = \"none\" gives everybody full access",
        );
    }
    is_open
}

/// Reports a read-only token with the value of `admin_token`, which would lock everybody out of
/// changes.
pub(super) fn check_read_only_token(
    reader: &Reader,
    token: Option<&SecretString>,
    admin_token: Option<&SecretString>,
) {
    if token
        .zip(admin_token)
        .is_some_and(|(token, admin_token)| token.expose_secret() == admin_token.expose_secret())
    {
        reader.error(READ_ONLY_TOKEN, "has the same value as admin_token; choose another");
    }
}

pub(super) fn prefix(reader: &Reader) -> Prefix {
    let parsed = reader.string("admin_prefix").unwrap_or_default().parse::<Prefix>();
    parsed.map_err(|why| reader.error("admin_prefix", why)).unwrap_or_default()
}

/// Removes the newline that `echo` adds to a token, because no header or form can send it. A token
/// that has nothing else is returned unchanged.
pub(super) fn trim_newline(token: SecretString) -> SecretString {
    let trimmed = token.expose_secret().trim_end_matches(['\r', '\n']);
    if trimmed.is_empty() { token.clone() } else { trimmed.into() }
}
