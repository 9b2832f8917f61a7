//! Renders `/metrics` in the Prometheus text format.

use std::collections::{HashMap, HashSet};

use metrics::{Label, gauge};
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_plugin::PluginInfo;
use outboxd_relay::metrics::render_once;

use crate::problems::RelayProblem;

/// The most plugins without a live version that get series. A folder may have any number of broken
/// files.
const NOT_LIVE_PLUGINS_MAX: usize = 1000;
/// The most series of each severity that name an outbox, a plugin or a topic. Further problems are
/// counted without those labels, so they still raise an alert.
const NAMED_PROBLEMS_MAX: usize = 100;

/// Renders the recorded metrics, followed by gauges for the plugins and the problems. Those gauges
/// are computed for each scrape, so that a replaced plugin version leaves no stale series behind.
pub fn render(
    metrics: &PrometheusHandle,
    plugins: &[PluginInfo],
    problems: &[RelayProblem],
) -> String {
    metrics.run_upkeep();
    let (live, not_live): (Vec<_>, Vec<_>) = plugins.iter().partition(|plugin| plugin.is_live());
    let gauges = render_once(|| {
        live.into_iter()
            .chain(not_live.into_iter().take(NOT_LIVE_PLUGINS_MAX))
            .for_each(set_plugin_gauges);
        set_problem_gauges(problems);
    });
    outboxd_base::escape::metrics(&(metrics.render() + &gauges)).into_owned()
}

fn set_problem_gauges(problems: &[RelayProblem]) {
    let mut named: HashMap<&str, HashSet<Vec<Label>>> = HashMap::new();
    for RelayProblem { kind, severity, outbox, plugin, topic, .. } in problems {
        gauge!("outboxd_problems", "kind" => *kind).increment(1);
        let unnamed = vec![Label::new("severity", severity.as_str()), Label::new("kind", *kind)];
        // All topics of a plugin share one alert.
        let subject = if plugin.is_some() { ("plugin", plugin) } else { ("topic", topic) };
        let mut labels = unnamed.clone();
        for (name, value) in [("outbox", outbox), subject] {
            labels.extend(value.clone().map(|value| Label::new(name, value)));
        }
        let named = named.entry(severity.as_str()).or_default();
        if named.len() < NAMED_PROBLEMS_MAX {
            named.insert(labels.clone());
        }
        let labels = if named.contains(&labels) { labels } else { unnamed };
        gauge!("outboxd_problems_by_severity", labels).increment(1);
    }
}

fn set_plugin_gauges(plugin: &PluginInfo) {
    for (state, applies) in [
        ("loading", plugin.is_loading()),
        ("live", plugin.is_live()),
        ("rejected", plugin.error.is_some()),
    ] {
        gauge!("outboxd_plugin_state", "plugin" => plugin.name.clone(), "state" => state)
            .set(u8::from(applies));
    }
    if plugin.is_live()
        && let Some(digest) = plugin.digest.clone()
    {
        gauge!("outboxd_plugin_info", "plugin" => plugin.name.clone(), "digest" => digest).set(1);
    }
}
