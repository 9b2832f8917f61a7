//! Limits the number of topics and outboxes that have their own label, so that the number of series
//! stays bounded.
//!
//! An outbox is either configured by name, or *discovered* by an entry of `[outboxes]`. A
//! discovered outbox is named after its entry, as in `tenants/acme`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use outboxd_core::TOPIC_LABELS_MAX;
use parking_lot::Mutex;

/// The label of the topics that have none of their own.
pub(super) const OTHER_TOPICS: &str = "other";

/// The most discovered outboxes with their own label.
pub(super) const OUTBOX_LABELS_MAX: usize = 100;
/// The most pairs of such an outbox and a topic. Each pair has about 40 series.
const PAIRS_MAX: usize = 1000;

/// Chooses the values of the label `outbox`. A configured outbox always has its own. The discovered
/// outboxes beyond the limits share one label per entry, such as `tenants/*`.
#[derive(Default)]
pub(super) struct OutboxLabels {
    pub(super) topics: Arc<TopicLabels>,
    discovered: Mutex<Discovered>,
}

#[derive(Default)]
struct Discovered {
    /// The outboxes with their own label, and the topics in which they use it.
    outboxes: HashMap<Arc<str>, HashSet<Arc<str>>>,
    /// The number of topics in `outboxes`, added up over all of them.
    pairs: usize,
}

impl OutboxLabels {
    pub(super) fn outbox(&self, name: &Arc<str>) -> Arc<str> {
        self.label(name, None)
    }

    /// Returns the label for a series that also has the label `topic`.
    pub(super) fn outbox_in_topic(&self, name: &Arc<str>, topic: &Arc<str>) -> Arc<str> {
        self.label(name, Some(topic))
    }

    fn label(&self, name: &Arc<str>, topic: Option<&Arc<str>>) -> Arc<str> {
        // A name without a slash is that of a configured outbox.
        let Some((entry, _)) = name.split_once('/') else { return name.clone() };
        let has_own_label = self.discovered.lock().admits(name, topic);
        if has_own_label { name.clone() } else { format!("{entry}/*").into() }
    }
}

impl Discovered {
    /// Returns whether the outbox has its own label, in this topic if one is given. It gets one if
    /// the limits still allow that.
    fn admits(&mut self, name: &Arc<str>, topic: Option<&Arc<str>>) -> bool {
        if self.outboxes.len() >= OUTBOX_LABELS_MAX && !self.outboxes.contains_key(name) {
            return false;
        }
        let topics = self.outboxes.entry(name.clone()).or_default();
        let Some(topic) = topic else { return true };
        if self.pairs < PAIRS_MAX && topics.insert(topic.clone()) {
            self.pairs += 1;
        }
        topics.contains(topic)
    }
}

/// Topics with their own label: the first [`TOPIC_LABELS_MAX`] that were seen. The others share
/// one.
#[derive(Default)]
pub(super) struct TopicLabels(Mutex<HashSet<Arc<str>>>);

impl TopicLabels {
    pub(super) fn label(&self, topic: &str) -> Arc<str> {
        let mut known = self.0.lock();
        if let Some(label) = known.get(topic) {
            return label.clone();
        }
        if known.len() >= TOPIC_LABELS_MAX {
            return OTHER_TOPICS.into();
        }
        let label: Arc<str> = topic.into();
        known.insert(label.clone());
        label
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_of_a_discovered_outbox_and_a_topic_are_limited() {
        let labels = OutboxLabels::default();
        let label = |outbox: &str, topic: usize| {
            labels.outbox_in_topic(&outbox.into(), &topic.to_string().into())
        };
        for topic in 0..PAIRS_MAX {
            assert_eq!(&*label("tenants/a", topic), "tenants/a");
        }

        assert_eq!(&*label("tenants/b", 0), "tenants/*");
        assert_eq!(&*label("tenants/a", 0), "tenants/a");
        assert_eq!(&*label("eu", 0), "eu");
    }

    #[test]
    fn topics_past_the_limit_share_one_label() {
        let labels = TopicLabels::default();
        for n in 0..TOPIC_LABELS_MAX {
            assert_eq!(&*labels.label(&format!("topic-{n}")), format!("topic-{n}"));
        }

        assert_eq!(&*labels.label("one-more"), "other");
        assert_eq!(&*labels.label("topic-0"), "topic-0");
    }
}
