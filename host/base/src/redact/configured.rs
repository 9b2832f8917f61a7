//! The secrets of the configuration, which are redacted in all text.

use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use outboxd_core::url_credentials;

use super::values::{Values, WINDOW};

/// The base64 forms of longer secrets are not searched for. Bytes.
const BASE64_BYTES_MAX: usize = 256;

/// Every secret that this process has read from its configuration. It is global because the log is
/// global.
pub(super) static CONFIGURED: LazyLock<ArcSwap<Values>> = LazyLock::new(ArcSwap::default);

/// Redacts these secrets from now on. Earlier ones stay redacted, since a rotated secret often
/// remains valid for a while.
pub fn configure<'a>(secrets: impl IntoIterator<Item = &'a str>) {
    let added = searchable_secrets(secrets);
    CONFIGURED.rcu(|known| Arc::new(known.union(&added)));
}

/// Returns the parts and the encodings of secrets that are masked in all text, whether or not a
/// request contained them.
pub(super) fn searchable_secrets<'a>(secrets: impl IntoIterator<Item = &'a str>) -> Values {
    // Leave out a lowercase word of fewer than `WINDOW` bytes, such as the password "postgres". It
    // would be masked in ordinary text, which would also give it away.
    let is_word =
        |value: &str| value.len() < WINDOW && value.bytes().all(|byte| byte.is_ascii_lowercase());
    // For the same reason, leave out a secret URL's path if it is like "/api/orders".
    let is_plain_path =
        |value: &str| value.starts_with('/') && value.split(['/', '-', '_']).all(is_word);
    let values = secrets
        .into_iter()
        .flat_map(secret_parts)
        .filter(|value| !is_word(value) && !is_plain_path(value));
    Values::of(values.flat_map(|value| base64_forms(value).chain([value.to_owned()])))
}

/// Returns the parts of a secret that must not be shown. For a URL, those are its credentials and
/// its path. Its host stays readable, because the grant names it anyway and errors need it.
pub(super) fn secret_parts(secret: &str) -> Vec<&str> {
    let secret = secret.trim();
    let is_url =
        |(scheme, _): &(&str, &str)| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let Some((_, rest)) = secret.split_once("://").filter(is_url) else { return vec![secret] };
    let path_and_query = rest.find(['/', '?']).map_or("", |at| &rest[at..]);
    let mut parts = url_credentials(secret);
    let path = path_and_query.split('?').next().unwrap_or_default();
    parts.extend([path_and_query, path]);
    parts
}

/// Returns the forms that a value can have inside a longer base64 string, such as the
/// `user:password` of Basic authentication. Base64 encodes groups of three bytes, so there are
/// three alignments.
fn base64_forms(value: &str) -> impl Iterator<Item = String> {
    let bytes = if value.len() <= BASE64_BYTES_MAX { value.as_bytes() } else { &[] };
    // Keep only whole groups, since the encoding of a partial one depends on the bytes around it.
    let aligned =
        (0..3).filter_map(|skip| bytes.get(skip..)).map(|rest| &rest[..rest.len() / 3 * 3]);
    aligned.flat_map(|bytes| [STANDARD_NO_PAD.encode(bytes), URL_SAFE_NO_PAD.encode(bytes)])
}
