//! `outboxd run --once`: delivers what is due, and exits.

use std::collections::HashSet;
use std::convert::identity;

use anyhow::Context as _;
use outboxd_base::plugins::Plugins;
use outboxd_base::schedule::Schedule;
use outboxd_core::Admission;
use outboxd_relay::delivery::{Relay, Stopped};
use outboxd_relay::maintenance::{cancellations, release_held, sealing};
use outboxd_relay::metrics;
use outboxd_relay::scheduler::Scheduler;
use outboxd_store::{OutboxAdmin, OutboxError, StoreOptions};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::delivery::Delivery;
use super::environment::EnvironmentGuard;
use super::loading::{Loading, RequiredPlugins};
use super::open::open;
use super::outbox::OpenOutbox;
use super::tasks::Tasks;
use crate::process::logging;
use outboxd_config::Config;

/// Delivers what is due, and prints a summary on stderr. A database that is unavailable is an
/// error.
pub async fn deliver_once(
    config: &Config,
    options: &StoreOptions,
    required: RequiredPlugins,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    let store = open(config, options).await?;
    // Start loading the plugins in the background. `run --once` has no admin server.
    let listeners = Vec::new();
    let mut delivery = Delivery::prepare(config, Some(&store), listeners, required)?;
    let tasks = Tasks::default();
    delivery.shared_limits(Some(&store), &tasks).apply(config, &config.limits);
    // The guard keeps the relay from delivering another environment's outbox.
    let guard = EnvironmentGuard::new(store.admin.clone(), config);
    let outbox_name = None;
    let outbox = OpenOutbox::new(
        outbox_name,
        store,
        guard,
        &delivery.plugins,
        delivery.dispatcher.clone(),
        config,
    )
    .await;
    // The only outbox needs no labels on its metrics (`identity`), and publishes every schedule.
    let handlers = delivery.handlers.clone();
    let relay = outbox.relay(identity);
    let delivered =
        deliver_due(&outbox, &relay, &*handlers, &delivery.loading, |_| true, shutdown).await;
    tasks.stop().await;
    delivery.finish_traces().await;
    let (stopped, ticks_published) = delivered?;
    logging::say(&format!("outboxd: {}", outbox.recent.summary()));
    ticks_published?;
    delivery.loading.check_required_once().map(|()| stopped).map_err(anyhow::Error::msg)
}

/// Publishes the latest ticks of the schedules that `should_publish` selects, and delivers what is
/// due in one outbox. A failure to publish is returned as the inner result, because it must not
/// keep other messages from being delivered.
pub(super) async fn deliver_due(
    outbox: &OpenOutbox,
    relay: &Relay,
    handlers: &dyn Plugins,
    loading: &Loading,
    should_publish: impl Fn(&Schedule) -> bool,
    shutdown: &CancellationToken,
) -> anyhow::Result<(Stopped, anyhow::Result<()>)> {
    let admin = &*outbox.store.admin;
    let mut live_plugins = 0;
    // While plugins are loading, deliver each time another becomes live, so that a slow one doesn't
    // delay the others. The loop ends at shutdown (the outer `None`) or when loading has finished.
    while let Some(Some(count)) =
        shutdown.run_until_cancelled(loading.wait_for_more_live_than(live_plugins)).await
    {
        live_plugins = count;
        let stopped = relay.run_once(shutdown.clone()).await.context("cannot deliver")?.stopped;
        // `Drained` means that every call finished and was settled.
        if stopped != Stopped::Drained {
            return Ok((stopped, Ok(())));
        }
    }
    outbox.record_plugins().await;
    let schedules = Vec::from_iter(handlers.schedules().into_iter().filter(should_publish));
    let ticks_published = Scheduler::of(outbox.name.clone()).publish_due(admin, &schedules).await;
    let stopped =
        deliver_until_idle(relay, handlers, admin, shutdown).await.context("cannot deliver")?;
    sealing::seal_once(admin, shutdown).await;
    // Write the counts for the charts, and log the topics that have messages but no plugin.
    outbox.recent.tallying.share(admin).await;
    match admin.bounded_stats().await {
        Ok(topics) => metrics::tell_unrouted(&topics, handlers, &mut HashSet::new()),
        Err(error) => warn!("cannot tell whether messages without a plugin are left: {error}"),
    }
    Ok((stopped, ticks_published.map(drop).context("cannot publish scheduled messages")))
}

/// Delivers until nothing is due. It waits for messages that only `per_key_rate` delays. It doesn't
/// wait for keys that are paused for another reason, since their target or their plugin asked for
/// the pause.
async fn deliver_until_idle(
    relay: &Relay,
    handlers: &dyn Plugins,
    admin: &dyn OutboxAdmin,
    shutdown: &CancellationToken,
) -> Result<Stopped, OutboxError> {
    // A message that is rate-limited before a run may become due during it. So the loop only ends
    // after a run that found nothing to do, and before which no message was rate-limited.
    let mut none_was_rate_limited = false;
    loop {
        // Release the held messages of topics that are no longer ordered. If there are very many,
        // each call releases only some.
        let released = release_held::unorder(admin, handlers, shutdown).await?;
        // Finish what producers' cancellations have left to the relay.
        cancellations::complete(admin, shutdown).await?;
        let run = relay.run_once(shutdown.clone()).await?;
        let is_idle = none_was_rate_limited && released == 0 && !run.has_claimed;
        if shutdown.is_cancelled() || is_idle {
            return Ok(run.stopped);
        }
        // Wait for the next rate-limited message, unless its plugin is missing or parked.
        let may_start = |topic: &str| {
            handlers
                .route(topic)
                .is_some_and(|route| !matches!(route.admission, Admission::Parked { .. }))
        };
        let rate_limited =
            admin.spaced().await?.into_iter().filter(|waiting| may_start(&waiting.topic));
        let soonest = rate_limited.min_by_key(|waiting| waiting.wait);
        none_was_rate_limited = soonest.is_none();
        if let Some(soonest) = soonest {
            info!(
                "waiting {:.1?} until a key of topic {:?} is no longer paused",
                soonest.wait, soonest.topic
            );
            shutdown.run_until_cancelled(sleep(soonest.wait)).await;
        }
    }
}
