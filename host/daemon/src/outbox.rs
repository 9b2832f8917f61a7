//! What a relay runs for one open outbox: its delivery loop and its maintenance tasks.
//!
//! An outbox's database can store the name of its *environment*, such as `production`. While that
//! is not the relay's environment, the delivery loop and all tasks that write to the outbox are
//! stopped (see `environment.rs`). They also stop while its schema has another version.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outboxd_base::plugins::Plugins;
use outboxd_base::redact;
use outboxd_config::Config;
use outboxd_plugin::{AttachedOutbox, PluginHost};
use outboxd_relay::delivery::{Dispatcher, Relay};
use outboxd_relay::maintenance::{
    Cadence, cancellations, purge, purge_topics, release_held, repaired_endpoints, sealing,
};
use outboxd_relay::metrics::{self, Gauges, Metered, Recent, Snapshot};
use outboxd_store::{OutboxAdmin, OutboxError, Store};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::environment::EnvironmentGuard;
use super::known_plugins::KnownPlugins;
use super::plugin_pauses::PluginPauses;
use super::plugin_store::StoreForPlugins;
use super::tasks::Tasks;
use crate::erasures::CachedErrors;
use crate::retention::LiveRetention;

/// How often the outbox's schema version and environment are checked in the background. The
/// delivery loop also checks them before it claims.
const MATCH_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How often a relay records its subscribers in the database while it makes no copies.
const SUBSCRIBERS_SYNC_INTERVAL: Duration = Duration::from_secs(10);
/// The same for an outbox whose tasks sleep while it is idle. Thousands of idle outboxes must cost
/// little.
const IDLE_SUBSCRIBERS_SYNC_INTERVAL: Duration = Duration::from_secs(180);

pub struct OpenOutbox {
    pub store: Store,
    /// What this relay keeps in memory about its own attempts and problems.
    pub recent: Arc<Recent>,
    /// The cached message counts and status of the database.
    pub snapshot: Arc<ArcSwap<Snapshot>>,
    pub name: Option<Arc<str>>,
    dispatcher: Arc<Dispatcher>,
    poll_interval: Duration,
    /// Records which plugins have run in the relay's environment. `None` if it has no environment.
    known_plugins: Option<KnownPlugins>,
    guard: EnvironmentGuard,
    /// The errors in memory. They may quote a message's data, so an erasure must remove them too.
    errors: CachedErrors,
    plugins: Arc<PluginHost>,
    /// The plugin host's access to this outbox.
    attached: Arc<AttachedOutbox>,
}

impl OpenOutbox {
    /// `name` is `None` for a relay's only outbox.
    pub async fn new(
        name: Option<&str>,
        store: Store,
        guard: EnvironmentGuard,
        plugins: &Arc<PluginHost>,
        dispatcher: Arc<Dispatcher>,
        config: &Config,
    ) -> Self {
        let recent = Arc::<Recent>::default();
        let for_plugins = StoreForPlugins::new(store.admin.clone(), &recent);
        let attached = plugins.attach(name.map(Into::into), Arc::new(for_plugins));
        // Relays share their subscribers through the database. The first claim must know whether
        // any of them is ordered, so sync them now. If that fails, no event is copied until the
        // background task succeeds. That task also reports the error.
        plugins.sync_subscribers(&attached).await.ok();
        let mut known_plugins = plugins.has_overrides().then(|| {
            let environment = config.environment.clone().unwrap_or_default();
            KnownPlugins::new(store.admin.clone(), environment, plugins.override_guard().clone())
        });
        if let Some(known) = &mut known_plugins {
            // If this fails, the background task tries again and reports the error.
            known.sync().await.ok();
        }
        OpenOutbox {
            errors: CachedErrors { recent: recent.clone(), plugins: plugins.clone() },
            store,
            recent,
            snapshot: Arc::default(),
            name: name.map(Into::into),
            dispatcher,
            poll_interval: config.relay.poll_interval,
            known_plugins,
            guard,
            plugins: plugins.clone(),
            attached,
        }
    }

