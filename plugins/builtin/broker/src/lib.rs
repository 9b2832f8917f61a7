//! Sends each message to one of the relay's brokers, unchanged or as a CloudEvent.
//!
//! Only this file calls the host, so `cargo test` runs the others on any machine.

mod compact;
mod data;
mod event;
mod kafka;
mod outgoing;
mod properties;
mod settings;

use std::collections::BTreeSet;

use outboxd_lean as _;
use outboxd_plugin::broker::{self, Outgoing, Protocol};
use outboxd_plugin::{Failure, Message, Outcomes, cancel, context, retry};

use crate::outgoing::outgoing;
use crate::settings::Settings;

outboxd_plugin::batch_handler!(deliver_all, single = deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    let (settings, protocol) = configuration()?;
    broker::send(
        &settings.broker,
        &outgoing(message, &settings, protocol, context::traceparent()).map_err(cancel)?,
    )
}

fn deliver_all(messages: &[Message]) -> Result<Outcomes, Failure> {
    let (settings, protocol) = configuration()?;
    let mut valid = Vec::with_capacity(messages.len());
    let mut outcomes = Outcomes::with_capacity(messages.len());
    // With `batch.runs`, a key stops at a message that can't be built. The host stops it at one
    // that the broker doesn't confirm.
    let has_runs = outboxd_plugin::setting("outboxd:batch-runs").is_ok();
    let mut stopped = BTreeSet::new();
    for message in messages {
        let run = message.key.as_ref().filter(|_| has_runs).map(|key| (&message.topic, key));
        if run.is_some_and(|run| stopped.contains(&run)) {
            outcomes.push(Err(retry(
                "not sent, because an earlier message of its key has failed",
                None,
            )));
            continue;
        }
        let prepared =
            outgoing(message, &settings, protocol, message.traceparent().map(Into::into))
                .map_err(cancel);
        match prepared {
            Ok(prepared) => {
                valid.push(Outgoing { id: Some(message.id.clone()), ..prepared });
                // The broker's result replaces this below.
                outcomes.push(Ok(()));
            }
            Err(failure) => {
                stopped.extend(run);
                outcomes.push(Err(failure));
            }
        }
    }
    if !valid.is_empty() {
        let mut sent = broker::send_all(&settings.broker, &valid).into_iter();
        for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_ok()) {
            *outcome = sent.next().expect("the host returns a result for each message");
        }
    }
    Ok(outcomes)
}

/// Reads the settings and the broker's protocol. If either is invalid, the message is retried,
/// since an operator can fix it.
fn configuration() -> Result<(Settings, Protocol), Failure> {
    let settings = Settings::parse(outboxd_plugin::settings()?).map_err(|why| retry(why, None))?;
    let name = &settings.broker;
    let protocol = broker::protocol_of(name).ok_or_else(|| {
        let remedy = "name it in [brokers] of outboxd.toml and in [grants.brokers] of the manifest";
        retry(format!("denied: broker {name:?} is not granted: {remedy}"), None)
    })?;
    settings.check_protocol(protocol).map_err(|why| retry(why, None))?;
    Ok((settings, protocol))
}
