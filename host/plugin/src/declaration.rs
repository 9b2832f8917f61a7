//! What a manifest in the folder says about its topics, whether or not its plugin runs.

use outboxd_core::{EventTypes, Order, Subscription, TopicPattern};

use crate::manifest::Manifest;

/// The topics and subscriptions that a manifest in the folder declares. Its plugin may be broken,
/// missing or not loaded yet. It still gets copies, which wait until it runs.
#[derive(Clone)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    /// If this is false, the other fields are a best guess, and the manifest may have been meant to
    /// subscribe to anything.
    pub(crate) is_valid: bool,
    pub(crate) subscriptions: Vec<Subscription>,
    /// The topics that it wants to own.
    pub(crate) topics: Vec<TopicPattern>,
    pub(crate) order: Order,
    pub(crate) dead_letter_topic: Option<String>,
    pub(crate) event_types: Option<EventTypes>,
    /// Its previous name. It delivers that name's copies too.
    pub(crate) renamed_from: Option<String>,
    /// Whether `renamed_from` is not in its manifest, but names its missing twin.
    pub(crate) is_twin: bool,
    /// What its twins have in common with it. `None` unless it subscribes, and has code.
    pub(crate) fingerprint: Option<String>,
    pub(crate) state: ManifestState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ManifestState {
    Present,
    /// It has disappeared, and its grace period is running.
    JustMissing,
    Missing,
}

impl Declaration {
    pub(crate) fn of(name: &str, manifest: &Manifest) -> Declaration {
        let subscriptions = manifest.subscriptions.clone();
        let topics = manifest.topics.clone();
        Declaration {
            name: name.into(),
            is_valid: true,
            subscriptions,
            topics,
            order: manifest.order,
            dead_letter_topic: manifest.dead_letter_topic.clone(),
            event_types: manifest.event_types.clone(),
            renamed_from: manifest.renamed_from.clone().filter(|former| former != name),
            is_twin: false,
            fingerprint: None,
            state: ManifestState::Present,
        }
    }

    pub(crate) fn is_twin_of(&self, other: &Declaration) -> bool {
        self.fingerprint.is_some() && self.fingerprint == other.fingerprint
    }

    /// Returns whether it has subscriptions, or is invalid and so may have been meant to have some.
    pub(crate) fn may_subscribe(&self) -> bool {
        !self.is_valid || !self.subscriptions.is_empty()
    }

    pub(crate) fn keeps_subscriptions_of(&self, earlier: &Declaration) -> bool {
        earlier.subscriptions.iter().all(|subscription| self.subscriptions.contains(subscription))
    }

    pub(crate) fn add_subscriptions_of(&mut self, other: &Declaration) {
        for subscription in &other.subscriptions {
            if !self.subscriptions.contains(subscription) {
                self.subscriptions.push(subscription.clone());
            }
        }
    }

    /// Fills in what couldn't be read from an invalid manifest, using its earlier content.
    pub(crate) fn inherit(&mut self, earlier: &Declaration) {
        if self.subscriptions.is_empty() {
            self.subscriptions.clone_from(&earlier.subscriptions);
        }
        if self.order == Order::None {
            self.order = earlier.order;
        }
        if self.renamed_from.is_none() {
            self.renamed_from.clone_from(&earlier.renamed_from);
        }
    }

    pub(crate) fn was_named(&self, name: &str) -> bool {
        self.renamed_from.as_deref() == Some(name)
    }

    /// Returns whether it was renamed from `other`, or is that rename's rollback.
    pub(crate) fn is_other_name_of(&self, other: &Declaration) -> bool {
        self.was_named(&other.name) || other.was_named(&self.name)
    }

    /// Returns whether the manifest lists `topic` in `topics`.
    pub(crate) fn wants_to_own(&self, topic: &str) -> bool {
        self.topics.iter().any(|pattern| pattern.matches(topic))
    }

    pub(crate) fn subscribes_to(&self, topic: &str) -> bool {
        self.subscriptions.iter().any(|subscription| subscription.matches(topic))
    }

    /// Returns the order of this plugin's copies of `topic`, or `None` if it gets no copies.
    pub(crate) fn order_of_copies(&self, topic: &str) -> Option<Order> {
        if self.is_valid {
            // A plugin that wants to own a topic with subscribers is rejected, and its error says
            // to subscribe instead. It gets copies meanwhile, so that it misses nothing.
            return (self.wants_to_own(topic) || self.subscribes_to(topic)).then_some(self.order);
        }
        // An invalid manifest gets a copy of everything. An unneeded copy can be discarded, but a
        // missing one cannot be made later. A copy that is probably unneeded imposes no order.
        let is_probably_unneeded = !self.subscriptions.is_empty() && !self.subscribes_to(topic);
        Some(if is_probably_unneeded { Order::None } else { self.order })
    }
}
