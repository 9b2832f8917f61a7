//! Gauges for what limits each plugin.

use std::sync::Arc;
use std::time::Duration;

use metrics::{Gauge, gauge};
use outboxd_base::plugins::{Bottleneck, PluginStatus, Plugins};
use tokio_util::sync::CancellationToken;

const EXPORT_EVERY: Duration = Duration::from_secs(5);

/// Exports the gauges every few seconds, until `end` is cancelled.
pub async fn export_limits_until(plugins: Arc<dyn Plugins>, end: CancellationToken) {
    // The gauges that were last set to 1. A series can't be removed, so they are set to 0 when they
    // no longer apply.
    let mut previous: Vec<Gauge> = Vec::new();
    while end.run_until_cancelled(tokio::time::sleep(EXPORT_EVERY)).await.is_some() {
        let mut current = Vec::new();
        for PluginStatus { plugin, concurrency, waits_for, paced_destinations, .. } in
            plugins.statuses()
        {
            if let Some(concurrency) = concurrency {
                gauge!("outboxd_plugin_concurrency", "plugin" => plugin.clone())
                    .set(concurrency.limit as f64);
                current.push(gauge!("outboxd_plugin_concurrency_cause", "plugin" => plugin.clone(), "cause" => concurrency.restraint.as_str()));
            }
            if let Some(Bottleneck::Shared { name, problem }) = waits_for {
                let cause = if problem.is_some() { "unavailable" } else { "reached" };
                current.push(gauge!("outboxd_shared_limit_waiting", "plugin" => plugin.clone(), "limit" => name, "cause" => cause));
            }
            gauge!("outboxd_paced_destinations", "plugin" => plugin).set(paced_destinations as f64);
        }
        previous.iter().for_each(|gauge| gauge.set(0));
        current.iter().for_each(|gauge| gauge.set(1));
        previous = current;
    }
}
