//! A message that a replay has found, with the facts that decide whether and how it is replayed.

use std::collections::{HashMap, HashSet};

use outboxd_core::{CopyTopic, Lineage, MessageId, Reason, Routing, State};
use outboxd_store::{Extent, Listed, OutboxAdmin, OutboxError, ReplayFacts};

use crate::format::is_in_doubt;

#[derive(Clone, Debug)]
pub struct Candidate {
    pub id: MessageId,
    /// Its position in publish order.
    pub seq: i64,
    pub topic: String,
    pub key: Option<String>,
    pub headers: Vec<(String, String)>,
    pub state: State,
    /// When it was delivered, or else when it was published.
    pub delivered_at_ms: i64,
    /// It has passed its expiry time, or a producer has cancelled or replaced it.
    pub is_expired: bool,
    pub is_discarded: bool,
    pub is_in_doubt: bool,
    /// It has had an attempt, and none of its leases has expired. After a lease expiry, an
    /// attempt's result is unknown, and only a relay can decide whether the message is in doubt.
    pub has_result: bool,
    /// No plugin version ran in its last attempt. The host itself delivered it, by making copies.
    pub was_copied: bool,
    /// It is a webhook that its endpoint no longer receives. `choices.rs` sets this and the next.
    pub is_unwanted: bool,
    /// For an original, the plugins through which the replay's endpoint receives it.
    pub wanted_through: Vec<String>,
}

impl Candidate {
    /// Loads the messages, and skips IDs that don't exist. A delivered copy counts as expired if
    /// its original has expired.
    pub async fn load(
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
    ) -> Result<Vec<Candidate>, OutboxError> {
        let facts = store.replay_facts(ids).await?;
        let mut facts: HashMap<String, ReplayFacts> =
            facts.into_iter().map(|row| (row.id.to_string(), row)).collect();
        let candidate = |Listed { summary, last, .. }: Listed| {
            let ReplayFacts { id, seq, headers, is_expired } = facts.remove(&summary.id)?;
            Some(Candidate {
                id,
                seq,
                headers,
                is_expired,
                state: State::parse(&summary.state)?,
                delivered_at_ms: summary.delivered_at_ms.unwrap_or(summary.created_at_ms),
                is_discarded: summary.reason.as_deref() == Some(Reason::Discarded.as_str()),
                is_in_doubt: is_in_doubt(&summary),
                has_result: summary.attempts > 0 && summary.lapses == 0,
                was_copied: last.is_some_and(|last| last.digest.is_none()),
                is_unwanted: false,
                wanted_through: Vec::new(),
                topic: summary.topic,
                key: summary.key,
            })
        };
        // `Extent::CAUSES` loads the start of each error and no payload. The store lists the newest
        // message first, so reverse the order.
        let mut messages = Vec::from_iter(
            store.listed(ids, Extent::CAUSES).await?.into_iter().rev().filter_map(candidate),
        );
        let originals = messages.iter().filter_map(Candidate::delivered_original).collect();
        let expired_originals = expired(store, originals).await?;
        for message in &mut messages {
            message.is_expired |=
                message.delivered_original().is_some_and(|id| expired_originals.contains(&id));
        }
        Ok(messages)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    pub fn lineage(&self) -> Lineage<'_> {
        Lineage::decode(&self.topic, self.key.as_deref(), |name| self.header(name))
    }

    /// The message that this one is a copy of.
    pub fn original(&self) -> Option<MessageId> {
        self.lineage().original()?.message_id()
    }

    /// Returns the original if this is a delivered copy. Cancelling or replacing a delivered
    /// message expires only the original and not its copies, so the original must be checked too.
    pub fn delivered_original(&self) -> Option<MessageId> {
        if self.state == State::Delivered { self.original() } else { None }
    }

    pub fn is_endpoint_copy(&self) -> bool {
        CopyTopic::is_for_endpoints(&self.topic)
    }

    /// Returns whether delivering it again would copy it to all subscribers or endpoints. Without
    /// an owner of its topic, that is so if a plugin subscribes to the topic, or if the message was
    /// copied before. The latter also works on a machine without the manifests.
    pub fn fans_out(&self, plugins: &[Routing]) -> bool {
        if self.is_endpoint_copy() {
            return false;
        }
        match plugins.iter().find(|plugin| plugin.owns(&self.topic)) {
            // An owner copies its messages only if it has endpoints, which `tenant` configures.
            Some(owner) => owner.tenant.is_some(),
            None => {
                self.was_copied || plugins.iter().any(|plugin| plugin.subscribes_to(&self.topic))
            }
        }
    }
}

/// Returns the messages among `ids` that have expired, or were cancelled or replaced.
pub async fn expired(
    store: &dyn OutboxAdmin,
    ids: Vec<MessageId>,
) -> Result<HashSet<MessageId>, OutboxError> {
    let facts = if ids.is_empty() { Vec::new() } else { store.replay_facts(&ids).await? };
    Ok(facts.iter().filter(|row| row.is_expired).map(|row| row.id).collect())
}
