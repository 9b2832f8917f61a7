//! Loads listed messages together with their headers. A list omits the headers, but they are what
//! links a copy to its original.

use std::collections::{BTreeSet, HashMap};

use outboxd_core::{Lineage, MessageId, State};
use outboxd_store::{Extent, Listed, OutboxAdmin, OutboxError};

use super::bulk::BATCH;
use super::copy_info::CopyInfo;

pub(crate) struct LinkedMessage {
    pub id: MessageId,
    pub listed: Listed,
    pub headers: Vec<(String, String)>,
}

impl LinkedMessage {
    /// Loads the messages in no particular order, and skips IDs that don't exist. `extent` limits
    /// the length of their errors and payloads.
    pub async fn load(
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        extent: Extent,
    ) -> Result<Vec<LinkedMessage>, OutboxError> {
        let mut messages = Vec::new();
        for ids in ids.chunks(BATCH as usize) {
            // The query for replays is the one that returns headers.
            let facts = store.replay_facts(ids).await?;
            let mut facts_by_id: HashMap<_, _> =
                facts.into_iter().map(|facts| (facts.id.to_string(), facts)).collect();
            for listed in store.listed(ids, extent).await? {
                if let Some(facts) = facts_by_id.remove(&listed.summary.id) {
                    messages.push(LinkedMessage { id: facts.id, listed, headers: facts.headers });
                }
            }
        }
        Ok(messages)
    }

    /// Like [`Self::load`], with no payloads and only the start of each error.
    pub async fn load_without_payloads(
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
    ) -> Result<Vec<LinkedMessage>, OutboxError> {
        LinkedMessage::load(store, ids, Extent::CAUSES).await
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.listed.summary.state.parse(), Ok(State::Delivered | State::Dead))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn lineage(&self) -> Lineage<'_> {
        let summary = &self.listed.summary;
        Lineage::decode(&summary.topic, summary.key.as_deref(), |name| self.header(name))
    }

    pub fn copy_info(&self) -> Option<CopyInfo> {
        CopyInfo::decode(&self.listed.summary, |name| self.header(name))
    }

    /// The published message that this one is a copy of.
    pub fn original(&self) -> Option<MessageId> {
        self.lineage().original()?.message_id()
    }

    /// The message that this one was copied from, which may be a copy itself.
    pub fn parent(&self) -> Option<MessageId> {
        match self.lineage() {
            Lineage::EndpointCopy { via: Some(via), .. } => via.parse().ok().map(MessageId),
            _ => self.original(),
        }
    }
}

/// Removes each copy whose original or parent is also in `ids`. It may stop once `enough` IDs are
/// left, and omit the rest.
pub(super) async fn without_copies(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
    enough: usize,
) -> Result<Vec<MessageId>, OutboxError> {
    let all = BTreeSet::from_iter(ids.iter().copied());
    let has_ancestor_in_list = |copy: &&LinkedMessage| {
        [copy.original(), copy.parent()]
            .into_iter()
            .flatten()
            .any(|id| id != copy.id && all.contains(&id))
    };
    let mut remaining = Vec::new();
    for ids in ids.chunks(BATCH as usize) {
        let messages = LinkedMessage::load_without_payloads(store, ids).await?;
        let copies =
            BTreeSet::from_iter(messages.iter().filter(has_ancestor_in_list).map(|copy| copy.id));
        remaining.extend(ids.iter().filter(|id| !copies.contains(id)));
        if remaining.len() >= enough {
            break;
        }
    }
    Ok(remaining)
}
