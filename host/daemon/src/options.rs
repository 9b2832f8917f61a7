//! Turns a configuration into the options of the store, the plugins and the brokers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::{platform, redact};
use outboxd_brokers::{BrokerOptions, Brokers, Route};
use outboxd_core::DatabaseKind;
use outboxd_core::connection::SeenAddresses;
use outboxd_core::machine::{Budget, Requested};
use outboxd_egress::AddressGuard;
use outboxd_plugin::{Compiler, POOLED_CALLS_MAX, PluginOptions, Pooling, SandboxOptions};
use outboxd_relay::delivery::RelayOptions;
use outboxd_store::{Notify, OnDelivered, PasswordSource, StoreOptions, TableName, UrlReader};

use super::rds::RdsTokens;
use outboxd_config::database_name::passwords;
use outboxd_config::{Config, OutboxConfig, WrongSettings};

/// Returns the store's options for a configuration with a single `database`.
pub fn store_options(config: &Config) -> anyhow::Result<StoreOptions> {
    outbox_options(config, &config.single_outbox())
}

pub fn outbox_options(config: &Config, outbox: &OutboxConfig) -> anyhow::Result<StoreOptions> {
    let table = TableName::parse(&outbox.table)
        .map_err(|why| WrongSettings::of(&outbox.table_from, why))?;
    DatabaseKind::of(&outbox.database)
        .map_err(|why| WrongSettings::of(&outbox.database_from, why))?;
    Ok(StoreOptions {
        url: outbox.database.clone(),
        url_reader: outbox
            .database_file
            .as_deref()
            .map(|file| url_reader(file, &outbox.database, outbox)),
        password_source: outbox.database_credential.clone().map(
            |settings| -> Arc<dyn PasswordSource> {
                Arc::new(RdsTokens { credentials: config.credentials.clone(), settings })
            },
        ),
        table,
        shard: outbox.placement.as_ref().map(|placement| placement.shard),
        // Only `migrate --adopt` takes over a table that the application created.
        adopts: false,
        payload_max: config.payload_max,
        // Citus has no endpoints.
        endpoint_keys: match outbox.placement {
            Some(_) => Default::default(),
            None => config.endpoint_keys.clone(),
        },
        memory_max: platform::machine().memory,
        on_delivered: match config.retention.delivered {
            Some(Duration::ZERO) => OnDelivered::Delete,
            _ => OnDelivered::Keep,
        },
        // An outbox with a placement is a Citus shard, which has no triggers that could notify.
        notify: if outbox.placement.is_some() { Notify::PollOnly } else { config.notify },
        pooler: outbox.pooler,
        listen_url: outbox.listen_database.clone(),
        listen_url_reader: match (&outbox.listen_database_file, &outbox.listen_database) {
            (Some(file), Some(url)) => Some(url_reader(file, url, outbox)),
            _ => None,
        },
        url_files: [outbox.database_file.clone(), outbox.listen_database_file.clone()],
        sqlite_synchronous: config.sqlite_synchronous,
        statement_timeout: config.statement_timeout(),
        // This is shorter than the statement timeout, so that a locked row and a slow statement
        // cause different errors.
        lock_timeout: StoreOptions::default().lock_timeout.min(config.statement_timeout() / 2),
        ..StoreOptions::default()
    })
}

/// Returns a function that reads a database URL from its file. While the file is missing or empty,
/// as during a rotation, it returns the last URL.
fn url_reader(file: &Path, url: &str, outbox: &OutboxConfig) -> UrlReader {
    let file = file.to_owned();
    let last = Mutex::new(url.to_owned());
    let outbox = outbox.clone();
    Arc::new(move || {
        let text = input::text_file(&file, SETTINGS_BYTES_MAX).unwrap_or_default();
        // Several outboxes can share the file, so put a discovered outbox's name or a shard's node
        // into the URL.
        let url = &outbox.filled(text.trim_end_matches(['\r', '\n']))[..];
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        if !url.is_empty() && url != *last {
            // Redact the new URL's passwords from now on.
            redact::configure(passwords(url).into_iter().map(|range| &url[range]));
            url.clone_into(&mut last);
        }
        last.clone()
    })
}

/// The cache of a relay that runs under systemd, or without a home folder.
pub(crate) const SERVICE_CACHE_ROOT: &str = "/var/cache/outboxd";

