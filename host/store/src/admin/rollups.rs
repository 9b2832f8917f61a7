//! Sums of attempts over time. The outbox itself cannot tell them: delivered messages are too many to count, or deleted.

use std::collections::BTreeMap;

use serde::Serialize;

/// The most tallies that are read at once. The oldest ones are left out.
pub(crate) const TALLIES_MAX: u32 = 20_000;

/// The time that a chart shows.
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

    pub fn slot_ms(self) -> i64 {
        match self {
            Period::Hour => 60_000,
            Period::Day => 1_800_000,
        }
    }

    pub fn slots(self) -> i64 {
        match self {
            Period::Hour => 60,
            Period::Day => 48,
        }
    }
}

/// The sums of one topic and cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    /// At most 255 bytes.
    pub topic: String,
    /// The cause of the failed attempts; empty beside the other two numbers.
    pub cause: String,
    pub delivered: i64,
    pub failed: i64,
    /// The longest wait of a due message that a relay saw.
    pub waited_ms: i64,
}

impl Tally {
    /// The cause beside the `delivered` messages that were only routed. Released relays add them to the others.
    #[doc(hidden)]
    pub const ROUTED: &str = "routed";

    pub fn add(&mut self, other: &Tally) {
        self.delivered = self.delivered.saturating_add(other.delivered);
        self.failed = self.failed.saturating_add(other.failed);
        self.waited_ms = self.waited_ms.max(other.waited_ms);
    }
}

/// The tallies of a period. Slots are numbered from the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tallies {
    pub slot_now: i64,
    /// Each tally with its slot, newest first.
    pub rows: Vec<(i64, Tally)>,
}

impl Tallies {
    /// Whether old tallies were left out.
    pub fn is_cut(&self) -> bool {
        self.rows.len() >= TALLIES_MAX as usize
    }
}

/// Tallies in memory, kept as the databases keep them.
#[derive(Default)]
pub struct TallySheet(BTreeMap<(Period, i64, String, String), Tally>);

impl TallySheet {
    pub fn add(&mut self, now_ms: i64, tallies: &[Tally]) {
        self.0.retain(|(period, slot, ..), _| *slot > now_ms / period.slot_ms() - period.slots());
        for period in Period::ALL {
            for tally in tallies {
                let place = (period, now_ms / period.slot_ms(), tally.topic.clone(), tally.cause.clone());
                self.0.entry(place).and_modify(|sum| sum.add(tally)).or_insert_with(|| tally.clone());
            }
        }
    }

    /// Moves the counts of the causes for which `rename` returns another.
    #[doc(hidden)]
    pub fn rename_causes(&mut self, rename: impl Fn(&str) -> Option<String>) {
        for ((period, slot, topic, cause), mut tally) in std::mem::take(&mut self.0) {
            tally.cause = rename(&cause).unwrap_or(cause);
            self.0.entry((period, slot, topic, tally.cause.clone())).and_modify(|sum| sum.add(&tally)).or_insert(tally);
        }
    }

    pub fn read(&self, now_ms: i64, period: Period) -> Tallies {
        let slot_now = now_ms / period.slot_ms();
        let rows = self.0.iter().rev().filter(|((of, slot, ..), _)| *of == period && *slot > slot_now - period.slots());
        let rows = rows.take(TALLIES_MAX as usize).map(|((_, slot, ..), tally)| (*slot, tally.clone()));
        Tallies { slot_now, rows: rows.collect() }
    }
}
