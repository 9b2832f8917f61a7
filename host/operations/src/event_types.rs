//! The event types of messages, as their plugins see them. The released [`Routing`] has no field for those.

use outboxd_core::{EventTypes, Lineage, Routing};
use outboxd_store::MessageDetail;

/// The known plugins, each with its `event_type` and `subscribe_types`.
#[derive(Clone, Debug, Default)]
pub struct PluginTypes(Vec<(Routing, Option<EventTypes>)>);

impl PluginTypes {
    /// `types` takes the name of a plugin.
    pub fn new(plugins: Vec<Routing>, types: impl Fn(&str) -> Option<EventTypes>) -> PluginTypes {
        let types = Vec::from_iter(plugins.iter().map(|plugin| types(&plugin.plugin)));
        PluginTypes(plugins.into_iter().zip(types).collect())
    }

    pub fn of_plugin(&self, name: &str) -> Option<&EventTypes> {
        self.0.iter().find(|(plugin, _)| plugin.plugin == name)?.1.as_ref()
    }

    pub(crate) fn owner(&self, topic: &str) -> Option<&Routing> {
        self.0.iter().map(|(plugin, _)| plugin).find(|plugin| plugin.owns(topic))
    }

    /// Returns the types of the topic's owner, or of its first subscriber that has any.
    pub(crate) fn of_topic(&self, topic: &str) -> Option<&EventTypes> {
        let mut plugins = self.0.iter().filter(|(plugin, _)| plugin.owns(topic) || plugin.subscribes_to(topic));
        plugins.find_map(|(_, types)| types.as_ref())
    }

    /// Returns the type that is shown for a message or a copy, if its plugin has `event_type`.
    pub(crate) fn of_row(&self, topic: &str, lineage: Lineage<'_>, headers: &[(String, String)]) -> Option<String> {
        let published_to = lineage.original().map_or(topic, |of| of.topic);
        self.of_topic(topic)?.of(published_to, headers).map(Into::into)
    }

    pub fn of_message(&self, message: &MessageDetail) -> Option<String> {
        let summary = &message.summary;
        // A plain insert can write a header as a number.
        let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
        let headers = message.headers.as_object()?.iter().filter(|(_, value)| !value.is_null());
        let headers = Vec::from_iter(headers.map(|(name, value)| (name.clone(), text(value))));
        let lineage = Lineage::decode(&summary.topic, summary.key.as_deref(), |name| message.headers[name].as_str());
        self.of_row(&summary.topic, lineage, &headers)
    }

    /// Returns whether the plugin's `subscribe_types` leave out a message that was published to `topic`.
    pub(crate) fn declines(&self, plugin: &Routing, topic: &str, headers: &[(String, String)]) -> bool {
        plugin.subscribes_to(topic) && self.of_plugin(&plugin.plugin).is_some_and(|types| !types.wants(topic, headers))
    }

    /// Returns what the plugin matches its endpoints' patterns against: the type, or the topic if it has no `event_type`.
    pub(crate) fn matched<'a>(
        &self,
        plugin: &Routing,
        topic: &'a str,
        headers: &'a [(String, String)],
    ) -> Option<&'a str> {
        self.of_plugin(&plugin.plugin).map_or(Some(topic), |types| types.of(topic, headers))
    }
}
