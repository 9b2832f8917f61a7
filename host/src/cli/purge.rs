//! `outboxd purge`: deletes old messages that were delivered or are dead. With a filter, `erase.rs`
//! takes over.

use std::ops::Range;
use std::time::Duration;

use outboxd_admin::operations::bulk::{ChangeError, Done};
use outboxd_admin::operations::find;
use outboxd_base::times::now_ms;
use outboxd_core::State;
use outboxd_store::{Finished, OutboxAdmin, Search};

use super::args::PurgeArgs;
use super::change::{self, Effect};
use super::options::Global;
use super::progress::Progress;
use super::{output, user};
use outboxd_config::WrongSettings;

/// The most rows that one statement deletes.
const BATCH: u32 = 1000;

const OLDER_THAN_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);

pub async fn purge(global: &Global, args: PurgeArgs) -> anyhow::Result<()> {
    let (finished, state) = match &*args.filters.common.state.join(",") {
        "delivered" => (Finished::Delivered, State::Delivered),
        _ if args.filters.common.state.is_empty() => (Finished::Delivered, State::Delivered),
        "dead" => (Finished::Dead, State::Dead),
        other => {
            return Err(WrongSettings::one(format!(
                "--state {other:?} is not supported; use --state delivered or --state dead"
            )));
        }
    };
    if !args.filters.terms().with("state", &[]).is_empty() {
        // With a filter, the state and the age have no defaults.
        let old_enough = args.older_than.map_or(Search::ALWAYS, time_range_before);
        return super::erase::run(global, &args, old_enough).await;
    }
    if args.include_waiting {
        return Err(WrongSettings::one(
            "--include-waiting needs a filter, such as --topic or --key",
        ));
    }
    let older_than = args.older_than.unwrap_or(OLDER_THAN_DEFAULT);
    let purge_outbox = async |store: &dyn OutboxAdmin| {
        let noun = format!("{} message", state.as_str());
        if args.dry_run {
            let old = Search {
                states: vec![state],
                time_ms: time_range_before(older_than),
                ..Search::default()
            };
            let count = find::count_purgeable(store, &old.into()).await?.with(&noun);
            output::line(format!("would delete {count}; nothing was changed"));
            return Ok(());
        }
        if finished == Finished::Dead {
            forget_old_dead_letters(store, older_than).await;
        }
        let what = format!("{noun}s older than {}", humantime::format_duration(older_than));
        // `changes` runs the deletion, and records it in the audit log.
        let done = user::operator()
            .changes(store, "purge", &what, delete_in_batches(store, finished, older_than))
            .await;
        let total = done.map_err(|failure| failure.error)?.changed;
        output::line(format!("{total} {noun}{} deleted", if total == 1 { "" } else { "s" }));
        Ok(())
    };
    change::for_each_outbox(global, Effect::destructive_unless(args.dry_run), purge_outbox).await
}

/// Returns the range of times that are more than `age` ago, in milliseconds since the epoch.
fn time_range_before(age: Duration) -> Range<i64> {
    0..now_ms().saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX)).max(0)
}

/// Keeps dead letters that are about to be purged from counting toward a stop of their topic. A
/// role may lack the privilege for that, and can still purge.
async fn forget_old_dead_letters(store: &dyn OutboxAdmin, older_than: Duration) {
    let old = time_range_before(older_than);
    let forget = async {
        let mut failed = store.statuses(&store.progress().await?.failed_ids()).await?;
        failed.retain(|status| {
            !status.is_head && status.dead_at_ms.is_some_and(|at| old.contains(&at))
        });
        store.forget_failures(&Vec::from_iter(failed.iter().map(|status| status.id))).await
    };
    if let Err(error) = forget.await {
        tracing::warn!("the purged messages may still count as failing: {error}");
    }
}

async fn delete_in_batches(
    store: &dyn OutboxAdmin,
    state: Finished,
    older_than: Duration,
) -> Result<Done, ChangeError> {
    let progress = Progress::new("deleting");
    let mut changed = 0;
    loop {
        let purged = store
            .purge(state, older_than, BATCH)
            .await
            .map_err(|error| ChangeError { changed, error })?;
        changed += purged;
        progress.set_count(changed);
        if purged < u64::from(BATCH) {
            return Ok(Done { changed, more: false });
        }
    }
}