    /// Records the loaded plugins and the subscribers once. It is for `run --once`, which has no
    /// background tasks to do that.
    pub async fn record_plugins(&self) {
        if let Some(mut known) = self.known_plugins.clone()
            && let Err(error) = known.sync().await
        {
            warn!("cannot record which plugins have loaded: {error}");
        }
        if let Err(error) = self.plugins.sync_subscribers(&self.attached).await {
            warn!("cannot record the subscribers: {error}");
        }
    }

    /// Builds the delivery loop, which checks the outbox's schema version, its environment and the
    /// pauses of plugins before it claims. `label` can add labels to its metrics.
    pub fn relay(&self, label: impl FnOnce(Metered) -> Metered) -> Relay {
        let store = Arc::new(label(Metered::new(self.store.outbox.clone(), self.recent.clone())));
        let check = self.match_check();
        let relay = self
            .dispatcher
            .relay(store, self.name.clone())
            .reporting_to(self.recent.reports.clone());
        let pauses = Arc::new(PluginPauses::new(self.store.admin.clone(), self.dispatcher.clone()));
        relay.guarded_by(move || {
            let check = check.clone();
            let pauses = pauses.clone();
            async move {
                check.run().await?;
                pauses.check().await
            }
        })
    }

    /// After the database has reported a missing table or column, makes the relay claim nothing
    /// until `prepare` succeeds. Its error is shown as the reason why delivery has stopped.
    pub fn with_schema_recheck<F>(
        &self,
        relay: Relay,
        prepare: impl Fn() -> F + Send + Sync + 'static,
    ) -> Relay
    where
        F: Future<Output = Result<(), OutboxError>> + Send + 'static,
    {
        let guard = self.guard.clone();
        let stop_reason = self.recent.stop_reasons.schema.clone();
        relay.rechecking(move || {
            let guard = guard.clone();
            let stop_reason = stop_reason.clone();
            let preparing = prepare();
            async move {
                guard.check_before_migrating().await?;
                let prepared = preparing.await;
                let error = prepared
                    .as_ref()
                    .err()
                    .map(|error| redact::text(&error.to_string()).into_owned());
                stop_reason.send_replace(error);
                prepared
            }
        })
    }

    /// Starts counting, purging and the other maintenance.
    pub fn start_maintenance(&self, tasks: &Tasks, retention: LiveRetention, gauges: Gauges) {
        let OpenOutbox { store: Store { admin, outbox, .. }, recent, snapshot, .. } = self;
        let handlers: Arc<dyn Plugins> = self.dispatcher.clone();
        let cadence = self.cadence_factory();

        // Write the counts of attempts, for the charts.
        tasks.start(|end| {
            let recent = recent.clone();
            let admin = admin.clone();
            let snapshot = snapshot.clone();
            let cadence = cadence(end);
            async move { recent.tallying.share_until(&*admin, snapshot, cadence).await }
        });
        // Count the messages in the table, for the metrics and the admin UI.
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
        tasks.start(|end| self.match_check().repeat(cadence(end)));

        // Release the held messages of topics that are no longer ordered.
        let routes = handlers.clone();
        self.start_writing_task(tasks, move |store, cadence| {
            release_held::unorder_until(store, routes.clone(), cadence)
        });
        // Resume delivery to endpoints that were repaired.
        let routes = handlers.clone();
        self.start_writing_task(tasks, move |store, cadence| {
            repaired_endpoints::resume_until(store, routes.clone(), cadence)
        });
        self.start_writing_task(tasks, sealing::seal_until);

        // Remove what is past its retention, erased or cancelled.
        let LiveRetention { global, topics } = retention;
        self.start_writing_task(tasks, move |store, cadence| {
            purge::purge_until(store, global.clone(), cadence)
        });
        self.start_writing_task(tasks, move |store, cadence| {
            purge_topics::purge_until(store, topics.clone(), cadence)
        });
        let errors = self.errors.clone();
        self.start_writing_task(tasks, move |store, cadence| {
            errors.clone().follow_erasures(store, cadence)
        });
        let poll_interval = self.poll_interval;
        self.start_writing_task(tasks, move |store, cadence| {
            cancellations::complete_until(store, poll_interval, cadence)
        });
        self.start_writing_task(tasks, cancellations::purge_replace_keys_until);

        // Record the subscribers, and the plugins that have loaded.
        let plugins = self.plugins.clone();
        let attached = self.attached.clone();
        self.start_writing_task(tasks, move |_, cadence| {
            let plugins = plugins.clone();
            let attached = attached.clone();
            let interval = if cadence.skips_passes() { IDLE_SUBSCRIBERS_SYNC_INTERVAL } else { SUBSCRIBERS_SYNC_INTERVAL };
            let problem_kind = "deploys";
            let outage = cadence.outage(problem_kind, "recording the subscribers");
            async move { plugins.sync_subscribers_until(&attached, interval, outage, cadence.end).await }
        });
        if let Some(known) = self.known_plugins.clone() {
            self.start_writing_task(tasks, move |_, cadence| known.clone().sync_until(cadence));
        }
    }

