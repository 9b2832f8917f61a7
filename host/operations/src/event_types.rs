//! Looks up the event type of a message, according to its plugin's manifest.
//!
//! A manifest's `event_type` names the header that holds the type, and `subscribe_types` lists the
//! types that a subscriber wants. [`Routing`] is a released type that cannot get fields for those,
//! so [`PluginTypes`] keeps them beside it.

use outboxd_core::{EventTypes, Lineage, Routing};
use outboxd_store::MessageDetail;

/// The known plugins, each with its `event_type` and `subscribe_types`.
#[derive(Clone, Debug, Default)]
pub struct PluginTypes(Vec<(Routing, Option<EventTypes>)>);

impl PluginTypes {
    /// `types` returns a plugin's event type settings, given its name.
    pub fn new(plugins: Vec<Routing>, types: impl Fn(&str) -> Option<EventTypes>) -> PluginTypes {
        let types = Vec::from_iter(plugins.iter().map(|plugin| types(&plugin.plugin)));
        PluginTypes(plugins.into_iter().zip(types).collect())
    }

    pub fn of_plugin(&self, name: &str) -> Option<&EventTypes> {
        let (_, types) = self.0.iter().find(|(plugin, _)| plugin.plugin == name)?;
        types.as_ref()
    }

    /// Returns the plugin that owns the topic.
    pub(crate) fn owner(&self, topic: &str) -> Option<&Routing> {
        self.0.iter().map(|(plugin, _)| plugin).find(|plugin| plugin.owns(topic))
    }

    /// Returns the settings of the first plugin that owns or subscribes to the topic, and has
    /// `event_type`.
    pub(crate) fn of_topic(&self, topic: &str) -> Option<&EventTypes> {
        let mut plugins =
            self.0.iter().filter(|(plugin, _)| plugin.owns(topic) || plugin.subscribes_to(topic));
        plugins.find_map(|(_, types)| types.as_ref())
    }

    /// Returns the type that is shown for a message or a copy, if its plugin has `event_type`.
    pub(crate) fn of_row(
        &self,
        topic: &str,
        lineage: Lineage<'_>,
        headers: &[(String, String)],
    ) -> Option<String> {
        let published_to = lineage.original().map_or(topic, |original| original.topic);
        self.of_topic(topic)?.of(published_to, headers).map(Into::into)
    }

    /// Returns the type of a message, if its plugin has `event_type`.
    pub fn of_message(&self, message: &MessageDetail) -> Option<String> {
        let summary = &message.summary;
        // A producer that inserts with plain SQL can write a header's value as a JSON number.
        let text = |value: &serde_json::Value| {
            value.as_str().map_or_else(|| value.to_string(), Into::into)
        };
        let headers = message.headers.as_object()?.iter().filter(|(_, value)| !value.is_null());
        let headers = Vec::from_iter(headers.map(|(name, value)| (name.clone(), text(value))));
        let lineage = Lineage::decode(&summary.topic, summary.key.as_deref(), |name| {
            message.headers[name].as_str()
        });
        self.of_row(&summary.topic, lineage, &headers)
    }

    /// Returns whether the plugin's `subscribe_types` leave out a message that was published to
    /// `topic`.
    pub(crate) fn filters_out(
        &self,
        plugin: &Routing,
        topic: &str,
        headers: &[(String, String)],
    ) -> bool {
        plugin.subscribes_to(topic)
            && self.of_plugin(&plugin.plugin).is_some_and(|types| !types.wants(topic, headers))
    }

    /// Returns the name that the plugin matches against its endpoints' patterns: the event type, or
    /// the topic if the plugin has no `event_type`.
    pub(crate) fn name_for_endpoints<'a>(
        &self,
        plugin: &Routing,
        topic: &'a str,
        headers: &'a [(String, String)],
    ) -> Option<&'a str> {
        self.of_plugin(&plugin.plugin).map_or(Some(topic), |types| types.of(topic, headers))
    }
}
