//! A call's messages to brokers. They pass the manifest's grant, and spend the same budgets as requests.

use std::sync::atomic::Ordering;
use std::time::Instant;

use outboxd_base::plugins::pacing::RequestId;
use outboxd_brokers::{Broker, Outgoing, Protocol, SendError};
use outboxd_core::failure::Dependency;
use outboxd_core::pacing::{Destination, Reply};
use outboxd_core::{Target, TopicPattern, safe_text};

use crate::broker_ids::SendIds;
use crate::call::blame::Culprit;
use crate::call::budget::CallEgress;
use crate::call::error::EgressError;
use crate::call::gateway::Transport;
use crate::call::send_record::recipients;
use crate::call::target_health::Awaited;
use crate::call::writes::arrival_of_emails;
use crate::http::body::take;
use crate::http::unfilled::Place;

impl CallEgress {
    /// The protocol of a granted broker. A test case needs no outboxd.toml: its brokers are Kafka by default.
    pub fn protocol_of(&self, name: &str) -> Option<Protocol> {
        self.granted(name).ok()?;
        match &self.gateway.transport {
            Transport::Script(_) => self.mocked_protocol(name).or(Some(Protocol::Kafka)),
            Transport::Network(_) => Some(self.broker(name).ok()?.options().protocol),
        }
    }

    /// Checks the grant for a message, and pays for it.
    pub fn admit_send(&self, name: &str, message: &Outgoing) -> Result<(), SendError> {
        self.check_destination(name, &message.destination)?;
        self.spend_request()?;
        self.admit_content(message)
    }

    fn check_destination(&self, name: &str, destination: &str) -> Result<(), SendError> {
        match self.granted(name)?.iter().any(|pattern| pattern.matches(destination)) {
            true => Ok(()),
            false => Err(self.not_granted(name, destination)),
        }
    }

    fn spend_request(&self) -> Result<(), SendError> {
        self.spend().map_err(|_| self.denied("the call has reached its request limit (limits.requests)".into()))
    }

    fn admit_content(&self, message: &Outgoing) -> Result<(), SendError> {
        let mut texts = message.headers.iter().map(|(_, value)| value.as_bytes()).chain([message.body()]);
        if let Err(EgressError::Denied(why)) =
            texts.try_for_each(|text| self.check_unfilled(text, Place::BrokerMessage))
        {
            return Err(self.denied(why));
        }
        let bytes = message.destination.len() + message.id.len() + message.header_bytes() + message.body().len();
        if !take(&self.upload_left, bytes) {
            return Err(SendError::Refused(self.noted(EgressError::UploadSpent).to_string()));
        }
        Ok(())
    }

    /// Sends an admitted message, and returns when the broker has confirmed it.
    pub async fn send_to_broker(&self, name: &str, message: &Outgoing) -> Result<(), SendError> {
        let record = self.record_send(name, message);
        let sent = self.send_one(name, message).await;
        record.end(&sent);
        sent
    }

    async fn send_one(&self, name: &str, message: &Outgoing) -> Result<(), SendError> {
        if let Transport::Script(script) = &self.gateway.transport {
            self.mocked_protocol(name).map_or(Ok(()), |protocol| message.check(protocol))?;
            return self
                .send_followed(&[message], async { vec![script.brokers.answer(name, message)] })
                .await
                .remove(0);
        }
        let (broker, started) = (self.broker(name)?, Instant::now());
        let awaited = self.begin_send(name, &message.paced_as(broker.options().protocol)).await;
        let sent = self.send_followed(&[message], async { vec![broker.send(message).await] }).await.remove(0);
        self.end_send(awaited, std::slice::from_ref(&sent));
        if matches!(sent, Err(SendError::Unavailable(_))) {
            self.note_missing_token(name, broker);
        }
        if let Some(exchanges) = &self.gateway.exchanges {
            exchanges.list_send(name, message, &sent, started.elapsed());
        }
        sent.inspect_err(|error| *self.failure.lock() = Some(error.to_string()))
    }

