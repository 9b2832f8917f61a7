//! Estimates a large table's counts by sampling ranges of `seq`.
//!
//! The values of `seq` are divided into equal *strides*. From each stride, the sample takes one
//! short *run* of consecutive values.

use super::literal::{Sql, fill};

/// The most delivered messages that are counted exactly. It is also the size of a sample.
pub(super) const COUNTED_MAX: i64 = 20_000;

/// The number of `seq` values in a run. Each run is one range in the statement.
const RUN_LENGTH: i64 = 10;

/// How many runs are grouped under one enclosing range. Without groups, the server would compare
/// each row with thousands of runs.
const RUNS_PER_GROUP: usize = 50;

/// Returns the condition that selects a sample of the `seq` values from `first` to `last`, and the
/// number of messages that each sampled one represents.
pub(super) fn sample(first: i64, last: i64) -> (Sql, i64) {
    let scale = ((last - first) / COUNTED_MAX).max(1);
    // Each run starts at a pseudo-random offset in its stride, because topics may alternate in a
    // regular pattern. The generator (MINSTD) has a fixed seed, so the sample is the same each
    // time.
    let random_numbers =
        std::iter::successors(Some(1_i64), |random| Some(random * 48_271 % 2_147_483_647));
    let strides = (first..=last).step_by((scale * RUN_LENGTH) as usize);
    let starts: Vec<i64> = strides
        .zip(random_numbers)
        .map(|(stride, random)| stride.saturating_add(random % scale * RUN_LENGTH))
        .collect();
    let range_of_runs = |first: i64, last: i64| {
        fill!("seq between ?1 and ?2", first, last.saturating_add(RUN_LENGTH - 1))
    };
    let groups = starts.chunks(RUNS_PER_GROUP).map(|group| {
        let runs = Sql::any(group.iter().map(|start| range_of_runs(*start, *start)));
        fill!("?1 and (?2)", range_of_runs(group[0], group[group.len() - 1]), runs)
    });
    (Sql::any(groups), scale)
}
