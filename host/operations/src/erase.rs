//! Finds and deletes the messages that match a filter, at any age and together with their copies.
//! `erase_plan.rs` builds a complete erasure from these steps.
//!
//! A copy has another topic or key than its original, and the original may already be deleted. So
//! copies are not found through their originals. Instead, broad searches find candidates. A copy's
//! own row tells its original's topic and key, and those are compared with the filter.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{Lineage, MessageId, Routing, State, TenantSource};
use outboxd_store::{OutboxAdmin, OutboxError, Search, Selection};

use super::bulk::{BATCH, ChangeError};
use super::filter::{Filter, IdPart};
use super::find::Scan;
use super::linked::LinkedMessage;
use super::partial_matches::partial_matches;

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
    pub async fn find(
        &self,
        store: &dyn OutboxAdmin,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Matches, OutboxError> {
        let (matches, _) = self.visit(store, &Filter::default(), progress, &mut |_| {}).await?;
        Ok(matches)
    }

    /// Like [`Self::find`], but also passes each match to `on_match`, possibly more than once.
    /// `conditions` has the filters that a [`Search`] has no fields for. It also counts the
    /// messages that it *spares*, because they have the text only inside a longer word.
    pub(super) async fn visit(
        &self,
        store: &dyn OutboxAdmin,
        conditions: &Filter,
        progress: &(dyn Fn(u64) + Sync),
        on_match: &mut (dyn FnMut(&LinkedMessage) + Send),
    ) -> Result<(Matches, u64), OutboxError> {
        let mut matches = Matches::default();
        let mut spared = BTreeSet::new();
        let mut scans = Vec::from_iter(
            self.candidate_searches().into_iter().map(|search| (conditions.with(search), false)),
        );
        // A copy has another ID than its original, and lacks some of its text. So a last scan looks
        // for the copies of the matches.
        let id = conditions.id.as_ref();
        if id.is_some() || self.search.text.is_some() {
            let text = Some(Lineage::text_of_copies().into());
            let mut copies = conditions.with(Search {
                text,
                topics: vec![],
                keys: vec![],
                ..self.search.clone()
            });
            copies.id = None;
            scans.push((copies, true));
        }
        for (filter, needs_original) in scans {
            let mut scan = Scan::new(store, &filter, None).await?;
            while let Some(ids) = scan.next(usize::MAX).await? {
                for ids in ids.chunks(BATCH as usize) {
                    let mut messages = LinkedMessage::load_without_payloads(store, ids).await?;
                    messages.retain(|message| {
                        let summary = &message.listed.summary;
                        let original =
                            message.lineage().original().and_then(|original| original.message_id());
                        let has_original = original.is_some_and(|original| {
                            matches.finished.contains(&original)
                                || matches.waiting.contains(&original)
                                || id.and_then(IdPart::whole) == Some(original)
                        });
                        (has_original || !needs_original)
                            && self.matches(
                                &summary.topic,
                                summary.key.as_deref(),
                                &message.headers,
                            )
                    });
                    let partial =
                        partial_matches(store, self.search.text.as_deref(), &messages).await?;
                    for message in messages.iter().filter(|message| !partial.contains(&message.id))
                    {
                        if message.is_finished() {
                            matches.finished.insert(message.id);
                        } else {
                            matches.waiting.insert(message.id);
                        }
                        on_match(message);
                    }
                    spared.extend(partial);
                }
                progress((matches.finished.len() + matches.waiting.len()) as u64);
            }
        }
        Ok((matches, spared.len() as u64))
    }

    /// Returns searches that together find every match. They may also find other messages, which
    /// [`Self::matches`] rejects.
    fn candidate_searches(&self) -> Vec<Search> {
        // The filter without its topics and keys, which may differ in a copy.
        let base = Search { topics: vec![], keys: vec![], ..self.search.clone() };
        let by_header = |(name, value): (String, String)| {
            let headers =
                BTreeMap::from_iter([(name, value)].into_iter().chain(base.headers.clone()));
            Search { headers, ..base.clone() }
        };
        // An endpoint's copy has the endpoint's ID as its key, and its original's key in a header.
        let by_key = |key: &String| {
            [
                Search { keys: vec![key.clone()], ..base.clone() },
                by_header(Lineage::header_of_key(key)),
            ]
        };
        let mut searches = Vec::new();
        if !self.search.keys.is_empty() {
            searches.extend(self.search.keys.iter().flat_map(by_key));
        } else if let Some((tenant, plugins)) = &self.tenant {
            for source in plugins.iter().filter_map(|plugin| plugin.tenant.as_ref()) {
                match source {
                    TenantSource::Header(name) => {
                        searches.push(by_header((name.clone(), tenant.clone())))
                    }
                    TenantSource::Key => searches.extend(by_key(tenant)),
                }
            }
            searches.push(by_header((TENANT_HEADER.into(), tenant.clone())));
        } else if !self.search.headers.is_empty() || self.search.text.is_some() {
            searches.push(base);
        } else {
            // Without a key, a tenant, a header or a text to search for, every copy is a candidate.
            searches.push(self.search.clone());
            searches.push(Search { text: Some(Lineage::text_of_copies().into()), ..base });
        }
        searches.dedup();
        searches
    }

    /// Returns whether a message has the topic, the key and the tenant of the filter. The searches
    /// have already compared the headers, the state and the time.
    pub(super) fn matches(
        &self,
        topic: &str,
        key: Option<&str>,
        headers: &[(String, String)],
    ) -> bool {
        let header = |name: &str| {
            headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
        };
        let (original_topic, original_key) = Lineage::decode(topic, key, header)
            .original()
            .map_or((topic, key), |original| (original.topic, original.key));
        let accepts_either = |wanted: &[String], values: [Option<&str>; 2]| {
            wanted.is_empty() || wanted.iter().any(|value| values.contains(&Some(value)))
        };
        let belongs_to_tenant =
            |(tenant, plugins): &(String, Vec<Routing>)| match header(TENANT_HEADER) {
                // An endpoint's copy always has its tenant in this header.
                Some(tenant_of_copy) => tenant_of_copy == tenant,
                None => tenant_sources(plugins, original_topic)
                    .iter()
                    .any(|source| source.of(original_key, headers) == Some(tenant.as_str())),
            };
        accepts_either(&self.search.topics, [Some(topic), Some(original_topic)])
            && accepts_either(&self.search.keys, [key, original_key])
            && self.tenant.as_ref().is_none_or(belongs_to_tenant)
    }
}

/// Returns the places where a message of `topic` may name its tenant.
fn tenant_sources<'a>(plugins: &'a [Routing], topic: &str) -> Vec<&'a TenantSource> {
    let plugins_of_topic =
        plugins.iter().filter(|plugin| plugin.owns(topic) || plugin.subscribes_to(topic));
    let sources = Vec::from_iter(plugins_of_topic.filter_map(|plugin| plugin.tenant.as_ref()));
    if !sources.is_empty() {
        return sources;
    }
    // No plugin with endpoints gets this topic. The tenant header of any plugin is still trusted.
    // The key is not, because it may mean something other than a tenant here.
    plugins
        .iter()
        .filter_map(|plugin| plugin.tenant.as_ref())
        .filter(|source| **source != TenantSource::Key)
        .collect()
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
            store
                .discard(&Selection::InStates { ids: ids.into(), states: states.clone() }, BATCH)
                .await?;
            store.erase(ids).await
        };
        changed += erased.await.map_err(|error| ChangeError { changed, error })?;
        progress(changed);
    }
    Ok(changed)
}
