//! Reads secrets, which stand in the environment or in files, never in the configuration itself.

use std::collections::BTreeMap;
use std::path::PathBuf;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::toml_reader::Reader;
use outboxd_egress::SecretValue;
use outboxd_plugin::Secrets;
use secrecy::{ExposeSecret, SecretString};

use super::environment::Environment;

/// Reads the secret under `key`, written `{ env = "NAME" }` or `{ file = "PATH" }`. Errors are noted on the reader and
/// never show a value.
pub(super) fn secret(reader: &Reader, key: &str, environment: &Environment) -> Option<SecretString> {
    if reader.has(key) && !reader.is_table(key) {
        // A getter is not used, since its error would show the secret.
        reader.skip(key);
        reader.error(key, r#"must not hold the secret itself; write { env = "NAME" } or { file = "PATH" }"#);
        return None;
    }
    let table = reader.table(key)?;
    match (table.string("env"), table.string("file")) {
        (Some(name), None) => {
            let value = environment.get(&name);
            // An empty secret is refused: it would sign with no key, or let everybody in.
            match value.as_deref() {
                None => table.error("env", format!("environment variable {name:?} is not set")),
                Some("") => table.error("env", format!("environment variable {name:?} is empty")),
                Some(_) => {}
            }
            value.filter(|value| !value.is_empty()).map(SecretString::from)
        }
        (None, Some(path)) => match input::text_file(&path, SETTINGS_BYTES_MAX) {
            Ok(text) if text.trim_end_matches(['\r', '\n']).is_empty() => {
                table.error("file", format!("{path:?} is empty"));
                None
            }
            Ok(text) => Some(SecretString::from(text.trim_end_matches(['\r', '\n']).to_owned())),
            Err(error) => {
                table.error("file", format!("cannot read {path:?}: {error}"));
                None
            }
        },
        _ => {
            reader.error(key, r#"write either { env = "NAME" } or { file = "PATH" }"#);
            None
        }
    }
}

/// Reads the secret under `key`, and accepts that it has no value on this machine.
pub(super) fn secret_at_hand(reader: &Reader, key: &str, environment: &Environment) -> Option<SecretString> {
    if !reader.is_table(key) {
        return secret(reader, key, environment);
    }
    let table = reader.table(key)?;
    let value = match (table.string("env"), table.string("file")) {
        (Some(name), _) => environment.get(&name),
        (None, path) => {
            input::text_file(path?, SETTINGS_BYTES_MAX).ok().map(|text| text.trim_end_matches(['\r', '\n']).to_owned())
        }
    };
    value.filter(|value| !value.is_empty()).map(SecretString::from)
}

/// The path in `key = { file = "…" }`, unless it is a pipe, which can be read only once.
pub(super) fn secret_file(reader: &Reader, key: &str) -> Option<PathBuf> {
    let table = reader.is_table(key).then(|| reader.table(key))??;
    table.string("file").map(PathBuf::from).filter(|path| path.is_file())
}

/// Reads a URL as a string, or, since it may hold a password, from `{ env = "…" }` or `{ file = "…" }`.
pub(super) fn secret_or_string(reader: &Reader, key: &str, environment: &Environment) -> Option<String> {
    url_by(secret, reader, key, environment)
}

pub(super) fn url_by(read: ReadSecret, reader: &Reader, key: &str, environment: &Environment) -> Option<String> {
    if reader.is_table(key) {
        return read(reader, key, environment).map(|url| url.expose_secret().trim_end_matches(['\r', '\n']).to_owned());
    }
    reader.string(key)
}

/// Either [`secret`] or [`secret_at_hand`].
pub(super) type ReadSecret = fn(&Reader, &str, &Environment) -> Option<SecretString>;

/// Reads every secret of the `[secrets]` table.
pub(super) fn secrets(reader: &Reader, environment: &Environment, read: ReadSecret) -> Secrets {
    let value = |name: String| {
        let secret = read(reader, &name, environment)?;
        Some((name, secret.expose_secret().to_owned()))
    };
    Secrets::from_iter(reader.keys().into_iter().filter_map(value)).declaring(reader.keys())
}

/// Adds the path of `key = { file = "…" }` to a secret that was read from `key`.
pub(super) fn with_file(reader: &Reader, key: &str, value: SecretString) -> SecretValue {
    let file = reader.is_table(key).then(|| reader.table(key)?.string("file")).flatten();
    SecretValue { value, file: file.map(PathBuf::from) }
}

/// The secrets that come from files, which a running relay reads again. Credentials and brokers track their own.
#[derive(Clone, Debug, Default)]
pub struct SecretFiles {
    pub secrets: BTreeMap<String, SecretValue>,
    pub admin_token: Option<SecretValue>,
    pub admin_read_only_token: Option<SecretValue>,
}

impl SecretFiles {
    /// `reader` is the root table, from which these values were read.
    pub(super) fn of(
        reader: &Reader,
        secrets: &Secrets,
        admin_token: Option<SecretString>,
        admin_read_only_token: Option<SecretString>,
    ) -> SecretFiles {
        let in_file = |reader: &Reader, key: &str, value: Option<SecretString>| {
            Some(with_file(reader, key, value?)).filter(|secret| secret.file.is_some())
        };
        let secret =
            |name: String| Some((name.clone(), in_file(&reader.section("secrets"), &name, secrets.get(&name))?));
        SecretFiles {
            secrets: secrets.names().into_iter().filter_map(secret).collect(),
            admin_token: in_file(reader, "admin_token", admin_token),
            admin_read_only_token: in_file(reader, "admin_read_only_token", admin_read_only_token),
        }
    }
}
