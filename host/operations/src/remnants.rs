//! Erases what outboxd has derived from erased messages, outside their own rows.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::{Lineage, MessageId, reason_of_quoting_cause};
use outboxd_store::{Extent, Intervention, OutboxAdmin, Period, Remnant, StoreError};
use serde_json::json;
use uuid::Uuid;

use super::activity::Activity;
use super::audit_filters::AuditFilters;
use super::causes::causes;
use super::erase::Erasure;
use super::fields::PAYLOADS_AT_ONCE;
use super::find::COUNT_MAX;
use super::format::short_id;
use super::linked::Linked;

/// The most entries of the audit log that are read, newest first.
const AUDIT_ENTRIES_MAX: u32 = 100_000;

/// The keys and the endpoints of some messages.
#[derive(Default)]
pub(super) struct Owners {
    keys: BTreeSet<String>,
    endpoints: BTreeSet<String>,
}

impl Owners {
    pub fn note(&mut self, message: &Linked) {
        match message.lineage() {
            Lineage::EndpointCopy { endpoint, .. } => _ = self.endpoints.insert(endpoint.into()),
            _ => self.keys.extend(message.listed.summary.key.clone()),
        }
    }
}

/// What leads from the messages of an erasure to their remnants. It is collected before they are deleted.
#[derive(Default)]
pub(super) struct Remnants {
    /// The filter is about somebody, not only about a topic. Keys and the audit log are left alone otherwise.
    is_personal: bool,
    keys: BTreeSet<String>,
    endpoints: BTreeSet<String>,
    replaced: Vec<MessageId>,
    audit_log: Vec<Intervention>,
    audit_filters: AuditFilters,
}

impl Remnants {
    pub async fn new(store: &dyn OutboxAdmin, Erasure { search, tenant }: &Erasure) -> Result<Remnants, StoreError> {
        let keys = BTreeSet::from_iter(search.keys.iter().chain(tenant.iter().map(|(tenant, _)| tenant)).cloned());
        if keys.is_empty() && search.headers.is_empty() {
            return Ok(Remnants::default());
        }
        let audit_log = match store.interventions(AUDIT_ENTRIES_MAX).await {
            // Schema 4 has no audit log.
            Err(StoreError::Broken(_)) => Vec::new(),
            entries => entries?,
        };
        let mut audit_filters = AuditFilters::of(audit_log.iter().map(|entry| entry.what.as_str()));
        audit_filters.note_names(keys.iter().chain(search.headers.values()));
        Ok(Remnants { is_personal: true, keys, audit_log, audit_filters, ..Remnants::default() })
    }

    pub async fn note(
        &mut self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        owners: &Owners,
    ) -> Result<(), StoreError> {
        self.endpoints.extend(owners.endpoints.iter().cloned());
        if self.is_personal {
            self.keys.extend(owners.keys.iter().cloned());
            self.audit_filters.note_names(&owners.keys);
        }
        for ids in ids.chunks(PAYLOADS_AT_ONCE) {
            if !self.audit_filters.needs_content() {
                break;
            }
            let mut texts = store.contents()?.dedup_keys(ids).await?;
            for Linked { listed, headers, .. } in Linked::load(store, ids, Extent::ROWS).await? {
                texts.push(json!(BTreeMap::from_iter(headers)).to_string());
                texts.extend(listed.summary.key.into_iter().chain(listed.summary.last_error));
            }
            let payloads = store.contents()?.payloads(ids).await?;
            texts.extend(payloads.into_values().map(|payload| String::from_utf8_lossy(&payload).into_owned()));
            texts.iter().for_each(|text| self.audit_filters.note_content(text));
        }
        Ok(())
    }

    /// Only call this if no copies of the messages keep waiting, since a replace finds those through their replace key.
    pub fn note_replace_keys(&mut self, ids: &[MessageId]) {
        self.replaced.extend(ids);
    }

    /// Returns a warning for each kind of remnant that could not be erased.
    pub async fn erase(&self, store: &dyn OutboxAdmin) -> Vec<String> {
        let keys = Vec::from_iter(self.keys.iter().cloned());
        let endpoints = Vec::from_iter(self.endpoints.iter().cloned());
        let can_replace = store.schema().await.map_or(true, |schema| schema.has_features);
        let replaced = if can_replace { &self.replaced[..] } else { &[] };
        let rewritten = Vec::from_iter(
            self.audit_log.iter().filter_map(|entry| Some((&entry.id, self.audit_filters.rewrite(&entry.what)?))),
        );
        let kinds: [(&str, Vec<Remnant>); 5] = [
            ("the keys", keys.chunks(COUNT_MAX).map(Remnant::Keys).collect()),
            ("the replace keys", replaced.chunks(COUNT_MAX).map(Remnant::ReplaceKeys).collect()),
            ("the endpoints' errors", endpoints.chunks(COUNT_MAX).map(Remnant::EndpointErrors).collect()),
            (
                "the audit log",
                rewritten.iter().map(|(id, replacement)| Remnant::AuditEntry { id, replacement }).collect(),
            ),
            ("the WAL", vec![Remnant::Wal]),
        ];
        let mut errors =
            vec![("the failure counts", async { LiveCauses::load(store).await?.erase_others(store).await }.await)];
        for (place, remnants) in kinds {
            errors.push((place, erase_all(store, remnants).await));
        }
        errors
            .into_iter()
            .filter_map(|(place, result)| Some(format!("data may remain in {place}: {}", result.err()?)))
            .collect()
    }
}

async fn erase_all(store: &dyn OutboxAdmin, remnants: Vec<Remnant<'_>>) -> Result<(), StoreError> {
    for remnant in remnants {
        store.contents()?.erase_remnant(remnant).await?;
    }
    Ok(())
}

/// The causes of the messages that are still dead or failing. A count does not know its messages, so any other cause that
/// quotes an error may quote an erased message.
pub struct LiveCauses(BTreeSet<String>);

impl LiveCauses {
    pub async fn load(store: &dyn OutboxAdmin) -> Result<LiveCauses, StoreError> {
        let groups = causes(store, &Activity::empty(Period::Hour), &[]).await?.groups;
        Ok(LiveCauses(groups.into_iter().map(|group| group.cause).collect()))
    }

    /// Returns what is left of a cause that must be erased.
    pub fn remainder<'a>(&self, cause: &'a str) -> Option<&'a str> {
        reason_of_quoting_cause(cause).filter(|_| !self.0.contains(cause))
    }

    /// Renames the other causes in the rollups. Each gets a name of its own, so that no two rows have to be merged.
    pub async fn erase_others(&self, store: &dyn OutboxAdmin) -> Result<(), StoreError> {
        for name in &store.contents()?.counted_causes().await? {
            if let Some(reason) = self.remainder(name) {
                let replacement = &format!("{reason} (erased {})", short_id(&Uuid::new_v4().to_string()));
                store.contents()?.erase_remnant(Remnant::Cause { name, replacement }).await?;
            }
        }
        Ok(())
    }
}
