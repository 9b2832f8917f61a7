//! Finds the messages of a replay, and changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_core::{CopyTopic, MessageId, Reason, Routing, State, endpoint_topic};
use outboxd_store::{Copies, NewCopy, OutboxAdmin, Requeue, Search, StoreError};
use serde::Serialize;
use utoipa::ToSchema;
use uuid::Uuid;

use super::Replay;
use super::candidate::Candidate;
use super::recipient::Recipient;
use crate::bulk::BATCH;
use crate::filter::{Filter, IdPart, Query};
use crate::find::{self, COUNT_MAX, Scan};
use crate::format::counted;
use crate::recipients::LeftOut;

/// How much earlier than its original's delivery the time in a copy's ID is assumed to be, at most.
const ID_SKEW_MS: i64 = 60_000;

/// The changes that a replay would make.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// In publish order.
    pub(super) steps: Vec<Step>,
    /// More messages match, but the limit was reached.
    pub more: bool,
    fanned_out: LeftOut,
    expired_skipped: u64,
    discarded_skipped: u64,
    in_doubt_skipped: u64,
    /// The topics of the messages that were delivered before.
    repeated_topics: BTreeSet<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub change: Change,
    seq: i64,
    is_expired: bool,
    /// The step is skipped if one of these has expired or was cancelled by the time that it is written.
    pub requires: Vec<MessageId>,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Requeue(Requeue),
    Copy(NewCopy),
}

impl Step {
    fn new(change: Change, message: &Candidate) -> Step {
        let requires = [message.id].into_iter().chain(message.delivered_original()).collect();
        Step { change, seq: message.seq, is_expired: message.is_expired, requires }
    }

    fn id(&self) -> MessageId {
        match &self.change {
            Change::Requeue(message) => message.id,
            Change::Copy(copy) => copy.id,
        }
    }
}

/// What a replay includes and skips.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ReplayCounts)]
pub struct Counts {
    /// Messages that were delivered before, and are sent again.
    pub delivered: u64,
    /// Dead letters and waiting retries of the subscriber or endpoint, which are sent now.
    pub dead: u64,
    /// Messages that the subscriber or endpoint had no copy of.
    pub new: u64,
    /// Messages that are sent although they have expired.
    pub expired: u64,
    /// Messages that match, but are skipped because they have expired. `include_expired` sends them.
    pub expired_skipped: u64,
    /// Fanned-out messages and their copies that match, but are skipped because no subscriber or endpoint is named.
    pub fanned_out: u64,
}

impl Counts {
    /// Splits up the total, unless all messages were delivered before.
    pub fn describe_kinds(&self) -> Option<String> {
        let kinds = [(self.delivered, "delivered before"), (self.dead, "failed"), (self.new, "never sent")];
        let kinds = kinds.iter().filter(|(count, _)| *count > 0).map(|(count, kind)| format!("{count} {kind}"));
        (self.dead + self.new > 0).then(|| kinds.collect::<Vec<_>>().join(", "))
    }

    pub fn describe_expired(&self) -> Option<String> {
        (self.expired > 0).then(|| format!("{} will be sent anyway", counted(self.expired, "expired message")))
    }

    pub fn describe_expired_skipped(&self) -> Option<String> {
        (self.expired_skipped > 0).then(|| format!("skipping {}", counted(self.expired_skipped, "expired message")))
    }

    pub fn describe_fanned_out(&self) -> Option<String> {
        (self.fanned_out > 0).then(|| format!("skipping {}", counted(self.fanned_out, "fanned-out message")))
    }
}

impl Selection {
    pub fn count(&self) -> u64 {
        self.steps.len() as u64
    }

    pub fn counts(&self) -> Counts {
        let mut counts =
            Counts { fanned_out: self.fanned_out.count, expired_skipped: self.expired_skipped, ..Counts::default() };
        for step in &self.steps {
            *match &step.change {
                Change::Requeue(Requeue { state: State::Dead | State::Pending, .. }) => &mut counts.dead,
                Change::Requeue(_) => &mut counts.delivered,
                Change::Copy(_) => &mut counts.new,
            } += 1;
            counts.expired += u64::from(step.is_expired);
        }
        counts
    }

