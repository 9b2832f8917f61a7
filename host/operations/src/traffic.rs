//! Separates routing from real deliveries in the charts.
//!
//! A message is *routed* when it is copied for its subscribers or endpoints. The released
//! [`Activity`] counts that as `delivered`, so [`Traffic`] adds the routed counts beside it.

use std::collections::BTreeMap;

use outboxd_store::{Period, Tallies, Tally};
use serde::Serialize;

use super::activity::{Activity, add_up};

/// The attempts of a period, and which of them only routed a message.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct Traffic {
    #[serde(flatten)]
    pub activity: Activity,
    /// By topic, the part of `delivered` that was only copied for subscribers or endpoints.
    pub routed: BTreeMap<String, Vec<i64>>,
}

impl Traffic {
    /// Takes the arguments of [`Activity::new`].
    pub fn new(tallies: &Tallies, period: Period, topics: &[String], is_of_fleet: bool) -> Traffic {
        let rows = tallies
            .rows
            .iter()
            .filter(|(_, tally)| tally.cause == Tally::ROUTED)
            .cloned()
            .collect();
        let routed = Activity::new(
            &Tallies { slot_now: tallies.slot_now, rows },
            period,
            topics,
            is_of_fleet,
        )
        .topics;
        let routed = routed.into_iter().map(|(topic, curves)| (topic, curves.delivered)).collect();
        Traffic { activity: Activity::new(tallies, period, topics, is_of_fleet), routed }
    }

    pub fn empty(period: Period) -> Traffic {
        Traffic { activity: Activity::empty(period), routed: BTreeMap::new() }
    }

    /// Adds another outbox.
    pub fn add(&mut self, other: Traffic) {
        self.activity.add(other.activity);
        for (topic, curve) in other.routed {
            self.routed.entry(topic).and_modify(|sum| add_up(sum, &curve)).or_insert(curve);
        }
    }

    /// Returns the activity with the routed messages subtracted from `delivered`.
    pub fn without_routing(&self) -> Activity {
        let mut activity = self.activity.clone();
        for (topic, routed) in &self.routed {
            for curves in activity.topics.get_mut(topic).into_iter().chain([&mut activity.total]) {
                curves
                    .delivered
                    .iter_mut()
                    .zip(routed)
                    .for_each(|(delivered, routed)| *delivered -= routed);
            }
        }
        activity
    }
}
