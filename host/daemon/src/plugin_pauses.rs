//! Extends a plugin's pause to the topics that a deploy has added to it. Otherwise a paused plugin
//! would start sending again.

use std::sync::Arc;

use outboxd_admin::operations::pauses::extend_to_new_topics;
use outboxd_base::plugins::Plugins;
use outboxd_core::TopicPattern;
use outboxd_store::{OutboxAdmin, OutboxError};
use parking_lot::Mutex;
use tracing::warn;

pub struct PluginPauses {
    store: Arc<dyn OutboxAdmin>,
    handlers: Arc<dyn Plugins>,
    /// The topics of each plugin at the last check.
    checked_topics: Mutex<Vec<(String, Vec<TopicPattern>)>>,
}

impl PluginPauses {
    pub fn new(store: Arc<dyn OutboxAdmin>, handlers: Arc<dyn Plugins>) -> Self {
        PluginPauses { store, handlers, checked_topics: Mutex::default() }
    }

    /// Pauses the new topics of paused plugins. It only queries the database if the plugins' topics
    /// have changed since the last check.
    pub async fn check(&self) -> Result<(), OutboxError> {
        let plugins = self.handlers.routing();
        let topics = Vec::from_iter(
            plugins.iter().map(|plugin| (plugin.plugin.clone(), plugin.topics.clone())),
        );
        if *self.checked_topics.lock() == topics {
            return Ok(());
        }
        match extend_to_new_topics(&*self.store, &plugins).await {
            Ok(()) => {}
            Err(error) if error.is_temporary() => return Err(error),
            // Only warn about a permanent error, because returning it would stop all plugins.
            Err(error) => warn!("cannot pause the new topics of paused plugins: {error}"),
        }
        *self.checked_topics.lock() = topics;
        Ok(())
    }
}