    /// The fanned-out messages that were skipped, with the plugins that they went to.
    #[doc(hidden)]
    pub fn left_out(&self) -> &LeftOut {
        &self.fanned_out
    }

    /// The number of copies that match, but are skipped because they are in doubt.
    #[doc(hidden)]
    pub fn in_doubt_skipped(&self) -> u64 {
        self.in_doubt_skipped
    }

    pub fn describe_discarded_skipped(&self) -> Option<String> {
        (self.discarded_skipped > 0)
            .then(|| format!("skipping {}", counted(self.discarded_skipped, "discarded message")))
    }

    /// The topics whose handlers will run a second time, and publish their follow-ups again.
    pub fn repeated_topics(&self) -> impl Iterator<Item = &str> {
        self.repeated_topics.iter().map(String::as_str)
    }

    /// The IDs of the messages that become pending, sorted.
    pub fn ids(&self) -> Vec<MessageId> {
        BTreeSet::from_iter(self.steps.iter().map(Step::id)).into_iter().collect()
    }

    /// Keeps only the messages that the operator was shown. `ids` must be sorted.
    pub fn narrow_to(&mut self, ids: &[MessageId]) {
        self.steps.retain(|step| ids.binary_search(&step.id()).is_ok());
    }
}

/// What the searches have found so far. A copy can be found twice: by itself and through its original.
#[derive(Default)]
struct Found {
    steps: BTreeMap<MessageId, Step>,
    /// The copies to make unless they exist, by original and topic.
    wanted: BTreeMap<(MessageId, String), Step>,
    /// The least ID that an existing one of those can have.
    first_copy: Option<Uuid>,
    /// The topics of their originals.
    topics: BTreeSet<String>,
    expired: BTreeSet<MessageId>,
    discarded: BTreeSet<MessageId>,
    in_doubt: BTreeSet<MessageId>,
    repeated_topics: BTreeSet<String>,
    fanned_out: LeftOut,
}

impl Replay {
    /// Finds at most `limit` messages to replay.
    pub async fn select(&self, store: &dyn OutboxAdmin, limit: usize) -> Result<Selection, StoreError> {
        let mut found = Found::default();
        self.consider_all(store, &self.request.ids, &mut found).await?;
        // A recipient may have received any number of the originals, so these don't count as missed yet.
        let is_full = |found: &Found| found.steps.len() > limit || !self.request.missed && found.wanted.len() > limit;
        for filter in self.filters() {
            let mut scan = Scan::new(store, &filter, None).await?;
            while !is_full(&found)
                && let Some(ids) = scan.next(COUNT_MAX).await?
            {
                self.consider_all(store, &ids, &mut found).await?;
            }
        }
        let stopped_early = is_full(&found);
        if let Some(recipient) = &self.recipient {
            // In this order, a message that the relay copies meanwhile is found by one of the two.
            leave_to_the_relay(store, recipient, &mut found).await?;
            self.use_existing_copies(store, recipient, &mut found).await?;
        }
        for step in std::mem::take(&mut found.wanted).into_values() {
            // A filter on the state selects among the copies that exist.
            if self.request.terms.values("state").is_empty() && !self.in_doubt {
                self.add(step, &mut found);
            }
        }
        let mut steps: Vec<Step> = found.steps.into_values().collect();
        steps.sort_by_key(|step| step.seq);
        let more = stopped_early || steps.len() > limit;
        steps.truncate(limit);
        Ok(Selection {
            steps,
            more,
            fanned_out: found.fanned_out,
            expired_skipped: found.expired.len() as u64,
            discarded_skipped: found.discarded.len() as u64,
            in_doubt_skipped: found.in_doubt.len() as u64,
            repeated_topics: found.repeated_topics,
        })
    }

