//! Checks a built-in plugin's settings and grants by calling it with an empty message. Nothing is sent.

use std::sync::Arc;

use outboxd_brokers::Protocol::{self, Amqp, Kafka, Nats, Redis, Smtp};
use outboxd_core::Reason;
use outboxd_egress::secrets::Secrets;
use outboxd_egress::{BrokerScript, Script};

use crate::manifest::Manifest;
use crate::runtime::{Evidence, Sandbox};
use crate::serving::Version;
use crate::test_cases::empty_claim;

/// The settings that name a host.
const TARGETS: [&str; 3] = ["url", "queue_url", "topic_arn"];

/// Fails if every message would. A message that is merely cancelled for what it lacks proves nothing.
pub(super) async fn check(sandbox: &Arc<Sandbox>, version: &Version) -> Result<(), String> {
    let manifest = &version.manifest;
    // A missing secret can be added while the plugin runs.
    let secrets = Secrets::default().with_stand_ins(manifest.grants.secrets.keys());
    let code = Arc::new(version.code.relink(sandbox, manifest, secrets)?);
    let mut first_error = None;
    // A broker whose URL is a secret is unknown in CI.
    for assumed in [Kafka, Amqp, Nats, Redis, Smtp] {
        let protocol =
            |name: &String| -> (String, Protocol) { (name.clone(), sandbox.protocol_of(name).unwrap_or(assumed)) };
        let brokers = BrokerScript::new(&manifest.grants.brokers.keys().map(protocol).collect(), &[]);
        let gateway = code.setup.gateway.rehearsal(Arc::new(Script::new(&[], brokers)));
        let claim = Arc::new(empty_claim(manifest.default_topic(&version.name)));
        let verdict = code.call(sandbox, claim, Default::default(), Some(gateway)).await?.verdict;
        match verdict.evidence {
            Evidence::Unaided(Reason::Denied) if may_allow_other_messages(manifest) => return Ok(()),
            Evidence::Unaided(_) => first_error = first_error.or(verdict.outcome.parts().1.map(str::to_owned)),
            _ => return Ok(()),
        }
    }
    Err(format!("{}.toml: {}", version.name, first_error.unwrap_or_default()))
}

/// Raw TCP can't be mocked, and a host with a placeholder depends on the message.
fn may_allow_other_messages(manifest: &Manifest) -> bool {
    let mut targets = TARGETS.iter().filter_map(|name| manifest.settings.get(*name));
    !manifest.grants.tcp.is_empty() || targets.any(|target| target.split('/').take(3).any(|part| part.contains('{')))
}
