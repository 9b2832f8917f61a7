//! Event types: a header that distinguishes kinds of messages within one topic.
//!
//! Ordering only holds within a topic. Publishing all of a key's events to one topic keeps their
//! order, and the type still lets each recipient choose which of them it gets.

use crate::endpoint_rules::TEST_TOPIC;
use crate::{ENDPOINT_NOTICE_TOPICS, Lineage, TopicPattern};

/// A manifest's `event_type` and `subscribe_types`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventTypes {
    /// The header that has a message's type.
    pub header: String,
    /// The types that the plugin subscribes to. Empty means all.
    pub wanted: Vec<TopicPattern>,
}

impl EventTypes {
    /// Returns the type of a message that was published to `topic`. The messages that outboxd
    /// itself publishes have no producer that could set the header, so their type is their topic.
    pub fn of<'a>(&self, topic: &'a str, headers: &'a [(String, String)]) -> Option<&'a str> {
        let header = |name: &str| {
            headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
        };
        let is_published_by_outboxd = || {
            topic == TEST_TOPIC
                || ENDPOINT_NOTICE_TOPICS.contains(&topic)
                || Lineage::is_from_tick(header)
                || Lineage::dead_letter_of(header).is_some()
        };
        header(&self.header)
            .filter(|value| !value.is_empty())
            .or_else(|| is_published_by_outboxd().then_some(topic))
    }

    /// Returns whether the subscriber gets a copy of a message. It also gets a copy of a message
    /// without a type, and that copy is then dead-lettered.
    pub fn wants(&self, topic: &str, headers: &[(String, String)]) -> bool {
        let is_listed = |event_type| self.wanted.iter().any(|pattern| pattern.matches(event_type));
        self.wanted.is_empty() || self.of(topic, headers).is_none_or(is_listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_gets_its_types_and_messages_without_a_type() {
        let types = EventTypes {
            header: "type".into(),
            wanted: vec![TopicPattern::parse("orders.p*").unwrap()],
        };
        let wants = |name: &str, value: &str| types.wants("orders", &[(name.into(), value.into())]);

        assert!(wants("type", "orders.paid") && !wants("type", "orders.created"));
        assert!(wants("type", "") && wants("Type", "orders.created"));
        assert_eq!(
            [TEST_TOPIC, "orders"].map(|topic| types.of(topic, &[])),
            [Some(TEST_TOPIC), None]
        );
    }
}
