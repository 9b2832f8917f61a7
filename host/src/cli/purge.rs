//! `outboxd purge`: deletes old messages that were delivered or are dead.

use std::ops::Range;
use std::time::Duration;

use outboxd_admin::operations::bulk::{Broken, Done};
use outboxd_admin::operations::find;
use outboxd_base::times::now_ms;
use outboxd_core::State;
use outboxd_store::{Finished, OutboxAdmin, Search};

use super::args::PurgeArgs;
use super::change::{self, Effect};
use super::options::Global;
use super::progress::Progress;
use super::{output, user};
use crate::config::WrongSettings;

/// Most rows that one statement deletes.
const BATCH: u32 = 1000;

const OLDER_THAN_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);

pub async fn purge(global: &Global, args: PurgeArgs) -> anyhow::Result<()> {
    let (finished, state) = match args.state.as_deref() {
        None | Some("delivered") => (Finished::Delivered, State::Delivered),
        Some("dead") => (Finished::Dead, State::Dead),
        Some(other) => {
            return Err(WrongSettings::one(format!(
                "--state {other:?} is not supported; use --state delivered or --state dead"
            )));
        }
    };
    if !args.filters.is_empty() {
        let (states, time_ms) =
            (args.state.iter().map(|_| state).collect(), args.older_than.map_or(Search::ALWAYS, before));
        return super::erase::run(global, &args, Search { states, time_ms, ..Search::default() }).await;
    }
    let older_than = args.older_than.unwrap_or(OLDER_THAN_DEFAULT);
    let purge_one = async |store: &dyn OutboxAdmin| {
        let noun = format!("{} message", state.as_str());
        if args.dry_run {
            let old = Search { states: vec![state], time_ms: before(older_than), ..Search::default() };
            let count = find::count_purgeable(store, &old.into()).await?.with(&noun);
            output::line(format!("would delete {count}; nothing was changed"));
            return Ok(());
        }
        let what = format!("{noun}s older than {}", humantime::format_duration(older_than));
        let done = user::person().changes(store, "purge", &what, delete(store, finished, older_than)).await;
        let total = done.map_err(|broken| broken.error)?.changed;
        output::line(format!("{total} {noun}{} deleted", if total == 1 { "" } else { "s" }));
        Ok(())
    };
    change::each(global, Effect::destructive_unless(args.dry_run), purge_one).await
}

/// Returns the times that are more than `age` ago. Milliseconds since the epoch.
fn before(age: Duration) -> Range<i64> {
    0..now_ms().saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX)).max(0)
}

async fn delete(store: &dyn OutboxAdmin, state: Finished, older_than: Duration) -> Result<Done, Broken> {
    let (progress, mut changed) = (Progress::new("deleting"), 0);
    loop {
        let purged = store.purge(state, older_than, BATCH).await.map_err(|error| Broken { changed, error })?;
        changed += purged;
        progress.at(changed);
        if purged < u64::from(BATCH) {
            return Ok(Done { changed, more: false });
        }
    }
}
