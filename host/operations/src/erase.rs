//! Finds and deletes the messages that match a filter, at any age and together with their copies.
//! `erase_plan.rs` builds a complete erasure from these steps.
//!
//! A copy has another topic or key than its original, and the original may already be deleted. So
//! copies are not found through their originals. Instead, broad searches find candidates, and each
//! candidate is checked against the original's topic and key as its own row records them.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{Lineage, MessageId, Routing, State, TenantSource};
use outboxd_store::{Extent, OutboxAdmin, RecipientSearch, Search, Selection, StoreError};

use super::bulk::{BATCH, ChangeError};
use super::filter::Filter;
use super::find::Scan;
use super::linked::LinkedMessage;

/// The filter of an erasure. A message must match each part that is given.
#[derive(Clone, Debug, Default)]
pub struct Erasure {
    /// A copy also matches if its original has one of this search's topics or keys.
    pub search: Search,
    /// A tenant, and the plugins. A plugin's `endpoints` setting says whether a message names its
    /// tenant in a header or in its key.
    pub tenant: Option<(String, Vec<Routing>)>,
}

/// The messages that match.
#[derive(Debug, Default)]
pub struct Matches {
    /// Delivered or dead.
    pub finished: BTreeSet<MessageId>,
    /// Pending, held or in flight.
    pub waiting: BTreeSet<MessageId>,
}

impl Erasure {
    /// Reads the whole outbox. `progress` gets the number of matches so far.
    pub async fn find(&self, store: &dyn OutboxAdmin, progress: &(dyn Fn(u64) + Sync)) -> Result<Matches, StoreError> {
        self.visit(store, &RecipientSearch::default(), progress, &mut |_| {}).await
    }

    /// Like [`Self::find`], but also passes each match to `visit`, possibly more than once.
    pub(super) async fn visit(
        &self,
        store: &dyn OutboxAdmin,
        recipients: &RecipientSearch,
        progress: &(dyn Fn(u64) + Sync),
        visit: &mut (dyn FnMut(&LinkedMessage) + Send),
    ) -> Result<Matches, StoreError> {
        let mut matches = Matches::default();
        for search in self.candidate_searches() {
            let filter = Filter { query: search.into(), recipients: recipients.clone(), in_doubt: false };
            let mut scan = Scan::new(store, &filter, None).await?;
            while let Some(ids) = scan.next(usize::MAX).await? {
                for ids in ids.chunks(BATCH as usize) {
                    for message in LinkedMessage::load(store, ids, Extent::CAUSES).await? {
                        let summary = &message.listed.summary;
                        if self.matches(&summary.topic, summary.key.as_deref(), &message.headers) {
                            if message.is_finished() {
                                matches.finished.insert(message.id);
                            } else {
                                matches.waiting.insert(message.id);
                            }
                            visit(&message);
                        }
                    }
                }
                progress((matches.finished.len() + matches.waiting.len()) as u64);
            }
        }
        Ok(matches)
    }

    /// Returns searches that together find every match. They may also find other messages, which
    /// [`Self::matches`] rejects.
    fn candidate_searches(&self) -> Vec<Search> {
        let base = Search { topics: vec![], keys: vec![], ..self.search.clone() };
        let by_header = |(name, value): (String, String)| {
            let headers = BTreeMap::from_iter([(name, value)].into_iter().chain(base.headers.clone()));
            Search { headers, ..base.clone() }
        };
        // An endpoint's copy has the endpoint's ID as its key, and its original's key in a header.
        let by_key =
            |key: &String| [Search { keys: vec![key.clone()], ..base.clone() }, by_header(Lineage::header_of_key(key))];
        let mut searches: Vec<Search> = match &self.tenant {
            _ if !self.search.keys.is_empty() => self.search.keys.iter().flat_map(by_key).collect(),
            Some((tenant, plugins)) => {
                let by_source =
                    plugins.iter().filter_map(|plugin| plugin.tenant.as_ref()).flat_map(|source| match source {
                        TenantSource::Header(name) => vec![by_header((name.clone(), tenant.clone()))],
                        TenantSource::Key => by_key(tenant).into(),
                    });
                by_source.chain([by_header((TENANT_HEADER.into(), tenant.clone()))]).collect()
            }
            // Without a key, a tenant or a header to search for, every copy is a candidate.
            None if base.headers.is_empty() => {
                vec![self.search.clone(), Search { text: Some(Lineage::text_of_copies().into()), ..base.clone() }]
            }
            None => vec![base.clone()],
        };
        searches.dedup();
        searches
    }

    /// Returns whether a message has the topic, the key and the tenant of the filter. The searches
    /// have already compared the headers, the state and the time.
    pub(super) fn matches(&self, topic: &str, key: Option<&str>, headers: &[(String, String)]) -> bool {
        let header = |name: &str| headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let (original_topic, original_key) =
            Lineage::decode(topic, key, header).original().map_or((topic, key), |original| (original.topic, original.key));
        let is_among = |wanted: &[String], values: [Option<&str>; 2]| {
            wanted.is_empty() || wanted.iter().any(|value| values.contains(&Some(value)))
        };
        let belongs_to_tenant = |(tenant, plugins): &(String, Vec<Routing>)| {
            let handles = |plugin: &Routing| {
                plugin.tenant.is_some() && (plugin.owns(original_topic) || plugin.subscribes_to(original_topic))
            };
            // If no plugin with endpoints gets this topic, a tenant header is still trusted. The
            // key is not, because it may mean something other than a tenant there.
            let is_unhandled = !plugins.iter().any(handles);
            let names_tenant = |plugin: &Routing| {
                let applies =
                    |source: &&TenantSource| handles(plugin) || (is_unhandled && **source != TenantSource::Key);
                plugin.tenant.as_ref().filter(applies).and_then(|source| source.of(original_key, headers)) == Some(tenant)
            };
            // An endpoint's copy always has its tenant in this header.
            header(TENANT_HEADER).map_or_else(|| plugins.iter().any(names_tenant), |named| named == tenant)
        };
        is_among(&self.search.topics, [Some(topic), Some(original_topic)])
            && is_among(&self.search.keys, [key, original_key])
            && self.tenant.as_ref().is_none_or(belongs_to_tenant)
    }
}

/// Deletes the messages, and returns how many. Each is discarded first, so that the other messages
/// of its key can continue. If `includes_waiting` is false, a dead letter that has been redriven
/// since it was selected is not deleted.
pub async fn erase(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
    includes_waiting: bool,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<u64, ChangeError> {
    let states = if includes_waiting {
        vec![State::Dead, State::Pending, State::Held, State::Processing]
    } else {
        vec![State::Dead]
    };
    let mut changed = 0;
    for ids in ids.chunks(BATCH as usize) {
        let erased = async {
            store.discard(&Selection::InStates { ids: ids.into(), states: states.clone() }, BATCH).await?;
            store.erase(ids).await
        };
        changed += erased.await.map_err(|error| ChangeError { changed, error })?;
        progress(changed);
    }
    Ok(changed)
}