    fn filters(&self) -> Vec<Filter> {
        let search = self.query.search.clone();
        let searches = match &self.recipient {
            _ if self.named().is_some() => Vec::new(),
            None => vec![search],
            Some(recipient) => {
                let mut searches =
                    recipient.among_originals(Search { states: vec![State::Delivered], ..search.clone() });
                // A subscriber's delivered copies are among the matches of the search for originals.
                let is_subscriber = matches!(recipient, Recipient::Subscriber(_));
                let is_searched = |state: &State| *state == State::Dead || *state == State::Delivered && !is_subscriber;
                let finished =
                    Search { states: search.states.iter().copied().filter(is_searched).collect(), ..search.clone() };
                let waiting = search.states.iter().copied().filter(|state| *state == State::Pending).collect();
                let retries = Search { states: waiting, failed: true, ..search.clone() };
                let copies = [finished, retries].into_iter().filter(|copies| !copies.states.is_empty());
                searches.extend(copies.map(|copies| recipient.among_copies(copies)));
                searches
            }
        };
        // A copy in doubt can also be found through its original, which is not in doubt.
        let filter = Filter { query: self.query.clone(), recipients: self.copies.clone(), in_doubt: false };
        searches.into_iter().map(|search| filter.with(search)).collect()
    }

    async fn consider_all(
        &self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        found: &mut Found,
    ) -> Result<(), StoreError> {
        for ids in ids.chunks(BATCH as usize) {
            Candidate::load(store, ids).await?.iter().for_each(|message| self.consider(message, found));
        }
        Ok(())
    }

    fn consider(&self, message: &Candidate, found: &mut Found) {
        match &self.recipient {
            Some(recipient) if recipient.has(message) => {
                if self.has_ids() || recipient.still_wants(message, &self.types) {
                    self.requeue(message, found);
                }
            }
            _ if message.state != State::Delivered => {}
            Some(recipient) => {
                for copy in recipient.copies_of(message, &self.types) {
                    let ms = (message.delivered_at_ms - ID_SKEW_MS).clamp(0, (1 << 48) - 1);
                    let first = Uuid::from_u128((ms as u128) << 80).min(message.id.0);
                    found.first_copy = Some(found.first_copy.map_or(first, |least| least.min(first)));
                    found.topics.insert(message.topic.clone());
                    let place = (message.id, copy.topic.clone());
                    found.wanted.insert(place, Step::new(Change::Copy(copy), message));
                }
            }
            None => {
                // A wide filter must not reach every subscriber and customer through their copies.
                let search = &self.query.search;
                let names_recipient = match message.is_endpoint_copy() {
                    true => !search.keys.is_empty(),
                    false => message.original().is_none() || !search.topics.is_empty(),
                };
                let includes_copies = self.copies.copies == Copies::All;
                if !message.fans_out(&self.plugins) && (names_recipient || includes_copies || self.has_ids()) {
                    self.requeue(message, found);
                } else if !includes_copies {
                    found.fanned_out.count += 1;
                    found.fanned_out.names.extend(self.plugins_of(message).map(String::from));
                }
            }
        }
    }

    /// Returns the plugins that a fanned-out message or a copy goes to.
    fn plugins_of<'a>(&'a self, message: &'a Candidate) -> impl Iterator<Item = &'a str> {
        let own = message.original().and(CopyTopic::parse(&message.topic)).map(CopyTopic::plugin);
        let gets_it = move |plugin: &&Routing| {
            own.is_none()
                && (plugin.subscribes_to(&message.topic) || plugin.owns(&message.topic))
                && !self.types.declines(plugin, &message.topic, &message.headers)
        };
        own.into_iter().chain(self.plugins.iter().filter(gets_it).map(|plugin| plugin.plugin.as_str()))
    }

