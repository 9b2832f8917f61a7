//! Finds the due topics on PostgreSQL and MySQL, where an open snapshot would slow that down. [`DueBounds`] decides what each
//! poll reads.

use std::collections::BTreeMap;

use outboxd_core::MessageId;
use outboxd_core::due_bounds::{DueBounds, Poll, Polled, Starts};
use outboxd_core::failure::Position;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::debug;
use uuid::Uuid;

use crate::claiming::ClaimState;
use crate::delivery::Scan;
use crate::from_row::from_row;
use crate::{OutboxRecords, Period, StoreError};

from_row! {
    /// A topic's first unfinished message. A row without an ID is its first free key, or the time up to which a bounded
    /// poll has read it. One row has only the current time.
    pub(crate) struct OldestRow {
        topic: Option<Vec<u8>>,
        due_us: Option<i64>,
        id: Option<Uuid>,
        now_us: i64,
        is_paused: bool,
    }
}

/// Runs a poll, and returns each topic that is not paused with the milliseconds for which it has been due, longest first.
pub(crate) async fn run(
    bounds: &Mutex<DueBounds>,
    poll: &Poll,
    statement: impl Future<Output = Result<Vec<OldestRow>, StoreError>>,
) -> Result<Vec<(Vec<u8>, i64)>, StoreError> {
    let began = Instant::now();
    let rows = statement.await.inspect_err(|error| {
        if error.is_statement_timeout() {
            bounds.lock().timed_out(poll, began.elapsed());
        }
    })?;
    let (took, now_us) = (began.elapsed(), rows.first().map_or(0, |row| row.now_us));
    let (mut oldest, mut topics) = (Starts::default(), BTreeMap::new());
    for OldestRow { topic, due_us, id, is_paused, .. } in rows {
        let Some(topic) = topic else { continue };
        if let Ok(name) = str::from_utf8(&topic) {
            let id = MessageId(id.unwrap_or_default());
            let found = due_us.filter(|due_us| *due_us > 0).map_or(Starts::FIRST, |due_us| Position { due_us, id });
            oldest.0.entry(name.into()).and_modify(|first| *first = found.min(*first)).or_insert(found);
        }
        if !is_paused {
            let longest = topics.entry(topic).or_insert(i64::MIN);
            *longest = (now_us - due_us.unwrap_or(now_us)).max(*longest);
        }
    }
    bounds.lock().polled(poll, Polled { oldest: &oldest, now_us, began: began.into_std(), took });
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, due_us)| std::cmp::Reverse(*due_us));
    Ok(topics.into_iter().map(|(topic, due_us)| (topic, due_us.div_euclid(1000))).collect())
}

pub(crate) async fn plan(state: &ClaimState, records: &impl OutboxRecords) -> Poll {
    let poll = state.bounds.lock().plan(Instant::now().into_std());
    if poll.is_long() {
        read_rollups_once(state, records).await;
    }
    poll
}

/// Returns the poll for a scan.
pub(crate) async fn prepare_scan(state: &ClaimState, records: &impl OutboxRecords, scan: Scan) -> Poll {
    match scan {
        Scan::Full => {
            read_rollups_once(state, records).await;
            state.bounds.lock().background_sweep(Instant::now().into_std())
        }
        Scan::Quick => state.bounds.lock().cheapest(),
    }
}

async fn read_rollups_once(state: &ClaimState, records: &impl OutboxRecords) {
    let read = state.rollups_read.get_or_try_init(|| count_earlier_claims(&state.bounds, records));
    // Polls are correct without the rollups.
    if let Err(error) = read.await {
        debug!("cannot read which topics were busy, so the next scan tries again: {error}");
    }
}

/// Counts what was claimed before this relay started. No poll returns a topic that has only dead entries, but each would read them.
async fn count_earlier_claims(bounds: &Mutex<DueBounds>, records: &impl OutboxRecords) -> Result<(), StoreError> {
    let rollups = match records.tallies(Period::Day).await {
        // The schema is too old for rollups, or the role may not read them.
        Err(StoreError::Broken(_)) => return Ok(()),
        rollups => rollups?,
    };
    let mut bounds = bounds.lock();
    for (_, tally) in rollups.rows.into_iter().filter(|(_, tally)| !tally.topic.is_empty()) {
        let claims = u32::try_from(tally.delivered.saturating_add(tally.failed)).unwrap_or(u32::MAX);
        bounds.claimed(&tally.topic.into(), claims, false);
    }
    Ok(())
}
