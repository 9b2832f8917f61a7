//! Looks up the event type of a message, according to its plugin's manifest.

use outboxd_core::{EventTypes, Lineage, Routing};
use outboxd_store::MessageDetail;

/// The known plugins, each with its `event_type` and `subscribe_types`.
#[derive(Clone, Debug, Default)]
pub struct PluginTypes(pub Vec<Routing>);

impl PluginTypes {
    pub fn of_plugin(&self, name: &str) -> Option<&EventTypes> {
        self.0.iter().find(|plugin| plugin.plugin == name)?.event_types.as_ref()
    }

    /// Returns the settings of the first plugin that owns or subscribes to the topic, and has
    /// `event_type`.
    pub(crate) fn of_topic(&self, topic: &str) -> Option<&EventTypes> {
        let mut plugins =
            self.0.iter().filter(|plugin| plugin.owns(topic) || plugin.subscribes_to(topic));
        plugins.find_map(|plugin| plugin.event_types.as_ref())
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
}
