//! Stands in for the plugin host.

use std::sync::Arc;

use outboxd_base::plugins::{PluginLimits, PluginStatus, Plugins, Route};
use outboxd_base::schedule::Schedule;
use outboxd_core::Routing;

/// The part of [`Plugins`] that a test has to implement. [`plugins`] supplies the rest.
pub trait Routes: Send + Sync + 'static {
    fn route(&self, topic: &str) -> Option<Route>;

    fn count(&self) -> usize {
        1
    }

    fn digest(&self) -> Option<Arc<str>> {
        None
    }

    fn schedules(&self) -> Vec<Schedule> {
        Vec::new()
    }

    fn routing(&self) -> Vec<Routing> {
        Vec::new()
    }
}

/// Each plugin handles the topics that start with its name.
impl Routes for Vec<Route> {
    fn route(&self, topic: &str) -> Option<Route> {
        self.iter().find(|route| topic.starts_with(&*route.plugin)).cloned()
    }
}

pub struct NoPlugins;

impl Routes for NoPlugins {
    fn route(&self, _: &str) -> Option<Route> {
        None
    }

    fn count(&self) -> usize {
        0
    }
}

pub fn plugins(routes: Arc<impl Routes>) -> Arc<dyn Plugins> {
    Arc::new(Routed(routes))
}

/// The limits of a handler that doesn't ask before it sends, and so can't be paced.
pub fn unpaced(concurrency: usize) -> PluginLimits {
    PluginLimits { concurrency, pacing: Some(false), ..PluginLimits::default() }
}

struct Routed<R>(Arc<R>);

impl<R: Routes> Plugins for Routed<R> {
    fn route(&self, topic: &str) -> Option<Route> {
        self.0.route(topic)
    }

    fn count(&self) -> usize {
        self.0.count()
    }

    fn digest(&self, _: &str) -> Option<Arc<str>> {
        self.0.digest()
    }

    fn dead_letter_topics(&self, _: &str) -> Vec<String> {
        Vec::new()
    }

    fn schedules(&self) -> Vec<Schedule> {
        self.0.schedules()
    }

    fn routing(&self) -> Vec<Routing> {
        self.0.routing()
    }

    fn is_loading(&self) -> bool {
        false
    }

    fn statuses(&self) -> Vec<PluginStatus> {
        Vec::new()
    }
}
