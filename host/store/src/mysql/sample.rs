//! Estimates the messages of a large table from runs of places.

use super::literal::{Sql, fill};

/// The most delivered messages that are counted, and the size of a sample.
pub(super) const COUNTED_MAX: i64 = 20_000;

/// The length of a run. Each run is a range in the statement.
const RUN: i64 = 10;

/// The runs under one enclosing range. The server would otherwise compare each row with thousands of runs.
const GROUP: usize = 50;

/// The condition of a sample between two places, and the number of messages that each one in it stands for.
pub(super) fn sample(first: i64, last: i64) -> (Sql, i64) {
    let step = ((last - first) / COUNTED_MAX).max(1);
    // The runs are not evenly spaced, since topics may come in turns. The sample is the same each time.
    let draws = std::iter::successors(Some(1_i64), |drawn| Some(drawn * 48_271 % 2_147_483_647));
    let strides = (first..=last).step_by((step * RUN) as usize);
    let starts: Vec<i64> =
        strides.zip(draws).map(|(stride, drawn)| stride.saturating_add(drawn % step * RUN)).collect();
    let runs = |first: i64, last: i64| fill!("seq between ?1 and ?2", first, last.saturating_add(RUN - 1));
    let groups = starts.chunks(GROUP).map(|group| {
        let each = Sql::any(group.iter().map(|start| runs(*start, *start)));
        fill!("?1 and (?2)", runs(group[0], group[group.len() - 1]), each)
    });
    (Sql::any(groups), step)
}
