//! Describes a fan-out copy in the terms that operators use: the event that it was made from, and
//! its recipient.

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{CopyTopic, Lineage};
use outboxd_store::{MessageDetail, MessageSummary};
use serde::Serialize;
use utoipa::ToSchema;

/// The event and the recipient of a copy.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct CopyInfo {
    pub event_id: String,
    /// The topic of the event.
    pub topic: String,
    /// The key of the event.
    pub key: Option<String>,
    pub plugin: String,
    /// Null unless the copy is for a customer endpoint.
    pub tenant: Option<String>,
    pub endpoint: Option<String>,
}

impl CopyInfo {
    /// Returns `None` unless the message is a copy.
    pub fn of(message: &MessageDetail) -> Option<CopyInfo> {
        CopyInfo::decode(&message.summary, |name| message.headers[name].as_str())
    }

    /// Like [`Self::of`], for a summary. `header` looks up a header by its name.
    pub(crate) fn decode<'a>(
        summary: &'a MessageSummary,
        header: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<CopyInfo> {
        let lineage = Lineage::decode(&summary.topic, summary.key.as_deref(), &header);
        let event = lineage.original()?;
        let endpoint = if let Lineage::EndpointCopy { endpoint, .. } = lineage {
            Some(endpoint)
        } else {
            None
        };
        let tenant = if endpoint.is_some() { header(TENANT_HEADER) } else { None };
        Some(CopyInfo {
            event_id: event.id.into(),
            topic: event.topic.into(),
            key: event.key.map(Into::into),
            plugin: CopyTopic::parse(&summary.topic)?.plugin().into(),
            tenant: tenant.map(Into::into),
            endpoint: endpoint.map(Into::into),
        })
    }

    /// Returns the tenant for an endpoint's copy, and otherwise the plugin.
    pub fn recipient(&self) -> &str {
        self.tenant.as_ref().unwrap_or(&self.plugin)
    }

    /// Like [`Self::recipient`], but for an endpoint's copy it also names the endpoint and the
    /// plugin.
    pub fn recipient_in_full(&self) -> String {
        match &self.endpoint {
            Some(endpoint) => {
                format!("{} (endpoint {endpoint}, plugin {})", self.recipient(), self.plugin)
            }
            None => self.plugin.clone(),
        }
    }
}
