//! A wrapper around [`Handlers`] that records the duration of each call.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use metrics::{Histogram, histogram};
use outboxd_base::handler::{CallControl, Handled, Handler, Handlers, PluginConcurrency, Route};
use outboxd_base::schedule::Schedule;
use outboxd_core::Claim;
use outboxd_core::failure::{CallDetails, Past};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::labels::TopicLabels;

/// [`Handlers`] whose calls are timed.
pub struct MeteredHandlers {
    inner: Arc<dyn Handlers>,
    times: Arc<CallTimes>,
}

impl MeteredHandlers {
    pub fn new(inner: Arc<dyn Handlers>) -> Self {
        MeteredHandlers { inner, times: Arc::default() }
    }
}

impl Handlers for MeteredHandlers {
    fn route(&self, topic: &str) -> Option<Route> {
        let route = self.inner.route(topic)?;
        let handler = MeteredHandler { inner: route.handler, plugin: route.plugin.clone(), times: self.times.clone() };
        Some(Route { handler: Arc::new(handler), ..route })
    }

    fn plugins(&self) -> usize {
        self.inner.plugins()
    }

    fn digest(&self, topic: &str) -> Option<Arc<str>> {
        self.inner.digest(topic)
    }

    fn dead_letter_topics(&self, topic: &str) -> Vec<String> {
        self.inner.dead_letter_topics(topic)
    }

    fn schedules(&self) -> Vec<Schedule> {
        self.inner.schedules()
    }

    fn routing(&self) -> Vec<outboxd_core::Routing> {
        self.inner.routing()
    }

    fn is_loading(&self) -> bool {
        self.inner.is_loading()
    }

    fn concurrency(&self) -> Vec<PluginConcurrency> {
        self.inner.concurrency()
    }
}

struct MeteredHandler {
    inner: Arc<dyn Handler>,
    plugin: Arc<str>,
    times: Arc<CallTimes>,
}

#[async_trait]
impl Handler for MeteredHandler {
    async fn handle(&self, claim: &Arc<Claim>, call: CallControl) -> Handled {
        self.attempt(claim, &Past::default(), call).await.0
    }

    async fn attempt(&self, claim: &Arc<Claim>, past: &Past, call: CallControl) -> (Handled, CallDetails) {
        let started = Instant::now();
        let handled = self.inner.attempt(claim, past, call).await;
        self.times.of(&claim.message.topic, &self.plugin).record(started.elapsed().as_secs_f64());
        handled
    }

    fn threads(&self) -> Option<Handle> {
        self.inner.threads()
    }
}

/// Histograms by plugin and topic. They are cached because a lookup by labels costs more than recording a value.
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
        let histogram =
            histogram!("outboxd_call_seconds", "topic" => topic.to_string(), "plugin" => plugin.to_string());
        histograms.entry(plugin.clone()).or_default().insert(topic, histogram.clone());
        histogram
    }
}