    /// Admits and sends many messages as one request. Returns a result for each, in their order.
    pub async fn send_all_to_broker(
        &self,
        name: &str,
        messages: Vec<Outgoing>,
        ids: &mut SendIds,
    ) -> Vec<Result<(), SendError>> {
        if let Err(error) = self.granted(name).and_then(|_| self.spend_request()) {
            return vec![Err(error); messages.len()];
        }
        let admit = |message: &Outgoing| {
            self.check_destination(name, &message.destination)?;
            self.admit_content(message)?;
            ids.reserve(name, &message.id)
        };
        let mut results: Vec<_> = messages.iter().map(admit).collect();
        let (slots, admitted): (Vec<_>, Vec<_>) =
            results.iter_mut().zip(&messages).filter(|(result, _)| result.is_ok()).unzip();
        let sent = self.send_admitted(name, &admitted).await;
        for ((slot, message), sent) in slots.into_iter().zip(admitted).zip(sent) {
            if !matches!(sent, Ok(()) | Err(SendError::Refused(_))) {
                ids.release(name, message.id.clone());
            }
            *slot = sent;
        }
        results
    }

    /// Unlike a single send, it keeps no error for the outcome, where it would be shown with other messages too.
    async fn send_admitted(&self, name: &str, messages: &[&Outgoing]) -> Vec<Result<(), SendError>> {
        if matches!(self.gateway.transport, Transport::Script(_)) {
            let mut sent = vec![];
            for message in messages {
                sent.push(self.send_to_broker(name, message).await);
            }
            return sent;
        }
        let broker = match self.broker(name) {
            Ok(broker) => broker,
            Err(error) => return vec![Err(error); messages.len()],
        };
        let awaited = self.begin_send(name, "").await;
        let started = Instant::now();
        let records = Vec::from_iter(messages.iter().map(|message| self.record_send(name, message)));
        let sent = self.send_followed(messages, broker.send_all(messages)).await;
        records.iter().zip(&sent).for_each(|(record, sent)| record.end(sent));
        self.end_send(awaited, &sent);
        if sent.iter().any(|one| matches!(one, Err(SendError::Unavailable(_)))) {
            self.note_missing_token(name, broker);
        }
        if let Some(exchanges) = &self.gateway.exchanges {
            for (message, sent) in messages.iter().zip(&sent) {
                exchanges.list_send(name, message, sent, started.elapsed());
            }
        }
        sent
    }

    /// Notes whether emails may have arrived. A plugin with `retry.at_most_once` has no other brokers.
    async fn send_followed(
        &self,
        messages: &[&Outgoing],
        send: impl Future<Output = Vec<Result<(), SendError>>>,
    ) -> Vec<Result<(), SendError>> {
        let sending = match self.begin_email(|| recipients_of(messages)) {
            Ok(sending) => sending,
            Err(error) => return vec![Err(error); messages.len()],
        };
        let sent = send.await;
        sending.end(|| arrival_of_emails(&sent));
        sent
    }

    /// A send counts as an effect until it is known to have had none, since the call may end first.
    async fn begin_send(&self, name: &str, destination: &str) -> (Awaited, Option<RequestId>) {
        let paced_as = |key: Option<&str>| Destination::new(Dependency::broker(name), None, destination, key);
        let turn = self.take_turn(paced_as, true, None).await;
        self.contacts.lock().add(Dependency::broker(name));
        self.effects.fetch_add(1, Ordering::Relaxed);
        (Awaited::new(&self.target_status), turn)
    }

