//! Erases what outboxd has derived from erased messages, outside their own rows.

use std::collections::BTreeSet;

use outboxd_core::{Lineage, MessageId, reason_of_quoting_cause};
use outboxd_store::{Extent, Intervention, OutboxAdmin, Period, Remnant, StoreError};
use uuid::Uuid;

use super::activity::Activity;
use super::causes::causes;
use super::erase::Erasure;
use super::fields::{Field, PAYLOADS_AT_ONCE};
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
    headers: BTreeSet<String>,
    endpoints: BTreeSet<String>,
    replaced: Vec<MessageId>,
    audit_log: Vec<Intervention>,
    /// The texts that operators have searched for, in lower case, which no erased message has contained so far.
    unrelated_texts: BTreeSet<String>,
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
        let filters = audit_log.iter().flat_map(|entry| filters(&entry.what));
        let unrelated_texts = filters.filter_map(|filter| filter.searched_text()).collect();
        let headers = search.headers.values().cloned().collect();
        Ok(Remnants { is_personal: true, keys, headers, audit_log, unrelated_texts, ..Remnants::default() })
    }

    pub async fn note(
        &mut self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        owners: &Owners,
    ) -> Result<(), StoreError> {
        self.endpoints.extend(owners.endpoints.iter().cloned());
        self.keys.extend(owners.keys.iter().filter(|_| self.is_personal).cloned());
        for ids in ids.chunks(PAYLOADS_AT_ONCE) {
            if self.unrelated_texts.is_empty() {
                break;
            }
            for Linked { listed, headers, .. } in Linked::load(store, ids, Extent::ROWS).await? {
                let headers = headers.iter().map(|(_, value)| value);
                headers
                    .chain(&listed.summary.key)
                    .chain(&listed.summary.last_error)
                    .for_each(|text| self.note_text(text));
            }
            let payloads = store.contents()?.payloads(ids).await?;
            payloads.values().for_each(|payload| self.note_text(&String::from_utf8_lossy(payload)));
        }
        Ok(())
    }

    /// Only call this if no copies of the messages keep waiting, since a replace finds those through their replace key.
    pub fn note_replace_keys(&mut self, ids: &[MessageId]) {
        self.replaced.extend(ids);
    }

    fn note_text(&mut self, text: &str) {
        let text = text.to_lowercase();
        self.unrelated_texts.retain(|searched| !text.contains(searched));
    }

    /// Returns a warning for each kind of remnant that could not be erased.
    pub async fn erase(&self, store: &dyn OutboxAdmin) -> Vec<String> {
        let keys = Vec::from_iter(self.keys.iter().cloned());
        let endpoints = Vec::from_iter(self.endpoints.iter().cloned());
        let can_replace = store.schema().await.map_or(true, |schema| schema.has_features);
        let replaced = if can_replace { &self.replaced[..] } else { &[] };
        let rewritten =
            Vec::from_iter(self.audit_log.iter().filter_map(|entry| Some((&entry.id, self.rewrite(&entry.what)?))));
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

    /// Returns the description of an entry of the audit log without the erased values, if it has any.
    fn rewrite(&self, description: &str) -> Option<String> {
        let is_erased = |filter: &Filter| {
            let value = match filter.name {
                "topic" | "state" | "reason" => return false,
                "header" => filter.value.split_once('=').unwrap_or_default().1,
                _ => &filter.value,
            };
            self.keys.contains(value)
                || self.headers.contains(value)
                || filter.searched_text().is_some_and(|text| !self.unrelated_texts.contains(&text))
        };
        let erased = filters(description).into_iter().filter(is_erased);
        let rewritten = erased.fold(description.to_owned(), |text, Filter { name, quoted, .. }| {
            text.replace(&format!("{name} {quoted}"), &format!("{name} (erased)"))
        });
        (rewritten != description).then_some(rewritten)
    }
}

async fn erase_all(store: &dyn OutboxAdmin, remnants: Vec<Remnant<'_>>) -> Result<(), StoreError> {
    for remnant in remnants {
        store.contents()?.erase_remnant(remnant).await?;
    }
    Ok(())
}

/// A filter in the audit log, such as `key "ann"`.
struct Filter<'a> {
    name: &'a str,
    quoted: &'a str,
    value: String,
}

impl Filter<'_> {
    fn searched_text(&self) -> Option<String> {
        let text = match self.name {
            "text" => Field::parse(&self.value).map_or(self.value.clone(), |field| field.value),
            "cause" => self.value.split_once(": ")?.1.split('#').max_by_key(|part| part.len())?.into(),
            _ => return None,
        };
        Some(text.to_lowercase())
    }
}

fn filters(mut description: &str) -> Vec<Filter<'_>> {
    let mut filters = Vec::new();
    while let Some(start) = description.find('"') {
        let (before, rest) = description.split_at(start);
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let Some(Ok(value)) = strings.next() else { break };
        let (quoted, rest) = rest.split_at(strings.byte_offset());
        filters.push(Filter { name: before.split_whitespace().next_back().unwrap_or_default(), quoted, value });
        description = rest;
    }
    filters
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
