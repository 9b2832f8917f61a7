//! Fan-out to customer endpoints: who a message's tenant is, and how a copy for one endpoint looks.
//!
//! All of a plugin's endpoint copies share one topic and have the endpoint's ID as their key, so
//! that the per-key limit and the circuit breaker apply per endpoint. The original's ID, topic and
//! key travel in headers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::endpoint_rules::{
    ENDPOINT_HEADER, FORMAT_HEADER, SUMMARY_HEADER, TENANT_HEADER, TEST_HEADER,
};
use crate::lineage::{KEY_HEADER, ORIGINAL_HEADER, STABLE_ID_HEADER, TOPIC_HEADER, VIA_HEADER};
use crate::{Catalog, CopyTopic, Message, MessageId, Original, Reason};

/// The URL that a plugin sends to. The host replaces it with that of the current endpoint.
pub const ENDPOINT_URL: &str = "https://endpoint.invalid/";

/// The manifest's `endpoints`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointPolicy {
    pub tenant: TenantSource,
    /// How long an endpoint may fail without a success before it is disabled. `None` means forever.
    pub disable_after: Option<Duration>,
    /// How long it may fail before a notice is published. `None` means forever.
    pub warn_after: Option<Duration>,
    /// The formats that an endpoint may choose.
    pub formats: Vec<String>,
    /// The name of the catalog's file, which is beside the manifest.
    pub catalog_file: Option<String>,
    /// Empty until that file has been read.
    pub catalog: Arc<Catalog>,
}

/// The part of a message that names its tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantSource {
    Header(String),
    Key,
}

impl TenantSource {
    /// Parses `{header.NAME}` or `{key}`.
    pub fn parse(text: &str) -> Option<TenantSource> {
        match text.strip_prefix('{')?.strip_suffix('}')? {
            "key" => Some(TenantSource::Key),
            field => {
                let name = field
                    .strip_prefix("header.")
                    .filter(|name| !name.is_empty() && !name.contains(['{', '}']));
                name.map(|name| TenantSource::Header(name.into()))
            }
        }
    }

    /// Returns a message's tenant. The header's name must match exactly, because a row-level
    /// security policy that checks `tenant` would not look at `Tenant`.
    pub fn of<'a>(&self, key: Option<&'a str>, headers: &'a [(String, String)]) -> Option<&'a str> {
        let tenant = match self {
            TenantSource::Header(name) => header(headers, name),
            TenantSource::Key => key,
        };
        tenant.filter(|tenant| !tenant.is_empty())
    }

    /// Returns whether an endpoint copy belongs to `tenant`. Any producer can insert a row that
    /// looks like a copy, so both its tenant header and the tenant of its original must match.
    pub fn owns(&self, copy: &Message, tenant: &str) -> bool {
        let headers = &copy.headers;
        header(headers, TENANT_HEADER) == Some(tenant)
            && self.of(header(headers, KEY_HEADER), headers).is_none_or(|named| named == tenant)
    }
}

impl fmt::Display for TenantSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TenantSource::Header(name) => write!(f, "{{header.{name}}}"),
            TenantSource::Key => f.write_str("{key}"),
        }
    }
}

/// Returns the topic of a plugin's endpoint copies.
pub fn endpoint_topic(plugin: &str) -> String {
    CopyTopic::Endpoints { plugin }.to_string()
}

/// Tells a customer why an attempt has no response from their server, if it has failed without a
/// request. It reveals nothing internal.
pub fn why_not_sent(reason: Reason) -> &'static str {
    use Reason::*;
    match reason {
        Discarded => "Not sent: the endpoint's event types or filter no longer match this event",
        EndpointDisabled => "Not sent: the endpoint is disabled",
        EndpointInvalid => "Not sent: the endpoint's filter or format is invalid",
        Expired => "Not sent: the event has expired",
        TooLarge => "Not sent: the event is too large",
        Overload | Unrouted => "Not sent: the sender has postponed the request",
        // An earlier attempt may have sent it.
        Exhausted | Crashed | Interrupted | Lapsed | Panic => {
            "No response: the sender was interrupted"
        }
        Retry | Cancelled | Trap | Deadline | Cpu | Memory | Denied | NoEndpoint | Partial => {
            "Not sent: the sender could not prepare the request"
        }
    }
}

/// What distinguishes a copy for one endpoint from the message that it is copied from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointCopy {
    pub topic: String,
    /// The endpoint's ID, which is the copy's key.
    pub endpoint: String,
    /// Added to the message's own headers.
    pub headers: BTreeMap<String, String>,
}

impl EndpointCopy {
    pub fn new(plugin: &str, endpoint: &str, tenant: &str, original: Original<'_>) -> EndpointCopy {
        let headers = [
            (ORIGINAL_HEADER, original.id),
            (TOPIC_HEADER, original.topic),
            (TENANT_HEADER, tenant),
        ];
        let headers = headers.into_iter().chain(original.key.map(|key| (KEY_HEADER, key)));
        EndpointCopy {
            topic: endpoint_topic(plugin),
            endpoint: endpoint.into(),
            headers: headers.map(|(name, value)| (name.into(), value.into())).collect(),
        }
    }

