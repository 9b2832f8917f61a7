//! Finds out which plugin handles a topic, for commands that run without a relay.
//!
//! It reads only the topics from the manifests in the plugin folder, and doesn't validate them.

use std::path::Path;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::toml_reader::Reader;
use outboxd_core::endpoint_rules::TEST_TOPIC;
use outboxd_core::{Subscription, TopicPattern, endpoint_topic};
use outboxd_plugin::is_plugin;

/// The topics that the plugins in a folder ask for. A relay may still refuse some of these plugins.
#[derive(Default)]
pub struct TopicRoutes {
    /// Each pattern with the name of its plugin.
    owned: Vec<(TopicPattern, String)>,
    subscriptions: Vec<Subscription>,
}

impl TopicRoutes {
    pub fn read(folder: &Path) -> TopicRoutes {
        let mut routes = TopicRoutes::default();
        let files = std::fs::read_dir(folder)
            .into_iter()
            .flatten()
            .filter_map(|entry| Some(entry.ok()?.path()));
        files.filter(|path| is_plugin(path)).for_each(|component| routes.add(&component));
        routes
    }

    fn add(&mut self, component: &Path) {
        let Some(plugin) = component.file_stem().and_then(|stem| stem.to_str()) else { return };
        let manifest = input::text_file(component.with_extension("toml"), SETTINGS_BYTES_MAX)
            .unwrap_or_default();
        let reader = Reader::parse(plugin, &manifest).unwrap_or_else(|_| Reader::empty(plugin));
        let mut topics = reader.strings("topics");
        let subscribe = reader.strings("subscribe");
        if topics.is_none() && subscribe.is_none() {
            // By default, a plugin handles the topic with its own name.
            topics = Some(vec![plugin.to_owned()]);
        }
        let patterns = |names: Option<Vec<String>>| {
            names.into_iter().flatten().filter_map(|name| TopicPattern::parse(&name).ok())
        };
        self.owned.extend(patterns(topics).map(|pattern| (pattern, plugin.into())));
        // A plugin also owns the topics of the copies that fan-out makes for its endpoints and for
        // its subscriptions. One with endpoints also owns the topic of their test events.
        if reader.has("endpoints") {
            let topics = [endpoint_topic(plugin), TEST_TOPIC.to_owned()];
            self.owned.extend(topics.map(|topic| (TopicPattern::Exact(topic), plugin.to_owned())));
        }
        for subscription in patterns(subscribe).map(Subscription) {
            self.owned.push((subscription.copies(plugin), plugin.into()));
            self.subscriptions.push(subscription);
        }
    }

    /// The name of the plugin that owns `topic`. If `lake` only subscribes to `orders`, it owns the
    /// topic of its copies, `lake/orders`, but not `orders` itself.
    pub fn plugin(&self, topic: &str) -> Option<String> {
        self.owned.iter().find(|(pattern, _)| pattern.matches(topic)).map(|(_, name)| name.clone())
    }

    /// Returns whether a plugin owns `topic` or subscribes to it.
    pub fn contains(&self, topic: &str) -> bool {
        self.plugin(topic).is_some()
            || self.subscriptions.iter().any(|subscription| subscription.matches(topic))
    }
}
