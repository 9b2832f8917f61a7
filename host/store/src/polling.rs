//! Polls for due topics on PostgreSQL and MySQL.
//!
//! While any session holds a snapshot, each claimed message leaves dead index entries, and a poll
//! that reads through them gets slow. So a poll can start each busy topic at a *bound* behind those
//! entries. [`DueBounds`] decides which bounds to use, and this module feeds it the results and
//! durations of the polls. A *sweep* is a poll without bounds. The *rollups* are the counts of
//! attempts that relays store for the charts.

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
use crate::{ErrorCause, OutboxError, OutboxRecords, Period};

from_row! {
    /// A row of `due_topics.sql`, which is usually a topic's first unfinished message.
    ///
    /// A row without an ID has one of two times: when the first of the topic's keys has a free
    /// slot, or where a bounded poll stopped reading the topic, which is a second from now. One row
    /// has no topic, and only carries the current time.
    pub(crate) struct OldestRow {
        topic: Option<Vec<u8>>,
        due_us: Option<i64>,
        id: Option<Uuid>,
        now_us: i64,
        is_paused: bool,
    }
}

/// Runs a poll's `statement` and updates `bounds` with its result. Returns the topics that are not
/// paused, each with the milliseconds for which it has been due, most overdue first.
pub(crate) async fn run(
    bounds: &Mutex<DueBounds>,
    poll: &Poll,
    statement: impl Future<Output = Result<Vec<OldestRow>, OutboxError>>,
) -> Result<Vec<(Vec<u8>, i64)>, OutboxError> {
    let began = Instant::now();
    let rows = statement.await.inspect_err(|error| {
        if error.cause() == ErrorCause::StatementTimeout {
            bounds.lock().timed_out(poll, began.elapsed());
        }
    })?;
    let took = began.elapsed();
    let now_us = rows.first().map_or(0, |row| row.now_us);
    // A topic can have several rows. Find its earliest position (due time and ID), which can become
    // its next bound, and how long it has been due.
    let mut oldest = Starts::default();
    let mut overdue_us_by_topic = BTreeMap::new();
    for OldestRow { topic, due_us, id, is_paused, .. } in rows {
        let Some(topic) = topic else { continue };
        if let Ok(name) = str::from_utf8(&topic) {
            let position = match due_us {
                Some(due_us) if due_us > 0 => {
                    Position { due_us, id: MessageId(id.unwrap_or_default()) }
                }
                // The time is unknown, or before 1970. Any bound would skip such a row, so the
                // topic must be read from its start.
                _ => Starts::FIRST,
            };
            oldest
                .0
                .entry(name.into())
                .and_modify(|first| *first = position.min(*first))
                .or_insert(position);
        }
        if !is_paused {
            let overdue_us = now_us - due_us.unwrap_or(now_us);
            let longest_us = overdue_us_by_topic.entry(topic).or_insert(i64::MIN);
            *longest_us = overdue_us.max(*longest_us);
        }
    }
    bounds.lock().polled(poll, Polled { oldest: &oldest, now_us, began: began.into_std(), took });
    let mut topics = Vec::from_iter(overdue_us_by_topic);
    topics.sort_by_key(|(_, overdue_us)| std::cmp::Reverse(*overdue_us));
    Ok(topics.into_iter().map(|(topic, overdue_us)| (topic, overdue_us.div_euclid(1000))).collect())
}

/// Returns the next poll of the delivery loop.
pub(crate) async fn plan(state: &ClaimState, records: &impl OutboxRecords) -> Poll {
    let poll = state.bounds.lock().plan(Instant::now().into_std());
    // A long poll is a sweep with a longer timeout, after a poll has timed out. It reads through
    // all dead entries. The rollups show which topics have many, so that later polls can skip them.
    if poll.is_long() {
        read_rollups_once(state, records).await;
    }
    poll
}

/// Returns the poll for [`crate::delivery::DeliveryStore::live_topics`], which lists topics without
/// claiming from them. A full scan is a sweep, and a quick one uses the bounds.
pub(crate) async fn prepare_scan(
    state: &ClaimState,
    records: &impl OutboxRecords,
    scan: Scan,
) -> Poll {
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

/// Tells `bounds` which topics were busy before this relay started. Polls cannot discover a topic
/// that has only dead index entries, because they return no row for it, yet each poll would read
/// through those entries.
async fn count_earlier_claims(
    bounds: &Mutex<DueBounds>,
    records: &impl OutboxRecords,
) -> Result<(), OutboxError> {
    let rollups = match records.tallies(Period::Day).await {
        // The schema is too old for rollups, or the role may not read them.
        Err(error) if error.is_broken() => return Ok(()),
        rollups => rollups?,
    };
    let mut bounds = bounds.lock();
    for (_, rollup) in rollups.rows.into_iter().filter(|(_, rollup)| !rollup.topic.is_empty()) {
        let claims =
            u32::try_from(rollup.delivered.saturating_add(rollup.failed)).unwrap_or(u32::MAX);
        // After a claim that could take any due message, a bound moves past a message that it left
        // behind. The rollups don't say whether these claims could.
        let could_take_any_message = false;
        bounds.claimed(&rollup.topic.into(), claims, could_take_any_message);
    }
    Ok(())
}
