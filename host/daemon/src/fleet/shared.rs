//! What the outboxes of one relay share: connections, plugins, slots and metric labels.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use outboxd_base::plugins::Plugins;
use outboxd_base::schedule::Schedule;
use outboxd_core::connection::SeenAddresses;
use outboxd_plugin::PluginHost;
use outboxd_relay::delivery::{Dispatcher, Relay, Stopped};
use outboxd_relay::metrics::FleetMetrics;
use outboxd_store::{Notify, OutboxError, Prepare, ServerOptions, Servers, Store, StoreOptions};
use tokio::time::timeout;
use tracing::{Span, error, error_span, info, warn};

use crate::delivery::Delivery;
use crate::discovery::Watcher;
use crate::environment::{EnvironmentGuard, SiblingStamps};
use crate::loading::Loading;
use crate::options::outbox_options;
use crate::outbox::OpenOutbox;
use crate::privilege_check::PrivilegeCheck;
use outboxd_config::{Config, MigrateMode, OutboxConfig, OutboxSource};

/// How long the DNS lookups of the database servers may delay the first delivery.
const DNS_LOOKUPS_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Shared {
    pub config: Config,
    pub handlers: Arc<dyn Plugins>,
    pub metrics: Arc<FleetMetrics>,
    /// Tracks the first load of the plugins.
    pub loading: Loading,
    plugins: Arc<PluginHost>,
    privileges: Arc<PrivilegeCheck>,
    servers: Servers,
    /// The addresses of the databases, which plugins are not allowed to connect to. Every
    /// connection attempt adds to them.
    databases: SeenAddresses,
    dispatcher: Arc<Dispatcher>,
}

impl Shared {
    pub fn new(config: &Config, delivery: &Delivery) -> Arc<Self> {
        let connections_max = config.connections_per_server;
        let poll_interval = config.relay.poll_interval;
        Arc::new(Shared {
            config: config.clone(),
            handlers: delivery.handlers.clone(),
            metrics: Arc::default(),
            loading: delivery.loading.clone(),
            plugins: delivery.plugins.clone(),
            privileges: delivery.privileges.clone(),
            servers: Servers::new(ServerOptions { connections_max, poll_interval }),
            databases: delivery.databases.clone(),
            dispatcher: delivery.dispatcher.clone(),
        })
    }

    /// Returns what lists the outboxes of an entry of `[outboxes]`, and reports their changes.
    pub fn watcher(&self, source: &OutboxSource) -> anyhow::Result<Watcher> {
        Watcher::new(&self.config, source, |options| self.with_address_tracking(options))
    }

    /// Keeps plugins from connecting to the database server of any entry of `[outboxes]`. Call it
    /// before any outbox delivers.
    pub async fn protect_all_servers(&self) {
        let _ = timeout(
            DNS_LOOKUPS_TIMEOUT,
            join_all(self.config.outboxes.iter().map(|source| self.protect_server(source))),
        )
        .await;
    }

    /// Keeps plugins from connecting to an entry's database server. It only resolves the server's
    /// name, so it also works while the server is down or has no outbox yet. An invalid URL is
    /// ignored here, and reported when an outbox is opened.
    pub async fn protect_server(&self, source: &OutboxSource) {
        let outbox = match source {
            OutboxSource::Fixed(outbox) => Some(OutboxConfig::clone(outbox)),
            // A discovered name cannot change the host, so any name gives the right server.
            OutboxSource::Discovered(discovery) => discovery.outbox("any").ok(),
            // Workers are added when their shards are opened.
            OutboxSource::Citus(cluster) => Some(cluster.coordinator.clone()),
        };
        let Some(outbox) = outbox else { return };
        let is_sqlite = outbox.server().is_empty();
        if is_sqlite {
            return;
        }
        let Ok(options) = outbox_options(&self.config, &outbox) else { return };
        if let Ok(store) =
            Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await
        {
            self.databases.add(store.addresses.iter().copied());
        }
    }

