//! Warns about plugins whose deadline is longer than the shutdown grace period. A restart can
//! interrupt their calls, and their messages are then sent again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::{Limits, PluginHost, PluginInfo};
use tokio_util::sync::CancellationToken;

use crate::loading::Loading;

const CHECK_EVERY: Duration = Duration::from_secs(10);

/// Checks the plugins periodically, and warns once for each plugin and deadline.
///
/// A default deadline is ignored, because it says nothing about how long calls take. So is the
/// deadline of a plugin that only sends to brokers or mail servers.
pub async fn warn_until(
    plugins: Arc<PluginHost>,
    loading: Loading,
    grace: Duration,
    end: CancellationToken,
) {
    end.run_until_cancelled(loading.wait_until_finished()).await;
    let mut warned = BTreeSet::new();
    while !end.is_cancelled() {
        for PluginInfo { name, limits, brokers, hosts, .. } in plugins.list() {
            let deadline = Duration::from_millis(limits.map_or(0, |limits| limits.deadline_ms));
            let is_raised = deadline > Limits::default().deadline;
            let only_uses_brokers = !brokers.is_empty() && hosts.is_empty();
            if is_raised
                && !only_uses_brokers
                && deadline > grace
                && warned.insert((name.clone(), deadline))
            {
                tracing::warn!(plugin = %name, "plugin {name}: limits.deadline ({deadline:?}) exceeds relay.grace ({grace:?}), so a restart can interrupt its calls and repeat them; raise relay.grace and your supervisor's stop timeout");
            }
        }
        end.run_until_cancelled(tokio::time::sleep(CHECK_EVERY)).await;
    }
}
