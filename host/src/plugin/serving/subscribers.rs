//! Spreads the messages of a topic that has subscribers: the host is their handler, and publishes the copies.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::{Claim, FollowUp, OnDead, Order, Outcome, Spreading, Subscription, TopicPattern};

use super::version::Version;
use crate::handler::{CallControl, Handled, Handler};

/// The name under which spreading takes its slots, and stands in metrics. No plugin can have it.
pub(super) const SPREADER: &str = "(subscribers)";

/// A subscriber by the word of a manifest in the folder. Its plugin may be bad, missing or not loaded yet: its copies
/// then wait for it, since a message is spread only once.
#[derive(Clone)]
pub(crate) struct Declared {
    pub(crate) name: String,
    /// None if they cannot be read.
    subscriptions: Option<Vec<Subscription>>,
    order: Order,
}

impl Declared {
    /// Reads a manifest whatever its other mistakes are. None if it subscribes to nothing.
    pub(crate) fn read(name: &str, manifest: &str) -> Option<Declared> {
        let Ok(table) = manifest.parse::<toml::Table>() else {
            let subscribes = |line: &str| line.trim_start_matches([' ', '\t', '\u{feff}']).starts_with("subscribe");
            return manifest.lines().any(subscribes).then(|| Declared::unreadable(name));
        };
        let subscription = |value: &toml::Value| TopicPattern::parse(value.as_str()?).ok().map(Subscription);
        let subscriptions = table.get("subscribe")?.as_array().and_then(|all| all.iter().map(subscription).collect());
        let is_ordered = table.get("ordered").is_some_and(|ordered| ordered.as_bool() != Some(false));
        let skips = table.get("on_dead").and_then(toml::Value::as_str) == Some("skip");
        let on_dead = if skips { OnDead::Skip } else { OnDead::Block };
        let order = if is_ordered { Order::ByKey { on_dead } } else { Order::None };
        Some(Declared { name: name.into(), subscriptions, order })
    }

    /// Tells whether this manifest ends the ownership of `plugin`, by subscribing to the topic instead.
    pub(super) fn disowns(&self, plugin: &str, topic: &str) -> bool {
        self.name == plugin && self.subscriptions.iter().flatten().any(|subscription| subscription.matches(topic))
    }

    /// A manifest that may subscribe to anything, in order.
    pub(crate) fn unreadable(name: &str) -> Declared {
        Declared { name: name.into(), subscriptions: None, order: Order::ByKey { on_dead: OnDead::Block } }
    }
}

/// The spreading of a topic, if a version that serves subscribes to it.
pub(super) fn spreading(topic: &str, serving: &[&Version], declared: &[Declared]) -> Option<Spreading> {
    let wants = |subscriptions: &[Subscription]| subscriptions.iter().any(|subscription| subscription.matches(topic));
    let mut present = serving.iter().filter(|version| wants(&version.manifest.subscriptions)).peekable();
    present.peek()?;
    let awaited = declared.iter().filter(|declared| match &declared.subscriptions {
        Some(subscriptions) => wants(subscriptions),
        // A copy too many can be discarded, and a missing one cannot be made later.
        None => {
            serving.iter().all(|version| *version.name != *declared.name || version.manifest.subscriptions.is_empty())
        }
    });
    let present = present.map(|version| (&*version.name, version.manifest.order));
    Some(Spreading::to(present.chain(awaited.map(|declared| (&*declared.name, declared.order))), topic))
}

/// Delivers a message by publishing its copies.
pub(super) struct Spreader(pub(super) Vec<FollowUp>);

#[async_trait]
impl Handler for Spreader {
    async fn handle(&self, _: &Arc<Claim>, _: CallControl) -> Handled {
        Handled { follow_ups: self.0.clone(), ..Handled::new(Outcome::Success) }
    }
}
