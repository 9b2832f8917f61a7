//! The gauge that shows why an entry of `[outboxes]` misses outboxes. Those are in no other metric.

use metrics::gauge;
use outboxd_config::OutboxSource;

use crate::discovery::Watcher;

/// The series of one entry. Dropping it resets them, since a series can't be removed.
pub struct DiscoveryGauge {
    entry: String,
    /// The kind of problem that rejected rows are. `None` for a single outbox, which has no series.
    skipped: Option<&'static str>,
}

impl DiscoveryGauge {
    pub fn of(source: &OutboxSource) -> Self {
        let skipped = match source {
            OutboxSource::Fixed(_) => None,
            OutboxSource::Discovered(_) => Some("skipped-names"),
            OutboxSource::Citus(_) => Some("skipped-shards"),
        };
        DiscoveryGauge { entry: source.name().into(), skipped }
    }

    /// Shows the result of the last refresh.
    pub fn show(&self, watcher: &Watcher) {
        self.set(watcher.has_failed(), !watcher.has_failed() && !watcher.problems().is_empty());
    }

    pub fn show_failure(&self) {
        self.set(true, false);
    }

    fn set(&self, has_failed: bool, has_skipped: bool) {
        let Some(skipped) = self.skipped else { return };
        for (kind, is_present) in [("failed", has_failed), (skipped, has_skipped)] {
            gauge!("outboxd_discovery_problem", "entry" => self.entry.clone(), "kind" => kind)
                .set(u8::from(is_present));
        }
    }
}

impl Drop for DiscoveryGauge {
    fn drop(&mut self) {
        self.set(false, false);
    }
}