    /// Records the subscriber's copy that this copy is made from, so that cancelling the former
    /// also cancels this one.
    pub fn via(mut self, copy: Option<MessageId>) -> EndpointCopy {
        self.headers.extend(copy.map(|id| (VIA_HEADER.into(), id.to_string())));
        self
    }

    /// Returns the endpoint and the original topic, to be included in the copy's dedup key. The
    /// copies of all topics and for all endpoints share one topic, so their dedup keys would
    /// otherwise collide.
    pub fn dedup_scope(&self) -> String {
        format!(
            "{}\n{}\n",
            self.endpoint,
            self.headers.get(TOPIC_HEADER).map_or("", String::as_str)
        )
    }

    /// Returns a copy as its handler sees it: with the original's ID, topic and key, and the
    /// endpoint's ID in a header. It removes the headers that only [`crate::Routing::webhook`] may
    /// set.
    pub fn restore(copy: &Message) -> Message {
        let header_value = |name| header(&copy.headers, name);
        let is_shown = |(name, _): &&(String, String)| {
            let lineage = [TOPIC_HEADER, KEY_HEADER, VIA_HEADER, STABLE_ID_HEADER];
            let from_host = [ENDPOINT_HEADER, FORMAT_HEADER, SUMMARY_HEADER, TEST_HEADER];
            !lineage.contains(&&**name)
                && !from_host.iter().any(|reserved| name.eq_ignore_ascii_case(reserved))
        };
        let mut headers: Vec<(String, String)> =
            copy.headers.iter().filter(is_shown).cloned().collect();
        headers.extend(copy.key.clone().map(|endpoint| (ENDPOINT_HEADER.to_owned(), endpoint)));
        headers.sort();
        Message {
            id: header_value(ORIGINAL_HEADER)
                .and_then(|id| id.parse().ok())
                .map_or(copy.id, MessageId),
            topic: header_value(TOPIC_HEADER).map_or_else(|| copy.topic.clone(), Into::into),
            key: header_value(KEY_HEADER).map(str::to_owned),
            payload: copy.payload.clone(),
            headers,
            created_at_ms: copy.created_at_ms,
        }
    }
}

fn header<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::Payload;

    const ID: &str = "00000000-0000-0000-0000-000000000007";

    fn copy(tenant: &str, key: Option<&str>, own_headers: &[(&str, &str)]) -> Message {
        let copy = EndpointCopy::new(
            "hooks",
            "ep_1",
            tenant,
            Original { id: ID, topic: "orders.created", key },
        );
        let mut headers = copy.headers;
        headers
            .extend(own_headers.iter().map(|(name, value)| (name.to_string(), value.to_string())));
        Message {
            id: MessageId(Uuid::from_u128(8)),
            topic: copy.topic.into(),
            key: Some(copy.endpoint),
            payload: Payload::Bytes(b"{}".into()),
            headers: headers.into_iter().collect(),
            created_at_ms: 1,
        }
    }

    #[test]
    fn a_tenant_comes_from_one_header_or_the_key() {
        let headers = [("Tenant".into(), "globex".into()), ("tenant".into(), "acme".into())];
        let of = |text| {
            TenantSource::parse(text).and_then(|source| source.of(Some("initech"), &headers))
        };

        assert_eq!(
            [of("{header.tenant}"), of("{key}"), of("{header.TENANT}")],
            [Some("acme"), Some("initech"), None]
        );
        assert_eq!(TenantSource::Key.of(Some(""), &[]), None);
        for text in ["tenant", "{header.}", "{topic}", "x{key}", "{header.a}{header.b}"] {
            assert_eq!(TenantSource::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_copy_belongs_only_to_a_tenant_that_all_of_its_fields_name() {
        let by_header = TenantSource::Header("tenant".into());

        assert!(by_header.owns(&copy("acme", None, &[("tenant", "acme")]), "acme"));
        assert!(!by_header.owns(&copy("acme", None, &[("tenant", "acme")]), "globex"));
        assert!(!by_header.owns(&copy("globex", None, &[("tenant", "acme")]), "globex"));
        assert!(!by_header.owns(&copy("acme", None, &[("tenant", "globex")]), "globex"));
        assert!(TenantSource::Key.owns(&copy("acme", Some("acme"), &[]), "acme"));
        assert!(!TenantSource::Key.owns(&copy("globex", Some("acme"), &[]), "globex"));
    }

    #[test]
    fn a_handler_sees_the_originals_id_topic_and_key() {
        let restored =
            EndpointCopy::restore(&copy("acme", Some("order-7"), &[(ENDPOINT_HEADER, "ep_2")]));

        assert_eq!((restored.id.to_string().as_str(), &*restored.topic), (ID, "orders.created"));
        assert_eq!(restored.key.as_deref(), Some("order-7"));
        assert_eq!(header(&restored.headers, ENDPOINT_HEADER), Some("ep_1"));
        assert_eq!(EndpointCopy::restore(&copy("acme", None, &[])).key, None);
    }
}
