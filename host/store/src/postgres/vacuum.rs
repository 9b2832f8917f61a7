//! Vacuums the messages' table and that of their keys when this process has made enough rows dead. Autovacuum looks
//! only once a minute by default, and a busy queue would grow until then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use sqlx::AssertSqlSafe;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::Statements;
use super::driver::direct_connector;
use super::group::Group;
use super::settings::Purpose;
use crate::way::Way;
use crate::{Pooler, StoreError, StoreOptions};

/// The fewest dead rows that are worth a vacuum. 5,000 messages leave that many: some MB if their payloads are small.
const DEAD_MIN: u64 = 10_000;

/// The fewest dead rows per page of the table that are worth a vacuum. A vacuum visits a page at most once, so no dead
/// row costs more than half a visit. The limit prevents vacuums if many messages wait and few pass, or if a snapshot
/// keeps the dead rows and the table grows. Values that PostgreSQL stores apart are not counted; `REST` bounds their
/// cost.
///
/// The table stays bounded only if a page has room for more rows than this. It has room for at least 3, since
/// PostgreSQL stores larger values apart, and mostly for 10 to 20. With 10 rows a page the table takes 10 / (10 - 2) of
/// the space of its live rows; with 3, three times that space.
const DEAD_PER_PAGE: u64 = 2;

/// The rest after a vacuum, as a multiple of its duration: vacuums take at most a tenth of the time. Autovacuum skips
/// the table while one runs.
const REST: u32 = 9;
const REST_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// The number of dead rows since the last vacuum that make another one worth it, in a table of `pages` pages.
fn enough(pages: u64) -> u64 {
    DEAD_MIN.max(pages.saturating_mul(DEAD_PER_PAGE))
}

/// Runs one vacuum at a time, on a connection of its own. It waits for no lock, moves no row and blocks no message. A
/// migration that alters the table has to wait for it, so it ends after the statement timeout like any other statement.
/// Autovacuum takes care of tables that are too large for that: the rows that die within its minute are few beside
/// theirs.
pub(super) struct Vacuum {
    group: Group,
    pages: Arc<str>,
    vacuum: Arc<str>,
    /// The rows that this process made dead since the last vacuum.
    dead: AtomicU64,
    /// The number of dead rows at which to check again whether a vacuum is worth it.
    enough: AtomicU64,
    /// Whether the log has said that this role may not vacuum.
    refused: AtomicBool,
    turn: Arc<Semaphore>,
}

impl Vacuum {
    /// Returns `None` if the only URL is that of a pooler in transaction mode. A vacuum can't run in a transaction, so it would
    /// occupy one of the pooler's server connections without a timeout.
    pub(super) fn new(options: &StoreOptions, sql: &Statements) -> Result<Option<Arc<Self>>, StoreError> {
        let Some(connector) = direct_connector(options)? else { return Ok(None) };
        let options = StoreOptions { pooler: Pooler::None, connections_max: 1, ..options.clone() };
        let way = Way::to_server(options.connection_age_max, std::time::Instant::now());
        Ok(Some(Self::over(Group::new(&options, connector, &way, Purpose::Vacuum), sql)))
    }

    pub(super) fn over(group: Group, sql: &Statements) -> Arc<Self> {
        Arc::new(Vacuum {
            group,
            pages: sql.vacuum_pages.clone(),
            vacuum: sql.vacuum.clone(),
            dead: AtomicU64::new(0),
            enough: AtomicU64::new(DEAD_MIN),
            refused: AtomicBool::new(false),
            turn: Arc::new(Semaphore::new(1)),
        })
    }

