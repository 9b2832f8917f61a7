//! A running relay, assembled from a configuration: the store, the plugins, the delivery loop, the
//! admin server and the background tasks.
//!
//! A relay has either a single `database`, which it opens at startup, or several `[outboxes]`,
//! which `fleet` opens and closes while it runs.

mod admin_server;
mod deadlines;
mod delivery;
mod discovery;
mod environment;
mod erasures;
mod fleet;
pub mod generated_token;
mod known_plugins;
mod limit_store;
mod loading;
mod once;
mod open;
mod options;
mod outbox;
mod plugin_pauses;
mod plugin_store;
mod portal_server;
mod privilege_check;
pub mod process;
mod rds;
mod reload;
mod retention;
mod rotation;
mod shared_limits;
mod tasks;
mod tokens;

use std::convert::identity;
use std::sync::Arc;

use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_relay::delivery::{Relay, Stopped};
use outboxd_relay::metrics::{self, Gauges};
use outboxd_relay::scheduler::Scheduler;
use outboxd_store::StoreOptions;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::admin_server::AdminServer;
use self::delivery::Delivery;
use self::environment::EnvironmentGuard;
use self::fleet::Supervisor;
use self::outbox::OpenOutbox;
use self::portal_server::PortalServer;
use self::reload::{LoadSettings, Reload};
use self::tasks::Tasks;
use self::tokens::Tokens;
use crate::process::systemd;
use outboxd_config::Config;
use outboxd_config::database_name::without_password;

pub use discovery::Watcher;
pub use open::described;
pub use options::budget;
pub use options::{broker_routes, outbox_options, plugin_options, store_options};
pub use {fleet::deliver_all_once, loading::RequiredPlugins, once::deliver_once};

/// A relay that is connected and serves its admin address. Some of its plugins may still be
/// loading.
pub struct Daemon {
    delivery: Delivery,
    outboxes: Outboxes,
    tasks: Tasks,
    startup_message: String,
}

enum Outboxes {
    /// A single `database`. `_open` is only held, because the plugins lose access to the outbox
    /// when it is dropped.
    One {
        relay: Box<Relay>,
        _open: Box<OpenOutbox>,
    },
    Many(Arc<Supervisor>),
}

