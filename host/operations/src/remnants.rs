//! Erases the *remnants* of erased messages: data that outboxd has derived from them, and stores
//! outside their own rows.
//!
//! These are the rows of their keys and replace keys, the last errors of their endpoints, filters
//! in the audit log, failure causes in the rollups (the charts' counts), the facts that they have
//! failed, and the WAL.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::{Lineage, MessageId, reason_of_quoting_cause};
use outboxd_store::{Extent, Fact, Intervention, OutboxAdmin, OutboxError, Period, Remnant};
use serde_json::json;
use uuid::Uuid;

use super::activity::Activity;
use super::audit_filters::AuditFilters;
use super::causes::causes;
use super::erase::Erasure;
use super::fields::PAYLOADS_AT_ONCE;
use super::filter::Filter;
use super::find::COUNT_MAX;
use super::format::short_id;
use super::linked::LinkedMessage;

/// The most entries of the audit log that are read, newest first.
const AUDIT_ENTRIES_MAX: u32 = 100_000;

/// The keys and the endpoints of some messages.
#[derive(Default)]
pub(super) struct KeysAndEndpoints {
    keys: BTreeSet<String>,
    endpoints: BTreeSet<String>,
}

impl KeysAndEndpoints {
    pub fn add(&mut self, message: &LinkedMessage) {
        match message.lineage() {
            Lineage::EndpointCopy { endpoint, .. } => {
                self.endpoints.insert(endpoint.into());
            }
            _ => self.keys.extend(message.listed.summary.key.clone()),
        }
    }
}

/// The information that is needed to find an erasure's remnants. It must be collected before the
/// messages are deleted.
#[derive(Default)]
pub(super) struct Remnants {
    /// The erasure is about a person: it names a key, a tenant, a header, a text or an ID.
    /// Otherwise, keys and the audit log are left alone.
    is_personal: bool,
    keys: BTreeSet<String>,
    endpoints: BTreeSet<String>,
    erased: BTreeSet<MessageId>,
    /// The topics that the erasure names.
    topics: Vec<String>,
    /// The messages whose replace keys are erased.
    replaced: Vec<MessageId>,
    audit_log: Vec<Intervention>,
    /// Decides which filter values in the entries of `audit_log` must be erased.
    audit_filters: AuditFilters,
}

impl Remnants {
    pub async fn new(
        store: &dyn OutboxAdmin,
        Erasure { search, tenant }: &Erasure,
        is_by_id: bool,
    ) -> Result<Remnants, OutboxError> {
        let mut keys = BTreeSet::from_iter(search.keys.iter().cloned());
        // A tenant's name may be the key of its messages.
        if let Some((tenant, _)) = tenant {
            keys.insert(tenant.clone());
        }
        let is_impersonal =
            keys.is_empty() && search.headers.is_empty() && search.text.is_none() && !is_by_id;
        if is_impersonal {
            return Ok(Remnants { topics: search.topics.clone(), ..Remnants::default() });
        }
        let audit_log = match store.interventions(AUDIT_ENTRIES_MAX).await {
            // A role may lack the privilege to read the audit log.
            Err(error) if error.is_broken() => Vec::new(),
            entries => entries?,
        };
        let mut audit_filters = AuditFilters::of(audit_log.iter().map(|entry| entry.what.as_str()));
        audit_filters.add_names(keys.iter().chain(search.headers.values()).chain(&search.text));
        Ok(Remnants { is_personal: true, keys, audit_log, audit_filters, ..Remnants::default() })
    }

    /// Collects what is needed from messages that are about to be deleted.
    pub async fn collect_from(
        &mut self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        keys_and_endpoints: &KeysAndEndpoints,
    ) -> Result<(), OutboxError> {
        self.erased.extend(ids);
        self.endpoints.extend(keys_and_endpoints.endpoints.iter().cloned());
        if self.is_personal {
            self.keys.extend(keys_and_endpoints.keys.iter().cloned());
            self.audit_filters.add_names(&keys_and_endpoints.keys);
        }
        // An operator may have searched for text from these messages, which the audit log then
        // quotes. So compare their content with the logged searches, until all of those have
        // matched.
        for ids in ids.chunks(PAYLOADS_AT_ONCE) {
            if !self.audit_filters.needs_content() {
                break;
            }
            let mut texts = store.dedup_keys(ids).await?;
            for LinkedMessage { listed, headers, .. } in
                LinkedMessage::load(store, ids, Extent::ROWS).await?
            {
                texts.push(json!(BTreeMap::from_iter(headers)).to_string());
                texts.extend(listed.summary.key.into_iter().chain(listed.summary.last_error));
            }
            let payloads = store.payloads(ids).await?;
            texts.extend(
                payloads
                    .into_values()
                    .map(|payload| String::from_utf8_lossy(&payload).into_owned()),
            );
            texts.iter().for_each(|text| self.audit_filters.match_content(text));
        }
        Ok(())
    }