    /// Counts updated or deleted rows. If they are enough, it starts a vacuum in a task and does not wait for it.
    pub(super) fn made_dead(self: &Arc<Self>, rows: u64) {
        self.dead.fetch_add(rows, Relaxed);
        if !self.is_enough() {
            return;
        }
        let Ok(turn) = self.turn.clone().try_acquire_owned() else { return };
        // The previous holder of the turn may have vacuumed since the first check. Only the holder subtracts.
        if !self.is_enough() {
            return;
        }
        let this = self.clone();
        // The task may be dropped at the end of the process: a server that has begun a vacuum finishes it.
        tokio::spawn(async move {
            let begun = Instant::now();
            let rest = match this.look().await {
                Ok(()) => begun.elapsed() * REST,
                Err(error) => {
                    info!("the outbox was not vacuumed: {error}");
                    (begun.elapsed() * REST).max(REST_AFTER_FAILURE)
                }
            };
            sleep(rest).await;
            drop(turn);
            // Rows that died during the vacuum may be enough for another one.
            this.made_dead(0);
        });
    }

    fn is_enough(&self) -> bool {
        self.dead.load(Relaxed) >= self.enough.load(Relaxed)
    }

    /// Vacuums if the dead rows are enough for the table's present size. A failure or a missing privilege resets the
    /// count as well, so the next try is as far away.
    async fn look(&self) -> Result<(), StoreError> {
        let dead = self.dead.load(Relaxed);
        let looked = async {
            let pages = sqlx::query_as(AssertSqlSafe(self.pages.clone())).persistent(false);
            let (pages, allowed): (i64, bool) =
                self.group.run(|connection| Box::pin(pages.fetch_one(connection))).await?;
            let enough = enough(pages.unsigned_abs());
            if dead >= enough && allowed {
                self.group.execute_alone(self.vacuum.clone()).await?;
            }
            Ok((enough, allowed))
        };
        let looked = looked.await;
        if let Ok((enough, allowed)) = looked {
            self.enough.store(enough, Relaxed);
            if !self.refused.swap(!allowed, Relaxed) && !allowed {
                info!("vacuuming the outbox is left to autovacuum: this role may not vacuum the table");
            }
        }
        // Rows that have died since the start of the vacuum stay in the count.
        if looked.as_ref().map_or(true, |(enough, _)| dead >= *enough) {
            self.dead.fetch_sub(dead, Relaxed);
        }
        looked.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pages of a table, and the number that all vacuums visited, after `deaths` rows have died in it.
    fn churned(live: u64, rows_a_page: u64, deaths: u64, snapshot: Snapshot) -> (u64, u64) {
        const AT_ONCE: u64 = 100;
        let (mut pages, mut visited, mut dead, mut since) = (live.div_ceil(rows_a_page), 0, 0, 0);
        for _ in 0..deaths / AT_ONCE {
            (dead, since) = (dead + AT_ONCE, since + AT_ONCE);
            pages = pages.max((live + dead).div_ceil(rows_a_page));
            if since >= enough(pages) {
                (visited, since) = (visited + pages, 0);
                if snapshot == Snapshot::None {
                    dead = 0;
                }
            }
        }
        (pages, visited)
    }

    #[derive(Clone, Copy, PartialEq, Eq)]
    enum Snapshot {
        None,
        Held,
    }

    #[test]
    fn a_table_grows_to_three_times_its_live_rows_at_most_or_by_the_least_number_for_a_vacuum() {
        for (rows_a_page, times) in [(3, 3.0), (4, 2.0), (10, 1.25), (16, 1.15)] {
            for live in [0, 10_000, 300_000] {
                let (pages, _) = churned(live, rows_a_page, 20_000_000, Snapshot::None);

                let rows = (pages * rows_a_page) as f64;
                let most = (live as f64 * times).max((live + DEAD_MIN) as f64);
                assert!(rows <= most + 200.0, "{live} live rows, {rows_a_page} a page: room for {rows}");
            }
        }
    }

    #[test]
    fn no_dead_row_costs_more_than_half_a_visit_to_a_page_though_a_snapshot_is_held() {
        for (live, snapshot) in [(0, Snapshot::Held), (300_000, Snapshot::Held), (300_000, Snapshot::None)] {
            let (_, visited) = churned(live, 10, 20_000_000, snapshot);

            assert!(visited > 0 && 2 * visited <= 20_000_000, "{visited} pages visited");
        }
    }
}
