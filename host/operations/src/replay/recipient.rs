//! The one subscriber or endpoint that a fanned-out message is replayed to: which copies are its own, and which it would get.

use std::fmt;
use std::time::Duration;

use outboxd_core::endpoint_rules::{ENDPOINT_HEADER, TENANT_HEADER};
use outboxd_core::{EndpointCopy, Lineage, MessageId, Original, Routing, TenantSource, endpoint_wants};
use outboxd_store::{Endpoint, EndpointState, NewCopy, Search};
use sha2::{Digest as _, Sha256};

use super::candidate::Candidate;
use crate::OperationError;
use crate::event_types::PluginTypes;

pub enum Recipient {
    Subscriber(Routing),
    /// With the plugins that deliver to endpoints.
    Endpoint(Box<Endpoint>, Vec<Routing>),
}

impl Recipient {
    pub fn subscriber(name: &str, plugins: &[Routing], missed: bool) -> Result<Recipient, OperationError> {
        let subscribers = || plugins.iter().filter(|plugin| !plugin.subscriptions.is_empty());
        let Some(plugin) = subscribers().find(|plugin| plugin.plugin == name) else {
            let names: Vec<&str> = subscribers().map(|plugin| plugin.plugin.as_str()).collect();
            let known = match &names[..] {
                [] => "no valid manifest in the plugin directory has \"subscribe\"".into(),
                names => format!("the subscribers are {}", names.join(", ")),
            };
            return Err(OperationError::Invalid(format!("there is no subscriber {name:?}; {known}")));
        };
        // Its copies would be copied again, so each endpoint would have two rows for one message.
        if plugin.tenant.is_some() && !missed {
            let advice = "name one endpoint instead, or replay only what the subscriber missed";
            return Err(OperationError::Invalid(format!("subscriber {name:?} delivers to endpoints; {advice}")));
        }
        Ok(Recipient::Subscriber(plugin.clone()))
    }

    /// `makes_copies` is false if only the endpoint's existing copies are selected, which needs no manifest.
    pub fn endpoint(endpoint: Endpoint, plugins: &[Routing], makes_copies: bool) -> Result<Recipient, OperationError> {
        let plugins: Vec<Routing> = plugins.iter().filter(|plugin| plugin.tenant.is_some()).cloned().collect();
        let why = if endpoint.state == EndpointState::Disabled {
            format!(
                "endpoint {:?} of tenant {:?} is disabled; enable it before you replay to it",
                endpoint.id, endpoint.tenant
            )
        } else if plugins.is_empty() && makes_copies {
            "no valid manifest in the plugin directory has \"endpoints\", so the tenant's messages are unknown".into()
        } else {
            return Ok(Recipient::Endpoint(Box::new(endpoint), plugins));
        };
        Err(OperationError::Invalid(why))
    }

    /// Whether the message is one of the recipient's copies.
    pub fn has(&self, message: &Candidate) -> bool {
        match self {
            Recipient::Subscriber(plugin) => plugin.has_copies_in(&message.topic),
            Recipient::Endpoint(endpoint, _) => {
                message.is_endpoint_copy()
                    && message.key.as_ref() == Some(&endpoint.id)
                    && message.header(TENANT_HEADER) == Some(endpoint.tenant.as_str())
            }
        }
    }

    /// Whether the recipient still asks for the topic or the type of one of its copies.
    pub fn still_wants(&self, copy: &Candidate, types: &PluginTypes) -> bool {
        let Recipient::Endpoint(endpoint, _) = self else { return true };
        let Some(of) = copy.lineage().original() else { return false };
        let wants = |name: &str| endpoint_wants(&endpoint.topics, name);
        match types.owner(&copy.topic) {
            Some(plugin) => wants(types.matched(plugin, of.topic, &copy.headers).unwrap_or(of.topic)),
            // Without the manifest, any header may have the type for which this copy was made.
            None => wants(of.topic) || copy.headers.iter().any(|(_, value)| wants(value)),
        }
    }

