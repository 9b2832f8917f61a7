//! The admin address of a relay: health, readiness, metrics, the admin UI and a JSON API.
//!
//! The default address is on loopback. Elsewhere, everything except health, readiness and metrics requires a token.
//! `guard` checks it, and rejects cross-site requests.

mod actions;
mod api;
mod error;
mod exposition;
mod fleet;
mod fleet_router;
mod guard;
mod prefix;
#[doc(hidden)]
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
pub use error::Problem;
pub use fleet::{FleetAdmin, Outbox, Outboxes};
pub use fleet_router::fleet_router;
use guard::{Guard, guarded};
use metrics_exporter_prometheus::PrometheusHandle;
use operations::attempts::FullStory;
use operations::event_types::PluginTypes;
use operations::story::Story;
use outboxd_base::handler::{Handlers, adapt};
use outboxd_brokers::Brokers;
use outboxd_core::MessageId;
pub use outboxd_operations as operations;
use outboxd_plugin::{Candidates, PluginInfo};
use outboxd_relay::metrics::{Recent, Snapshot};
use outboxd_store::{OutboxAdmin, StoreError};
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

/// Sources of everything that the admin address shows.
#[derive(Clone)]
pub struct Admin {
    /// Token that requests must carry, if there is one. A reload may replace it.
    pub token: Arc<ArcSwapOption<SecretString>>,
    /// A second token, which permits no changes. It counts only beside `token`.
    pub read_only_token: Arc<ArcSwapOption<SecretString>>,
    pub relay: RelayInfo,
    /// The name of the outbox, if the relay has several.
    pub outbox: Option<Arc<str>>,
    pub metrics: PrometheusHandle,
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    pub recent: Arc<Recent>,
    pub candidates: Arc<Candidates>,
    pub store: Arc<dyn OutboxAdmin>,
    pub handlers: Arc<dyn Handlers>,
    /// Lists the plugins as they are now.
    pub plugins: Arc<dyn Fn() -> Vec<PluginInfo> + Send + Sync>,
    pub brokers: Brokers,
}

impl Admin {
    /// Refuses a change to another environment's outbox.
    fn check_may(&self, method: &Method) -> Result<(), Problem> {
        match self.recent.refusal.environment.borrow().clone() {
            Some(why) if !method.is_safe() => Err(StoreError::Unavailable(why).into()),
            _ => Ok(()),
        }
    }

    fn types(&self) -> PluginTypes {
        let plugins = adapt(self.handlers.clone());
        PluginTypes::new(self.handlers.routing(), |name| plugins.event_types(name))
    }

    /// Loads a message's story, with the name of the plugin that handles its topic on this relay.
    async fn story(&self, id: MessageId) -> Result<Option<FullStory>, StoreError> {
        // The host itself makes the copies for subscribers, under a name that is no plugin's.
        let is_plugin = |name: &String| (self.plugins)().iter().any(|plugin| plugin.name == *name);
        let Some(story) = Story::load(&*self.store, id, |topic| {
            Some(self.handlers.route(topic)?.plugin.to_string()).filter(is_plugin)
        })
        .await?
        else {
            return Ok(None);
        };
        FullStory::load(&*self.store, id, story, &self.types()).await.map(Some)
    }
}

/// Routes that are served until the database has responded and the first plugin is live.
pub fn starting(metrics: PrometheusHandle) -> Router {
    const NOT_YET: &str = "not ready: the relay is starting; it waits for the database or loads plugins\n";
    Router::new()
        .route("/healthz", get(healthy))
        .route("/metrics", get(|| async move { exposition::render(&metrics, &[], &[]) }))
        .fallback(|| async { (StatusCode::SERVICE_UNAVAILABLE, NOT_YET) })
}

/// All routes of a relay that delivers.
pub fn router(admin: Admin) -> Router {
    let guard = Guard {
        token: admin.token.clone(),
        read_only_token: admin.read_only_token.clone(),
        rate_limit: Arc::default(),
    };
    let guarded = Router::new()
        .merge(ui::router(admin.relay.clone()))
        .merge(api::router())
        .layer(from_fn_with_state(admin.clone(), only_in_own_environment))
        .layer(from_fn_with_state(guard, guarded));
    Router::new()
        .route("/healthz", get(healthy))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .merge(guarded)
        .with_state(admin)
}

async fn healthy() -> &'static str {
    "ok\n"
}

async fn ready(State(admin): State<Admin>) -> (StatusCode, String) {
    let unavailable =
        (!admin.snapshot.load().answers()).then(|| "the database does not respond, or is read-only".into());
    readiness(unavailable.or_else(|| admin.recent.why_stopped()), &*admin.handlers, &(admin.plugins)())
}

/// `problem` is that of the relay's outboxes.
fn readiness(problem: Option<String>, handlers: &dyn Handlers, plugins: &[PluginInfo]) -> (StatusCode, String) {
    // A plugin that is held back is loaded, but not live.
    let has_none = handlers.plugins() == 0 || (!plugins.is_empty() && !plugins.iter().any(PluginInfo::is_live));
    match problem.or_else(|| has_none.then(|| "no plugin is loaded, so nothing can be claimed".into())) {
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
        None => (StatusCode::OK, "ready\n".into()),
    }
}

async fn only_in_own_environment(
    State(admin): State<Admin>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    admin.check_may(request.method())?;
    Ok(next.run(request).await)
}

async fn metrics(State(admin): State<Admin>) -> String {
    metrics::gauge!("outboxd_delivery_stopped").set(u8::from(admin.recent.why_stopped().is_some()));
    exposition::render(&admin.metrics, &(admin.plugins)(), &problems::of_relay(&admin))
}
