//! `outboxd run`: starts a relay with everything around it, and stops it when told to.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::{ArcSwap, ArcSwapOption};
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_store::{Store, StoreOptions};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::admin_server::AdminServer;
use super::args::RunArgs;
use super::chores::Chores;
use super::configuration::configuration;
use super::database_name::without_password;
use super::delivery::{Delivery, exit_code};
use super::options::Global;
use super::reload::Reload;
use super::{once, outbox, output, settings};
use crate::chores::{purge, unorder};
use crate::config::{Config, Overrides, Purpose};
use crate::metrics::{self, Snapshot};
use crate::process::{shutdown, systemd};

/// Longest wait for plugins before the relay begins to deliver.
const PLUGINS_WITHIN: Duration = Duration::from_secs(5);

pub async fn run(global: &Global, args: RunArgs) -> anyhow::Result<ExitCode> {
    let overrides = Overrides { plugins: args.plugins, admin: args.admin, ..Overrides::default() };
    let config = settings::load(global, overrides.clone(), Purpose::Plugins)?;
    let options = settings::store_options(&config)?;
    if args.check {
        output::line(configuration(&config));
        return Ok(ExitCode::SUCCESS);
    }
    allow_many_files();
    let metrics = metrics::install().context("cannot start metrics")?;
    let shutdown = shutdown::on_signal()?;
    match args.once {
        true => once::run_once(&config, &options, &shutdown).await,
        false => run_until(shutdown, global, overrides, config, &options, metrics).await,
    }
}

async fn run_until(
    shutdown: CancellationToken,
    global: &Global,
    overrides: Overrides,
    config: Config,
    options: &StoreOptions,
    metrics: PrometheusHandle,
) -> anyhow::Result<ExitCode> {
    // SIGHUP ends the process until this line, as it does by default. From here on it reloads.
    let hangup = signal(SignalKind::hangup())?;
    let chores = Chores::default();
    // The address is bound before anything else, so that an error comes at once and plugins are kept from the port.
    let server = match config.admin {
        Some(address) => Some(AdminServer::open(address, &config.admin_from, metrics.clone(), &chores).await?),
        None => None,
    };
    let Some(store) = outbox::open_when_reachable(&config, options, &shutdown).await? else {
        return Ok(ExitCode::SUCCESS);
    };
    let admin_address = server.as_ref().map(|server| server.address);
    let mut delivery = Delivery::prepare(&config, &store, admin_address, PLUGINS_WITHIN).await?;

    let snapshot = Arc::new(ArcSwap::from_pointee(Snapshot::default()));
    let token = Arc::new(ArcSwapOption::from_pointee(config.admin_token.clone()));
    let retention = Arc::new(ArcSwap::from_pointee(config.retention));
    if let Some(server) = server {
        server.show_page(&config, &store, &delivery, token.clone(), snapshot.clone());
    }
    start_chores(&chores, &store, &delivery, metrics, snapshot);
    chores.start(|end| purge::purge_until(store.admin.clone(), retention.clone(), end));
    announce(&config);
    let plugins = delivery.plugins.clone();
    let reload = Reload { global: global.clone(), overrides, config, retention, token, plugins };
    chores.start(|end| reload.at_each(hangup, end));

    systemd::ready();
    let stopped = delivery.relay.run(shutdown).await;
    delivery.finish_traces().await;
    chores.end().await;
    info!("stopped");
    Ok(exit_code(stopped))
}

fn start_chores(
    chores: &Chores,
    store: &Store,
    delivery: &Delivery,
    metrics: PrometheusHandle,
    snapshot: Arc<ArcSwap<Snapshot>>,
) {
    let (admin, outbox) = (&store.admin, &store.outbox);
    let (handlers, plugins) = (&delivery.handlers, delivery.plugins.clone());
    chores.start(|end| metrics::upkeep_until(metrics, end));
    let (recent, tallies, counted) = (delivery.recent.clone(), admin.clone(), snapshot.clone());
    chores.start(|end| async move { recent.tallying.share_until(&*tallies, counted, end).await });
    chores.start(|end| metrics::watch_until(admin.clone(), outbox.clone(), handlers.clone(), snapshot, end));
    chores.start(|end| unorder::unorder_until(admin.clone(), handlers.clone(), end));
    chores.start(|end| async move { plugins.watch(end).await });
    chores.start(systemd::alive_until);
}

fn announce(config: &Config) {
    info!(
        "delivering from {} ({}) with the plugins in {:?} ({})",
        without_password(&config.database),
        config.database_from,
        std::path::absolute(&config.plugins).unwrap_or_else(|_| config.plugins.clone()),
        config.plugins_from
    );
}

/// Raises the limit of open files to its maximum. The usual 1,024 are too few for many connections.
fn allow_many_files() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        warn!("cannot raise the limit of open files: {error}");
    }
}
