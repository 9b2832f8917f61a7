//! The admin server of `outboxd run`. It serves health and metrics from the start, even while the
//! database is unavailable. The admin UI and the API are added once the relay is running.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_admin::{Admin, FleetAdmin, Outboxes, RelayInfo};
use outboxd_base::plugins::Plugins;
use outboxd_brokers::Brokers;
use outboxd_plugin::{Candidates, PluginInfo};
use secrecy::SecretString;
use tokio::net::TcpListener;
use tracing::info;

use super::delivery::Delivery;
use super::generated_token;
use super::loading::Loading;
use super::options::plugin_options_with_databases;
use super::outbox::OpenOutbox;
use super::process::logging;
use super::tasks::Tasks;
use super::tokens::Tokens;
use outboxd_config::Config;
use outboxd_config::database_name::canonical_name;

pub struct AdminServer {
    pub address: SocketAddr,
    pub generated_token: Option<SecretString>,
    metrics: PrometheusHandle,
    /// The routes that are served now. `enable_routes` replaces them.
    router: Arc<ArcSwap<Router>>,
}

impl AdminServer {
    /// Listens at `address`, and serves only health and metrics for now.
    pub async fn open(
        address: SocketAddr,
        config: &Config,
        metrics: PrometheusHandle,
        tasks: &Tasks,
    ) -> anyhow::Result<AdminServer> {
        let from = &config.admin_from;
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("cannot serve the admin address {address}, from {from}; choose another with --admin, or \"off\"")
        })?;
        let address = listener.local_addr()?;
        let generated_token =
            config.generates_admin_token().then(|| generated_token::generate(address));
        let starting = config.admin_prefix.mount(outboxd_admin::starting(metrics.clone()));
        let router = Arc::new(ArcSwap::from_pointee(starting));
        tasks.start(|end| outboxd_admin::serve(listener, router.clone(), end));
        info!(
            "health and metrics are served at http://{address}; the admin UI follows once the database responds"
        );
        Ok(AdminServer { address, generated_token, metrics, router })
    }

    /// Builds the state that the admin UI and the API need for every outbox.
    pub fn shared_state(
        &self,
        config: &Config,
        delivery: &Delivery,
        tokens: Tokens,
    ) -> SharedAdminState {
        let plugins = delivery.plugins.clone();
        // A plugin in a dry run must not reach this server or the databases.
        let refused_addresses = vec![self.address];
        SharedAdminState {
            tokens,
            environment: config.environment.clone(),
            metrics: self.metrics.clone(),
            candidates: Arc::new(Candidates::new(plugin_options_with_databases(
                config,
                refused_addresses,
                &delivery.databases,
            ))),
            handlers: delivery.handlers.clone(),
            plugins: Arc::new(move || plugins.list()),
            brokers: delivery.brokers.clone(),
        }
    }

    /// Replaces the startup routes by `router`, which includes the admin UI and the API.
    pub fn enable_routes(&self, config: &Config, router: Router, loading: Loading) {
        let mut router = router.layer(from_fn_with_state(loading, wait_for_plugins));
        if config.plugin_settings.capture.is_some() {
            router = router.layer(axum::Extension(outboxd_admin::Capturing));
        }
        self.router.store(Arc::new(config.admin_prefix.mount(router)));
        self.say_how_to_log_in();
    }

    /// The link has the token, so it goes only to a terminal, and never into the log.
    fn say_how_to_log_in(&self) {
        let Some(token) = &self.generated_token else { return };
        if stderr().is_terminal() {
            logging::flush();
            let link = generated_token::link(self.address, Some(token));
            writeln!(stderr(), "\n    Open the admin UI: {link}\n").ok();
        } else {
            info!("to open the admin UI, run \"outboxd ui\"");
        }
    }
}

/// A middleware that makes `/readyz` fail while the relay is still starting, or a required plugin
/// is not live.
async fn wait_for_plugins(
    State(loading): State<Loading>,
    request: Request,
    next: Next,
) -> Result<Response, (StatusCode, String)> {
    if request.uri().path() == "/readyz" {
        loading
            .check_ready()
            .map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")))?;
    }
    Ok(next.run(request).await)
}

/// The part of the admin server's state that is the same for every outbox.
pub struct SharedAdminState {
    tokens: Tokens,
    environment: Option<String>,
    metrics: PrometheusHandle,
    /// The plugin files that a dry run can load.
    candidates: Arc<Candidates>,
    /// Looks up which plugin handles a topic.
    handlers: Arc<dyn Plugins>,
    plugins: Arc<dyn Fn() -> Vec<PluginInfo> + Send + Sync>,
    brokers: Brokers,
}

impl SharedAdminState {
    /// Completes the state for a relay with `[outboxes]`.
    pub fn for_fleet(&self, outboxes: Outboxes) -> FleetAdmin {
        FleetAdmin {
            token: self.tokens.admin.clone(),
            read_only_token: self.tokens.read_only.clone(),
            version: env!("CARGO_PKG_VERSION"),
            environment: self.environment.clone(),
            metrics: self.metrics.clone(),
            handlers: self.handlers.clone(),
            plugins: self.plugins.clone(),
            brokers: self.brokers.clone(),
            outboxes,
        }
    }

    /// Completes the state for one outbox. `database` is its URL.
    pub fn for_outbox(&self, outbox: &OpenOutbox, database: &str, table: &str) -> Admin {
        Admin {
            token: self.tokens.admin.clone(),
            read_only_token: self.tokens.read_only.clone(),
            relay: RelayInfo {
                version: env!("CARGO_PKG_VERSION"),
                database: canonical_name(database),
                table: table.into(),
                environment: self.environment.clone(),
            },
            // The outbox's name, which is only set if the relay has several.
            outbox: None,
            metrics: self.metrics.clone(),
            snapshot: outbox.snapshot.clone(),
            recent: outbox.recent.clone(),
            candidates: self.candidates.clone(),
            store: outbox.store.admin.clone(),
            handlers: self.handlers.clone(),
            plugins: self.plugins.clone(),
            brokers: self.brokers.clone(),
        }
    }
}
