//! Splits a plugin's messages between its running version and a canary.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::Evidence;
use outboxd_base::plugins::{CallControl, CallResult, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{Blame, Claim, Outcome};
use tokio::runtime::Handle;

use super::canary_progress::{CanaryProgress, Decision};
use super::version::Version;
use super::version_handler::VersionHandler;
use crate::compile::Content;

/// A new version that gets a share of the running version's messages.
pub(crate) struct Canary {
    pub(crate) version: Arc<Version>,
    pub(crate) progress: CanaryProgress,
    /// Saved as the last good version if the canary is promoted.
    pub(crate) content: Content,
}

/// Sends each message to either the running version or the canary.
pub(super) struct CanaryHandler {
    /// Calls the running version.
    pub(super) stable: VersionHandler,
    /// Calls the canary.
    pub(super) candidate: VersionHandler,
    pub(super) canary: Arc<Canary>,
    /// Promotes or rolls back the canary. It may block.
    pub(super) end: Arc<dyn Fn(Decision) + Send + Sync>,
}

#[async_trait]
impl Handler for CanaryHandler {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        let id = claim.message.id;
        if !self.canary.progress.should_handle(id, fastrand::f64()) {
            return self.stable.attempt(claim, previous, call).await;
        }
        let mut result = self.candidate.call(claim, previous, call).await;
        let evidence = result.evidence;
        // `evidence` is what the call shows about the canary's health. A call that was held back
        // has sent nothing, so it isn't counted.
        if result.paced.is_held_back() {
            return result;
        }
        if let Outcome::Fault { blame, .. } = &mut result.outcome
            && evidence == Evidence::Fault
        {
            // The canary itself failed. Blaming the plugin instead of the message means that no
            // attempt is used. The message is retried on the running version.
            *blame = Blame::Plugin;
        }
        let decision = self.canary.progress.record(id, evidence);
        if decision != Decision::Continue {
            let end = self.end.clone();
            tokio::task::spawn_blocking(move || end(decision));
        }
        result
    }

    fn threads(&self) -> Option<Handle> {
        self.stable.threads()
    }
}
