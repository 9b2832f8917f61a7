//! A complete erasure, as the CLI and the API run it. It deletes:
//!
//! - the messages that match the filter (`erase.rs`),
//! - their follow-ups, if the filter names a key, a tenant or an ID (`follow_ups.rs`),
//! - their *dead-letter events*, which were published to a `dead_letter_topic` when they died,
//! - their *remnants*: data that was derived from them and is stored elsewhere (`remnants.rs`).

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{Lineage, MessageId, Routing};
use outboxd_store::{Copies, Intervention, OutboxAdmin, OutboxError, RecipientSearch, Search};
use serde_json::Value;

use super::actor::Person;
use super::bulk::{ChangeError, Done};
use super::erase::{Erasure, Matches, erase};
use super::fields::PAYLOADS_AT_ONCE;
use super::filter::{Filter, Terms};
use super::follow_ups::{self, Link};
use super::linked::LinkedMessage;
use super::remnants::{KeysAndEndpoints, Remnants};
use super::{OperationError, find};

/// How often an erasure searches and deletes. While it runs, a relay can copy an event for a
/// subscriber, and then copy that copy for an endpoint.
const PASSES_MAX: usize = 3;

/// The action of an erasure in the audit log, and how its description starts.
const ACTION: &str = "purge";
const DESCRIPTION_START: &str = "messages by ";

/// Returns whether an entry of the audit log is about an erasure.
pub fn is_erasure(entry: &Intervention) -> bool {
    entry.action == ACTION && entry.what.starts_with(DESCRIPTION_START)
}

type Progress<'a> = &'a (dyn Fn(u64) + Sync);

/// What an operator has asked to erase.
pub struct ErasePlan {
    pub filter: Erasure,
    /// The filters that `filter` has no fields for.
    conditions: Filter,
    plugins: Vec<Routing>,
    /// The names of all filters.
    names: Vec<&'static str>,
    /// Also deletes messages that are pending, held or in flight.
    pub includes_waiting: bool,
}

/// The messages that an erasure deletes.
pub struct ToErase {
    matches: Vec<MessageId>,
    /// Dead-letter events. They are deleted in any state, because they could not be found once the
    /// matches are gone.
    events: Vec<MessageId>,
    /// The keys and endpoints of the matches, by which their remnants are found.
    keys_and_endpoints: KeysAndEndpoints,
    /// Whether a message that the filter itself matches is waiting.
    has_waiting_match: bool,
    /// The number of messages that are deleted only with `includes_waiting`.
    pub waiting: u64,
    /// The messages that stay, because they have the text only inside a longer word.
    pub spared: u64,
    /// How many of the messages are deleted only because they are follow-ups of others.
    pub follow_ups: u64,
}

impl ToErase {
    pub fn count(&self) -> u64 {
        (self.matches.len() + self.events.len()) as u64
    }
}

impl ErasePlan {
    /// Parses the filters of a search. With a tenant, `plugins` must be complete, because they say
    /// where a message names its tenant.
    pub fn new(
        terms: &Terms,
        plugins: Vec<Routing>,
        includes_waiting: bool,
    ) -> Result<Self, String> {
        // An erasure compares these itself, also with a copy's original, and takes any number of
        // them.
        let others = ["topic", "key", "tenant"]
            .iter()
            .fold(terms.clone(), |terms, name| terms.with(name, &[]));
        let mut conditions = others.filter(&plugins)?;
        // A plugin's messages include those that it has only copied for its endpoints.
        let recipients = RecipientSearch {
            copies: Copies::None,
            ..others.with("state", &[]).filter(&plugins)?.search.recipients
        };
        if terms.values("tenant").contains(&"") {
            return Err("tenant is empty; give it a value".into());
        }
        let values = |name| Vec::from_iter(terms.values(name).into_iter().map(String::from));
        let search = Search {
            topics: values("topic"),
            keys: values("key"),
            recipients: RecipientSearch::default(),
            ..conditions.search
        };
        conditions.search = Search { recipients, ..Search::default() };
        let filter = Erasure {
            search,
            tenant: values("tenant").pop().map(|tenant| (tenant, plugins.clone())),
        };
        let names =
            Terms::NAMES.into_iter().filter(|name| !terms.values(name).is_empty()).collect();
        Ok(ErasePlan { filter, conditions, plugins, names, includes_waiting })
    }

