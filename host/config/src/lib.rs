//! Reads outboxd's configuration from flags, environment variables and `outboxd.toml`.
//!
//! The result is a [`Config`], in which every key has a type and a default. `resolve.rs` assembles
//! it, and most other modules read one section of the file. Only the commands and the daemon use
//! this crate.

mod admin;
mod brokers;
mod credentials;
mod database_choice;
pub mod database_name;
mod endpoint_keys;
mod environment;
mod error;
mod limits;
mod outboxes;
mod plugin_overrides;
mod portal;
mod positive;
pub mod print;
mod proxy;
#[cfg(test)]
mod reference_tests;
mod resolve;
mod sandbox;
mod secret;
mod server_credentials;
mod source;
mod topic_retention;
mod traces;
mod trust;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::BrokerOptions;
use outboxd_core::RetryPolicy;
use outboxd_core::retention::TopicRetention;
use outboxd_egress::PluginSettings;
use outboxd_egress::{Credentials, Proxies, TlsRoots};
use outboxd_plugin::ManifestRules;
use outboxd_plugin::{Ceiling, Pooling, Secrets, Trust, Watch};
use outboxd_relay::delivery::RelayOptions;
use outboxd_relay::maintenance::purge::Retention;
use outboxd_store::{EndpointKeys, Notify, Pooler, SqliteSynchronous};

/// The database URL that is used if no setting names one.
pub const DATABASE_DEFAULT: &str = "sqlite:outbox.db";

pub use environment::Environment;
pub use error::WrongSettings;
pub use limits::LimitConfig;
pub use outboxes::{
    Changes, Cluster, DISCOVERY_ROWS_MAX, DISCOVERY_TIMEOUT, Discovery, Listing, MigrateMode,
    OUTBOX_DEFAULT, OutboxConfig, OutboxSource,
};
pub use resolve::{Overrides, Purpose, resolve};
pub use secret::SecretFiles;
pub use server_credentials::DatabaseCredential;
pub use source::Source;

