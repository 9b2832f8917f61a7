//! Applies the endpoints' current topics and filters to the messages of a replay, so that it
//! selects only what a relay will send.

use std::collections::BTreeMap;

use outboxd_core::{EndpointConfig, EndpointEvent, MessageId};
use outboxd_store::{Endpoint, OutboxAdmin, OutboxError};

use super::Replay;
use super::candidate::Candidate;
use super::recipient::Recipient;
use crate::endpoints;
use crate::fields::PAYLOADS_AT_ONCE;

impl Replay {
    /// Like [`Candidate::load`], and notes for each message whether its endpoint receives it.
    pub(super) async fn load(
        &self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
    ) -> Result<Vec<Candidate>, OutboxError> {
        let mut messages = Candidate::load(store, ids).await?;
        let copies = messages.iter().filter(|message| message.is_endpoint_copy());
        let endpoints = match &self.recipient {
            Some(Recipient::Endpoint(endpoint, _)) => vec![Endpoint::clone(endpoint)],
            Some(Recipient::Subscriber(_)) => return Ok(messages),
            None => {
                endpoints::of_copies(store, copies.filter_map(|it| it.key.clone()).collect())
                    .await?
            }
        };
        let endpoint_of = |message: &Candidate| match &self.recipient {
            _ if message.is_endpoint_copy() => {
                endpoints.iter().find(|endpoint| message.key.as_ref() == Some(&endpoint.id))
            }
            Some(_) => endpoints.first(),
            None => None,
        };
        let needs_payloads = endpoints.iter().any(|endpoint| {
            EndpointConfig::parse(&endpoint.config).is_ok_and(|config| config.has_filter())
        });
        for chunk in messages.chunks_mut(PAYLOADS_AT_ONCE) {
            let mut payloads = BTreeMap::new();
            if needs_payloads {
                let ids = Vec::from_iter(chunk.iter().map(|message| message.id));
                payloads = store.payloads(&ids).await?;
            }
            for message in chunk {
                let Some(endpoint) = endpoint_of(message) else { continue };
                let payload = payloads.remove(&message.id).unwrap_or_default();
                if message.is_endpoint_copy() {
                    message.is_unwanted = !self.still_wants(endpoint, message, &payload);
                } else {
                    message.wanted_through = self.plugins_for(endpoint, message, &payload);
                }
            }
        }
        Ok(messages)
    }

    fn still_wants(&self, endpoint: &Endpoint, copy: &Candidate, payload: &[u8]) -> bool {
        let topic = copy.lineage().original().map_or(copy.topic.as_str(), |of| of.topic);
        let plugin = self.plugins.iter().find(|plugin| plugin.owns(&copy.topic));
        let types = plugin.and_then(|plugin| plugin.event_types.as_ref());
        let mut event = EndpointEvent::new(topic, &copy.headers, payload, types);
        // Resending what an endpoint has missed doesn't include its test events.
        event.is_test &= self.has_ids() || self.recipient.is_none();
        // Without the manifest, it is unknown which header holds the event type, so try them all.
        let headers = copy.headers.iter().filter(|_| plugin.is_none());
        let mut names = [event.event_type].into_iter().chain(headers.map(|(_, value)| &**value));
        names.any(|name| {
            event.event_type = name;
            endpoint.choices().wants(&event)
        })
    }

    fn plugins_for(
        &self,
        endpoint: &Endpoint,
        original: &Candidate,
        payload: &[u8],
    ) -> Vec<String> {
        let Candidate { topic, headers, .. } = original;
        let plugins = self.plugins.iter().filter(|plugin| {
            let types = plugin.event_types.as_ref();
            // A message that lacks its type would only become a dead letter.
            plugin.tenant.is_some()
                && types.is_none_or(|types| types.of(topic, headers).is_some())
                && endpoint.choices().wants(&EndpointEvent::new(topic, headers, payload, types))
        });
        plugins.map(|plugin| plugin.plugin.clone()).collect()
    }
}