    /// Finds the messages, and changes nothing.
    pub async fn select(
        &self,
        store: &dyn OutboxAdmin,
        progress: Progress<'_>,
    ) -> Result<ToErase, OperationError> {
        // Patterns are not supported. A `*` is accepted only if a topic really has that name.
        for topic in self.filter.search.topics.iter().filter(|topic| topic.contains('*')) {
            let exact = Search { topics: vec![topic.clone()], ..Search::default() };
            if find::all(store, &exact.into(), None, 1).await?.is_empty() {
                let why = format!(
                    "topic {topic:?} is a pattern; name each topic, as \"outboxd stats\" shows it"
                );
                return Err(OperationError::Invalid(why));
            }
        }
        // The messages of a whole minute share their first eight digits.
        if let Some(part) = self.conditions.id.as_ref().filter(|id| id.whole().is_none()) {
            find::one(store, part)
                .await?
                .map_err(|why| OperationError::Invalid(why.to_string()))?;
        }
        Ok(self.find(store, progress).await?)
    }

    /// Deletes the messages and their remnants, and records that in the audit log. It also returns
    /// a warning for each kind of remnant that could not be erased.
    pub async fn carry_out(
        &self,
        store: &dyn OutboxAdmin,
        person: &Person,
        found: ToErase,
        progress: Progress<'_>,
    ) -> Result<(Done, Vec<String>), ChangeError> {
        let mut remnants = Remnants::new(store, &self.filter, self.conditions.id.is_some()).await?;
        let delete = self.delete(store, found, &mut remnants, progress);
        let done = person.changes(store, ACTION, &self.description(), delete).await;
        // Erase the remnants even after an error. Some messages may be gone, so a second run would
        // not find their remnants.
        let warnings = remnants.erase(store).await;
        Ok((done?, warnings))
    }

    async fn delete(
        &self,
        store: &dyn OutboxAdmin,
        mut found: ToErase,
        remnants: &mut Remnants,
        progress: Progress<'_>,
    ) -> Result<Done, ChangeError> {
        let mut changed = 0;
        for _ in 0..PASSES_MAX {
            let changed_before = changed;
            remnants
                .collect_from(store, &found.matches, &found.keys_and_endpoints)
                .await
                .map_err(|error| ChangeError { changed, error })?;
            // A later replace finds waiting copies through the replace key, so erase the replace
            // keys only if no message is left waiting.
            let leaves_none_waiting = self.includes_waiting || !found.has_waiting_match;
            if leaves_none_waiting {
                remnants.add_replace_keys(&found.matches);
            }
            // Dead-letter events are deleted in any state.
            for (ids, includes_waiting) in
                [(&found.events, true), (&found.matches, self.includes_waiting)]
            {
                let erased =
                    erase(store, ids, includes_waiting, &|count| progress(changed + count)).await;
                changed += erased.map_err(|failure| ChangeError {
                    changed: changed + failure.changed,
                    ..failure
                })?;
            }
            // A relay may have copied a message meanwhile if some were waiting, or if not all were
            // deleted. New copies are waiting, so another pass helps only if it may delete those.
            let may_have_new_copies =
                found.waiting > 0 || changed - changed_before != found.count();
            if !(may_have_new_copies && self.includes_waiting) {
                return Ok(Done { changed, more: false });
            }
            found =
                self.find(store, &|_| {}).await.map_err(|error| ChangeError { changed, error })?;
        }
        Ok(Done { changed, more: found.count() > 0 })
    }

