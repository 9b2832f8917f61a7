//! Fan-out. The host itself handles a topic that has subscribers, by publishing one copy for each.
//!
//! A message is copied only once, so a subscriber that is left out misses it for good. The
//! recipients therefore come from three sources:
//!
//! - the running plugin versions;
//! - the manifests in this relay's folder, even if their plugins haven't loaded ([`Declaration`]);
//! - the subscribers that relays have recorded in the database ([`crate::sightings`]).
//!
//! A copy has the topic `SUBSCRIBER/TOPIC`, such as `lake/orders.paid`. The subscriber sees the
//! original topic, so an owner's code works unchanged.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::{CallControl, CallResult, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{
    Blame, Claim, CopyTopic, EventTypes, FollowUp, Lineage, Message, Order, Outcome, Reason,
    Spreading, Subscription, TopicPattern,
};

use super::version::Version;
use crate::manifest::Manifest;
use crate::outboxes::{Outboxes, READ_INTERVAL_MIN};
use crate::sightings::Subscriber;

/// The plugin name that fan-out uses for concurrency and metrics. It is not a valid name for a real
/// plugin.
pub(super) const FAN_OUT_PLUGIN: &str = "(subscribers)";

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
        }
    }

    /// Returns the subscriptions in the form that is stored in the database.
    pub(crate) fn subscribers(&self) -> impl Iterator<Item = Subscriber> {
        self.subscriptions.iter().map(|subscription| {
            Subscriber::new(self.name.clone(), subscription, self.order, self.renamed_from.clone())
        })
    }

    /// Returns whether this manifest replaces `other`, a subscriber from the database, for `topic`.
    /// That is the case if they are the same plugin, perhaps under two names, or if this plugin has
    /// taken over the other's copies by listing `OTHER/TOPIC` in its `topics`. `other` then gets no
    /// copy of its own.
    fn supersedes(&self, other: &Subscriber, topic: &str) -> bool {
        let copies = CopyTopic::Subscriber { name: &other.name, original: topic };
        let is_same_subscriber =
            self.name == other.name && self.is_valid && self.subscribes_to(topic);
        let is_renamed =
            self.was_named(&other.name) || other.former_name.as_ref() == Some(&self.name);
        let takes_over_copies =
            || self.subscribes_to(topic) && self.wants_to_own(&copies.to_string());
        is_same_subscriber || is_renamed || takes_over_copies()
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
    fn order_of_copies(&self, topic: &str) -> Option<Order> {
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

/// Returns whether the running version of `owner` must stop delivering `topic`, because its
/// manifest is being changed to a subscription. The other subscribers would miss what it delivers.
pub(super) fn is_becoming_subscriber(
    owner: &str,
    topic: &str,
    declarations: &[Declaration],
) -> bool {
    let Some(declaration) = declarations.iter().find(|declaration| declaration.name == owner)
    else {
        return false;
    };
    if declaration.subscribes_to(topic) {
        return true;
    }
    // An invalid manifest may have been meant to subscribe. Assume so if another one subscribes.
    !declaration.is_valid && declarations.iter().any(|other| other.subscribes_to(topic))
}

/// Returns the name and the order of each subscriber that gets a copy of `topic`. A name may appear
/// more than once. The list is empty unless a running version subscribes to the topic.
/// `remembered` has the subscribers from the database.
fn recipients<'a>(
    topic: &str,
    running: &'a [Arc<Version>],
    declarations: &'a [Declaration],
    remembered: &'a BTreeSet<Subscriber>,
) -> Vec<(&'a str, Order)> {
    let mut recipients = Vec::new();
    for version in running {
        let subscribes =
            version.manifest.subscriptions.iter().any(|subscription| subscription.matches(topic));
        // A version whose manifest was disabled or renamed has no declaration, and gets no new
        // copies.
        if subscribes && declarations.iter().any(|declaration| *declaration.name == *version.name) {
            recipients.push((&*version.name, version.manifest.order));
        }
    }
    if recipients.is_empty() {
        return recipients;
    }
    for declaration in declarations {
        if let Some(order) = declaration.order_of_copies(topic) {
            recipients.push((declaration.name.as_str(), order));
        }
    }
    for subscriber in remembered {
        let is_superseded =
            declarations.iter().any(|declaration| declaration.supersedes(subscriber, topic));
        if !is_superseded && let Some(order) = subscriber.order_of_copies(topic) {
            recipients.push((subscriber.name.as_str(), order));
        }
    }
    recipients
}

/// Delivers a message by publishing its copies.
pub(super) struct FanOut {
    pub(super) topic: String,
    pub(super) running: Vec<Arc<Version>>,
    pub(super) declarations: Arc<Vec<Declaration>>,
    pub(super) outboxes: Arc<Outboxes>,
}

impl FanOut {
    /// Returns how the messages of a key are ordered while they are copied, or `None` if the
    /// topic's messages have to wait.
    pub(super) fn order(&self) -> Option<Order> {
        let topic = &*self.topic;
        let remembered = self.outboxes.remembered.load();
        let recipients_of =
            |topic| recipients(topic, &self.running, &self.declarations, &remembered);
        // If the topic itself holds copies for a plugin that isn't running, they wait for that
        // plugin.
        let waits_for_its_plugin = match CopyTopic::parse(topic) {
            Some(CopyTopic::Subscriber { name, original }) => {
                recipients_of(original).iter().any(|(recipient, _)| *recipient == name)
            }
            Some(CopyTopic::Endpoints { .. }) => true,
            None => false,
        };
        let all = recipients_of(topic);
        if all.is_empty() || waits_for_its_plugin {
            return None;
        }
        // The strictest order among the recipients applies.
        Some(Spreading::to(all, topic).order)
    }

    /// Returns whether both the running version of a subscriber and its manifest leave out the
    /// message's type.
    fn is_unwanted(&self, name: &str, message: &Message) -> bool {
        let declines = |types: &Option<EventTypes>| {
            types.as_ref().is_some_and(|types| !types.wants(&self.topic, &message.headers))
        };
        let manifest_declines = self.declarations.iter().any(|declaration| {
            declaration.name == name && declaration.is_valid && declines(&declaration.event_types)
        });
        let mut versions = self.running.iter().filter(|version| *version.name == *name);
        manifest_declines && versions.all(|version| declines(&version.manifest.event_types))
    }

    /// Returns the copies to publish. The list is empty if no subscriber wants the message's event
    /// type. Returns `None` if the topic has no subscriber that could get the message.
    fn copies(
        &self,
        message: &Message,
        remembered: &BTreeSet<Subscriber>,
    ) -> Option<Vec<FollowUp>> {
        let topic = &*self.topic;
        let recipients_of =
            |topic| recipients(topic, &self.running, &self.declarations, remembered);
        let mut all = recipients_of(topic);
        // The message can itself be a copy, if its plugin is gone and a subscription matches its
        // topic. Leave out the subscribers of each topic that it descends from. They already got
        // this event, and another copy could match the subscription again, which would never end.
        if Lineage::of(message) != Lineage::Original {
            let originals = std::iter::successors(CopyTopic::original_of(topic), |topic| {
                CopyTopic::original_of(topic)
            });
            let already_served: Vec<&str> =
                originals.flat_map(recipients_of).map(|(name, _)| name).collect();
            all.retain(|(name, _)| !already_served.contains(name));
        }
        if all.is_empty() {
            return None;
        }
        let wanting = all.iter().copied().filter(|(name, _)| !self.is_unwanted(name, message));
        Some(Spreading::to(wanting, topic).copies)
    }
}

#[async_trait]
impl Handler for FanOut {
    async fn attempt(&self, claim: &Arc<Claim>, _: &Previous, call: CallControl) -> CallResult {
        // A fault that is blamed on the host releases the message without using an attempt.
        let release =
            |reason, error| CallResult::new(Outcome::Fault { reason, error, blame: Blame::Host });
        // First read the subscribers from the database, unless that was done very recently.
        let copies = match self.outboxes.get(&call.outbox) {
            Some(outbox) => match self.outboxes.sync_sightings(&outbox, READ_INTERVAL_MIN).await {
                Ok(synced) => self.copies(&claim.message, &synced.remembered),
                Err(error) => {
                    return release(
                        Reason::Overload,
                        format!("cannot read the other relays' subscribers: {error}"),
                    );
                }
            },
            None => self.copies(&claim.message, &BTreeSet::new()),
        };
        let Some(copies) = copies else {
            let error = "no plugin handles this copy, and the subscribers of its topic already got the original";
            return release(Reason::Unrouted, error.into());
        };
        let response_excerpt =
            copies.is_empty().then(|| "no subscriber wants this event type".into());
        CallResult { follow_ups: copies, response_excerpt, ..CallResult::new(Outcome::Success) }
    }

    fn threads(&self) -> Option<tokio::runtime::Handle> {
        None
    }
}
