//! `outboxd run --once` for a relay with several outboxes. An outbox that fails doesn't stop the
//! others, but the command then fails.

use std::sync::Arc;

use anyhow::{Context as _, bail};
use futures::future::join_all;
use outboxd_base::schedule::Schedule;
use outboxd_relay::delivery::Stopped;
use outboxd_relay::metrics::Recent;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, error};

use super::shared::{Shared, log_unpublished, span, worse_outcome};
use crate::delivery::Delivery;
use crate::environment::SiblingStamps;
use crate::loading::RequiredPlugins;
use crate::once::deliver_due;
use crate::outbox::OpenOutbox;
use crate::process::logging;
use crate::tasks::Tasks;
use outboxd_config::{Config, OutboxConfig, OutboxSource};

/// Delivers what is due in every outbox, and prints a summary on stderr.
pub async fn deliver_all_once(
    config: &Config,
    required: RequiredPlugins,
    shutdown: &CancellationToken,
) -> anyhow::Result<Stopped> {
    let single_store = None;
    let listeners = Vec::new();
    let mut delivery = Delivery::prepare(config, single_store, listeners, required)?;
    let tasks = Tasks::default();
    delivery.shared_limits(single_store, &tasks).apply(config, &config.limits);
    let shared = Shared::new(config, &delivery);
    // Keep plugins from connecting to the database servers.
    shared.protect_all_servers().await;
    let entries =
        join_all(config.outboxes.iter().map(|source| run_entry(&shared, source, shutdown))).await;
    shutdown.run_until_cancelled(delivery.loading.wait_until_finished()).await;
    tasks.stop().await;
    delivery.finish_traces().await;

    let total = Recent::default();
    let mut stopped = Stopped::Drained;
    let mut failed = Vec::new();
    for OutboxRun { name, outbox, result } in entries.into_iter().flatten() {
        if let Some(outbox) = &outbox {
            total.add_totals(&outbox.recent);
        }
        match result {
            Some(result) => stopped = worse_outcome(stopped, result),
            None => failed.push(name),
        }
    }
    // With several outboxes, a schedule that names none can't be published, which is a failure too.
    let schedules = shared.handlers.schedules();
    let already_logged = &[];
    log_unpublished(&schedules, &config.outboxes, already_logged);
    let without_outbox = schedules.iter().filter(|schedule| schedule.outbox.is_none());
    failed.extend(without_outbox.map(|schedule| format!("schedule {:?}", schedule.name)));
    logging::say(&format!("outboxd: {}", total.summary()));
    match failed.as_slice() {
        [] => delivery.loading.check_required_once().map(|()| stopped).map_err(anyhow::Error::msg),
        [name] => bail!("{name} failed; see the log above"),
        [first, others @ ..] => {
            bail!("{first} and {} more failed; see the log above", others.len())
        }
    }
}

/// The result of running one outbox, or of a discovery that failed.
struct OutboxRun {
    name: String,
    /// The outbox stays open until all runs have finished, so that another outbox that names the
    /// same table is rejected.
    outbox: Option<OpenOutbox>,
    /// `None` after an error, which has been logged.
    result: Option<Stopped>,
}

/// Discovers the outboxes of one entry of `[outboxes]`, and runs them concurrently.
async fn run_entry(
    shared: &Arc<Shared>,
    source: &OutboxSource,
    shutdown: &CancellationToken,
) -> Vec<OutboxRun> {
    let failed_entry =
        || OutboxRun { name: format!("outboxes.{}", source.name()), outbox: None, result: None };
    // The watcher finds the entry's outboxes. Its first refresh reports all of them as added.
    let Ok(mut watcher) = shared.watcher(source).inspect_err(|error| error!("{error:#}")) else {
        return vec![failed_entry()];
    };
    let Some(changes) = shutdown.run_until_cancelled(watcher.refresh()).await else {
        return Vec::new();
    };
    // The messages of a skipped Citus shard stay undelivered, so that counts as a failure.
    let skips_shards = matches!(source, OutboxSource::Citus(_)) && !watcher.problems().is_empty();
    // A *stamp* is the name of an outbox's environment. An outbox without one inherits it from the
    // entry's other outboxes, so all of them must be registered before any is opened.
    let stamps = SiblingStamps::default();
    stamps.update(&changes.added, &[]);
    let runs = changes.added.into_iter().map(|outbox| {
        let span = span(&outbox.name);
        let run = run_outbox(shared.clone(), outbox, stamps.clone(), shutdown.clone());
        tokio::spawn(run.instrument(span))
    });
    let mut finished = Vec::from_iter(
        join_all(runs).await.into_iter().map(|run| run.unwrap_or_else(|_panic| failed_entry())),
    );
    if watcher.has_failed() || skips_shards {
        finished.push(failed_entry());
    }
    finished
}

async fn run_outbox(
    shared: Arc<Shared>,
    settings: OutboxConfig,
    stamps: SiblingStamps,
    shutdown: CancellationToken,
) -> OutboxRun {
    // This is set outside the block, so that the outbox stays open after an error too.
    let mut outbox = None;
    let result: anyhow::Result<Stopped> = async {
        let open = shared
            .open(&settings, &stamps)
            .await
            .with_context(|| format!("cannot open {}", settings.described()))?;
        let open = &*outbox.insert(open);
        let is_shard = settings.placement.is_some();
        let should_publish = |schedule: &Schedule| schedule.names(&settings.name) && !is_shard;
        let relay = shared.relay(open, &settings.name.as_str().into());
        let (stopped, ticks_published) = deliver_due(
            open,
            &relay,
            &*shared.handlers,
            &shared.loading,
            should_publish,
            &shutdown,
        )
        .await?;
        ticks_published?;
        Ok(stopped)
    }
    .await;
    let result = result.inspect_err(|error| error!("{error:#}")).ok();
    OutboxRun { name: format!("outbox {:?}", settings.name), outbox, result }
}