/// The folder for what a relay saves. It is never the plugins folder: a relay must not need to
/// write there.
pub(crate) fn cache_root() -> PathBuf {
    let from_variable =
        |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    from_variable("OUTBOXD_CACHE")
        .or_else(|| from_variable("CACHE_DIRECTORY"))
        .or_else(|| from_variable("XDG_CACHE_HOME").map(|dir| dir.join("outboxd")))
        .or_else(|| from_variable("HOME").map(|dir| dir.join(".cache/outboxd")))
        .unwrap_or_else(|| SERVICE_CACHE_ROOT.into())
}

/// The options of the delivery loop, with no more calls than the sandbox's pool has instances for.
pub(super) fn relay_options(config: &Config) -> RelayOptions {
    let calls_max = if config.pooling == Pooling::Off { usize::MAX } else { POOLED_CALLS_MAX };
    RelayOptions { concurrency: config.relay.concurrency.at_most(calls_max), ..config.relay }
}

/// Reads the machine's limits, and returns what a relay with these settings uses of them.
pub fn budget(config: &Config) -> Budget {
    let calls = relay_options(config).concurrency.fixed();
    Budget::of(platform::machine(), Requested { threads: config.threads, calls })
}

/// Options of the sandbox. No plugin can reach `refused_addresses`, which are the database's and
/// the relay's own.
pub fn plugin_options(config: &Config, refused_addresses: Vec<SocketAddr>) -> PluginOptions {
    plugin_options_with_databases(config, refused_addresses, &SeenAddresses::default())
}

/// Like [`plugin_options`], but plugins also cannot reach the addresses in `database`. A running
/// relay adds to those when its database moves.
pub(super) fn plugin_options_with_databases(
    config: &Config,
    refused_addresses: Vec<SocketAddr>,
    database: &SeenAddresses,
) -> PluginOptions {
    PluginOptions {
        dir: config.plugins.clone(),
        cache_dir: Some(cache_root().join("compiled")),
        watch: config.watch,
        trust: config.trust.clone(),
        // The global allowlist and limits, which no manifest may exceed.
        ceiling: config.ceiling.clone(),
        default_policy: config.retry.clone(),
        default_concurrency: config.relay.plugin_concurrency(),
        // The check of privileges needs a store, so a relay adds it later.
        privileges: None,
        allows_endpoints: config.endpoint_keys.require_decided(),
        sandbox: SandboxOptions {
            pooling: config.pooling,
            slots: relay_options(config).concurrency.calls_max(),
            secrets: config.secrets.clone(),
            plugin_settings: config.plugin_settings.clone(),
            credentials: config.credentials.clone(),
            brokers: Brokers::new(broker_routes_with_databases(
                config,
                &refused_addresses,
                database,
            )),
            refused_addresses,
            database_addresses: database.clone(),
            roots: config.roots.clone(),
            proxies: config.proxies.clone(),
            payload_bytes_max: config.payload_max,
            compiler: compiler(),
            ..SandboxOptions::default()
        },
    }
}

/// Returns the brokers by name, each with the SSRF protection that checks its addresses.
pub fn broker_routes(config: &Config, refused: &[SocketAddr]) -> Vec<(String, Route)> {
    broker_routes_with_databases(config, refused, &SeenAddresses::default())
}

fn broker_routes_with_databases(
    config: &Config,
    refused: &[SocketAddr],
    database: &SeenAddresses,
) -> Vec<(String, Route)> {
    let route = |name: String, options: BrokerOptions| {
        let private_networks = options.private_networks.clone();
        let guard = AddressGuard {
            private_networks,
            refused: refused.to_vec(),
            database: database.clone(),
            ..AddressGuard::default()
        };
        Route { options, guard: Arc::new(move |address| guard.check_broker(&name, address)) }
    };
    config
        .brokers
        .iter()
        .map(|(name, options)| (name.clone(), route(name.clone(), options.clone())))
        .collect()
}

/// Compiles plugins in a child process, so that a component that exhausts the compiler's resources
/// only kills the child.
fn compiler() -> Compiler {
    Compiler::child_of_this_program().unwrap_or_else(|error| {
        tracing::warn!("cannot find the path of this executable ({error}); plugins are compiled inside the relay");
        Compiler::InProcess
    })
}
