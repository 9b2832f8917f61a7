//! `outboxd run --once`: delivers what is due and ends.

use std::collections::HashSet;
use std::convert::identity;

use anyhow::Context as _;
use outboxd_base::handler::Handlers;
use outboxd_base::schedule::Schedule;
use outboxd_core::Admission;
use outboxd_relay::delivery::{Relay, Stopped};
use outboxd_relay::maintenance::{cancellations, release_held};
use outboxd_relay::metrics;
use outboxd_relay::scheduler::Scheduler;
use outboxd_store::{OutboxAdmin, StoreError, StoreOptions};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::delivery::Delivery;
use super::environment::StampGuard;
use super::loading::{Loading, RequiredPlugins};
use super::open::open;
use super::outbox::OpenOutbox;
use super::tasks::Tasks;
use crate::process::logging;
use outboxd_config::Settings;

/// Delivers what is due and says on stderr what came of it. A database that is unavailable is an error.
pub async fn deliver_once(
    Settings { config, limits, .. }: &Settings,
    options: &StoreOptions,
    required: RequiredPlugins,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    let store = open(config, options).await?;
    let mut delivery = Delivery::prepare(config, Some(&store), None, required)?;
    let tasks = Tasks::default();
    delivery.shared_limits(Some(&store), &tasks).apply(config, limits);
    let guard = StampGuard::new(store.admin.clone(), config);
    let outbox = OpenOutbox::new(None, store, guard, &delivery.plugins, delivery.dispatcher.clone(), config).await;
    let (handlers, relay) = (delivery.handlers.clone(), outbox.relay(identity));
    let delivered = deliver_due(&outbox, &relay, &*handlers, &delivery.loading, |_| true, shutdown).await;
    tasks.end().await;
    delivery.finish_traces().await;
    let (stopped, scheduled) = delivered?;
    logging::say(&format!("outboxd: {}", outbox.recent.summary()));
    scheduled?;
    delivery.loading.check_required().map(|()| stopped).map_err(anyhow::Error::msg)
}

/// Publishes the schedules' latest ticks, and delivers what is due in one outbox. The inner error is that of the
/// schedules, which must not keep other messages from being delivered.
pub(super) async fn deliver_due(
    outbox: &OpenOutbox,
    relay: &Relay,
    handlers: &dyn Handlers,
    loading: &Loading,
    is_own: impl Fn(&Schedule) -> bool,
    shutdown: &CancellationToken,
) -> anyhow::Result<(Stopped, anyhow::Result<()>)> {
    let admin = &*outbox.store.admin;
    let mut live = 0;
    // The plugins that are live don't wait for the others.
    while let Some(Some(count)) = shutdown.run_until_cancelled(loading.more_live_than(live)).await {
        live = count;
        let stopped = relay.run_once(shutdown.clone()).await.context("cannot deliver")?.stopped;
        if stopped != Stopped::Drained {
            return Ok((stopped, Ok(())));
        }
    }
    outbox.record_plugins().await;
    let schedules = Vec::from_iter(handlers.schedules().into_iter().filter(is_own));
    let scheduled = Scheduler::of(outbox.name.clone()).publish_due(admin, &schedules).await;
    let stopped = deliver(relay, handlers, admin, shutdown).await.context("cannot deliver")?;
    outbox.recent.tallying.share(admin).await;
    match admin.bounded_stats().await {
        Ok(topics) => metrics::tell_unrouted(&topics, handlers, &mut HashSet::new()),
        Err(error) => warn!("cannot tell whether messages without a plugin are left: {error}"),
    }
    Ok((stopped, scheduled.map(drop).context("cannot publish scheduled messages")))
}

/// Delivers until nothing is due, and waits for messages that only `per_key_rate` holds back. Keys that rest for
/// another reason are left: their target or their plugin asked for the pause.
async fn deliver(
    relay: &Relay,
    handlers: &dyn Handlers,
    admin: &dyn OutboxAdmin,
    shutdown: &CancellationToken,
) -> Result<Stopped, StoreError> {
    // A message that was spaced before a run may be due after it, so the last run is the first that found nothing to do
    // while nothing was spaced.
    let mut nothing_is_spaced = false;
    loop {
        // Each call releases only some of the messages if there are very many.
        let let_go = release_held::unorder(admin, handlers, shutdown).await?;
        cancellations::complete(admin, shutdown).await?;
        let run = relay.run_once(shutdown.clone()).await?;
        if shutdown.is_cancelled() || (nothing_is_spaced && let_go == 0 && !run.has_claimed) {
            return Ok(run.stopped);
        }
        let may_start = |topic: &str| {
            handlers.route(topic).is_some_and(|route| !matches!(route.admission, Admission::Parked { .. }))
        };
        let spaced = admin.spaced().await?.into_iter().filter(|spaced| may_start(&spaced.topic));
        let first = spaced.min_by_key(|spaced| spaced.wait);
        nothing_is_spaced = first.is_none();
        if let Some(first) = first {
            info!("waiting {:.1?} until a key of topic {:?} is no longer paused", first.wait, first.topic);
            shutdown.run_until_cancelled(sleep(first.wait)).await;
        }
    }
}
