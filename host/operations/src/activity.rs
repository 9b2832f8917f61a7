//! The data behind the activity charts: deliveries, failures and waiting times over a period.
//!
//! Relays store their counts as *rollups* ([`Tally`]): one row for each time slot, topic and cause.
//! This module sums those rows into *curves*, which have one number for each time slot.

use std::collections::BTreeMap;

use outboxd_base::times::now_ms;
use outboxd_store::{Period, Tallies, Tally};
use serde::Serialize;

/// A number for each slot, the oldest first.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct Curves {
    pub delivered: Vec<i64>,
    /// Attempts that did not deliver.
    pub failed: Vec<i64>,
    /// The longest wait of a due message.
    pub waited_ms: Vec<i64>,
}

impl Curves {
    fn add(&mut self, index: usize, tally: &Tally) {
        self.delivered[index] += tally.delivered;
        self.failed[index] += tally.failed;
        self.waited_ms[index] = self.waited_ms[index].max(tally.waited_ms);
    }

    fn merge(&mut self, other: &Curves) {
        add_up(&mut self.delivered, &other.delivered);
        add_up(&mut self.failed, &other.failed);
        self.waited_ms
            .iter_mut()
            .zip(&other.waited_ms)
            .for_each(|(longest, ms)| *longest = (*longest).max(*ms));
    }
}

/// Adds each of `counts` to the element of `sums` at the same index.
fn add_up(sums: &mut [i64], counts: &[i64]) {
    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
}

/// The attempts of a period, by time slot.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct Activity {
    /// The start of the first slot. Milliseconds since the epoch.
    pub since_ms: i64,
    pub slot_ms: i64,
    /// The numbers cover all relays. If false, they are this relay's, because the database has
    /// none.
    pub is_of_fleet: bool,
    /// The oldest slots are incomplete, because there are too many topics and causes.
    pub is_cut: bool,
    pub total: Curves,
    pub topics: BTreeMap<String, Curves>,
    /// Failed attempts by cause.
    pub causes: BTreeMap<String, Vec<i64>>,
    /// By topic, the part of `delivered` that was only copied for subscribers or endpoints.
    #[serde(skip)]
    pub routed: BTreeMap<String, Vec<i64>>,
}

impl Activity {
    /// Sums the rollups of `topics`, or of all topics if that list is empty. `is_of_fleet` says
    /// whether the rollups cover all relays.
    pub fn new(
        tallies: &Tallies,
        period: Period,
        topics: &[String],
        is_of_fleet: bool,
    ) -> Activity {
        let first_slot = tallies.slot_now + 1 - period.slots();
        let zeros = vec![0; period.slots() as usize];
        let empty_curves =
            || Curves { delivered: zeros.clone(), failed: zeros.clone(), waited_ms: zeros.clone() };
        let mut activity = Activity {
            since_ms: first_slot * period.slot_ms(),
            slot_ms: period.slot_ms(),
            is_of_fleet,
            is_cut: tallies.is_cut(),
            total: empty_curves(),
            topics: BTreeMap::new(),
            causes: BTreeMap::new(),
            routed: BTreeMap::new(),
        };
        for (slot, tally) in tallies
            .rows
            .iter()
            .filter(|(_, tally)| topics.is_empty() || topics.contains(&tally.topic))
        {
            // A slot can be in the future if the database's clock was set back.
            let Some(index) =
                usize::try_from(slot - first_slot).ok().filter(|index| *index < zeros.len())
            else {
                continue;
            };
            activity.total.add(index, tally);
            activity
                .topics
                .entry(tally.topic.clone())
                .or_insert_with(empty_curves)
                .add(index, tally);
            if tally.cause == Tally::ROUTED {
                activity.routed.entry(tally.topic.clone()).or_insert_with(|| zeros.clone())
                    [index] += tally.delivered;
            }
            if tally.failed > 0 {
                activity.causes.entry(tally.cause.clone()).or_insert_with(|| zeros.clone())
                    [index] += tally.failed;
            }
        }
        activity
    }

    /// Returns a period that ends now and has no activity, as the starting value for [`Self::add`].
    pub fn empty(period: Period) -> Activity {
        Activity::new(
            &Tallies { slot_now: now_ms() / period.slot_ms(), rows: vec![] },
            period,
            &[],
            true,
        )
    }

    /// Adds the activity of another outbox. Slots are matched by their position and not by their
    /// time, because the databases' clocks may differ.
    pub fn add(&mut self, other: Activity) {
        self.is_of_fleet &= other.is_of_fleet;
        self.is_cut |= other.is_cut;
        self.total.merge(&other.total);
        for (topic, curves) in other.topics {
            self.topics.entry(topic).and_modify(|sum| sum.merge(&curves)).or_insert(curves);
        }
        for (sums, curves) in [(&mut self.causes, other.causes), (&mut self.routed, other.routed)] {
            for (name, curve) in curves {
                sums.entry(name).and_modify(|sum| add_up(sum, &curve)).or_insert(curve);
            }
        }
    }

    /// Subtracts the routed messages from `delivered`.
    pub fn without_routing(mut self) -> Activity {
        for (topic, routed) in std::mem::take(&mut self.routed) {
            let negated = Vec::from_iter(routed.iter().map(|count| -count));
            for curves in self.topics.get_mut(&topic).into_iter().chain([&mut self.total]) {
                add_up(&mut curves.delivered, &negated);
            }
        }
        self
    }

    /// The start of a slot. Milliseconds since the epoch.
    pub fn start_ms(&self, index: usize) -> i64 {
        self.since_ms + index as i64 * self.slot_ms
    }
}
