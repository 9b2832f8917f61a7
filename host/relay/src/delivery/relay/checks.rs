//! The checks of the database that have to succeed before the loop claims.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use outboxd_store::OutboxError;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Relay;
use crate::delivery::planner::ClaimRequest;

/// The time between two checks of an outbox that has lost a table. A restore drops all tables
/// before it creates any, and a relay should not create them in between.
const RECHECK_EVERY: Duration = Duration::from_secs(5);

/// How long a successful check of [`Relay::guarded_by`] stays valid.
const GUARD_VALID_FOR: Duration = Duration::from_secs(1);

/// A check of the database that has to succeed before the loop claims. See [`Relay::rechecking`]
/// and [`Relay::guarded_by`].
pub(super) type Check =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), OutboxError>> + Send>> + Send + Sync>;

/// When the check of [`Relay::guarded_by`] last succeeded, and for which topics.
#[derive(Default)]
pub(super) struct GuardState {
    pub at: Option<Instant>,
    topics: HashSet<Arc<str>>,
}

impl Relay {
    /// Sets a check that runs after the database has reported a missing table or column. The relay
    /// claims nothing until `recheck` succeeds. A restore may be in progress, or the outbox may
    /// have to be created again.
    pub fn rechecking<F>(self, recheck: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), OutboxError>> + Send + 'static,
    {
        Relay { recheck: Some(Box::new(move || Box::pin(recheck()))), ..self }
    }

    /// Sets a check that has to succeed before the relay claims. It runs again after one second and
    /// after a database error, since another database may have been restored in this one's place.
    /// It also runs before the first claim from a topic, which a paused plugin may have gained.
    pub fn guarded_by<F>(self, guard: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), OutboxError>> + Send + 'static,
    {
        Relay { guard: Some(Box::new(move || Box::pin(guard()))), ..self }
    }

    /// Runs the check of [`Relay::guarded_by`], unless its last success is still valid for this
    /// claim.
    pub(super) async fn check_guard(
        &self,
        guard_state: &mut GuardState,
        request: &ClaimRequest,
    ) -> Result<(), OutboxError> {
        /// The most topics that are remembered as checked.
        const TOPICS_MAX: usize = 100_000;
        let Some(guard) = &self.guard else { return Ok(()) };
        let is_recent = guard_state.at.is_some_and(|at| at.elapsed() < GUARD_VALID_FOR);
        if is_recent && request.topics().all(|topic| guard_state.topics.contains(topic)) {
            return Ok(());
        }
        guard().await?;
        guard_state.at = Some(Instant::now());
        if guard_state.topics.len() > TOPICS_MAX {
            guard_state.topics.clear();
        }
        guard_state.topics.extend(request.topics().cloned());
        Ok(())
    }
}

/// Repeats `recheck` until it succeeds, and logs its error whenever that changes. This is safe to
/// cancel, since a migration holds no lease and can run again.
pub(super) async fn wait_until_schema_is_complete(recheck: &Check) {
    let mut logged: Option<String> = None;
    loop {
        sleep(RECHECK_EVERY).await;
        let Err(error) = recheck().await else { return };
        let error = error.to_string();
        if logged.as_ref() != Some(&error) {
            warn!("delivery waits: {error}");
            logged = Some(error);
        }
    }
}