    /// Marks the replace keys of these messages for erasure. Only call this if none of their copies
    /// is left waiting, because a later replace finds those copies through the replace key.
    pub fn add_replace_keys(&mut self, ids: &[MessageId]) {
        self.replaced.extend(ids);
    }

    /// Keeps the erased messages from counting toward a stop. Erasing a topic also covers its
    /// failed messages that were cancelled or replaced, which an operator can't reach in any other
    /// way.
    async fn forget_failures(&self, store: &dyn OutboxAdmin) -> Result<(), OutboxError> {
        let progress = store.progress().await?;
        let remaining = store.failed_messages(&progress.failed_ids()).await?;
        let is_erased = |fact: &Fact| {
            let id = fact.failed_id()?;
            let is_named = self.topics.iter().any(|topic| Fact::topic_name(topic) == fact.topic);
            let is_gone = is_named && remaining.iter().all(|message| message.id != id);
            (is_gone || self.erased.contains(&id)).then_some(id)
        };
        store.forget_failures(&Vec::from_iter(progress.facts.iter().filter_map(is_erased))).await
    }

    /// Erases the remnants, and returns a warning for each kind that could not be erased.
    pub async fn erase(&self, store: &dyn OutboxAdmin) -> Vec<String> {
        let keys = Vec::from_iter(self.keys.iter().cloned());
        let endpoints = Vec::from_iter(self.endpoints.iter().cloned());
        let mut rewritten_entries = Vec::new();
        for entry in &self.audit_log {
            if let Some(description) = self.audit_filters.rewrite(&entry.what) {
                rewritten_entries.push((&entry.id, description));
            }
        }
        let kinds: [(&str, Vec<Remnant>); 5] = [
            ("the keys", keys.chunks(COUNT_MAX).map(Remnant::Keys).collect()),
            (
                "the replace keys",
                self.replaced.chunks(COUNT_MAX).map(Remnant::ReplaceKeys).collect(),
            ),
            (
                "the endpoints' errors",
                endpoints.chunks(COUNT_MAX).map(Remnant::EndpointErrors).collect(),
            ),
            (
                "the audit log",
                rewritten_entries
                    .iter()
                    .map(|(id, replacement)| Remnant::AuditEntry { id, replacement })
                    .collect(),
            ),
            ("the WAL", vec![Remnant::Wal]),
        ];
        let erase_causes = async {
            self.forget_failures(store).await?;
            LiveCauses::load(store).await?.erase_others(store).await
        };
        let mut results = vec![("the failure counts", erase_causes.await)];
        for (location, remnants) in kinds {
            results.push((location, erase_all(store, remnants).await));
        }
        let mut warnings = Vec::new();
        for (location, result) in results {
            if let Err(error) = result {
                warnings.push(format!("data may remain in {location}: {error}"));
            }
        }
        warnings
    }
}

async fn erase_all(store: &dyn OutboxAdmin, remnants: Vec<Remnant<'_>>) -> Result<(), OutboxError> {
    for remnant in remnants {
        store.erase_remnant(remnant).await?;
    }
    Ok(())
}

/// The failure causes of the messages that are still dead or failing.
///
/// A cause can quote an error, which can contain a message's data. The rollups don't record which
/// messages they have counted. So every cause that quotes an error is erased, unless a remaining
/// message still has it.
pub struct LiveCauses(BTreeSet<String>);

impl LiveCauses {
    pub async fn load(store: &dyn OutboxAdmin) -> Result<LiveCauses, OutboxError> {
        // Without the counts of past attempts, the causes come only from the messages that exist.
        let no_past_attempts = Activity::empty(Period::Hour);
        let all_topics = &Filter::default();
        let groups = causes(store, &no_past_attempts, all_topics).await?.groups;
        Ok(LiveCauses(groups.into_iter().map(|group| group.cause).collect()))
    }

    /// If `cause`, such as `cancelled: no user ann`, must be erased, returns its reason
    /// (`cancelled`), which is the part that may stay.
    pub fn reason_if_erased<'a>(&self, cause: &'a str) -> Option<&'a str> {
        let is_live = self.0.contains(cause);
        if is_live { None } else { reason_of_quoting_cause(cause) }
    }

    /// Renames the causes in the rollups that must be erased. Each gets a unique name, so that no
    /// two rows have to be merged.
    pub async fn erase_others(&self, store: &dyn OutboxAdmin) -> Result<(), OutboxError> {
        for name in &store.rollup_causes().await? {
            if let Some(reason) = self.reason_if_erased(name) {
                let replacement =
                    &format!("{reason} (erased {})", short_id(&Uuid::new_v4().to_string()));
                store.erase_remnant(Remnant::Cause { name, replacement }).await?;
            }
        }
        Ok(())
    }
}