    /// Replaces each wanted copy by the one that exists. No index leads to those, but they are newer than their originals.
    async fn use_existing_copies(
        &self,
        store: &dyn OutboxAdmin,
        recipient: &Recipient,
        found: &mut Found,
    ) -> Result<(), StoreError> {
        let Some(first) = found.first_copy else { return Ok(()) };
        let topics = BTreeSet::from_iter(found.wanted.keys().map(|(_, topic)| topic.clone())).into_iter().collect();
        let search = Search { ids: first..=Uuid::max(), topics, oldest_first: true, ..Search::default() };
        let mut scan = Scan::new(store, &recipient.among_copies(search).into(), None).await?;
        while !found.wanted.is_empty()
            && let Some(ids) = scan.next(COUNT_MAX).await?
        {
            for ids in ids.chunks(BATCH as usize) {
                for copy in Candidate::load(store, ids).await? {
                    let original = copy.original().filter(|_| recipient.has(&copy));
                    if original.is_some_and(|original| found.wanted.remove(&(original, copy.topic.clone())).is_some()) {
                        self.requeue(&copy, found);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds a message that exists, if the replay applies to its state. One that is in flight or waits for its first
    /// attempt is left alone.
    fn requeue(&self, message: &Candidate, found: &mut Found) {
        if self.is_declined(message) || self.in_doubt && !message.is_in_doubt {
            return;
        }
        let search = &self.query.search;
        let applies = match message.state {
            State::Delivered => !self.request.missed,
            State::Dead => !message.is_discarded || self.has_ids() || search.reasons.contains(&Reason::Discarded),
            State::Pending => message.has_result,
            _ => false,
        };
        if message.is_discarded && !applies {
            found.discarded.extend((message.state == State::Dead).then_some(message.id));
        } else if message.is_in_doubt && !self.in_doubt && !self.names(message.id) {
            found.in_doubt.extend(search.takes(message.state).then_some(message.id));
        } else if applies && search.takes(message.state) {
            found.repeated_topics.extend((message.state == State::Delivered).then(|| message.topic.clone()));
            let (id, state, frees_dedup_key) = (message.id, message.state, message.original().is_some());
            let change = Change::Requeue(Requeue { id, state, frees_dedup_key, after: Duration::ZERO });
            self.add(Step::new(change, message), found);
        }
    }

    fn add(&self, mut step: Step, found: &mut Found) {
        let includes_expired =
            self.request.include_expired || self.has_ids() || self.query.search.reasons.contains(&Reason::Expired);
        if includes_expired {
            step.requires.clear();
        }
        if step.is_expired && !includes_expired {
            found.expired.insert(step.id());
        } else {
            found.steps.insert(step.id(), step);
        }
    }

    /// Whether it is a copy of a type that its plugin doesn't subscribe to.
    fn is_declined(&self, copy: &Candidate) -> bool {
        let found = self.types.owner(&copy.topic).zip(copy.lineage().original());
        found.is_some_and(|(plugin, of)| self.types.declines(plugin, of.topic, &copy.headers))
    }

    /// Whether the operator has named a message by its own ID, and not by that of its event.
    fn names(&self, id: MessageId) -> bool {
        self.request.ids.binary_search(&id).is_ok() || self.query.id.as_ref().and_then(IdPart::whole) == Some(id)
    }

    /// Whether the operator chose the messages one by one. That overrides the precautions for filters.
    fn has_ids(&self) -> bool {
        self.named().is_some() || self.query.id.is_some()
    }
}

/// Drops the endpoint copies that a relay is still going to make. A plugin that subscribes first gets a copy of its own,
/// and only that one is copied for the endpoints.
async fn leave_to_the_relay(
    store: &dyn OutboxAdmin,
    recipient: &Recipient,
    found: &mut Found,
) -> Result<(), StoreError> {
    let Recipient::Endpoint(_, plugins) = recipient else { return Ok(()) };
    for plugin in plugins {
        let subscribed = found.topics.iter().filter(|topic| plugin.subscribes_to(topic));
        let topics: Vec<String> = subscribed.map(|topic| plugin.topic_of_copy(topic)).collect();
        if topics.is_empty() {
            continue;
        }
        let states = vec![State::Pending, State::Processing, State::Held];
        let query = Query::from(Search { states, topics, ..Search::default() });
        for ids in find::all(store, &query, None, usize::MAX).await?.chunks(BATCH as usize) {
            for original in Candidate::load(store, ids).await?.iter().filter_map(Candidate::original) {
                found.wanted.remove(&(original, endpoint_topic(&plugin.plugin)));
            }
        }
    }
    Ok(())
}
