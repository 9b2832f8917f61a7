//! The subscriber or endpoint that a fanned-out message is replayed to. This module decides which
//! existing copies belong to it, and which new copies it would get.
//!
//! A [`Candidate`] is a stored message that the replay considers. A [`Routing`] is the part of a
//! plugin's manifest that decides which messages it gets, and has a `tenant` only if the plugin
//! delivers to endpoints.

use std::fmt;
use std::time::Duration;

use outboxd_core::endpoint_rules::{ENDPOINT_HEADER, TENANT_HEADER};
use outboxd_core::{EndpointCopy, Lineage, MessageId, Original, Routing, TenantSource};
use outboxd_store::{Endpoint, EndpointState, NewCopy, Search};
use sha2::{Digest as _, Sha256};

use super::candidate::Candidate;
use crate::OperationError;

pub enum Recipient {
    Subscriber(Routing),
    /// An endpoint, and the plugins that deliver to endpoints.
    Endpoint(Box<Endpoint>, Vec<Routing>),
}

impl Recipient {
    /// Finds the subscriber `name`. `missed` says that the replay sends only what it has not
    /// received.
    pub fn subscriber(
        name: &str,
        plugins: &[Routing],
        missed: bool,
    ) -> Result<Recipient, OperationError> {
        let subscribers = || plugins.iter().filter(|plugin| !plugin.subscriptions.is_empty());
        let Some(plugin) = subscribers().find(|plugin| plugin.plugin == name) else {
            let names: Vec<&str> = subscribers().map(|plugin| plugin.plugin.as_str()).collect();
            let known = match &names[..] {
                [] => "no valid manifest in the plugin directory has \"subscribe\"".into(),
                names => format!("the subscribers are {}", names.join(", ")),
            };
            return Err(OperationError::Invalid(format!(
                "there is no subscriber {name:?}; {known}"
            )));
        };
        // If a copy that this subscriber has already received were replayed, it would be copied for
        // its endpoints again, so each endpoint would have two rows for one message.
        let has_endpoints = plugin.tenant.is_some();
        if has_endpoints && !missed {
            let advice = "name one endpoint instead, or replay only what the subscriber missed";
            return Err(OperationError::Invalid(format!(
                "subscriber {name:?} delivers to endpoints; {advice}"
            )));
        }
        Ok(Recipient::Subscriber(plugin.clone()))
    }

    /// Checks that the endpoint can be replayed to. `makes_copies` is false if only its existing
    /// copies are selected, which needs no manifest.
    pub fn endpoint(
        endpoint: Endpoint,
        plugins: &[Routing],
        makes_copies: bool,
    ) -> Result<Recipient, OperationError> {
        if endpoint.state == EndpointState::Disabled {
            return Err(OperationError::Invalid(format!(
                "endpoint {:?} of tenant {:?} is disabled; enable it before you replay to it",
                endpoint.id, endpoint.tenant
            )));
        }
        let plugins_with_endpoints: Vec<Routing> =
            plugins.iter().filter(|plugin| plugin.tenant.is_some()).cloned().collect();
        if makes_copies && plugins_with_endpoints.is_empty() {
            let why = "no valid manifest in the plugin directory has \"endpoints\", so the tenant's messages are unknown";
            return Err(OperationError::Invalid(why.into()));
        }
        Ok(Recipient::Endpoint(Box::new(endpoint), plugins_with_endpoints))
    }

    /// Whether the message is one of the recipient's copies.
    pub fn owns_copy(&self, message: &Candidate) -> bool {
        match self {
            Recipient::Subscriber(plugin) => plugin.has_copies_in(&message.topic),
            Recipient::Endpoint(endpoint, _) => {
                message.is_endpoint_copy()
                    && message.key.as_ref() == Some(&endpoint.id)
                    && message.header(TENANT_HEADER) == Some(endpoint.tenant.as_str())
            }
        }
    }

