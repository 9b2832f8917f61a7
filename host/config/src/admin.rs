//! Reads the optional settings of the admin address: the read-only token and the path prefix.

use outboxd_admin::Prefix;
use outboxd_base::toml_reader::Reader;
use secrecy::{ExposeSecret as _, SecretString};

pub(super) const READ_ONLY_TOKEN: &str = "admin_read_only_token";

/// Reports a read-only token that would not restrict anybody, or that would lock everybody out of changes.
pub(super) fn check_read_only_token(reader: &Reader, token: Option<&SecretString>, admin_token: Option<&SecretString>) {
    if reader.has(READ_ONLY_TOKEN) && !reader.has("admin_token") {
        reader.error(READ_ONLY_TOKEN, "requires admin_token; without it, everybody has full access");
    }
    if token.zip(admin_token).is_some_and(|(token, admin_token)| token.expose_secret() == admin_token.expose_secret()) {
        reader.error(READ_ONLY_TOKEN, "has the same value as admin_token; choose another");
    }
}

pub(super) fn prefix(reader: &Reader) -> Prefix {
    let parsed = reader.string("admin_prefix").unwrap_or_default().parse::<Prefix>();
    parsed.map_err(|why| reader.error("admin_prefix", why)).unwrap_or_default()
}

/// No header or form can send the line end that `echo` adds to a token.
pub(super) fn without_line_end(token: SecretString) -> SecretString {
    Some(token.expose_secret().trim_end_matches(['\r', '\n']))
        .filter(|rest| !rest.is_empty())
        .map_or_else(|| token.clone(), Into::into)
}
