//! Collects this relay's deliveries and failures, until they are written with the rollups.

use std::collections::{BTreeMap, HashMap};

use outboxd_store::{Event, Fact};
use tokio::time::Instant;

use super::stops::{SAMPLE_PER_CUSTOMER, SAMPLE_PER_TOPIC};

/// The most topics in one write.
const TOPICS_MAX: usize = 10_000;
/// Beyond this many failures in one write, each topic adds only one.
const FAILURES_MAX: usize = 2000;

#[derive(Default)]
pub(super) struct UnsharedFacts {
    topics: HashMap<String, BTreeMap<Event, Instant>>,
    failures: usize,
}

impl UnsharedFacts {
    pub(super) fn note(&mut self, topic: &str, event: Event, at: Instant) {
        let topic = Fact::topic_name(topic);
        if !self.topics.contains_key(topic) && self.topics.len() < TOPICS_MAX {
            self.topics.insert(topic.into(), BTreeMap::new());
        }
        let Some(events) = self.topics.get_mut(topic) else { return };
        if let Event::Failed { endpoint, .. } = &event {
            let is_alike = |other: &&Event| matches!(other, Event::Failed { endpoint: its, .. } if its == endpoint);
            let alike_max = if self.failures < FAILURES_MAX { SAMPLE_PER_CUSTOMER } else { 1 };
            if events.len() > SAMPLE_PER_TOPIC
                || events.keys().filter(is_alike).count() >= alike_max
            {
                return;
            }
            self.failures += 1;
        } else {
            let count = events.len();
            events.retain(|other, began| *other == Event::Delivered || *began > at);
            self.failures -= count - events.len();
        }
        events.entry(event).and_modify(|last| *last = at.max(*last)).or_insert(at);
    }

    pub(super) fn to_facts(&self) -> Vec<Fact> {
        let now = Instant::now();
        let facts = self.topics.iter().flat_map(|(topic, events)| {
            let fact = move |(event, at): (&Event, &Instant)| Fact {
                topic: topic.clone(),
                event: event.clone(),
                age: now - *at,
            };
            events.iter().map(fact)
        });
        facts.collect()
    }

    /// Takes back the facts of a write that has failed. Writing a fact twice does no harm.
    pub(super) fn restore(&mut self, unwritten: UnsharedFacts) {
        for (topic, events) in unwritten.topics {
            events.into_iter().for_each(|(event, at)| self.note(&topic, event, at));
        }
    }
}
