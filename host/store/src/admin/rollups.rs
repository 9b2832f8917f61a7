//! Rollups: counts of delivered and failed attempts over time, for the admin UI's charts.
//!
//! The outbox table cannot provide these counts, because delivered messages are too many to count,
//! or already deleted. So relays add up their results in *time slots*: one per minute for the last
//! hour, and one per half hour for the last day. A [`Tally`] is one rollup.

use std::collections::BTreeMap;

use serde::Serialize;

/// The most rollups that are read at once. The oldest ones are left out.
pub(crate) const ROLLUPS_MAX: u32 = 20_000;

/// The time span that a chart shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Period {
    Hour,
    Day,
}

impl Period {
    pub const ALL: [Period; 2] = [Period::Hour, Period::Day];

    pub fn as_str(self) -> &'static str {
        match self {
            Period::Hour => "hour",
            Period::Day => "day",
        }
    }

    /// The length of one time slot.
    pub fn slot_ms(self) -> i64 {
        match self {
            Period::Hour => 60_000,
            Period::Day => 1_800_000,
        }
    }

    /// The number of time slots in the period.
    pub fn slots(self) -> i64 {
        match self {
            Period::Hour => 60,
            Period::Day => 48,
        }
    }
}

/// A rollup: the counts of one topic and cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    /// At most 255 bytes.
    pub topic: String,
    /// The cause of the `failed` attempts. It is empty in the rollup that carries `delivered` and
    /// `waited_ms`.
    pub cause: String,
    pub delivered: i64,
    pub failed: i64,
    /// The longest wait of a due message that a relay saw.
    pub waited_ms: i64,
}

impl Tally {
    /// The `cause` of a rollup whose `delivered` counts messages that were only fanned out.
    pub const ROUTED: &str = "routed";

    pub fn add(&mut self, other: &Tally) {
        self.delivered = self.delivered.saturating_add(other.delivered);
        self.failed = self.failed.saturating_add(other.failed);
        self.waited_ms = self.waited_ms.max(other.waited_ms);
    }
}

/// The rollups of a period. Time slots are numbered from the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tallies {
    pub slot_now: i64,
    /// Each rollup with its time slot, newest first.
    pub rows: Vec<(i64, Tally)>,
}

impl Tallies {
    /// Whether old rollups were left out because there were too many.
    pub fn is_cut(&self) -> bool {
        self.rows.len() >= ROLLUPS_MAX as usize
    }
}

/// Rollups in memory, organized like those in a database: by period, time slot, topic and cause.
#[derive(Default)]
pub struct TallySheet(BTreeMap<(Period, i64, String, String), Tally>);

impl TallySheet {
    /// Adds counts to the current time slot of each period, and drops the time slots that are too
    /// old.
    pub fn add(&mut self, now_ms: i64, tallies: &[Tally]) {
        self.0.retain(|(period, slot, ..), _| *slot > now_ms / period.slot_ms() - period.slots());
        for period in Period::ALL {
            for tally in tallies {
                let key =
                    (period, now_ms / period.slot_ms(), tally.topic.clone(), tally.cause.clone());
                self.0.entry(key).and_modify(|sum| sum.add(tally)).or_insert_with(|| tally.clone());
            }
        }
    }

    /// Renames each cause for which `rename` returns a new name. Rollups that then have the same
    /// cause are merged.
    pub fn rename_causes(&mut self, rename: impl Fn(&str) -> Option<String>) {
        for ((period, slot, topic, cause), mut tally) in std::mem::take(&mut self.0) {
            tally.cause = rename(&cause).unwrap_or(cause);
            self.0
                .entry((period, slot, topic, tally.cause.clone()))
                .and_modify(|sum| sum.add(&tally))
                .or_insert(tally);
        }
    }

    pub fn read(&self, now_ms: i64, period: Period) -> Tallies {
        let slot_now = now_ms / period.slot_ms();
        let newest_first = self.0.iter().rev();
        let in_period = newest_first.filter(|((row_period, slot, ..), _)| {
            *row_period == period && *slot > slot_now - period.slots()
        });
        let rows = in_period
            .take(ROLLUPS_MAX as usize)
            .map(|((_, slot, ..), tally)| (*slot, tally.clone()));
        Tallies { slot_now, rows: rows.collect() }
    }
}
