//! Reads the optional settings of the admin address: the read-only token and the path prefix.

use outboxd_admin::Prefix;
use outboxd_base::toml_reader::Reader;
use secrecy::{ExposeSecret as _, SecretString};

pub(super) const READ_ONLY_TOKEN: &str = "admin_read_only_token";

/// Reports a read-only token that has no `admin_token` beside it, or that has the same value. The
/// first would restrict nobody, and the second would lock everybody out of changes.
pub(super) fn check_read_only_token(
    reader: &Reader,
    token: Option<&SecretString>,
    admin_token: Option<&SecretString>,
) {
    if reader.has(READ_ONLY_TOKEN) && !reader.has("admin_token") {
        reader
            .error(READ_ONLY_TOKEN, "requires admin_token; without it, everybody has full access");
    }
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
