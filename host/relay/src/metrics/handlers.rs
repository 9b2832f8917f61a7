//! A wrapper around plugins that records the duration of each call.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use metrics::{Histogram, histogram};
use outboxd_base::plugins::{
    CallControl, CallResult, Handler, Layer, PluginStatus, Plugins, Route,
};
use outboxd_core::Claim;
use outboxd_core::failure::Previous;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::labels::TopicLabels;

/// Plugins whose calls are timed.
pub struct MeteredHandlers {
    inner: Arc<dyn Plugins>,
    times: Arc<CallTimes>,
}

impl MeteredHandlers {
    pub(crate) fn new(inner: Arc<dyn Plugins>) -> Self {
        MeteredHandlers { inner, times: Arc::default() }
    }
}

impl Layer for MeteredHandlers {
    fn inner(&self) -> &dyn Plugins {
        &*self.inner
    }

    fn wrap_route(&self, route: Route) -> Route {
        let handler = MeteredHandler {
            inner: route.handler,
            plugin: route.plugin.clone(),
            times: self.times.clone(),
        };
        Route { handler: Arc::new(handler), ..route }
    }

    fn wrap_statuses(&self) -> Vec<PluginStatus> {
        self.inner.statuses()
    }
}

struct MeteredHandler {
    inner: Arc<dyn Handler>,
    plugin: Arc<str>,
    times: Arc<CallTimes>,
}

#[async_trait]
impl Handler for MeteredHandler {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        let started = Instant::now();
        let result = self.inner.attempt(claim, previous, call).await;
        if !result.paced.is_held_back() {
            self.times
                .of(&claim.message.topic, &self.plugin)
                .record(started.elapsed().as_secs_f64());
        }
        result
    }

    fn threads(&self) -> Option<Handle> {
        self.inner.threads()
    }
}

/// Histograms by plugin and topic. They are cached because a lookup by labels costs more than
/// recording a value.
#[derive(Default)]
struct CallTimes {
    topics: TopicLabels,
    histograms: Mutex<HashMap<Arc<str>, ByTopic>>,
}

type ByTopic = HashMap<Arc<str>, Histogram>;

impl CallTimes {
    fn of(&self, topic: &str, plugin: &Arc<str>) -> Histogram {
        let topic = self.topics.label(topic);
        let mut histograms = self.histograms.lock();
        if let Some(histogram) = histograms.get(plugin).and_then(|topics| topics.get(&topic)) {
            return histogram.clone();
        }
        let histogram = histogram!("outboxd_call_seconds", "topic" => topic.to_string(), "plugin" => plugin.to_string());
        histograms.entry(plugin.clone()).or_default().insert(topic, histogram.clone());
        histogram
    }
}
