//! Fan-out rules: which plugins get a copy of a message, and under which topic.

use std::fmt;

use crate::lineage::SEPARATOR;
use crate::{CopyTopic, FollowUp, OnDead, Order, TopicPattern};

/// A pattern of the topics that a plugin wants copies of.
///
/// The topic of a copy is `SUBSCRIBER/TOPIC`. A pattern without a slash therefore matches no topic
/// with a slash, or `*` would copy the copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription(pub TopicPattern);

impl Subscription {
    pub fn matches(&self, topic: &str) -> bool {
        self.0.matches(topic) && self.passes_slash_rule(topic)
    }

    /// Returns whether the subscription matches any of the topics in `owned`, a pattern that some
    /// plugin owns.
    pub fn overlaps(&self, owned: &TopicPattern) -> bool {
        self.0.overlaps(owned) && self.passes_slash_rule(owned.stem())
    }

    /// Returns the pattern of the topics in which `plugin` gets its copies. The plugin owns those
    /// topics.
    pub fn copies(&self, plugin: &str) -> TopicPattern {
        match &self.0 {
            TopicPattern::Exact(topic) => TopicPattern::Exact(topic_of_copy(plugin, topic)),
            TopicPattern::Prefix(prefix) => TopicPattern::Prefix(topic_of_copy(plugin, prefix)),
        }
    }

    /// Returns the original topic, if `topic` holds copies that this subscription makes for
    /// `plugin`.
    pub fn original<'a>(&self, plugin: &str, topic: &'a str) -> Option<&'a str> {
        match CopyTopic::parse(topic)? {
            CopyTopic::Subscriber { name, original }
                if name == plugin && self.0.matches(original) =>
            {
                Some(original)
            }
            _ => None,
        }
    }

    /// Returns false if `topic` has a slash and the pattern has none.
    fn passes_slash_rule(&self, topic: &str) -> bool {
        self.0.stem().contains(SEPARATOR) || !topic.contains(SEPARATOR)
    }
}

impl fmt::Display for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

pub(crate) fn topic_of_copy(plugin: &str, topic: &str) -> String {
    CopyTopic::Subscriber { name: plugin, original: topic }.to_string()
}

/// The fan-out of one topic: the copies to make of each message, and the order in which a key's
/// messages are copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spreading {
    pub copies: Vec<FollowUp>,
    pub order: Order,
}

impl Spreading {
    /// Makes one copy per distinct subscriber. The strictest order among them applies, because
    /// copies cannot restore an order that was lost while copying.
    pub fn to<'a>(
        subscribers: impl IntoIterator<Item = (&'a str, Order)>,
        topic: &str,
    ) -> Spreading {
        let (mut names, orders): (Vec<&str>, Vec<Order>) = subscribers.into_iter().unzip();
        names.sort_unstable();
        names.dedup();
        let strictest_first = [OnDead::Block, OnDead::Skip].map(|on_dead| Order::ByKey { on_dead });
        Spreading {
            copies: names
                .iter()
                .map(|name| FollowUp::Copy { topic: topic_of_copy(name, topic) })
                .collect(),
            order: strictest_first
                .into_iter()
                .find(|order| orders.contains(order))
                .unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(text: &str) -> Subscription {
        Subscription(TopicPattern::parse(text).unwrap())
    }

    #[test]
    fn a_copy_is_not_copied_again() {
        assert!(subscription("*").matches("orders") && !subscription("*").matches("mail/orders"));
        assert!(!subscription("*").overlaps(&subscription("orders.*").copies("mail")));
        assert!(
            subscription("shop/*").matches("shop/orders")
                && subscription("shop/*").overlaps(&subscription("orders").copies("shop"))
        );
        assert_eq!(
            subscription("orders.*").original("mail", "mail/orders.paid"),
            Some("orders.paid")
        );
        assert_eq!(subscription("orders.*").original("mail", "mail/bounces"), None);
    }

    #[test]
    fn each_subscriber_gets_one_copy_in_the_strictest_order() {
        let [block, skip] = [OnDead::Block, OnDead::Skip].map(|on_dead| Order::ByKey { on_dead });

        let fan_out = Spreading::to([("b", skip), ("a", Order::None), ("b", block)], "t");

        assert_eq!(
            fan_out.copies,
            ["a/t", "b/t"].map(|topic| FollowUp::Copy { topic: topic.into() })
        );
        assert_eq!(fan_out.order, block);
        assert_eq!(Spreading::to([("a", Order::Limited { per_key: 2 })], "t").order, Order::None);
    }
}
