//! Reads two facts that librdkafka reports only in its JSON statistics: Kafka's throttle time, and
//! the partition leaders that the client uses.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

/// Returns the longest throttle time of any broker since the client's last statistics.
pub(super) fn throttle_time(statistics: &[u8]) -> Option<Duration> {
    #[derive(Deserialize)]
    struct Statistics {
        brokers: BTreeMap<String, Broker>,
    }
    #[derive(Deserialize)]
    struct Broker {
        throttle: Milliseconds,
    }
    #[derive(Deserialize)]
    struct Milliseconds {
        max: u64,
    }
    let statistics: Statistics = serde_json::from_slice(statistics).ok()?;
    let longest = statistics.brokers.values().map(|broker| broker.throttle.max).max()?;
    (longest > 0).then(|| Duration::from_millis(longest))
}

/// Returns the broker that the client takes for the leader of each of a topic's partitions.
pub(super) fn leaders(statistics: &[u8], topic: &str) -> BTreeMap<i32, i32> {
    #[derive(Deserialize)]
    struct Statistics {
        topics: BTreeMap<String, Topic>,
    }
    #[derive(Deserialize)]
    struct Topic {
        partitions: BTreeMap<i32, Partition>,
    }
    #[derive(Deserialize)]
    struct Partition {
        leader: i32,
    }
    let topic = serde_json::from_slice(statistics)
        .ok()
        .and_then(|mut all: Statistics| all.topics.remove(topic));
    topic
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .map(|(number, partition)| (number, partition.leader))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_broker_with_a_throttle_time_is_enough() {
        let statistics = |max| {
            format!(
                r#"{{"brokers": {{"a": {{"throttle": {{"max": 0}}}}, "b": {{"throttle": {{"max": {max}}}}}}}}}"#
            )
        };

        assert_eq!(
            [0, 850].map(|max| throttle_time(statistics(max).as_bytes())),
            [None, Some(Duration::from_millis(850))]
        );
    }

    #[test]
    fn the_leaders_are_those_of_one_topic() {
        let statistics =
            br#"{"topics": {"a": {"partitions": {"0": {"leader": 2}}}, "b": {"partitions": {}}}}"#;

        assert_eq!(leaders(statistics, "a"), [(0, 2)].into());
        assert_eq!(leaders(statistics, "c"), [].into());
    }
}
