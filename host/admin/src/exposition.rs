//! Renders `/metrics` in the Prometheus text format.

use metrics::gauge;
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_plugin::PluginInfo;
use outboxd_relay::metrics::render_once;

use crate::problems::RelayProblem;

/// The most plugins without a live version that get series. A folder may have any number of broken
/// files.
const NOT_LIVE_PLUGINS_MAX: usize = 1000;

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
        problems
            .iter()
            .for_each(|problem| gauge!("outboxd_problems", "kind" => problem.kind).increment(1));
    });
    outboxd_base::escape::metrics(&(metrics.render() + &gauges)).into_owned()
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
