//! The gauge `outboxd_discovery_problem`, which shows that an entry of `[outboxes]` has failed to
//! discover outboxes or has skipped some. Such outboxes appear in no other metric.

use metrics::gauge;
use outboxd_config::OutboxSource;

use crate::discovery::Watcher;

/// The series of one entry. Dropping it resets them, since a series can't be removed.
pub struct DiscoveryGauge {
    entry: String,
    /// The `kind` label for rows that discovery has rejected. It is `None` for a fixed outbox,
    /// which has no series.
    skipped_kind: Option<&'static str>,
}

impl DiscoveryGauge {
    pub fn new(source: &OutboxSource) -> Self {
        let skipped_kind = match source {
            OutboxSource::Fixed(_) => None,
            OutboxSource::Discovered(_) => Some("skipped-names"),
            OutboxSource::Citus(_) => Some("skipped-shards"),
        };
        DiscoveryGauge { entry: source.name().into(), skipped_kind }
    }

    /// Sets the gauge from the result of the last refresh.
    pub fn update(&self, watcher: &Watcher) {
        self.set(watcher.has_failed(), !watcher.has_failed() && !watcher.problems().is_empty());
    }

    pub fn set_failed(&self) {
        self.set(true, false);
    }

    fn set(&self, has_failed: bool, has_skipped: bool) {
        let Some(skipped_kind) = self.skipped_kind else { return };
        for (kind, is_present) in [("failed", has_failed), (skipped_kind, has_skipped)] {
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
