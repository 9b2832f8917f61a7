//! Finds the due topics on PostgreSQL and MySQL, where an open snapshot would slow that down. [`DueBounds`] decides what each
//! poll reads.

use std::collections::BTreeMap;

use outboxd_core::MessageId;
use outboxd_core::due_bounds::{DueBounds, Poll, Polled, Starts};
use outboxd_core::failure::Position;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use crate::StoreError;
use crate::delivery::Scan;
use crate::from_row::from_row;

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
    let rows = statement.await?;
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

pub(crate) fn plan(bounds: &Mutex<DueBounds>) -> Poll {
    bounds.lock().plan(Instant::now().into_std())
}

pub(crate) fn plan_scan(bounds: &Mutex<DueBounds>, scan: Scan) -> Poll {
    match scan {
        Scan::Full => bounds.lock().background_sweep(Instant::now().into_std()),
        Scan::Quick => bounds.lock().cheapest(),
    }
}
