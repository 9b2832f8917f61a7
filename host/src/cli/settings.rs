//! Turns flags, environment and file into a configuration, and that into the options of store and plugins.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::DatabaseKind;
use outboxd_store::{OnDelivered, StoreOptions, TableName};
use secrecy::ExposeSecret;

use super::database_name::passwords;
use super::options::Global;
use crate::brokers::{BrokerOptions, Brokers, Login, Route};
use crate::config::{self, Config, Environment, Overrides, Purpose};
use crate::input::{self, SETTINGS_BYTES_MAX};
use crate::plugin::egress::AddressGuard;
use crate::plugin::{Compiler, PluginOptions, SandboxOptions};
use crate::redact;
use crate::toml_reader::ConfigError;

/// Mistakes in the settings, all at once. Each is shown on a line of its own.
#[derive(Debug)]
pub struct WrongSettings(pub Vec<ConfigError>);

impl WrongSettings {
    /// A mistake on the command line.
    pub fn one(message: impl fmt::Display) -> anyhow::Error {
        WrongSettings::of(&"outboxd", message)
    }

    /// A mistake in a setting that came `from` a flag, a variable or a file.
    pub fn of(from: &dyn fmt::Display, message: impl fmt::Display) -> anyhow::Error {
        let error = ConfigError { file: from.to_string(), line: 0, key: String::new(), message: message.to_string() };
        WrongSettings(vec![error]).into()
    }
}

impl fmt::Display for WrongSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))
    }
}

impl std::error::Error for WrongSettings {}

/// Parses a word of the command line. An error counts as a mistake in the settings, so the exit code is 2.
pub fn parsed<T: FromStr<Err = String>>(text: &str) -> anyhow::Result<T> {
    text.parse().map_err(WrongSettings::one)
}

/// Reads the configuration. A file that was named must exist; `outboxd.toml` may be absent.
pub fn load(global: &Global, mut overrides: Overrides, purpose: Purpose) -> anyhow::Result<Config> {
    overrides.database = global.database.clone();
    overrides.table = global.table.clone();
    let path = global.config.clone().unwrap_or_else(|| PathBuf::from("outboxd.toml"));
    let text = match input::text_file(&path, SETTINGS_BYTES_MAX) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && global.config.is_none() => None,
        Err(error) => return Err(WrongSettings::one(format!("cannot read {path:?}: {error}"))),
    };
    let file = text.as_deref().map(|text| (path.as_path(), text));
    let config = config::resolve(file, overrides, &Environment::of_process(), purpose).map_err(WrongSettings)?;
    redact_secrets_of(&config);
    Ok(config)
}

/// Keeps every secret of the configuration out of logs, errors and the history of messages.
fn redact_secrets_of(config: &Config) {
    let mut secrets = config.secrets.values();
    secrets.extend(config.admin_token.clone());
    for broker in config.brokers.values() {
        let Login { password, token, nkey, credentials, sentinel_password, user: _ } =
            Login::clone(&broker.login.load());
        secrets.extend([password, token, nkey, credentials, sentinel_password].into_iter().flatten());
    }
    let urls = config.listen_database.iter().chain([&config.database]);
    let in_urls = urls.flat_map(|url| passwords(url).into_iter().map(|password| &url[password]));
    redact::configure(secrets.iter().map(ExposeSecret::expose_secret).chain(in_urls));
}

/// Reads the configuration for a command that runs no plugins, so that secrets may be absent.
pub fn load_plain(global: &Global) -> anyhow::Result<Config> {
    load(global, Overrides::default(), Purpose::Outbox)
}

pub fn store_options(config: &Config) -> anyhow::Result<StoreOptions> {
    let table = TableName::parse(&config.table).map_err(|why| WrongSettings::of(&config.table_from, why))?;
    DatabaseKind::of(&config.database).map_err(|why| WrongSettings::of(&config.database_from, why))?;
    Ok(StoreOptions {
        url: config.database.clone(),
        table,
        payload_max: config.payload_max,
        on_delivered: match config.retention.delivered {
            Some(Duration::ZERO) => OnDelivered::Delete,
            _ => OnDelivered::Keep,
        },
        notify: config.notify,
        pooler: config.pooler,
        listen_url: config.listen_database.clone(),
        sqlite_synchronous: config.sqlite_synchronous,
        statement_timeout: config.statement_timeout(),
        // Shorter than the statement timeout, so that an error tells a locked row from a slow statement.
        lock_timeout: StoreOptions::default().lock_timeout.min(config.statement_timeout() / 2),
        ..StoreOptions::default()
    })
}

/// Folder of compiled plugins. It is never the plugins folder: a relay must not need to write there.
fn cache_dir() -> PathBuf {
    let from = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let dir = from("OUTBOXD_CACHE")
        .or_else(|| from("CACHE_DIRECTORY"))
        .or_else(|| from("XDG_CACHE_HOME").map(|dir| dir.join("outboxd")))
        .or_else(|| from("HOME").map(|dir| dir.join(".cache/outboxd")))
        .unwrap_or_else(|| Path::new("/var/cache/outboxd").into());
    dir.join("compiled")
}

/// Options of the sandbox. No plugin can reach `refused_addresses`, which are the database's and the relay's own.
pub fn plugin_options(config: &Config, refused_addresses: Vec<SocketAddr>) -> PluginOptions {
    PluginOptions {
        dir: config.plugins.clone(),
        cache_dir: Some(cache_dir()),
        watch: config.watch,
        trust: config.trust.clone(),
        ceiling: config.ceiling.clone(),
        default_policy: config.retry.clone(),
        default_concurrency: (config.relay.concurrency / 4).max(1),
        missing_insert: None,
        sandbox: SandboxOptions {
            pooling: config.pooling,
            slots: config.relay.concurrency,
            secrets: config.secrets.clone(),
            brokers: Brokers::new(broker_routes(config, &refused_addresses)),
            refused_addresses,
            roots: config.roots.clone(),
            payload_bytes_max: config.payload_max,
            compiler: compiler(),
            ..SandboxOptions::default()
        },
    }
}

/// Puts each broker behind the guard that requests pass.
pub fn broker_routes(config: &Config, refused: &[SocketAddr]) -> Vec<(String, Route)> {
    let route = |name: String, options: BrokerOptions| {
        let private_networks = options.private_networks.clone();
        let guard = AddressGuard { private_networks, refused: refused.to_vec(), ..AddressGuard::default() };
        Route { options, guard: Arc::new(move |address| guard.check_broker(&name, address)) }
    };
    config.brokers.iter().map(|(name, options)| (name.clone(), route(name.clone(), options.clone()))).collect()
}

/// Compiles plugins in a child process, so that a component that exhausts the compiler ends the child alone.
fn compiler() -> Compiler {
    Compiler::child_of_this_program().unwrap_or_else(|error| {
        tracing::warn!("cannot find the path of this executable ({error}); plugins are compiled inside the relay");
        Compiler::InProcess
    })
}
