//! Reads two facts that librdkafka reports only in its JSON statistics: Kafka's throttle time, and
//! the partition leaders that the client uses.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::OnceLock;
use std::time::Duration;

use serde::Deserialize;

#[derive(Default, Deserialize)]
pub(super) struct Statistics {
    brokers: HashMap<String, Broker>,
    topics: HashMap<String, Topic>,
    /// The leaders of all topics.
    #[serde(skip)]
    all_leaders: OnceLock<BTreeSet<i32>>,
}

#[derive(Deserialize)]
struct Broker {
    throttle: Milliseconds,
}

#[derive(Deserialize)]
struct Milliseconds {
    max: u64,
}

#[derive(Deserialize)]
struct Topic {
    partitions: BTreeMap<i32, Partition>,
}

#[derive(Deserialize)]
struct Partition {
    leader: i32,
}

impl Statistics {
    /// Returns the longest throttle time of any broker since the client's last statistics.
    pub(super) fn throttle_time(&self) -> Option<Duration> {
        let longest = self.brokers.values().map(|broker| broker.throttle.max).max()?;
        (longest > 0).then(|| Duration::from_millis(longest))
    }

    /// Returns each of a topic's partitions, with the broker that the client takes for its leader.
    pub(super) fn leaders(&self, topic: &str) -> impl Iterator<Item = (i32, i32)> {
        let partitions = self.topics.get(topic).into_iter().flat_map(|topic| &topic.partitions);
        partitions.map(|(number, partition)| (*number, partition.leader))
    }

    /// Returns the brokers to which a topic's records go. It is `None` if those are all that the
    /// client uses, which is assumed for a topic that it doesn't know yet.
    pub(super) fn brokers_of(&self, topic: &str) -> Option<BTreeSet<i32>> {
        let leaders = |topic| self.leaders(topic).map(|(_, leader)| leader).filter(|id| *id >= 0);
        let all = self
            .all_leaders
            .get_or_init(|| self.topics.keys().flat_map(|it| leaders(it)).collect());
        Some(BTreeSet::from_iter(leaders(topic))).filter(|own| !own.is_empty() && own != all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_with_a_throttle_time_is_enough() {
        let throttle_time = |max| {
            let brokers = serde_json::json!({ "a": { "throttle": { "max": 0 } }, "b": { "throttle": { "max": max } } });
            let all = serde_json::json!({ "brokers": brokers, "topics": {} });
            serde_json::from_value::<Statistics>(all).unwrap().throttle_time()
        };

        assert_eq!([0, 850].map(throttle_time), [None, Some(Duration::from_millis(850))]);
    }

    #[test]
    fn the_leaders_are_those_of_one_topic() {
        let json = r#"{"brokers": {}, "topics": {
            "a": {"partitions": {"0": {"leader": 2}, "-1": {"leader": -1}}},
            "b": {"partitions": {"0": {"leader": 3}}},
            "c": {"partitions": {"0": {"leader": 3}, "1": {"leader": 2}}}
        }}"#;
        let statistics: Statistics = serde_json::from_str(json).unwrap();

        assert_eq!(Vec::from_iter(statistics.leaders("b")), [(0, 3)]);
        assert_eq!(
            ["a", "c", "new"].map(|topic| statistics.brokers_of(topic)),
            [Some([2].into()), None, None]
        );
    }
}