    /// The copies that the recipient would get if the message were published now.
    pub fn copies_of(&self, message: &Candidate, types: &PluginTypes) -> Vec<NewCopy> {
        let (id, topic) = (message.id.to_string(), message.topic.as_str());
        let copy = |topic: String, key: Option<String>, headers: Vec<(String, String)>| NewCopy {
            id: id_of_copy(message, &topic, key.as_deref()),
            original: message.id,
            topic,
            key,
            headers,
            after: Duration::ZERO,
        };
        match self {
            Recipient::Subscriber(plugin)
                if plugin.subscribes_to(topic) && !types.declines(plugin, topic, &message.headers) =>
            {
                vec![copy(plugin.topic_of_copy(topic), None, vec![Lineage::header_of_copies(message.id)])]
            }
            Recipient::Endpoint(endpoint, plugins) if is_for(endpoint, message) => {
                let key = message.key.as_deref();
                let delivers = |plugin: &&Routing| {
                    let tenant = plugin.tenant.as_ref().and_then(|source| source.of(key, &message.headers));
                    let matched = types.matched(plugin, topic, &message.headers);
                    tenant == Some(endpoint.tenant.as_str())
                        && (plugin.subscribes_to(topic) || plugin.owns(topic))
                        && !types.declines(plugin, topic, &message.headers)
                        && matched.is_some_and(|name| endpoint_wants(&endpoint.topics, name))
                };
                let made = |plugin: &Routing| {
                    let original = Original { id: &id, topic, key };
                    let made = EndpointCopy::new(&plugin.plugin, &endpoint.id, &endpoint.tenant, original);
                    copy(made.topic, Some(made.endpoint), made.headers.into_iter().collect())
                };
                plugins.iter().filter(delivers).map(made).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Narrows a search to the recipient's copies, as far as the database can compare them.
    pub fn among_copies(&self, mut search: Search) -> Search {
        if let Recipient::Endpoint(endpoint, _) = self
            && search.keys.is_empty()
        {
            search.keys = vec![endpoint.id.clone()];
        }
        search
    }

    /// Narrows a search to the messages that the recipient may get copies of. Each plugin finds the tenant its own way.
    pub fn among_originals(&self, search: Search) -> Vec<Search> {
        let Recipient::Endpoint(endpoint, plugins) = self else { return vec![search] };
        // A header that a plain insert wrote as a number is the same tenant, but the database would not match it.
        let is_only_text = serde_json::from_str::<serde_json::Value>(&endpoint.tenant).is_err();
        let narrow = |plugin: &Routing| {
            let mut search = search.clone();
            match &plugin.tenant {
                Some(TenantSource::Header(name)) if is_only_text => {
                    search.headers.entry(name.clone()).or_insert_with(|| endpoint.tenant.clone());
                }
                Some(TenantSource::Key) if search.keys.is_empty() => search.keys = vec![endpoint.tenant.clone()],
                _ => {}
            }
            search
        };
        let mut searches: Vec<Search> = plugins.iter().map(narrow).collect();
        searches.dedup();
        searches
    }
}

/// Whether a message is a producer's, and is not meant for another endpoint.
fn is_for(endpoint: &Endpoint, message: &Candidate) -> bool {
    message.original().is_none()
        && !message.is_endpoint_copy()
        && message.header(ENDPOINT_HEADER).is_none_or(|only| only == endpoint.id)
}

/// Derives a new copy's ID, so that two replays at the same time insert it once. Like the ID of any copy, it begins with
/// the time of the original's delivery, by which `story.rs` finds it.
fn id_of_copy(original: &Candidate, topic: &str, key: Option<&str>) -> MessageId {
    let digest = Sha256::digest(format!("{}\0{topic}\0{}", original.id, key.unwrap_or_default()));
    let bits: [u8; 10] = std::array::from_fn(|index| digest[index]);
    MessageId(uuid::Builder::from_unix_timestamp_millis(original.delivered_at_ms.unsigned_abs(), &bits).into_uuid())
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Recipient::Subscriber(plugin) => write!(f, "subscriber {:?}", plugin.plugin),
            Recipient::Endpoint(endpoint, _) => write!(f, "endpoint {:?} of tenant {:?}", endpoint.id, endpoint.tenant),
        }
    }
}
