//! What a relay runs for one open outbox: its delivery loop and its table maintenance.

use std::sync::Arc;

use crate::options::relay_options;
use arc_swap::ArcSwap;
use outboxd_admin::operations::environment;
use outboxd_base::handler::Handlers;
use outboxd_config::Config;
use outboxd_core::Jitter;
use outboxd_plugin::{AttachedOutbox, PluginHost};
use outboxd_relay::delivery::{Relay, RelayOptions};
use outboxd_relay::maintenance::purge::Retention;
use outboxd_relay::maintenance::{Cadence, cancellations, purge, release_held, repaired_endpoints};
use outboxd_relay::metrics::{self, Gauges, Metered, Recent, Snapshot};
use outboxd_store::Store;
use tokio_util::sync::CancellationToken;

use super::plugin_store::StoreForPlugins;
use super::tasks::Tasks;

pub struct OpenOutbox {
    pub store: Store,
    pub recent: Arc<Recent>,
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    handlers: Arc<dyn Handlers>,
    options: RelayOptions,
    environment: Option<Arc<str>>,
    _attached: Arc<AttachedOutbox>,
}

impl OpenOutbox {
    /// `name` is `None` for a relay's only outbox.
    pub fn new(
        name: Option<&str>,
        store: Store,
        plugins: &PluginHost,
        handlers: Arc<dyn Handlers>,
        config: &Config,
    ) -> Self {
        let (options, environment) = (relay_options(config), config.environment.as_deref().map(Into::into));
        let recent = Arc::<Recent>::default();
        let for_plugins = StoreForPlugins { admin: store.admin.clone(), recent: recent.clone() };
        let _attached = plugins.attach(name.map(Into::into), Arc::new(for_plugins));
        OpenOutbox { store, recent, snapshot: Arc::default(), handlers, options, environment, _attached }
    }

    /// Builds the delivery loop. `label` can add labels to its metrics.
    pub fn relay(&self, label: impl FnOnce(Metered) -> Metered) -> Relay {
        let store = Arc::new(label(Metered::new(self.store.outbox.clone(), self.recent.clone())));
        let draw_jitter = Arc::new(|| Jitter::new(fastrand::f64()));
        let (admin, own) = (self.store.admin.clone(), self.environment.clone());
        Relay::new(store, self.handlers.clone(), draw_jitter, self.options.clone()).guarded_by(move || {
            let (admin, own) = (admin.clone(), own.clone());
            async move { environment::check(&*admin, own.as_deref()).await }
        })
    }

    /// Starts counting, purging and the other maintenance. If the store reports new work by itself, they run only after
    /// activity.
    pub fn maintain(&self, tasks: &Tasks, retention: Arc<ArcSwap<Retention>>, gauges: Gauges) {
        let OpenOutbox { store: Store { admin, outbox, .. }, recent, snapshot, handlers, options, .. } = self;
        let cadence = |end: CancellationToken| match outbox.watches() {
            true => recent.activity.cadence(end),
            false => Cadence::from(end),
        };
        tasks.start(|end| {
            let (recent, admin, snapshot, cadence) = (recent.clone(), admin.clone(), snapshot.clone(), cadence(end));
            async move { recent.tallying.share_until(&*admin, snapshot, cadence).await }
        });
        tasks.start(|end| {
            metrics::count_until(
                admin.clone(),
                outbox.clone(),
                handlers.clone(),
                snapshot.clone(),
                recent.waits.clone(),
                gauges,
                cadence(end),
            )
        });
        tasks.start(|end| release_held::unorder_until(admin.clone(), handlers.clone(), cadence(end)));
        tasks.start(|end| repaired_endpoints::resume_until(admin.clone(), handlers.clone(), cadence(end)));
        tasks.start(|end| purge::purge_until(admin.clone(), retention, cadence(end)));
        tasks.start(|end| cancellations::complete_until(admin.clone(), options.poll_interval, cadence(end)));
        tasks.start(|end| cancellations::purge_replace_keys_until(admin.clone(), cadence(end)));
    }
}
