//! The released entry points, which take a `Config`. They call the current ones with no required
//! plugins, no shared limits and no retention by topic.

use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_config::{Config, Settings};
use outboxd_relay::delivery::Stopped;
use outboxd_store::StoreOptions;
use tokio_util::sync::CancellationToken;

use crate::{Daemon, RequiredPlugins};

type LoadConfig = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

impl Daemon {
    /// Starts everything except the delivery loop. With a single `database`, it waits until that is
    /// available. Returns `None` if `shutdown` comes first. Each SIGHUP calls `load` to read the
    /// configuration again.
    pub async fn start(
        config: Config,
        options: &StoreOptions,
        load: LoadConfig,
        metrics: PrometheusHandle,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Option<Daemon>> {
        let load = Box::new(move || load().map(with_default_settings));
        Daemon::open(
            with_default_settings(config),
            options,
            RequiredPlugins::None,
            load,
            metrics,
            shutdown,
        )
        .await
    }
}

/// Delivers what is due, and prints a summary on stderr. A database that is unavailable is an
/// error.
pub async fn run_once(
    config: &Config,
    options: &StoreOptions,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    crate::once::deliver_once(
        &with_default_settings(config.clone()),
        options,
        RequiredPlugins::None,
        shutdown,
    )
    .await
}

/// Delivers what is due in every outbox, and prints a summary on stderr.
pub async fn run_all_once(
    config: &Config,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    crate::fleet::deliver_all_once(
        &with_default_settings(config.clone()),
        RequiredPlugins::None,
        shutdown,
    )
    .await
}

fn with_default_settings(config: Config) -> Settings {
    Settings {
        config,
        topic_retention: Default::default(),
        limits: Default::default(),
        round_interval: outboxd_relay::delivery::Settings::ROUND_INTERVAL_DEFAULT,
        threads: None,
    }
}