    /// The copies that the recipient would get if the message were published now.
    pub fn copies_of(&self, message: &Candidate) -> Vec<NewCopy> {
        let id = message.id.to_string();
        let topic = message.topic.as_str();
        let new_copy =
            |topic: String, key: Option<String>, headers: Vec<(String, String)>| NewCopy {
                id: id_of_copy(message, &topic, key.as_deref()),
                original: message.id,
                topic,
                key,
                headers,
                after: Duration::ZERO,
            };
        match self {
            Recipient::Subscriber(plugin)
                if plugin.subscribes_to(topic) && !plugin.filters_out(topic, &message.headers) =>
            {
                vec![new_copy(
                    plugin.topic_of_copy(topic),
                    None,
                    vec![Lineage::header_of_copies(message.id)],
                )]
            }
            Recipient::Endpoint(endpoint, plugins) if may_be_copied_for(endpoint, message) => {
                let key = message.key.as_deref();
                // The message must name the endpoint's tenant, reach the plugin by its topic and
                // event type, and match the endpoint's own choices.
                let delivers_to_endpoint = |plugin: &&Routing| {
                    let tenant =
                        plugin.tenant.as_ref().and_then(|source| source.of(key, &message.headers));
                    tenant == Some(endpoint.tenant.as_str())
                        && (plugin.subscribes_to(topic) || plugin.owns(topic))
                        && !plugin.filters_out(topic, &message.headers)
                        && message.wanted_through.contains(&plugin.plugin)
                };
                let copy_for = |plugin: &Routing| {
                    let original = Original { id: &id, topic, key };
                    let endpoint_copy =
                        EndpointCopy::new(&plugin.plugin, &endpoint.id, &endpoint.tenant, original);
                    new_copy(
                        endpoint_copy.topic,
                        Some(endpoint_copy.endpoint),
                        endpoint_copy.headers.into_iter().collect(),
                    )
                };
                plugins.iter().filter(delivers_to_endpoint).map(copy_for).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Narrows a search to the messages that the recipient may get copies of. For an endpoint, it
    /// returns a search for each plugin, because plugins read the tenant from different places.
    pub fn narrow_to_originals(&self, search: Search) -> Vec<Search> {
        let Recipient::Endpoint(endpoint, plugins) = self else { return vec![search] };
        // A tenant such as `7` may be stored as a JSON number, which a search by header would miss.
        // So search by header only if the tenant can't be anything but a string.
        let is_always_string = serde_json::from_str::<serde_json::Value>(&endpoint.tenant).is_err();
        let narrow = |plugin: &Routing| {
            let mut search = search.clone();
            match &plugin.tenant {
                Some(TenantSource::Header(name)) if is_always_string => {
                    search.headers.entry(name.clone()).or_insert_with(|| endpoint.tenant.clone());
                }
                Some(TenantSource::Key) if search.keys.is_empty() => {
                    search.keys = vec![endpoint.tenant.clone()]
                }
                _ => {}
            }
            search
        };
        let mut searches: Vec<Search> = plugins.iter().map(narrow).collect();
        searches.dedup();
        searches
    }
}

/// Returns whether a message is an original, and is not addressed to another endpoint.
fn may_be_copied_for(endpoint: &Endpoint, message: &Candidate) -> bool {
    message.original().is_none()
        && !message.is_endpoint_copy()
        && message.header(ENDPOINT_HEADER).is_none_or(|only| only == endpoint.id)
}

/// Derives a new copy's ID, so that two concurrent replays insert it only once. Like the ID of any
/// copy, it begins with the time of the original's delivery, which is how `message_context.rs`
/// finds it.
fn id_of_copy(original: &Candidate, topic: &str, key: Option<&str>) -> MessageId {
    let digest = Sha256::digest(format!("{}\0{topic}\0{}", original.id, key.unwrap_or_default()));
    let bits: [u8; 10] = std::array::from_fn(|index| digest[index]);
    MessageId(
        uuid::Builder::from_unix_timestamp_millis(original.delivered_at_ms.unsigned_abs(), &bits)
            .into_uuid(),
    )
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Recipient::Subscriber(plugin) => write!(f, "subscriber {:?}", plugin.plugin),
            Recipient::Endpoint(endpoint, _) => {
                write!(f, "endpoint {:?} of tenant {:?}", endpoint.id, endpoint.tenant)
            }
        }
    }
}
