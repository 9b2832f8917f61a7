//! Reads the configuration from flags, the environment and the file.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Once;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::redact;
use outboxd_base::toml_reader::plain_table;
use secrecy::ExposeSecret;
use std::sync::Arc;
use tracing::warn;

use super::options::Global;
use outboxd_config::database_name::passwords;
use outboxd_config::{self, Config, Environment, OutboxSource, Overrides, Purpose, WrongSettings};

/// Parses a command-line argument. An error gets exit code 2.
pub fn parse_argument<T: FromStr<Err = String>>(text: &str) -> anyhow::Result<T> {
    text.parse().map_err(WrongSettings::one)
}

/// Reads the configuration. A file that was named must exist; `outboxd.toml` may be absent.
/// `overrides` has the command's own flags. With `Purpose::Plugins` every secret must have a value,
/// and with `Purpose::Outbox` secrets may be unavailable.
pub fn load(global: &Global, overrides: Overrides, purpose: Purpose) -> anyhow::Result<Config> {
    let (config, path) = read(global, overrides, purpose)?;
    if let Some(bytes) = config.memory {
        outboxd_base::platform::assume_memory_limit(bytes);
    }
    if config.ignores_outboxes {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            warn!(
                "[outboxes] in {path:?} is ignored, because {} names a database",
                config.database_from
            )
        });
    }
    Ok(config)
}

/// Reads the configuration for `plugin check DIR` and `plugin test`, which send nothing. Database
/// URLs may be unavailable, and missing secrets get dummy values.
pub fn load_for_checks(global: &Global) -> anyhow::Result<Config> {
    let mut config = load_without_database(global)?;
    Arc::make_mut(&mut config.plugin_settings).only_checks = true;
    Ok(Config { secrets: config.secrets.for_checks(), ..config })
}

/// Reads the configuration for a command that opens no database.
pub fn load_without_database(global: &Global) -> anyhow::Result<Config> {
    load_without_database_with(global, Overrides::default())
}

/// Like [`load_without_database`], with the command's own flags.
pub fn load_without_database_with(global: &Global, overrides: Overrides) -> anyhow::Result<Config> {
    // Act as if `--database` named the default, so that the configured URLs aren't needed.
    let global = Global {
        database: Some(outboxd_config::DATABASE_DEFAULT.into()),
        outbox: None,
        ..global.clone()
    };
    Ok(read(&global, overrides, Purpose::Outbox)?.0)
}

/// Returns the URL that the file names, even if a flag or a variable takes precedence.
pub fn database_in_file(global: &Global) -> Option<String> {
    let text = input::text_file(path(global), SETTINGS_BYTES_MAX).ok()?;
    let database = plain_table(&text)?.remove("database")?;
    // The value is `{ env = "NAME" }`, `{ file = "PATH" }` or the URL itself.
    match (database.get("env"), database.get("file")) {
        (Some(variable), _) => std::env::var(variable.as_str()?).ok(),
        (_, Some(file)) => {
            // Read only a regular file, because a pipe can be read only once.
            let regular_file = file.as_str().filter(|file| Path::new(file).is_file())?;
            input::text_file(regular_file, SETTINGS_BYTES_MAX).ok()
        }
        _ => database.as_str().map(Into::into),
    }
}

pub fn path(global: &Global) -> PathBuf {
    global.config.clone().unwrap_or_else(|| PathBuf::from("outboxd.toml"))
}

fn read(
    global: &Global,
    mut overrides: Overrides,
    purpose: Purpose,
) -> anyhow::Result<(Config, PathBuf)> {
    overrides.database = global.database.clone();
    overrides.table = global.table.clone();
    overrides.outbox = global.outbox.clone();
    let path = path(global);
    let text = match input::text_file(&path, SETTINGS_BYTES_MAX) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && global.config.is_none() => {
            None
        }
        Err(error) => return Err(WrongSettings::one(format!("cannot read {path:?}: {error}"))),
    };
    let file = text.as_deref().map(|text| (path.as_path(), text));
    let config = outboxd_config::resolve(file, overrides, &Environment::of_process(), purpose)
        .map_err(WrongSettings)?;
    redact_secrets_of(&config);
    Ok((config, path))
}

/// Keeps every secret of the configuration out of logs, errors and the history of messages.
fn redact_secrets_of(config: &Config) {
    let mut secrets = config.secrets.values();
    secrets.extend(config.admin_token.clone());
    secrets.extend(config.admin_read_only_token.clone());
    secrets.extend(config.portal.iter().flat_map(|portal| portal.keys.get().to_vec()));
    for broker in config.brokers.values() {
        secrets.extend(broker.login.load().secrets().cloned());
    }
    secrets.extend(
        config
            .proxies
            .http
            .iter()
            .chain(&config.proxies.https)
            .filter_map(|proxy| proxy.password()),
    );
    let urls = config.listen_database.iter().chain([&config.database]).map(String::as_str);
    let urls = urls.chain(config.outboxes.iter().flat_map(OutboxSource::urls));
    let urls = urls.chain(
        config
            .limits
            .values()
            .flat_map(|limit| &limit.outbox)
            .map(|outbox| outbox.database.as_str()),
    );
    let url_passwords = urls.flat_map(|url| passwords(url).into_iter().map(|range| &url[range]));
    redact::configure(secrets.iter().map(ExposeSecret::expose_secret).chain(url_passwords));
}

/// Reads the configuration for an ordinary command. Unlike for a relay, secrets may be unavailable.
pub fn load_for_command(global: &Global) -> anyhow::Result<Config> {
    load(global, Overrides::default(), Purpose::Outbox)
}
