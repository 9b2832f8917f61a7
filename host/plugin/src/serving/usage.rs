//! Metrics of each plugin version's CPU time and memory, and of reloads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Histogram, counter, histogram};
use outboxd_core::TOPIC_LABELS_MAX;
use parking_lot::Mutex;

/// One version's histograms. They are cached for the first [`TOPIC_LABELS_MAX`] topics, because a
/// lookup costs more than recording a value. The other topics share one label.
pub(crate) struct Usage {
    plugin: Arc<str>,
    by_topic: Mutex<HashMap<String, TopicHistograms>>,
}

struct TopicHistograms {
    cpu: Histogram,
    memory: Histogram,
}

impl Usage {
    pub(crate) fn new(plugin: Arc<str>) -> Usage {
        Usage { plugin, by_topic: Mutex::default() }
    }

    /// Records a call's CPU time, and its peak memory in bytes.
    pub(crate) fn record(&self, topic: &str, cpu: Duration, memory: usize) {
        let mut by_topic = self.by_topic.lock();

        let topic = if by_topic.len() < TOPIC_LABELS_MAX || by_topic.contains_key(topic) {
            topic
        } else {
            "other"
        };
        if !by_topic.contains_key(topic) {
            by_topic.insert(topic.to_string(), self.histograms_for(topic));
        }
        let TopicHistograms { cpu: seconds, memory: bytes } = &by_topic[topic];
        seconds.record(cpu.as_secs_f64());
        bytes.record(memory as f64);
    }

    fn histograms_for(&self, topic: &str) -> TopicHistograms {
        let labels = [("topic", topic.to_string()), ("plugin", self.plugin.to_string())];
        TopicHistograms {
            cpu: histogram!("outboxd_guest_cpu_seconds", &labels),
            memory: histogram!("outboxd_guest_memory_bytes", &labels),
        }
    }
}

/// Counts a plugin reload by its result.
pub(crate) fn count_reload(plugin: &str, result: &'static str) {
    counter!("outboxd_plugin_reloads_total", "plugin" => plugin.to_string(), "result" => result)
        .increment(1);
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn topics_past_the_first_two_hundred_are_counted_together() {
        let recorder = PrometheusBuilder::new().build_recorder();

        metrics::with_local_recorder(&recorder, || {
            let usage = Usage::new("p".into());
            for n in 0..TOPIC_LABELS_MAX + 50 {
                usage.record(&format!("t{n}"), Duration::from_millis(1), 1 << 20);
            }
            usage.record("t0", Duration::from_millis(1), 1 << 20);
        });

        let rendered = recorder.handle().render();
        let count =
            |topic| format!("outboxd_guest_memory_bytes_count{{topic=\"{topic}\",plugin=\"p\"}}");
        assert!(rendered.contains(&format!("{} 2\n", count("t0"))), "{rendered}");
        assert!(rendered.contains(&format!("{} 50\n", count("other"))), "{rendered}");
        assert!(!rendered.contains(&count("t200")), "{rendered}");
    }
}
