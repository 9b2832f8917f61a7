//! Implements the relay's [`Handler`] for one plugin version.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::{CallControl, CallResult, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{Claim, FollowUp, Outcome};
use tokio::runtime::Handle;

use super::collector::Collector;
use super::version::Version;
use crate::outboxes::Outboxes;
use crate::runtime::Sandbox;

/// A plugin version, with the sandbox that runs it.
pub(crate) struct VersionHandler {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) version: Arc<Version>,
    outboxes: Arc<Outboxes>,
    /// Present if the manifest has `[batch]`.
    collector: Option<Arc<Collector>>,
}

#[async_trait]
impl Handler for VersionHandler {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        self.call(claim, previous, call).await
    }

    fn threads(&self) -> Option<Handle> {
        Some(self.sandbox.threads())
    }
}

impl VersionHandler {
    pub(crate) fn new(
        sandbox: Arc<Sandbox>,
        outboxes: Arc<Outboxes>,
        version: Arc<Version>,
    ) -> VersionHandler {
        VersionHandler { collector: Collector::new(&sandbox, &version), sandbox, outboxes, version }
    }

    /// Calls the plugin with one message. `previous` describes the message's earlier attempts.
    pub(super) async fn call(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        // A proof is the database's record that this version has delivered a message. Until it is
        // known to exist, look for it before each call, and store it after a success.
        let proof = &self.version.proof;
        let outbox_without_proof =
            if proof.is_stored() { None } else { self.outboxes.get(&call.outbox) };
        // Boxed, so that the future stays small for the usual case, which skips this.
        if let Some(outbox) = &outbox_without_proof {
            Box::pin(proof.look_up(&self.outboxes, outbox)).await;
        }
        let result = self.call_and_record(claim, previous, call).await;
        if let Some(outbox) = outbox_without_proof
            && result.outcome == Outcome::Success
        {
            Box::pin(proof.store(&self.version.name, &outbox)).await;
        }
        result
    }

    /// Makes the call, alone or in a batch, and counts its *verdict* for the version's health. That
    /// is the outcome, with the *evidence* of whether the plugin itself worked or failed.
    async fn call_and_record(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        // A version that keeps failing may have to postpone the message's final attempt.
        if let Err(released) = self.version.admit(claim) {
            return CallResult::without_call(released);
        }
        // The relay may have claimed a run for the version before this one.
        let is_follower = call.run.as_ref().is_some_and(|run| run.place.index > 0);
        if is_follower && !self.version.code.setup.has_runs {
            return CallResult::without_call(Outcome::behind_earlier_message());
        }
        if let Some(collector) = &self.collector {
            return collector.call(claim, previous, call).await;
        }
        // Only test cases and dry runs replace the plugin's network access.
        let gateway_override = None;
        let call_result =
            self.version.code.call(&self.sandbox, claim.clone(), call, gateway_override).await;
        let digest = Some(self.version.digest().clone());
        match call_result {
            // The destination had no room, so the message waits without using an attempt. That is
            // not allowed with a `doubt`: a write may have arrived that `at_most_once` can't
            // repeat.
            Ok(report) if report.result.paced.is_held_back() && report.result.doubt.is_none() => {
                CallResult::held_back(report.result.paced)
            }
            Ok(report) => {
                self.version.usage.record(&claim.message.topic, report.cpu, report.memory);
                CallResult {
                    outcome: self.version.record(report.verdict(), &report, claim, previous),
                    digest,
                    follow_ups: report.published.into_iter().map(FollowUp::New).collect(),
                    transcript: report.transcripts.shared,
                    ..report.result
                }
            }
            Err(error) => {
                tracing::error!(message.id = %claim.message.id, "message {}: {error}", claim.message.id);
                let doubt =
                    self.version.manifest.at_most_once.then(|| "its call may have sent it".into());
                CallResult { digest, doubt, ..CallResult::host_failure(error) }
            }
        }
    }
}
