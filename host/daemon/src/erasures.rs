//! Makes a relay forget the errors of erased messages. An erasure may run anywhere, so the relay learns of it from the audit log.

use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::operations::erase_plan::is_erasure;
use outboxd_admin::operations::remnants::LiveCauses;
use outboxd_base::times::now_ms;
use outboxd_core::MessageId;
use outboxd_plugin::PluginHost;
use outboxd_relay::maintenance::Cadence;
use outboxd_relay::metrics::Recent;
use outboxd_store::{Intervention, OutboxAdmin, StoreError};

const EVERY: Duration = Duration::from_secs(10);

/// The wait after the database has reported a missing table or privilege.
const MISSING_FOR: Duration = Duration::from_secs(300);

/// The newest entries of the audit log that are read each time.
const ENTRIES: u32 = 100;

/// How far the database's clock may be behind this host's.
const SKEW_MS_MAX: i64 = 60_000;

/// Where a relay keeps errors in memory.
#[derive(Clone)]
pub struct KeptErrors {
    pub recent: Arc<Recent>,
    pub plugins: Arc<PluginHost>,
}

impl KeptErrors {
    pub async fn follow_erasures(self, store: Arc<dyn OutboxAdmin>, mut cadence: Cadence) {
        // A relay without errors has nothing to forget, and sends no statement.
        let mut clean_at_ms = now_ms();
        let mut is_running = true;
        while self.recent.failures().is_empty() {
            if !is_running {
                return;
            }
            clean_at_ms = now_ms();
            is_running = cadence.next(EVERY, true).await;
        }
        let mut known = Vec::new();
        let mut outage = cadence.outage("erasures", "looking for erased messages");
        // A relay that stops checks once more, because its last counts may bring an erased error back.
        while is_running || self.recent.refusal.environment.borrow().is_none() {
            let checked = self.check(&*store, clean_at_ms - SKEW_MS_MAX, &mut known).await;
            // Schema 4 has no audit log.
            if !checked.as_ref().is_err_and(StoreError::is_missing_object) {
                outage.track(&checked);
            }
            if !is_running {
                return;
            }
            let wait = if matches!(checked, Err(StoreError::Broken(_))) { MISSING_FOR } else { EVERY };
            is_running = cadence.next(wait, checked.is_ok()).await;
        }
    }

    /// An entry changes when its erasure ends, and then counts as new again.
    async fn check(
        &self,
        store: &dyn OutboxAdmin,
        since_ms: i64,
        known: &mut Vec<Intervention>,
    ) -> Result<(), StoreError> {
        let mut erasures = store.interventions(ENTRIES).await?;
        erasures.retain(|entry| is_erasure(entry) && entry.at_ms >= since_ms);
        let has_new = erasures.iter().any(|entry| !known.contains(entry));
        if has_new {
            self.forget(store).await?;
        }
        *known = erasures;
        Ok(())
    }

    async fn forget(&self, store: &dyn OutboxAdmin) -> Result<(), StoreError> {
        self.plugins.forget_last_errors();

        // The erasure has missed the counts that this relay had not written yet.
        self.recent.tallying.share(store).await;
        let live = LiveCauses::load(store).await?;
        self.recent.tallying.rename_causes(|cause| Some(format!("{} (erased)", live.remainder(cause)?)));
        let renamed = live.erase_others(store).await;

        let mut ids =
            Vec::from_iter(self.recent.failures().iter().filter_map(|failure| failure.id.parse().ok().map(MessageId)));
        let remaining = store.statuses(&ids).await?;
        ids.retain(|id| remaining.iter().all(|status| status.id != *id));
        self.recent.forget_failures(&Vec::from_iter(ids.iter().map(MessageId::to_string)));
        renamed
    }
}
