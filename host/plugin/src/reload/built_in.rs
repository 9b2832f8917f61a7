//! Checks a built-in plugin's settings and grants when it loads, by calling it with an empty
//! message against mock targets. Nothing is sent.

use std::sync::Arc;

use outboxd_brokers::Protocol::{self, Amqp, Kafka, Nats, Redis, Smtp};
use outboxd_core::{Claim, Reason, TopicPattern};
use outboxd_egress::secrets::Secrets;
use outboxd_egress::{BrokerScript, Script};

use crate::manifest::Manifest;
use crate::runtime::{Evidence, GuestCode, Sandbox};
use crate::serving::Version;
use crate::test_cases::empty_claim;

/// The settings that name a host.
const HOST_SETTINGS: [&str; 3] = ["url", "queue_url", "topic_arn"];

/// Returns an error if every message would fail. A cancellation doesn't count, since the empty
/// message may simply lack a field that real messages have.
pub(super) async fn check(sandbox: &Arc<Sandbox>, version: &Version) -> Result<(), String> {
    let manifest = &version.manifest;
    // A missing secret can be added while the plugin runs.
    let secrets = Secrets::default().with_stand_ins(manifest.grants.secrets.keys());
    let code = Arc::new(version.code.relink(sandbox, manifest, secrets)?);
    let topic = manifest.default_topic(&version.name);
    let Some(error) = configuration_error(sandbox, &code, manifest, empty_claim(topic, "key")).await? else { return Ok(()) };
    // Try again with another key and topic. If the error changes, as one about a destination does,
    // it doesn't affect every message.
    let has_one_topic = manifest.subscriptions.is_empty() && matches!(manifest.topics[..], [TopicPattern::Exact(_)]);
    let other = empty_claim(if has_one_topic { topic } else { "another-topic" }, "another-key");
    match configuration_error(sandbox, &code, manifest, other).await? {
        Some(again) if again == error => Err(format!("{}.toml: {error}", version.name)),
        _ => Ok(()),
    }
}

/// Calls the plugin, and returns its error if no target is the cause of that error.
async fn configuration_error(
    sandbox: &Arc<Sandbox>,
    code: &Arc<GuestCode>,
    manifest: &Manifest,
    claim: Claim,
) -> Result<Option<String>, String> {
    let (claim, mut error) = (Arc::new(claim), None);
    // A broker whose URL is a secret is not configured in CI, so its protocol is unknown. Try each
    // protocol, and fail only if none works.
    for assumed in [Kafka, Amqp, Nats, Redis, Smtp] {
        let protocol =
            |name: &String| -> (String, Protocol) { (name.clone(), sandbox.protocol_of(name).unwrap_or(assumed)) };
        let brokers = BrokerScript::new(&manifest.grants.brokers.keys().map(protocol).collect(), &[]);
        let gateway = code.setup.gateway.rehearsal(Arc::new(Script::new(&[], brokers)));
        let verdict = code.call(sandbox, claim.clone(), Default::default(), Some(gateway)).await?.verdict;
        match verdict.evidence {
            Evidence::UnexplainedRetry(Reason::Denied) if may_allow_other_messages(manifest) => return Ok(None),
            // A denial shows that the plugin has accepted its settings with this protocol.
            Evidence::UnexplainedRetry(reason) if reason == Reason::Denied || error.is_none() => {
                error = Some(verdict.outcome.parts().1.unwrap_or_default().to_owned())
            }
            Evidence::UnexplainedRetry(_) => {}
            _ => return Ok(None),
        }
    }
    Ok(error)
}

/// Returns whether other messages may be allowed although this one was denied. Raw TCP can't be
/// mocked, and a host with a placeholder depends on the message.
fn may_allow_other_messages(manifest: &Manifest) -> bool {
    let mut targets = HOST_SETTINGS.iter().filter_map(|name| manifest.settings.get(*name));
    !manifest.grants.tcp.is_empty() || targets.any(|target| target.split('/').take(3).any(|part| part.contains('{')))
}
