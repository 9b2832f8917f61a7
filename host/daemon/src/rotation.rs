//! Picks up secret files that have changed, without SIGHUP.
//!
//! The files are polled and compared by content. That works on every file system, and with the
//! symbolic links that Kubernetes swaps. Requests never have to read a file.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::redact;
use outboxd_egress::{Credentials, SecretValue};
use outboxd_plugin::Secrets;
use secrecy::{ExposeSecret as _, SecretString};
use tracing::{info, warn};

use super::tokens::Tokens;
use outboxd_config::SecretFiles;

pub const INTERVAL: Duration = Duration::from_secs(1);

/// Reads `files` and the files of `credentials` again, and applies what has changed. It blocks the
/// thread.
pub fn rotate(
    files: &mut SecretFiles,
    secrets: &Secrets,
    credentials: &Credentials,
    tokens: &Tokens,
) {
    for (name, secret) in &mut files.secrets {
        if reread(secret) {
            warn_about_white_space(name, secret);
            secrets.set(name, &secret.value);
            info!("secret {name:?} was reloaded from its file");
        }
    }
    credentials.reread();
    if let Some(token) = &mut files.admin_token {
        rotate_admin_token("admin_token", token, &tokens.admin, &tokens.read_only);
    }
    if let Some(token) = &mut files.admin_read_only_token {
        rotate_admin_token("admin_read_only_token", token, &tokens.read_only, &tokens.admin);
    }
}

/// Reads `token` from its file again, and stores a new value in `current`, which the admin server
/// requires. `other` is the other of the two admin tokens.
fn rotate_admin_token(
    key: &str,
    token: &mut SecretValue,
    current: &ArcSwapOption<SecretString>,
    other: &ArcSwapOption<SecretString>,
) {
    // Only a token that is already in use can be rotated.
    if current.load().is_none() {
        return;
    }
    if was_removed(token) {
        // Forget the old value, so that any new content counts as a change. Require a random
        // token meanwhile, because without one the address would be open to everyone.
        token.value = "".into();
        current.store(Some(Arc::new(uuid::Uuid::new_v4().to_string().into())));
        warn!("{key} is revoked, because its file is missing or empty");
    }
    if !reread(token) {
        return;
    }
    if other.load_full().is_some_and(|other| other.expose_secret() == token.expose()) {
        warn!(
            "{key} has changed, but its old value stays in use: the two admin tokens must differ"
        );
    } else {
        current.store(Some(Arc::new(token.value.clone())));
        info!("{key} was reloaded from its file");
    }
}

/// Warns if a secret starts or ends with white space. It is not trimmed, because the receiver may
/// use the same value.
pub fn warn_about_white_space(name: &str, secret: &SecretValue) {
    if secret.expose().trim() != secret.expose() {
        warn!(
            "secret {name:?} starts or ends with white space, which is part of its value; if that is a mistake, remove it from the file"
        );
    }
}

/// Returns whether a token's file is missing or empty. It checks again after a delay, since a
/// rotation may delete the file before it writes the new one.
fn was_removed(token: &SecretValue) -> bool {
    let Some(file) = &token.file else { return false };
    let is_already_revoked = token.expose().is_empty();
    let is_blank = || {
        file.is_file()
            && input::text_file(file, SETTINGS_BYTES_MAX).is_ok_and(|text| text.trim().is_empty())
    };
    let is_gone = || file.try_exists().is_ok_and(|exists| !exists) || is_blank();
    if is_already_revoked || !is_gone() {
        return false;
    }
    std::thread::sleep(2 * INTERVAL);
    is_gone()
}

/// Reads a secret's file again, and returns whether it has changed. A new value is registered for
/// redaction.
fn reread(secret: &mut SecretValue) -> bool {
    let has_changed = secret.reread();
    if has_changed {
        redact::configure([secret.expose()]);
    }
    has_changed
}
