//! The settings that say where a relay's outboxes are.
//!
//! A configuration has either a single `database` or the section `[outboxes]`. An *entry* of that
//! section is one fixed outbox, a query that discovers many (`discovery.rs`), or a Citus cluster
//! with one outbox per shard (`citus.rs`).

mod citus;
mod discovery;
mod read;

use std::path::PathBuf;
use std::time::Duration;

use outboxd_store::Pooler;
use outboxd_store::citus::Placement;

pub use self::citus::Cluster;
pub use self::discovery::{Changes, DISCOVERY_ROWS_MAX, DISCOVERY_TIMEOUT, Discovery, Listing};
pub(crate) use self::read::{Context, outboxes, source};
use crate::database_name::{canonical_name, path_of};
use crate::server_credentials::DatabaseCredential;
use crate::source::Source;

/// The name of the only outbox of a configuration without `[outboxes]`.
pub const OUTBOX_DEFAULT: &str = "default";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrateMode {
    /// `run` creates or updates the table itself. The default, except for discovered outboxes.
    Auto,
    /// `run` only checks the table's version: another tool migrates.
    Off,
}

/// An entry of `[outboxes]`, which stands for one outbox or for a list that changes.
#[derive(Clone, Debug)]
pub enum OutboxSource {
    Fixed(Box<OutboxConfig>),
    Discovered(Box<Discovery>),
    Citus(Box<Cluster>),
}

impl OutboxSource {
    pub fn name(&self) -> &str {
        &self.settings().name
    }

    /// The entry's settings. For a discovery, they still contain `{name}`.
    pub fn settings(&self) -> &OutboxConfig {
        match self {
            OutboxSource::Fixed(outbox) => outbox,
            OutboxSource::Discovered(discovery) => &discovery.template,
            OutboxSource::Citus(cluster) => &cluster.coordinator,
        }
    }

    /// Every URL of the entry, with its password.
    pub fn urls(&self) -> Vec<&str> {
        let settings = self.settings();
        let discovery_database = match self {
            OutboxSource::Fixed(_) | OutboxSource::Citus(_) => None,
            OutboxSource::Discovered(discovery) => Some(&discovery.control.database),
        };
        [Some(&settings.database), settings.listen_database.as_ref(), discovery_database]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect()
    }
}

/// Where one outbox is, and how to connect to it. The fields are those of [`crate::Config`].
#[derive(Clone, Debug)]
pub struct OutboxConfig {
    /// `eu`, or `tenants/acme` if the entry `tenants` discovered it.
    pub name: String,
    pub database: String,
    pub database_from: Source,
    pub database_file: Option<PathBuf>,
    pub database_credential: Option<DatabaseCredential>,
    pub table: String,
    pub table_from: Source,
    pub migrate: MigrateMode,
    pub pooler: Pooler,
    pub listen_database: Option<String>,
    pub listen_database_file: Option<PathBuf>,
    /// The value that replaced `{name}`, if the outbox was discovered.
    pub discovered_as: Option<String>,
    /// Set if the outbox is a shard on Citus.
    pub placement: Option<Placement>,
}

impl OutboxConfig {
    /// Names the database, without its password, and the setting that it comes from.
    pub fn described(&self) -> String {
        format!("database {}, from {}", canonical_name(&self.database), self.database_from)
    }

    /// Identifies the database server by the scheme, hosts and ports in the URL, so that outboxes
    /// on the same server can be grouped. Empty for SQLite.
    pub fn server(&self) -> String {
        if self.database.starts_with("sqlite:") {
            return String::new();
        }
        let Some((scheme, _)) = self.database.split_once("://") else { return String::new() };
        let Some(path) = path_of(&self.database) else { return scheme.into() };
        let authority = &self.database[scheme.len() + "://".len()..path.start];
        let hosts = authority.rsplit_once('@').map_or(authority, |(_credentials, hosts)| hosts);
        let parameters = self.database[path.end..].split(['?', '&']);
        let is_address =
            |pair: &&str| ["host=", "port=", "socket="].iter().any(|name| pair.starts_with(name));
        Vec::from_iter([scheme, hosts].into_iter().chain(parameters.filter(is_address))).join(" ")
    }

    /// Turns the URL that was read again from [`OutboxConfig::database_file`] into this outbox's
    /// URL. For a shard, it replaces the coordinator's address with the worker's. For a discovered
    /// outbox, it replaces `{name}`.
    pub fn filled(&self, url: &str) -> String {
        if let Some(node) = self.placement.as_ref().and_then(|placement| placement.node.as_ref()) {
            // The file is empty while it is being replaced, and then the result is empty too.
            return if url.is_empty() { String::new() } else { node.url(url).unwrap_or_default() };
        }
        match &self.discovered_as {
            Some(name) => url.replace(PLACEHOLDER, name),
            None => url.into(),
        }
    }
}

/// The shortest interval at which an entry's outboxes may be listed again.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What a discovered name replaces in a URL or a table's name.
const PLACEHOLDER: &str = "{name}";
