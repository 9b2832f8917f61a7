//! Implements the relay's [`Handler`] for one plugin version.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::{CallControl, CallResult, Handled, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{Claim, FollowUp, Outcome};
use tokio::runtime::Handle;

use super::attempt_result::AttemptResult;
use super::collector::Collector;
use super::version::Version;
use crate::outboxes::Outboxes;
use crate::runtime::Sandbox;
use crate::runtime::call::Report;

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
        self.call(claim, previous, call).await.result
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
    ) -> AttemptResult {
        // A proof is the database's record that this version has delivered a message. Until it is
        // known to exist, look for it before each call, and store it after a success.
        let proof = &self.version.proof;
        let outbox_without_proof =
            if proof.is_stored() { None } else { self.outboxes.get(&call.outbox) };
        // Boxed, so that the future stays small for the usual case, which skips this.
        if let Some(outbox) = &outbox_without_proof {
            Box::pin(proof.look_up(&self.outboxes, outbox)).await;
        }
        let attempt_result = self.call_and_record(claim, previous, call).await;
        if let Some(outbox) = outbox_without_proof
            && attempt_result.result.handled.outcome == Outcome::Success
        {
            Box::pin(proof.store(&self.version.name, &outbox)).await;
        }
        attempt_result
    }

    /// Makes the call, alone or in a batch, and counts its *verdict* for the version's health. That
    /// is the outcome, with the *evidence* of whether the plugin itself worked or failed.
    async fn call_and_record(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> AttemptResult {
        // A version that keeps failing may have to postpone the message's final attempt.
        if let Err(released) = self.version.admit(claim) {
            return AttemptResult::without_call(released);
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
            Ok(report) if report.paced.is_held_back() && report.doubt.is_none() => {
                AttemptResult::held_back(report.paced)
            }
            Ok(report) => {
                self.version.usage.record(&claim.message.topic, report.cpu, report.memory);
                // This warns about idempotency keys that change between attempts.
                self.version.code.compare_keys(claim, &report.keys, &report.verdict.outcome);
                let evidence = report.verdict.evidence;
                let handled = Handled {
                    outcome: self.version.record(
                        report.verdict.clone(),
                        &report,
                        claim,
                        &previous.past,
                    ),
                    digest,
                    http_status: report.http_status,
                    response_excerpt: report.response_excerpt,
                    clues: report.clues,
                    pause_key: report.pause_key,
                    target: report.target,
                    retry_after: report.retry_after,
                    follow_ups: report.published.into_iter().map(FollowUp::New).collect(),
                    has_checkpoint: report.saved.is_some(),
                };
                let transcript = report.transcripts.shared;
                let Report { contacts, log, had_effects, doubt, paced, memory_wait, .. } = report;
                AttemptResult {
                    result: CallResult {
                        contacts,
                        log,
                        transcript,
                        header_keys: report.header_keys,
                        had_effects,
                        doubt,
                        paced,
                        memory_wait,
                        made_room: report.made_room,
                        ..handled.into()
                    },
                    evidence,
                }
            }
            Err(error) => {
                tracing::error!(message.id = %claim.message.id, "message {}: {error}", claim.message.id);
                let mut attempt_result = AttemptResult::host_failure(error);
                attempt_result.result.handled.digest = digest;
                attempt_result.result.doubt =
                    self.version.extras.at_most_once.then(|| "its call may have sent it".into());
                attempt_result
            }
        }
    }
}
