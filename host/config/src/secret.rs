//! Reads secrets. The configuration never contains a secret itself, only the name of the
//! environment variable or the file that has it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::toml_reader::Reader;
use outboxd_egress::SecretValue;
use outboxd_plugin::Secrets;
use secrecy::{ExposeSecret, SecretString};

use super::environment::Environment;

/// Reads the secret under `key`, which is written `{ env = "NAME" }` or `{ file = "PATH" }`. Errors
/// are recorded on the reader, and never show a value.
pub(super) fn secret(
    reader: &Reader,
    key: &str,
    environment: &Environment,
) -> Option<SecretString> {
    if reader.has(key) && !reader.is_table(key) {
        // `Reader::table` would quote the secret in its error.
        reader.skip(key);
        reader.error(
            key,
            r#"must not hold the secret itself; write { env = "NAME" } or { file = "PATH" }"#,
        );
        return None;
    }
    value_in(&reader.table(key)?, environment, |why| reader.error(key, why))
}

/// Reads the list of secrets under `key`. Returns `None` if one is unavailable, which is an error
/// if they are required.
pub(super) fn secret_list(
    reader: &Reader,
    key: &str,
    environment: &Environment,
    are_required: bool,
) -> Option<Vec<SecretString>> {
    let read = |table: &Reader| match are_required {
        true => value_in(table, environment, |why| reader.error(key, why)),
        false => available_value_in(table, environment),
    };
    // Read every table, or the keys of the later ones would be reported as unknown.
    let secrets = Vec::from_iter(reader.tables(key).iter().map(read));
    secrets.into_iter().map(|it| Some(input::without_bom(it?.expose_secret()).into())).collect()
}

/// Reads the value that `table` refers to. `report` gets an error about the table as a whole.
fn value_in(
    table: &Reader,
    environment: &Environment,
    report: impl Fn(&str),
) -> Option<SecretString> {
    match (table.string("env"), table.string("file")) {
        // A template may have put a key in base64 there, which the errors below would quote.
        (Some(name), None) | (None, Some(name)) if name.ends_with('=') => {
            report("must name a variable or a file, and not hold the secret itself");
            None
        }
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
            report(r#"write either { env = "NAME" } or { file = "PATH" }"#);
            None
        }
    }
}

/// Like [`secret`], but it is not an error if the variable or the file is missing or empty.
pub(super) fn secret_if_available(
    reader: &Reader,
    key: &str,
    environment: &Environment,
) -> Option<SecretString> {
    if !reader.is_table(key) {
        // The key is absent or malformed, and `secret` reports the latter.
        return secret(reader, key, environment);
    }
    available_value_in(&reader.table(key)?, environment)
}

/// Like [`value_in`], but reports nothing.
fn available_value_in(table: &Reader, environment: &Environment) -> Option<SecretString> {
    let value = match (table.string("env"), table.string("file")) {
        (Some(name), _) => environment.get(&name),
        (None, path) => input::text_file(path?, SETTINGS_BYTES_MAX)
            .ok()
            .map(|text| text.trim_end_matches(['\r', '\n']).to_owned()),
    };
    value.filter(|value| !value.is_empty()).map(SecretString::from)
}

/// Returns the path in `key = { file = "…" }`, or `None` if the key has another form.
pub(super) fn file_path(reader: &Reader, key: &str) -> Option<PathBuf> {
    if !reader.is_table(key) {
        return None;
    }
    reader.table(key)?.string("file").map(PathBuf::from)
}

/// Returns the path in `key = { file = "…" }` if it is a regular file, which can be read again. A
/// pipe can be read only once.
pub(super) fn rereadable_file_path(reader: &Reader, key: &str) -> Option<PathBuf> {
    file_path(reader, key).filter(|path| path.is_file())
}

/// Reads a URL as a string, or, since it may hold a password, from `{ env = "…" }` or
/// `{ file = "…" }`.
pub(super) fn read_url(reader: &Reader, key: &str, environment: &Environment) -> Option<String> {
    read_url_with(secret, reader, key, environment)
}

/// Reads a URL as [`read_url`] does. The caller passes the function that reads a secret, and so
/// decides whether a missing value is an error.
pub(super) fn read_url_with(
    read_secret: ReadSecret,
    reader: &Reader,
    key: &str,
    environment: &Environment,
) -> Option<String> {
    if reader.is_table(key) {
        return read_secret(reader, key, environment)
            .map(|url| url.expose_secret().trim_end_matches(['\r', '\n']).to_owned());
    }
    reader.string(key)
}

/// Either [`secret`] or [`secret_if_available`].
pub(super) type ReadSecret = fn(&Reader, &str, &Environment) -> Option<SecretString>;

/// Reads every secret of the `[secrets]` table. The names of those without a value are kept too, so
/// that a command that sends nothing can give them dummy values.
pub(super) fn secrets(
    reader: &Reader,
    environment: &Environment,
    read_secret: ReadSecret,
) -> Secrets {
    let value = |name: String| {
        let secret = read_secret(reader, &name, environment)?;
        Some((name, secret.expose_secret().to_owned()))
    };
    Secrets::from_iter(reader.keys().into_iter().filter_map(value)).declaring(reader.keys())
}

/// Adds the path of `key = { file = "…" }` to a secret that was read from `key`.
pub(super) fn with_file_path(reader: &Reader, key: &str, value: SecretString) -> SecretValue {
    SecretValue { value, file: file_path(reader, key) }
}

/// The secrets that come from files, which a running relay reads again. A path here may be a pipe,
/// which [`SecretValue`] skips when it reads again. Credentials and brokers track their own files.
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
        let if_from_file = |reader: &Reader, key: &str, value: Option<SecretString>| {
            Some(with_file_path(reader, key, value?)).filter(|secret| secret.file.is_some())
        };
        let mut from_files = BTreeMap::new();
        for name in secrets.names() {
            if let Some(secret) =
                if_from_file(&reader.section("secrets"), &name, secrets.get(&name))
            {
                from_files.insert(name, secret);
            }
        }
        SecretFiles {
            secrets: from_files,
            admin_token: if_from_file(reader, "admin_token", admin_token),
            admin_read_only_token: if_from_file(
                reader,
                "admin_read_only_token",
                admin_read_only_token,
            ),
        }
    }
}