    /// Starts a task that writes to the outbox. The task is stopped while the outbox has another
    /// environment or schema version, and started again afterwards.
    pub fn start_writing_task<F>(
        &self,
        tasks: &Tasks,
        task: impl Fn(Arc<dyn OutboxAdmin>, Cadence) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut stop_reason = self.recent.stop_reasons.mismatch.subscribe();
        let store = self.store.admin.clone();
        let cadence = self.cadence_factory();
        tasks.start(|end| async move {
            // Each round waits until there is no reason to stop, and runs the task until there is
            // one.
            while end
                .run_until_cancelled(stop_reason.wait_for(Option::is_none))
                .await
                .is_some_and(|waited| waited.is_ok())
            {
                let stop = end.child_token();
                let stop_when_needed = async {
                    stop.run_until_cancelled(stop_reason.wait_for(Option::is_some)).await;
                    stop.cancel();
                };
                tokio::join!(task(store.clone(), cadence(stop.clone())), stop_when_needed);
            }
        });
    }

    /// Returns a function that makes a task's `Cadence` from the token that ends it. A cadence
    /// decides when the task's next pass runs, and where its failures are reported. If the store
    /// signals new work by itself, a task skips its passes while the outbox is idle.
    fn cadence_factory(&self) -> impl Fn(CancellationToken) -> Cadence + use<> {
        let signals_new_work = self.store.outbox.watches();
        let recent = self.recent.clone();
        move |end| {
            let mut cadence =
                if signals_new_work { recent.activity.cadence(end) } else { Cadence::from(end) };
            cadence.reports = recent.reports.clone();
            cadence
        }
    }

    fn match_check(&self) -> MatchCheck {
        MatchCheck {
            store: self.store.admin.clone(),
            guard: self.guard.clone(),
            recent: self.recent.clone(),
        }
    }
}

/// Checks that the outbox has the relay's schema version and environment. A migration or a restore
/// can change either while the relay runs.
#[derive(Clone)]
struct MatchCheck {
    store: Arc<dyn OutboxAdmin>,
    guard: EnvironmentGuard,
    recent: Arc<Recent>,
}

impl MatchCheck {
    /// Fails on a mismatch. It also stores that reason in `recent`, which stops the tasks that
    /// write, or clears it.
    async fn run(&self) -> Result<(), OutboxError> {
        // The schema comes first, because the environment's check may write a stamp.
        let refusal = match self.store.schema_error().await? {
            None => self.guard.environment_error().await?,
            refusal => refusal,
        };
        let why = refusal.as_ref().map(ToString::to_string);
        let stop_reason = &self.recent.stop_reasons.mismatch;
        if *stop_reason.borrow() != why {
            if let Some(why) = &why {
                warn!("delivery stops: {why}");
            }
            stop_reason.send_replace(why);
        }
        refusal.map_or(Ok(()), Err)
    }

    /// Repeats the check until the task is stopped. It may skip checks while the outbox is idle,
    /// but not during a mismatch.
    async fn repeat(self, mut cadence: Cadence) {
        loop {
            let is_match = self.recent.stop_reasons.mismatch.borrow().is_none();
            if !cadence.next(MATCH_CHECK_INTERVAL, is_match).await {
                return;
            }
            // Errors are ignored here, because the delivery loop reports an outage.
            self.run().await.ok();
        }
    }
}