    async fn find(
        &self,
        store: &dyn OutboxAdmin,
        progress: Progress<'_>,
    ) -> Result<ToErase, OutboxError> {
        let mut keys_and_endpoints = KeysAndEndpoints::default();
        let includes_follow_ups = self.includes_follow_ups();
        let mut links = Vec::new();
        let mut on_match = |message: &LinkedMessage| {
            if self.includes_waiting || message.is_finished() {
                keys_and_endpoints.add(message);
            }
            links.extend(includes_follow_ups.then(|| Link::of(message, &self.plugins)));
        };
        let (Matches { finished, mut waiting }, spared) =
            self.filter.visit(store, &self.conditions, progress, &mut on_match).await?;
        let has_waiting_match = !waiting.is_empty();
        let mut matches = &finished | &waiting;
        let mut follow_ups = BTreeSet::new();
        if !links.is_empty() {
            let found = follow_ups::find(store, &links, &self.plugins).await?;
            follow_ups = &found.all - &matches;
            matches.extend(&follow_ups);
            waiting.extend(found.unfinished);
        }
        if !self.includes_waiting {
            matches = &matches - &waiting;
        }
        let follow_ups = Vec::from_iter(&follow_ups & &matches);
        for message in LinkedMessage::load_without_payloads(store, &follow_ups).await? {
            keys_and_endpoints.add(&message);
        }
        let events = self.dead_letter_events(store, &matches).await?;
        Ok(ToErase {
            matches: Vec::from_iter(matches),
            events,
            keys_and_endpoints,
            has_waiting_match,
            waiting: waiting.len() as u64,
            spared,
            follow_ups: follow_ups.len() as u64,
        })
    }

    /// A text or an age says nothing about the follow-ups of its matches.
    fn includes_follow_ups(&self) -> bool {
        let search = &self.filter.search;
        let names_somebody =
            !search.keys.is_empty() || self.filter.tenant.is_some() || self.conditions.id.is_some();
        names_somebody && search.text.is_none() && search.time_ms == Search::ALWAYS
    }

    /// Finds the dead-letter events that are about one of `matches`, or that match the filter by
    /// their payload.
    async fn dead_letter_events(
        &self,
        store: &dyn OutboxAdmin,
        matches: &BTreeSet<MessageId>,
    ) -> Result<Vec<MessageId>, OutboxError> {
        let search = Search {
            text: Some(Lineage::text_of_dead_letter_events().into()),
            ..Search::default()
        };
        let mut events = Vec::new();
        for ids in
            find::all(store, &search.into(), None, usize::MAX).await?.chunks(PAYLOADS_AT_ONCE)
        {
            let payloads = store.payloads(ids).await?;
            for event in LinkedMessage::load_without_payloads(store, ids).await? {
                let Some(dead_letter) = Lineage::dead_letter_of(|name| event.header(name)) else {
                    continue;
                };
                let is_about_a_match = matches.contains(&dead_letter)
                    || payloads
                        .get(&event.id)
                        .is_some_and(|payload| self.describes_a_match(payload, matches));
                if is_about_a_match && !matches.contains(&event.id) {
                    events.push(event.id);
                }
            }
        }
        Ok(events)
    }

    /// Returns whether the payload of a dead-letter event describes a message that the filter
    /// matches. Retention may have deleted the dead letter, but the payload still names its topic,
    /// key and tenant. For an endpoint's copy, the topic and the key are not the original's, so the
    /// message ID in the payload decides.
    fn describes_a_match(&self, payload: &[u8], matches: &BTreeSet<MessageId>) -> bool {
        // The payload cannot be checked against any other filter, such as a state or a time.
        let search = &self.filter.search;
        let other_filters = Search {
            topics: vec![],
            keys: vec![],
            headers: BTreeMap::new(),
            text: None,
            ..search.clone()
        };
        if other_filters != Search::default() {
            return false;
        }
        let event: Value = serde_json::from_slice(payload).unwrap_or_default();
        let field = |name: &str| event["data"][name].as_str();
        let message_id = field("message_id").and_then(|id| id.parse().ok()).map(MessageId);
        if message_id.is_some_and(|id| matches.contains(&id)) {
            return true;
        }
        // Otherwise compare the payload's topic, key and tenant. They can't show whether the
        // message matches any other filter.
        if !search.headers.is_empty()
            || search.text.is_some()
            || self.conditions != Filter::default()
        {
            return false;
        }
        let headers =
            Vec::from_iter(field("tenant").map(|tenant| (TENANT_HEADER.into(), tenant.into())));
        field("topic").is_some_and(|topic| self.filter.matches(topic, field("key"), &headers))
    }

    /// Describes the erasure for the audit log. It names only the kinds of filters, because their
    /// values are what is being erased.
    fn description(&self) -> String {
        format!("{DESCRIPTION_START}{}", self.names.join(", "))
    }
}