    /// Tries once to open the outbox. Its table is created or updated first, if its settings allow
    /// that. `stamps` has the environments of the outboxes of its entry, its *siblings*.
    pub async fn open(
        &self,
        outbox: &OutboxConfig,
        stamps: &SiblingStamps,
    ) -> Result<OpenOutbox, OutboxError> {
        let connected = self.servers.connect_as(&outbox.name, &self.options(outbox)?).await;
        // The guard refuses an outbox with another environment's stamp. Siblings without a stamp
        // wait for this one's to be read, and `mark_attempted` ends that wait, even after a failure
        // to connect.
        let store = connected.inspect_err(|_| stamps.mark_attempted(&outbox.name))?;
        let guard =
            EnvironmentGuard::new(store.admin.clone(), &self.config).with_siblings(stamps, outbox);
        guard.check_before_migrating().await?;
        stamps.mark_attempted(&outbox.name);
        self.prepare_schema(outbox).await?;
        guard.check_at_start().await?;
        self.databases.add(store.addresses.iter().copied());
        self.privileges.add_outbox(&store.admin);
        Ok(OpenOutbox::new(
            Some(&outbox.name),
            store,
            guard,
            &self.plugins,
            self.dispatcher.clone(),
            &self.config,
        )
        .await)
    }

    /// Checks the outbox's version, and creates a missing outbox unless `migrate` is off.
    pub async fn prepare_schema(&self, outbox: &OutboxConfig) -> Result<(), OutboxError> {
        let prepare = match outbox.migrate {
            MigrateMode::Auto => Prepare::Migrate,
            MigrateMode::Off => Prepare::Check,
        };
        let migrated = self.servers.prepare(&self.options(outbox)?, prepare).await?;
        let was_created = migrated.from == 0;
        if was_created {
            info!("table {} did not exist and was created in {}", outbox.table, outbox.described());
        }
        Ok(())
    }

    fn options(&self, outbox: &OutboxConfig) -> Result<StoreOptions, OutboxError> {
        let options = outbox_options(&self.config, outbox)
            .map_err(|error| OutboxError::broken(format!("{error:#}")))?;
        Ok(self.with_address_tracking(options))
    }

    /// Builds the outbox's delivery loop, whose metrics are labelled with its name.
    pub fn relay(&self, outbox: &OpenOutbox, name: &Arc<str>) -> Relay {
        outbox.relay(|metered| metered.in_fleet(&self.metrics, name.clone()))
    }

    /// Makes a store add the addresses of its connections to `databases`.
    fn with_address_tracking(&self, options: StoreOptions) -> StoreOptions {
        StoreOptions { seen_addresses: self.databases.clone(), ..options }
    }
}

/// Returns the span that adds the outbox's name to log lines. Its level keeps it enabled under
/// every filter.
pub fn span(outbox: &str) -> Span {
    error_span!(parent: None, "relay", outbox = %outbox)
}

/// Logs each schedule that the configuration keeps from being published, unless its line is in
/// `logged`. Returns all such lines, to pass as `logged` next time.
pub fn log_unpublished(
    schedules: &[Schedule],
    sources: &[OutboxSource],
    logged: &[String],
) -> Vec<String> {
    let mut lines = Vec::new();
    for schedule in schedules {
        let Some(line) = why_unpublished(schedule, sources) else { continue };
        if !logged.contains(&line) {
            match schedule.outbox {
                // This is only a warning, because another relay may serve that outbox.
                Some(_) => warn!("{line}"),
                None => error!("{line}"),
            }
        }
        lines.push(line);
    }
    lines
}

/// Says why the configuration keeps a schedule from being published, if it does.
pub fn why_unpublished(schedule: &Schedule, sources: &[OutboxSource]) -> Option<String> {
    // An outbox is named `ENTRY`, or `ENTRY/NAME` if it was discovered.
    let entry_of = |outbox: &str| {
        sources.iter().find(|source| outbox.split('/').next() == Some(source.name()))
    };
    let why = match schedule.outbox.as_deref() {
        Some(outbox) => match entry_of(outbox) {
            Some(OutboxSource::Citus(_)) => {
                "outboxd does not support schedules on Citus; name another outbox".into()
            }
            Some(_) => return None,
            None => format!("this relay does not serve its outbox {outbox:?}"),
        },
        None => "the relay has [outboxes], so add outbox = \"NAME\" to the schedule".into(),
    };
    Some(format!("schedule {:?} is not published: {why}", schedule.name))
}

/// Returns the worse of two ways in which outboxes stopped. Interrupted calls are added up.
pub fn worse_outcome(first: Stopped, second: Stopped) -> Stopped {
    match (first, second) {
        (Stopped::Unsettled, _) | (_, Stopped::Unsettled) => Stopped::Unsettled,
        (Stopped::Interrupted { calls }, Stopped::Interrupted { calls: more }) => {
            Stopped::Interrupted { calls: calls + more }
        }
        (Stopped::Drained, stopped) | (stopped, Stopped::Drained) => stopped,
    }
}
