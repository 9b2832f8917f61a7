//! Logs a warning when a plugin seems to rely on an order that outboxd doesn't guarantee.
//!
//! Order holds only for the messages of one key within one topic, and only if the manifest asks for
//! it. So a relay warns, once each, in these cases:
//!
//! - A plugin without `ordered` sends keyed messages to a destination that keeps them in order,
//!   such as a Kafka topic or a FIFO queue.
//! - Two ordered topics feed the same such destination.
//!
//! A built-in plugin whose manifest shows such a mistake is refused instead.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use outboxd_core::{Lineage, Message, Order, safe_text};
use parking_lot::Mutex;
use tracing::warn;

/// Messages can choose their destinations, so only this many are remembered, and only names of a
/// plausible length.
const DESTINATIONS_MAX: usize = 1000;
const DESTINATION_BYTES_MAX: usize = 400;

/// What a relay has seen and warned about. All plugins share it, and it outlives reloads.
#[derive(Default)]
pub(crate) struct OrderWarnings {
    unordered_plugins: Mutex<HashSet<String>>,
    destinations: Mutex<HashMap<String, SourceTopics>>,
}

/// The ordered topics that have sent to a destination.
enum SourceTopics {
    One(String),
    /// The warning has been logged.
    Several,
}

/// Checks the sends of one plugin version.
pub(crate) struct OrderCheck {
    plugin: String,
    is_ordered: bool,
    warnings: Arc<OrderWarnings>,
}

impl OrderCheck {
    pub(crate) fn new(
        plugin: &str,
        order: Order,
        warnings: &Arc<OrderWarnings>,
    ) -> Arc<OrderCheck> {
        let is_ordered = matches!(order, Order::ByKey { .. });
        Arc::new(OrderCheck { plugin: plugin.into(), is_ordered, warnings: warnings.clone() })
    }

    /// Records a keyed send, and warns if its order isn't guaranteed. `source` is the message that
    /// it was made from, which may be unknown in a batch.
    pub(crate) fn check_send(&self, destination: impl Fn() -> String, source: Option<&Message>) {
        let plugin = &self.plugin;
        let destination = || safe_text(&destination(), DESTINATION_BYTES_MAX);
        if !self.is_ordered {
            let is_first_warning = self.warnings.unordered_plugins.lock().insert(plugin.clone());
            if is_first_warning {
                warn!(
                    %plugin,
                    "plugin {plugin} sends keyed messages to {} without order; set ordered = true in {plugin}.toml and \
                     publish with a key, or set ordered = false to accept that",
                    destination()
                );
            }
        } else if let Some(topic) = source.map(published_topic)
            && let Some(other) = self.warnings.other_topic(destination(), topic)
        {
            warn!(
                %plugin,
                "the ordered topics {other:?} and {topic:?} both feed {}, but order holds only within a topic; publish \
                 all messages of a key to one topic",
                destination()
            );
        }
    }
}

impl OrderWarnings {
    /// Records that `topic` feeds `destination`, and returns another topic that does so too. It
    /// returns one at most once for each destination.
    fn other_topic(&self, destination: String, topic: &str) -> Option<String> {
        let mut destinations = self.destinations.lock();
        if destinations.len() >= DESTINATIONS_MAX && !destinations.contains_key(&destination) {
            return None;
        }
        let sources =
            destinations.entry(destination).or_insert_with(|| SourceTopics::One(topic.into()));
        let other = match sources {
            SourceTopics::One(other) if other != topic => other.clone(),
            _ => return None,
        };
        *sources = SourceTopics::Several;
        Some(other)
    }
}

/// Returns the topic that the producer used. A copy counts under its original's topic, because a
/// renamed subscriber has copies in two topics and keeps the order between them.
fn published_topic(message: &Message) -> &str {
    match Lineage::of(message) {
        Lineage::Copy { of, .. } => of.topic,
        _ => &message.topic,
    }
}
