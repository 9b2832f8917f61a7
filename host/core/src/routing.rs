//! Which messages a plugin gets. A replay needs to know that without running the plugin.

use std::sync::Arc;

use crate::{Catalog, CopyTopic, EventTypes, Subscription, TenantSource, TopicPattern};

/// The part of a plugin's manifest that decides which messages it gets.
#[derive(Clone, Debug, Default)]
pub struct Routing {
    pub plugin: String,
    /// The topics that the plugin owns, including the topics of its copies.
    pub topics: Vec<TopicPattern>,
    pub subscriptions: Vec<Subscription>,
    /// Where a message names its tenant, if the plugin delivers to endpoints.
    pub tenant: Option<TenantSource>,
    /// Set if the manifest has `event_type`.
    pub event_types: Option<EventTypes>,
    /// The formats that its endpoints may choose.
    pub formats: Vec<String>,
    pub catalog: Arc<Catalog>,
}

impl Routing {
    pub fn owns(&self, topic: &str) -> bool {
        self.topics.iter().any(|pattern| pattern.matches(topic))
    }

    pub fn subscribes_to(&self, topic: &str) -> bool {
        self.subscriptions.iter().any(|subscription| subscription.matches(topic))
    }

    /// Returns whether `subscribe_types` leaves out a message that was published to `topic`.
    pub fn filters_out(&self, topic: &str, headers: &[(String, String)]) -> bool {
        self.subscribes_to(topic)
            && self.event_types.as_ref().is_some_and(|types| !types.wants(topic, headers))
    }

    /// Returns whether `topic` holds the copies that the plugin gets from one of its subscriptions.
    pub fn has_copies_in(&self, topic: &str) -> bool {
        self.owns(topic) && CopyTopic::original_of(topic).is_some_and(|it| self.subscribes_to(it))
    }

    /// The topic of the plugin's copies of `topic`.
    pub fn topic_of_copy(&self, topic: &str) -> String {
        crate::subscription::topic_of_copy(&self.plugin, topic)
    }
}
