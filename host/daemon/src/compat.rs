//! The released entry points, which require no plugin.

use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_config::{Config, Settings};
use outboxd_relay::delivery::Stopped;
use outboxd_store::StoreOptions;
use tokio_util::sync::CancellationToken;

use crate::{Daemon, RequiredPlugins};

type LoadConfig = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

impl Daemon {
    /// Starts everything but the delivery loop, and waits for as long as a single `database` is unavailable. Returns
    /// `None` if `shutdown` comes first. Each SIGHUP calls `load`.
    pub async fn start(
        config: Config,
        options: &StoreOptions,
        load: LoadConfig,
        metrics: PrometheusHandle,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Option<Daemon>> {
        let load = Box::new(move || load().map(complete));
        Daemon::open(complete(config), options, RequiredPlugins::None, load, metrics, shutdown).await
    }
}

/// Delivers what is due, and prints a summary on stderr. A database that is unavailable is an error.
pub async fn run_once(
    config: &Config,
    options: &StoreOptions,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    crate::once::deliver_once(&complete(config.clone()), options, RequiredPlugins::None, shutdown).await
}

/// Delivers what is due in every outbox, and prints a summary on stderr.
pub async fn run_all_once(config: &Config, shutdown: &CancellationToken) -> anyhow::Result<Stopped> {
    crate::fleet::deliver_all_once(&complete(config.clone()), RequiredPlugins::None, shutdown).await
}

fn complete(config: Config) -> Settings {
    Settings { config, topic_retention: Default::default(), limits: Default::default() }
}
