//! Deletes the messages that match a filter, at any age and together with their copies.
//!
//! A copy has another topic or key than its original, which may be gone already. So each is judged by its own lineage.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{Lineage, MessageId, Routing, State, TenantSource};
use outboxd_store::{Extent, OutboxAdmin, RecipientSearch, Search, Selection, StoreError};

use super::bulk::{BATCH, Broken};
use super::filter::Filter;
use super::find::Scan;
use super::linked::Linked;

/// A filter. A message must match each part that is given.
#[derive(Clone, Debug, Default)]
pub struct Erasure {
    /// Its topics and keys also match those of a copy's original.
    pub search: Search,
    /// A tenant, and the plugins whose `endpoints` say how a message names one.
    pub tenant: Option<(String, Vec<Routing>)>,
}

/// The messages that match.
#[derive(Debug, Default)]
pub struct Matches {
    pub finished: BTreeSet<MessageId>,
    /// Pending, held or in flight.
    pub waiting: BTreeSet<MessageId>,
}

impl Erasure {
    /// Reads the whole outbox. `progress` gets the number of matches so far.
    pub async fn find(&self, store: &dyn OutboxAdmin, progress: &(dyn Fn(u64) + Sync)) -> Result<Matches, StoreError> {
        self.visit(store, &RecipientSearch::default(), progress, &mut |_| {}).await
    }

    /// Like [`Self::find`], and shows each match to `visit`, perhaps more than once.
    pub(super) async fn visit(
        &self,
        store: &dyn OutboxAdmin,
        recipients: &RecipientSearch,
        progress: &(dyn Fn(u64) + Sync),
        visit: &mut (dyn FnMut(&Linked) + Send),
    ) -> Result<Matches, StoreError> {
        let mut matches = Matches::default();
        for search in self.searches() {
            let filter = Filter { query: search.into(), recipients: recipients.clone(), in_doubt: false };
            let mut scan = Scan::new(store, &filter, None).await?;
            while let Some(ids) = scan.next(usize::MAX).await? {
                for ids in ids.chunks(BATCH as usize) {
                    for message in Linked::load(store, ids, Extent::CAUSES).await? {
                        let summary = &message.listed.summary;
                        if self.matches(&summary.topic, summary.key.as_deref(), &message.headers) {
                            if message.is_finished() { &mut matches.finished } else { &mut matches.waiting }
                                .insert(message.id);
                            visit(&message);
                        }
                    }
                }
                progress((matches.finished.len() + matches.waiting.len()) as u64);
            }
        }
        Ok(matches)
    }

    /// Returns searches that together find at least the matches.
    fn searches(&self) -> Vec<Search> {
        let any = Search { topics: vec![], keys: vec![], ..self.search.clone() };
        let by_header = |(name, value): (String, String)| {
            let headers = BTreeMap::from_iter([(name, value)].into_iter().chain(any.headers.clone()));
            Search { headers, ..any.clone() }
        };
        let by_key =
            |key: &String| [Search { keys: vec![key.clone()], ..any.clone() }, by_header(Lineage::header_of_key(key))];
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
            None if any.headers.is_empty() => {
                vec![self.search.clone(), Search { text: Some(Lineage::text_of_copies().into()), ..any.clone() }]
            }
            None => vec![any.clone()],
        };
        searches.dedup();
        searches
    }

    /// The searches have compared the headers, the state and the time.
    pub(super) fn matches(&self, topic: &str, key: Option<&str>, headers: &[(String, String)]) -> bool {
        let header = |name: &str| headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let (first_topic, first_key) =
            Lineage::decode(topic, key, header).original().map_or((topic, key), |of| (of.topic, of.key));
        let is_among = |wanted: &[String], values: [Option<&str>; 2]| {
            wanted.is_empty() || wanted.iter().any(|one| values.contains(&Some(one)))
        };
        let is_tenants = |(tenant, plugins): &(String, Vec<Routing>)| {
            let handles = |plugin: &Routing| {
                plugin.tenant.is_some() && (plugin.owns(first_topic) || plugin.subscribes_to(first_topic))
            };
            // In a topic that none of them gets, a header still names a tenant, but a key is something else.
            let is_unhandled = !plugins.iter().any(handles);
            let names_it = |plugin: &Routing| {
                let applies =
                    |source: &&TenantSource| handles(plugin) || (is_unhandled && **source != TenantSource::Key);
                plugin.tenant.as_ref().filter(applies).and_then(|source| source.of(first_key, headers)) == Some(tenant)
            };
            header(TENANT_HEADER).map_or_else(|| plugins.iter().any(names_it), |named| named == tenant)
        };
        is_among(&self.search.topics, [Some(topic), Some(first_topic)])
            && is_among(&self.search.keys, [key, first_key])
            && self.tenant.as_ref().is_none_or(is_tenants)
    }
}

/// Deletes the messages, and returns how many. Each is discarded first, which lets its key continue. Unless
/// `includes_waiting`, a dead letter that has been redriven meanwhile stays.
pub async fn erase(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
    includes_waiting: bool,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<u64, Broken> {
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
        changed += erased.await.map_err(|error| Broken { changed, error })?;
        progress(changed);
    }
    Ok(changed)
}
