//! The HTTP server on a relay's admin address: health, readiness, metrics, the admin UI (`ui`) and
//! the JSON API (`api`).
//!
//! The default address is on loopback. On any other address, everything except health, readiness
//! and metrics requires a token. `guard` checks the token, and rejects cross-site requests.
//!
//! The customers' [`portal`] has a listener, a guard and routes of its own.

mod actions;
mod api;
mod error;
mod exposition;
mod fleet;
mod fleet_router;
mod form;
mod guard;
mod link;
mod new_secret;
pub mod portal;
mod prefix;
pub mod problems;
mod query;
mod replays;
mod schedules;
mod server;
mod token_rate_limit;
mod topics;
mod ui;

use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
pub use error::RequestError;
pub use fleet::{FleetAdmin, NotOpen, Outbox, Outboxes};
pub use fleet_router::fleet_router;
use guard::{Guard, check_request};
use metrics_exporter_prometheus::PrometheusHandle;
use operations::attempts::FullStory;
use operations::event_types::PluginTypes;
use operations::message_context::Story;
use outboxd_base::plugins::Plugins;
use outboxd_brokers::Brokers;
use outboxd_core::MessageId;
pub use outboxd_operations as operations;
use outboxd_plugin::{Candidates, PluginInfo};
use outboxd_relay::metrics::{Recent, Snapshot};
use outboxd_store::{OutboxAdmin, OutboxError};
pub use prefix::Prefix;
use secrecy::SecretString;
use serde::Serialize;
pub use server::{Peer, serve};

/// Version and outbox of this relay.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct RelayInfo {
    pub version: &'static str,
    /// URL without its password. Empty, like `table`, if the request covers several outboxes.
    pub database: String,
    pub table: String,
    /// A name such as `production`.
    pub environment: Option<String>,
}

/// An extension of each request to a relay that runs with `--capture`.
#[derive(Clone)]
pub struct Capturing;

/// The state that the request handlers of one outbox share.
#[derive(Clone)]
pub struct Admin {
    /// Token that requests must carry, if there is one. A reload may replace it.
    pub token: Arc<ArcSwapOption<SecretString>>,
    /// A second token, which permits no changes. It is ignored unless `token` is set.
    pub read_only_token: Arc<ArcSwapOption<SecretString>>,
    pub relay: RelayInfo,
    /// The name of the outbox, if the relay has several.
    pub outbox: Option<Arc<str>>,
    pub metrics: PrometheusHandle,
    /// The cached message counts and status of the database.
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    /// What this relay keeps in memory about its own attempts and problems.
    pub recent: Arc<Recent>,
    /// The plugin files that a dry run can load.
    pub candidates: Arc<Candidates>,
    pub store: Arc<dyn OutboxAdmin>,
    /// Looks up which plugin handles a topic.
    pub handlers: Arc<dyn Plugins>,
    /// Lists the plugins as they are now.
    pub plugins: Arc<dyn Fn() -> Vec<PluginInfo> + Send + Sync>,
    pub brokers: Brokers,
}

impl Admin {
    /// Rejects a request that could change the outbox, if the outbox belongs to another
    /// environment or schema version. For example, a relay that is configured for staging must not
    /// change production's outbox.
    fn check_environment(&self, method: &Method) -> Result<(), RequestError> {
        let mismatch = self.recent.stop_reasons.mismatch.borrow().clone();
        match mismatch {
            Some(why) if !method.is_safe() => Err(OutboxError::unavailable(why).into()),
            _ => Ok(()),
        }
    }

    /// Returns the event type settings of the loaded plugins.
    fn event_types(&self) -> PluginTypes {
        PluginTypes(self.handlers.routing())
    }

    /// Loads a message with its attempts, its related messages and the name of the plugin that
    /// handles its topic on this relay.
    async fn load_message(&self, id: MessageId) -> Result<Option<FullStory>, OutboxError> {
        let plugin_of_topic = |topic: &str| -> Option<String> {
            let name = self.handlers.route(topic)?.plugin.to_string();
            // A topic that is only fanned out has a route too, but the host handles it. The route's
            // name is then not that of a plugin.
            let is_plugin = (self.plugins)().iter().any(|plugin| plugin.name == name);
            is_plugin.then_some(name)
        };
        let Some(story) = Story::load(&*self.store, id, plugin_of_topic).await? else {
            return Ok(None);
        };
        FullStory::load(&*self.store, id, story, &self.event_types()).await.map(Some)
    }
}

/// Routes that are served until the database has responded and the first plugin is live.
pub fn starting(metrics: PrometheusHandle) -> Router {
    const STARTING: &str = "not ready: the relay is starting; it waits for the database or its migration, or loads plugins\n";
    Router::new()
        .route("/healthz", get(healthy))
        .route(
            "/metrics",
            get(
                || async move { exposition::render(&metrics, &[], &problems::of_starting_relay()) },
            ),
        )
        .fallback(|| async { (StatusCode::SERVICE_UNAVAILABLE, STARTING) })
}

/// Returns all routes of a running relay with a single outbox.
pub fn router(admin: Admin) -> Router {
    let guard = Guard {
        token: admin.token.clone(),
        read_only_token: admin.read_only_token.clone(),
        rate_limit: Arc::default(),
    };
    let protected = Router::new()
        .merge(ui::router(admin.relay.clone()))
        .merge(api::router())
        .layer(from_fn_with_state(admin.clone(), enforce_environment))
        .layer(from_fn_with_state(guard, check_request));
    Router::new()
        .route("/healthz", get(healthy))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .merge(protected)
        .with_state(admin)
}

async fn healthy() -> &'static str {
    "ok\n"
}

async fn ready(State(admin): State<Admin>) -> (StatusCode, String) {
    let is_database_available = admin.snapshot.load().answers();
    let problem = if is_database_available {
        admin.recent.why_stopped()
    } else {
        Some("the database does not respond, or is read-only".into())
    };
    readiness(problem, &*admin.handlers, &(admin.plugins)())
}

/// Builds the response of `/readyz`. `problem` is the reason why the relay cannot deliver from its
/// outboxes, if there is one.
fn readiness(
    problem: Option<String>,
    handlers: &dyn Plugins,
    plugins: &[PluginInfo],
) -> (StatusCode, String) {
    // A plugin can be loaded without being live, for example while a leftover override in
    // `outboxd.toml` blocks it.
    let are_all_blocked = !plugins.is_empty() && !plugins.iter().any(PluginInfo::is_live);
    let has_no_live_plugin = handlers.count() == 0 || are_all_blocked;
    let why = match problem {
        Some(why) => why,
        None if has_no_live_plugin => "no plugin is loaded, so nothing can be claimed".into(),
        None => return (StatusCode::OK, "ready\n".into()),
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"))
}

async fn enforce_environment(
    State(admin): State<Admin>,
    request: Request,
    next: Next,
) -> Result<Response, RequestError> {
    admin.check_environment(request.method())?;
    Ok(next.run(request).await)
}

async fn metrics(State(admin): State<Admin>) -> String {
    metrics::gauge!("outboxd_delivery_stopped").set(u8::from(admin.recent.why_stopped().is_some()));
    exposition::render(&admin.metrics, &(admin.plugins)(), &problems::of_relay(&admin))
}