/// Settings from flags, environment and `outboxd.toml`, with defaults for the others.
#[derive(Clone, Debug)]
pub struct Config {
    /// The entries of `[outboxes]` that are in use. If there are none, the relay serves
    /// [`Config::single_outbox`].
    pub outboxes: Vec<OutboxSource>,
    /// Whether the file has `[outboxes]`, but `--database` replaces them.
    pub ignores_outboxes: bool,
    /// The most connections to one server, for all entries of `[outboxes]` together. Default 20.
    pub connections_per_server: usize,
    /// `sqlite:PATH`, `postgres://…` or `mysql://…`. Default `sqlite:outbox.db`. It may contain a
    /// password, so show it only through [`database_name::without_password`].
    pub database: String,
    /// The flag, variable or line that set `database`. The other `_from` fields do the same for
    /// their setting.
    pub database_from: Source,
    /// The file that `database` came from. It is read again for each new connection.
    pub database_file: Option<PathBuf>,
    /// The AWS credential that replaces the password of PostgreSQL. Default: none.
    pub database_credential: Option<DatabaseCredential>,
    /// Name of the outbox table. Default `outbox`.
    pub table: String,
    pub table_from: Source,
    /// Folder of plugins. Default `plugins`.
    pub plugins: PathBuf,
    pub plugins_from: Source,
    /// Address of the admin UI, the API, health checks and metrics. Default `127.0.0.1:8787`. It is
    /// `None` if the setting is "off".
    pub admin: Option<SocketAddr>,
    pub admin_from: Source,
    /// Token for the admin UI and the API. By default, a relay generates one.
    pub admin_token: Option<secrecy::SecretString>,
    /// Whether `admin_token` is "none", so that requests need no token.
    pub is_admin_open: bool,
    /// A second token, which permits no changes. Default: none.
    pub admin_read_only_token: Option<secrecy::SecretString>,
    /// A path under which the admin address is served too, for a proxy that does not strip it.
    /// Default `/`.
    pub admin_prefix: outboxd_admin::Prefix,
    /// The customer portal. Default: none.
    pub portal: Option<outboxd_admin::portal::PortalOptions>,
    /// The name of this environment, for example `production`. The admin UI shows it, and an outbox
    /// that is recorded as belonging to another environment is refused. Default: none.
    pub environment: Option<String>,
    /// Whether `outboxd run` creates and upgrades the tables itself.
    pub migrate: MigrateMode,
    /// The connection pooler between outboxd and PostgreSQL, if there is one.
    pub pooler: Pooler,
    /// A direct URL for LISTEN, which is needed if `database` points to a transaction pooler.
    pub listen_database: Option<String>,
    pub listen_database_file: Option<PathBuf>,
    /// Whether commits to an SQLite file wait for the disk. Default: they do.
    pub sqlite_synchronous: SqliteSynchronous,
    /// The largest payload in bytes. A larger one is refused when it is published, and
    /// dead-lettered when it is claimed. Default 1 MiB.
    pub payload_max: u64,
    /// How changes in the plugin folder are detected.
    pub watch: Watch,
    /// Plugins that may be loaded. Default: all in the folder.
    pub trust: Trust,
    /// Whether memory for plugins' instances is reserved at startup, so that they start faster.
    pub pooling: Pooling,
    pub relay: RelayOptions,
    /// The number of threads for plugins. `None` leaves it to the machine's limits.
    pub threads: Option<usize>,
    /// A limit of memory that the system doesn't show. Bytes.
    pub memory: Option<u64>,
    /// The limits that all relays share, by name.
    pub limits: BTreeMap<String, LimitConfig>,
    /// Whether a publish wakes this relay. Default: yes. Without it a message waits for the next
    /// poll.
    pub notify: Notify,
    pub retry: RetryPolicy,
    pub retention: Retention,
    pub topic_retention: TopicRetention,
    /// Whether `retention.delivered` is written down, rather than the default.
    pub has_chosen_retention: bool,
    /// `[sandbox]`: the global allowlist and limits, which no manifest can exceed.
    pub ceiling: Ceiling,
    /// Certificate authorities that requests of plugins trust. Default: Mozilla's list, built in.
    pub roots: TlsRoots,
    /// The proxy for HTTP requests. Default: none.
    pub proxies: Arc<Proxies>,
    pub secrets: Secrets,
    /// The keys that seal the secrets of customers' endpoints. Default: none.
    pub endpoint_keys: EndpointKeys,
    pub plugin_settings: Arc<PluginSettings>,
    /// The secrets that come from files, which a running relay reads again.
    pub secret_files: SecretFiles,
    pub credentials: Credentials,
    pub brokers: BTreeMap<String, BrokerOptions>,
    /// Address of the OpenTelemetry collector, for example `http://127.0.0.1:4318`. Default: none,
    /// and nothing is traced.
    pub traces: Option<String>,
}

impl Config {
    pub fn manifest_rules(&self) -> ManifestRules {
        ManifestRules {
            ceiling: self.ceiling.clone(),
            default_retry: self.retry.clone(),
            settings: self.plugin_settings.clone(),
        }
    }

    /// The outbox that the top-level settings describe. It is in use only if `outboxes` is empty.
    pub fn single_outbox(&self) -> OutboxConfig {
        OutboxConfig {
            name: OUTBOX_DEFAULT.into(),
            database: self.database.clone(),
            database_from: self.database_from.clone(),
            database_file: self.database_file.clone(),
            database_credential: self.database_credential.clone(),
            table: self.table.clone(),
            table_from: self.table_from.clone(),
            migrate: self.migrate,
            pooler: self.pooler,
            listen_database: self.listen_database.clone(),
            listen_database_file: self.listen_database_file.clone(),
            discovered_as: None,
            placement: None,
        }
    }

    /// Returns whether a relay generates the token of its admin address.
    pub fn generates_admin_token(&self) -> bool {
        self.admin_token.is_none() && !self.is_admin_open
    }

    /// Returns the timeout for a statement: a third of the lease, and at most 10 s. A lease renewal
    /// that hangs then fails while there is still time to try again.
    pub fn statement_timeout(&self) -> Duration {
        (self.relay.lease / 3).min(Duration::from_secs(10))
    }
}