impl Daemon {
    /// Starts everything except the delivery loop. With a single `database`, it waits until that is
    /// available. Returns `None` if `shutdown` comes first. Each SIGHUP calls `load` to read the
    /// configuration again. `required` says which plugins must be live for `/readyz` to succeed.
    pub async fn open(
        config: Config,
        options: &StoreOptions,
        required: RequiredPlugins,
        load: LoadSettings,
        metrics: PrometheusHandle,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Option<Daemon>> {
        // Until this line, SIGHUP ends the process, as it does by default.
        let hangup = signal(SignalKind::hangup())?;
        // A panic may end only a background task, so list it among the relay's problems.
        process::panics::install_hook();
        let tasks = Tasks::default();
        // Ping systemd's watchdog.
        tasks.start(systemd::alive_until);
        // Bind the address first, so that an error shows at once and the SSRF protection knows the
        // port.
        let server = match config.admin {
            Some(address) => {
                Some(AdminServer::open(address, &config, metrics.clone(), &tasks).await?)
            }
            None => None,
        };
        let portal = PortalServer::open(&config, &tasks).await?;
        // With `[outboxes]`, the supervisor opens each outbox later, independently of the others.
        let store = if config.outboxes.is_empty() {
            let Some(store) = open::open_when_reachable(&config, options, shutdown).await? else {
                return Ok(None);
            };
            Some(store)
        } else {
            None
        };

        // Start to load the plugins, and apply `[limits]`, which all relays share.
        let admin_address = server.as_ref().map(|server| server.address);
        let portal_address = portal.as_ref().map(|server| server.address);
        let listeners = admin_address.into_iter().chain(portal_address).collect();
        let delivery = Delivery::prepare(&config, store.as_ref(), listeners, required)?;
        let portal = portal.map(|server| server.with_plugins(&delivery));
        let mut shared_limits = delivery.shared_limits(store.as_ref(), &tasks);
        shared_limits.apply(&config, &config.limits);
        delivery.loading.wait_for_first_plugin().await;

        // Set up the outboxes. `router` has their admin UI and API, and through `sources` a reload
        // changes the entries of `[outboxes]`.
        let generated_token = server.as_ref().and_then(|server| server.generated_token.clone());
        let tokens = Tokens::new(&config, generated_token);
        let retention =
            retention::LiveRetention::new(config.retention, config.topic_retention.clone());
        let admin =
            server.as_ref().map(|server| server.shared_state(&config, &delivery, tokens.clone()));
        let (outboxes, router, sources) = match store {
            Some(store) => {
                // The guard keeps the relay from changing another environment's outbox. A relay's
                // only outbox has no name, hence the `None`.
                let guard = EnvironmentGuard::new(store.admin.clone(), &config);
                let outbox = OpenOutbox::new(
                    None,
                    store,
                    guard,
                    &delivery.plugins,
                    delivery.dispatcher.clone(),
                    &config,
                )
                .await;
                let relay =
                    start_single_outbox(&outbox, &config, options, &delivery, &retention, &tasks);
                if let Some(portal) = &portal {
                    portal.add_outbox(None, outbox.store.admin.clone(), outbox.recent.clone());
                }
                let admin =
                    admin.map(|admin| admin.for_outbox(&outbox, &config.database, &config.table));
                (
                    Outboxes::One { relay: Box::new(relay), _open: Box::new(outbox) },
                    admin.map(outboxd_admin::router),
                    None,
                )
            }
            None => {
                let fleet = Supervisor::new(
                    &config,
                    &delivery,
                    admin,
                    portal,
                    retention.clone(),
                    &tasks,
                    shutdown.clone(),
                );
                (Outboxes::Many(fleet.clone()), fleet.router(), Some(fleet.sources()))
            }
        };
        if let Some((server, router)) = server.zip(router) {
            server.enable_routes(&config, router, delivery.loading.clone());
        }

        // The remaining tasks reload changed plugins, warn about deadlines that exceed the shutdown
        // grace period, aggregate histograms, export what limits each plugin, and handle SIGHUP.
        let plugins = delivery.plugins.clone();
        tasks.start(|end| async move { plugins.watch(end).await });
        tasks.start(|end| {
            deadlines::warn_until(
                delivery.plugins.clone(),
                delivery.loading.clone(),
                config.relay.grace,
                end,
            )
        });
        tasks.start(|end| metrics::upkeep_until(metrics, end));
        tasks.start(|end| {
            outboxd_relay::metrics::export_limits_until(delivery.dispatcher.clone(), end)
        });
        let startup_message = startup_message(&config);
        let reload = Reload {
            load,
            config,
            retention,
            tokens,
            sources,
            plugins: delivery.plugins.clone(),
            shared_limits,
        };
        tasks.start(|end| reload.run(hangup, end));
        Ok(Some(Daemon { delivery, outboxes, tasks, startup_message }))
    }

    /// Delivers until `shutdown`, then stops the background tasks.
    pub async fn run(mut self, shutdown: CancellationToken) -> Stopped {
        let announce = async {
            if shutdown
                .run_until_cancelled(self.delivery.loading.wait_for_startup())
                .await
                .is_some()
            {
                info!("{}", self.startup_message);
                systemd::ready();
            }
        };
        let deliver = async {
            match &self.outboxes {
                Outboxes::One { relay, .. } => relay.run(shutdown.clone()).await,
                Outboxes::Many(fleet) => fleet.clone().run().await,
            }
        };
        let ((), stopped) = tokio::join!(announce, deliver);
        self.delivery.finish_traces().await;
        self.tasks.stop().await;
        info!("stopped");
        stopped
    }
}

/// Starts the maintenance and the schedules of a relay's only outbox, and builds its delivery loop.
fn start_single_outbox(
    outbox: &OpenOutbox,
    config: &Config,
    options: &StoreOptions,
    delivery: &Delivery,
    retention: &retention::LiveRetention,
    tasks: &Tasks,
) -> Relay {
    outbox.start_maintenance(tasks, retention.clone(), Gauges::Own);
    let handlers = delivery.handlers.clone();
    outbox.start_writing_task(tasks, move |store, cadence| {
        Scheduler::default().run(store, handlers.clone(), cadence.end)
    });
    let settings = Arc::new((config.clone(), options.clone()));
    // `identity` adds no labels to the metrics, since there is only one outbox. The loop wakes when
    // a plugin version becomes live, because messages may be waiting for it.
    let relay = outbox.relay(identity).woken_by(delivery.plugins.activations());
    // If a table or column goes missing, the loop claims nothing until `prepare_schema` succeeds.
    outbox.with_schema_recheck(relay, move || {
        let settings = settings.clone();
        async move {
            let (config, options) = &*settings;
            open::prepare_schema(config, options).await
        }
    })
}

fn startup_message(config: &Config) -> String {
    let from =
        match config.outboxes.iter().map(|source| source.name()).collect::<Vec<_>>().join(", ") {
            names if names.is_empty() => {
                format!("{} ({})", without_password(&config.database), config.database_from)
            }
            names => format!("the outboxes {names}"),
        };
    format!(
        "delivering from {from} with the plugins in {:?} ({})",
        std::path::absolute(&config.plugins).unwrap_or_else(|_| config.plugins.clone()),
        config.plugins_from
    )
}
