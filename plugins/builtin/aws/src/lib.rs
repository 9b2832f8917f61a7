//! Sends each message to an Amazon SQS queue or an Amazon SNS topic. The host signs the request.
//!
//! Only this file calls the host, so `cargo test` runs the others on any machine.

mod batch;
mod number;
mod outgoing;
mod refusal;
mod settings;
mod sns;
mod sqs;
mod target;

use outboxd_lean as _;
use outboxd_placeholders::Fields;
use outboxd_plugin::{
    Failure, Message, Outcomes, cancel, context, http, report_throttled, retry, secret,
};

use crate::batch::{Entry, Receipts};
use crate::outgoing::Outgoing;
use crate::refusal::{Cause, Refusal};
use crate::settings::Settings;
use crate::target::{Service, Target};

/// How long a message's key is paused after AWS throttled the message.
const KEY_PAUSE_MS: u64 = 1_000;

outboxd_plugin::batch_handler!(deliver_all, single = deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    let settings = settings()?;
    let entry = entry(message, &settings, context::traceparent())?;
    send(&entry, &settings)?.map_err(|refusal| {
        if refusal.cause == Cause::Throttling {
            report_throttled(None);
            context::pause_key(KEY_PAUSE_MS);
        }
        batch::failure(&refusal)
    })
}

fn deliver_all(messages: &[Message]) -> Result<Outcomes, Failure> {
    let settings = settings()?;
    let entries = messages
        .iter()
        .map(|message| entry(message, &settings, message.traceparent().map(Into::into)));
    batch::deliver(&entries.collect::<Vec<_>>(), |entries| {
        let receipts = match entries {
            [entry] => send(entry, &settings)?.map(|()| vec![Ok(())]),
            _ => send_all(entries, &settings)?,
        };
        if batch::is_throttled(&receipts) {
            report_throttled(None);
        }
        Ok(receipts)
    })
}

/// Reads the settings. If they are invalid, the message is retried, since an operator can fix them.
fn settings() -> Result<Settings, Failure> {
    Settings::parse(outboxd_plugin::settings()?).map_err(|why| retry(why, None))
}

fn entry<'a>(
    message: &'a Message,
    settings: &Settings,
    traceparent: Option<String>,
) -> Result<Entry<'a>, Failure> {
    let fields = Fields {
        id: &message.id,
        topic: &message.topic,
        key: message.key.as_deref(),
        headers: &message.headers,
        outbox: context::outbox,
    };
    let target = settings.target(&fields).map_err(cancel)?;
    let message = Outgoing::new(&fields, &message.payload, settings, target.is_fifo(), traceparent)
        .map_err(cancel)?;
    Ok(Entry { target, message })
}

/// Sends one message. The outer error means that there was no response, and the inner one that AWS
/// did not confirm the message.
fn send(
    Entry { target, message }: &Entry<'_>,
    settings: &Settings,
) -> Result<Result<(), Refusal>, Failure> {
    let request = signed_post(target, settings);
    Ok(match target.service {
        Service::Sqs => {
            sqs::receipt(&sqs::request(request, &target.address, message).send()?, &message.body)
        }
        Service::Sns => sns::receipt(&sns::request(request, &target.address, message).send()?),
    })
}

/// Sends entries that all have the same target in one request.
fn send_all(entries: &[&Entry<'_>], settings: &Settings) -> Result<Receipts, Failure> {
    let target = &entries[0].target;
    let messages: Vec<_> = entries.iter().map(|entry| &entry.message).collect();
    let request = signed_post(target, settings);
    Ok(match target.service {
        Service::Sqs => sqs::receipts(
            &sqs::batch_request(request, &target.address, &messages).send()?,
            &messages,
        ),
        Service::Sns => sns::receipts(
            &sns::batch_request(request, &target.address, &messages).send()?,
            messages.len(),
        ),
    })
}

/// Starts a request whose `authorization` is a placeholder, which the host replaces with a SigV4
/// signature.
fn signed_post(target: &Target, settings: &Settings) -> http::Request {
    let fields = [
        &target.region,
        target.service.name(),
        &settings.access_key_id,
        &settings.secret_access_key,
    ]
    .join(":");
    let request =
        http::post(&target.endpoint).header("authorization", format!("{{{{aws-sigv4:{fields}}}}}"));
    match &settings.session_token {
        Some(name) => request.header("x-amz-security-token", secret(name)),
        None => request,
    }
}
