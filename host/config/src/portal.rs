//! Reads `[portal]`, the settings of the customer portal.

use std::net::SocketAddr;

use outboxd_admin::portal::{Keys, PortalOptions, ReturnUrl, parse_url};
use outboxd_base::toml_reader::Reader;
use secrecy::{ExposeSecret as _, SecretString};

use super::environment::Environment;
use super::resolve::Purpose;
use super::secret::secret_list;

const KEY_BYTES_MIN: usize = 32;
const ADVICE: &str = r#""openssl rand -hex 32" makes one"#;

/// Returns `None` if the table has no settings.
pub(super) fn read(
    reader: &Reader,
    environment: &Environment,
    purpose: Purpose,
    admin_tokens: [&Option<SecretString>; 2],
) -> Option<PortalOptions> {
    let texts = ["listen", "url", "return_url", "title", "plugin"].map(|key| reader.string(key));
    let keys = secret_list(reader, "keys", environment, purpose == Purpose::Plugins);
    if texts.iter().all(Option::is_none) && !reader.has("keys") {
        return None;
    }
    if keys.as_ref().is_some_and(Vec::is_empty) {
        reader.error("keys", format!(r#"must list a key, as in [{{ env = "KEY" }}]; {ADVICE}"#));
    }
    let keys = keys.unwrap_or_default();
    for (number, key) in (1..).zip(&keys) {
        let key = key.expose_secret();
        if key.len() < KEY_BYTES_MIN {
            reader.error("keys", format!("key {number} is under {KEY_BYTES_MIN} bytes; {ADVICE}"));
        } else if admin_tokens.into_iter().flatten().any(|token| token.expose_secret() == key) {
            reader.error("keys", format!("key {number} is also an admin token; choose another"));
        }
    }
    let [listen, url, return_url, title, plugin] = texts;
    let listen =
        listen.as_deref().unwrap_or("127.0.0.1:8788").parse::<SocketAddr>().map_err(|_| {
            reader.error("listen", r#"is not an address; write one such as "0.0.0.0:8788""#);
        });
    let url = parse_url(&url.unwrap_or_default()).map_err(|why| reader.error("url", why));
    let return_url = return_url.as_deref().map(ReturnUrl::parse).transpose();
    let return_url = return_url.map_err(|why| reader.error("return_url", why));
    Some(PortalOptions {
        listen: listen.ok()?,
        url: url.ok()?,
        keys: Keys::new(keys.into_iter().flat_map(with_and_without_spaces).collect()),
        return_url: return_url.ok()?,
        title: title.unwrap_or_default(),
        plugin,
    })
}

/// An application may or may not trim the key that it signs with.
fn with_and_without_spaces(key: SecretString) -> impl Iterator<Item = SecretString> {
    let trimmed = key.expose_secret().trim();
    let is_padded = trimmed != key.expose_secret() && trimmed.len() >= KEY_BYTES_MIN;
    let trimmed = is_padded.then(|| SecretString::from(trimmed));
    trimmed.into_iter().chain([key])
}
