//! Removes the errors of erased messages from a relay's memory, since an error may quote a
//! message's data.
//!
//! An *erasure* is an operator's request to delete messages and the data derived from them. It can
//! be run from the CLI or through any relay, so each relay learns about it from the audit log.

use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::operations::erase_plan::is_erasure;
use outboxd_admin::operations::remnants::LiveCauses;
use outboxd_base::times::now_ms;
use outboxd_core::MessageId;
use outboxd_plugin::PluginHost;
use outboxd_relay::maintenance::Cadence;
use outboxd_relay::metrics::Recent;
use outboxd_store::{Intervention, OutboxAdmin, OutboxError};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The wait after the database has reported a missing table or privilege.
const BROKEN_RETRY_DELAY: Duration = Duration::from_secs(300);

/// The newest entries of the audit log that are read each time.
const AUDIT_ENTRIES_MAX: u32 = 100;

/// How far the database's clock may be behind this host's.
const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// Where a relay keeps errors in memory.
#[derive(Clone)]
pub struct CachedErrors {
    pub recent: Arc<Recent>,
    pub plugins: Arc<PluginHost>,
}

impl CachedErrors {
    /// Checks the audit log for erasures until the task is stopped.
    pub async fn follow_erasures(self, store: Arc<dyn OutboxAdmin>, mut cadence: Cadence) {
        // Until an attempt has failed there is nothing to forget, so no query is needed. Erasures
        // from before that time don't matter either.
        let mut no_errors_at_ms = now_ms();
        // `Cadence::next` waits, and returns false once the relay is stopping. If its second
        // argument is true, it also waits for activity in the outbox, so an idle one costs nothing.
        let mut is_running = true;
        while self.recent.failures().is_empty() {
            if !is_running {
                return;
            }
            no_errors_at_ms = now_ms();
            let waits_for_activity = true;
            is_running = cadence.next(CHECK_INTERVAL, waits_for_activity).await;
        }

        let since_ms = no_errors_at_ms - CLOCK_SKEW_MS_MAX;
        let mut seen_erasures = Vec::new();
        // Logs this task's failures, and lists them among the relay's problems.
        let mut outage = cadence.outage("erasures", "looking for erased messages");
        // A relay that is stopping checks one last time, because writing its last counts for the
        // charts may store an erased error again. But if its reason to stop is that the outbox
        // has another environment or schema, it must not change anything there.
        let may_change_outbox = || self.recent.stop_reasons.mismatch.borrow().is_none();
        while is_running || may_change_outbox() {
            let entries = store.interventions(AUDIT_ENTRIES_MAX).await;
            let checked = match entries {
                Ok(entries) => {
                    self.check_audit_log(&*store, entries, since_ms, &mut seen_erasures).await
                }
                Err(error) => Err(error),
            };
            outage.track(&checked);
            if !is_running {
                // That was the last check.
                return;
            }
            let wait = if checked.as_ref().is_err_and(OutboxError::is_broken) {
                BROKEN_RETRY_DELAY
            } else {
                CHECK_INTERVAL
            };
            // A failed check is repeated even if the outbox is idle.
            let waits_for_activity = checked.is_ok();
            is_running = cadence.next(wait, waits_for_activity).await;
        }
    }

    /// Forgets the erased errors if the audit log has an erasure that is not in `seen_erasures`. An
    /// entry is updated when its erasure finishes, and then counts as new again.
    async fn check_audit_log(
        &self,
        store: &dyn OutboxAdmin,
        entries: Vec<Intervention>,
        since_ms: i64,
        seen_erasures: &mut Vec<Intervention>,
    ) -> Result<(), OutboxError> {
        let is_recent_erasure = |entry: &Intervention| is_erasure(entry) && entry.at_ms >= since_ms;
        let erasures = Vec::from_iter(entries.into_iter().filter(is_recent_erasure));
        let has_new = erasures.iter().any(|entry| !seen_erasures.contains(entry));
        if has_new {
            self.forget_erased(store).await?;
        }
        *seen_erasures = erasures;
        Ok(())
    }

    async fn forget_erased(&self, store: &dyn OutboxAdmin) -> Result<(), OutboxError> {
        self.plugins.forget_last_errors();

        // The charts count failures by *cause*, which may quote an error. The erasure could not
        // clean the counts that this relay had not written yet, so write them to the database now.
        let counts = &self.recent.tallying;
        counts.share(store).await;

        // A cause is *live* if a remaining message still has it. Remove the quote from all other
        // causes in memory. For example, `cancelled: no user ann` becomes `cancelled (erased)`.
        let live = LiveCauses::load(store).await?;
        counts.rename_causes(|cause| {
            live.reason_if_erased(cause).map(|reason| format!("{reason} (erased)"))
        });
        // Do the same in the database. An error is returned at the end, so that the next step still
        // runs.
        let erased_in_database = live.erase_others(store).await;

        // Forget the recent failures whose messages no longer exist.
        let mut ids = Vec::from_iter(
            self.recent
                .failures()
                .iter()
                .filter_map(|failure| failure.id.parse().ok().map(MessageId)),
        );
        let remaining = store.statuses(&ids).await?;
        ids.retain(|id| remaining.iter().all(|status| status.id != *id));
        self.recent.forget_failures(&Vec::from_iter(ids.iter().map(MessageId::to_string)));
        store.forget_failures(&ids).await?;
        erased_in_database
    }
}
