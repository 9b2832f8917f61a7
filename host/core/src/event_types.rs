//! Event types within one topic, so that a key's events keep their order and recipients can still choose among them.

use crate::endpoint_rules::TEST_TOPIC;
use crate::{ENDPOINT_DISABLED_TOPIC, Lineage, TopicPattern};

/// A manifest's `event_type` and `subscribe_types`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventTypes {
    /// The header that has a message's type.
    pub header: String,
    /// The types that it subscribes to. Empty means all.
    pub wanted: Vec<TopicPattern>,
}

impl EventTypes {
    /// Returns the type of a message that was published to `topic`. No producer could give one to outboxd's own events, so theirs
    /// is their topic.
    pub fn of<'a>(&self, topic: &'a str, headers: &'a [(String, String)]) -> Option<&'a str> {
        let header = |name: &str| headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let is_own = || {
            [TEST_TOPIC, ENDPOINT_DISABLED_TOPIC].contains(&topic)
                || Lineage::is_from_tick(header)
                || Lineage::dead_letter_of(header).is_some()
        };
        header(&self.header).filter(|value| !value.is_empty()).or_else(|| is_own().then_some(topic))
    }

    /// Returns whether the subscriber gets a copy. It gets one of a message without a type, which then becomes its dead letter.
    pub fn wants(&self, topic: &str, headers: &[(String, String)]) -> bool {
        let is_listed = |event_type| self.wanted.iter().any(|pattern| pattern.matches(event_type));
        self.wanted.is_empty() || self.of(topic, headers).is_none_or(is_listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_gets_its_types_and_whatever_has_none() {
        let types = EventTypes { header: "type".into(), wanted: vec![TopicPattern::parse("orders.p*").unwrap()] };
        let wants = |name: &str, value: &str| types.wants("orders", &[(name.into(), value.into())]);

        assert!(wants("type", "orders.paid") && !wants("type", "orders.created"));
        assert!(wants("type", "") && wants("Type", "orders.created"));
        assert_eq!([TEST_TOPIC, "orders"].map(|topic| types.of(topic, &[])), [Some(TEST_TOPIC), None]);
    }
}