    fn end_send(&self, (awaited, turn): (Awaited, Option<RequestId>), sent: &[Result<(), SendError>]) {
        let is_one_per_message = self.batch.get().is_some_and(|batch| batch.len() == sent.len());
        self.end_turn(turn, reply(sent, is_one_per_message));
        let seen =
            [Target::Failed, Target::Answered].into_iter().find(|seen| sent.iter().any(|one| target(one) == *seen));
        awaited.end(seen.unwrap_or_default());
        if !sent.iter().any(|one| matches!(one, Ok(()) | Err(SendError::Unknown(_)))) {
            self.effects.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn note_missing_token(&self, name: &str, broker: &Broker) {
        if let Some(why) = broker.options().credential.as_ref().and_then(|credential| credential.failure()) {
            self.remember(&EgressError::Unavailable(format!("broker {name:?}: {why}")));
        }
    }

    fn granted(&self, name: &str) -> Result<&[TopicPattern], SendError> {
        let policy = &self.gateway.policy;
        policy.brokers.get(name).map(Vec::as_slice).ok_or_else(|| {
            let (name, manifest) = (safe_text(name, 64), &policy.manifest);
            self.denied(format!(
                "broker {name:?} is not granted; to allow it, add `{name} = [\"DESTINATION\"]` to [grants.brokers] of {manifest}"
            ))
        })
    }

    fn broker(&self, name: &str) -> Result<&Broker, SendError> {
        self.gateway.brokers.get(name).ok_or_else(|| {
            self.denied(format!(
                "there is no broker {name:?}; add it to [brokers] of outboxd.toml, and restart the relay"
            ))
        })
    }

    fn mocked_protocol(&self, name: &str) -> Option<Protocol> {
        let Transport::Script(script) = &self.gateway.transport else { return None };
        let configured = || Some(self.gateway.brokers.get(name)?.options().protocol);
        script.brokers.protocols.get(name).copied().or_else(configured)
    }

    /// Destinations are mostly made of a message's topic or key. Only one from the settings is surely the plugin's
    /// mistake; any other must not park the plugin for the messages that it can deliver.
    fn not_granted(&self, name: &str, destination: &str) -> SendError {
        let (shown, manifest) = (safe_text(destination, 255), &self.gateway.policy.manifest);
        let why = format!(
            "destination {shown:?} is not granted; to allow it, add it to {name} in [grants.brokers] of {manifest}"
        );
        // An email's sender may be written as `Name <address>`.
        let bracketed = format!("<{destination}>");
        if self.gateway.settings.iter().any(|setting| setting == destination || setting.ends_with(&bracketed)) {
            return self.denied(why);
        }
        self.remember(&EgressError::Denied(why.clone()));
        self.culprit.lock().get_or_insert(Culprit::Message);
        SendError::Denied(why)
    }

    /// Notes a refusal that would meet every message of the plugin.
    fn denied(&self, why: String) -> SendError {
        self.note(&EgressError::Denied(why.clone()));
        SendError::Denied(why)
    }
}

fn recipients_of(emails: &[&Outgoing]) -> String {
    Vec::from_iter(emails.iter().filter_map(|email| recipients(email.body()))).join(", ")
}

/// Returns what the results of one request say about the broker's load. It had an effect if any message was stored.
fn reply(sent: &[Result<(), SendError>], is_one_per_message: bool) -> Reply {
    let replies = || sent.iter().map(|one| one.as_ref().map_or_else(SendError::reply, |()| Reply::Accepted));
    match replies().next() {
        None => Reply::Other,
        Some(first) if replies().all(|reply| reply == first) => first,
        _ if is_one_per_message && replies().all(|reply| matches!(reply, Reply::Accepted | Reply::Throttled)) => {
            Reply::PartlyThrottled
        }
        _ if replies().any(Reply::is_refusal) => Reply::Busy,
        _ => Reply::Other,
    }
}

/// Returns what the result of a send says about the broker's health.
fn target(sent: &Result<(), SendError>) -> Target {
    match sent {
        Ok(()) => Target::Answered,
        Err(error) if error.reply() == Reply::Throttled => Target::Answered,
        Err(SendError::Denied(_) | SendError::Refused(_)) => Target::Unseen,
        Err(SendError::Unavailable(_) | SendError::Unknown(_)) => Target::Failed,
    }
}
