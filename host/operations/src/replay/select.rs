//! Finds the messages of a replay, and changes nothing.
//!
//! The result is a list of *steps*. Each step either makes an existing row pending again, or
//! inserts a new copy. Without a *recipient* (one subscriber or endpoint), a replay only requeues
//! delivered rows. A replay to a recipient finds its steps in three stages:
//!
//! - Search for the matching originals, and plan a new copy for each one that the recipient would
//!   get. Also search for the recipient's own copies.
//! - Drop the planned copies that a relay is still going to make.
//! - Where a planned copy already exists, use that row instead.
//!
//! The choices come from these fields of [`Replay`]:
//!
//! - `request` is what the operator asked for. `request.terms` has the filters as they were typed,
//!   and `query` has them parsed. `request.missed` leaves out what the recipient has received.
//! - `copy_filter` has the filters on plugin and endpoint. They only narrow the search, and never
//!   cause a new copy.
//! - `in_doubt` selects only the copies in doubt, which are skipped otherwise.
//! - `types` says which event types each plugin wants.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_core::{CopyTopic, MessageId, Reason, Routing, State, endpoint_topic};
use outboxd_store::{Copies, NewCopy, OutboxAdmin, OutboxError, RecipientSearch, Requeue, Search};
use serde::Serialize;
use utoipa::ToSchema;
use uuid::Uuid;

use super::Replay;
use super::candidate::Candidate;
use super::recipient::Recipient;
use crate::bulk::BATCH;
use crate::filter::{Filter, IdPart};
use crate::find::{self, COUNT_MAX, Scan};
use crate::format::counted;
use crate::recipients::LeftOut;

/// A copy's ID begins with the time at which it was made. That time is assumed to be at most this
/// much earlier than its original's delivery.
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
    unwanted_skipped: u64,
    in_doubt_skipped: u64,
    /// The topics of the messages that were delivered before.
    repeated_topics: BTreeSet<String>,
}

/// The replay of one message.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub change: RowChange,
    /// The message's position in publish order.
    seq: i64,
    is_expired: bool,
    /// The step is skipped if one of these messages has expired or was cancelled by the time that
    /// the step is written.
    pub skip_if_expired: Vec<MessageId>,
}

#[derive(Clone, Debug)]
pub(super) enum RowChange {
    /// Makes an existing row pending again.
    Requeue(Requeue),
    /// Inserts a new copy.
    Copy(NewCopy),
}

impl Step {
    fn new(change: RowChange, message: &Candidate) -> Step {
        // Cancelling a delivered message expires only the original, so a copy checks that too.
        let skip_if_expired =
            [message.id].into_iter().chain(message.delivered_original()).collect();
        Step { change, seq: message.seq, is_expired: message.is_expired, skip_if_expired }
    }

    fn id(&self) -> MessageId {
        match &self.change {
            RowChange::Requeue(message) => message.id,
            RowChange::Copy(copy) => copy.id,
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
    /// Messages that match, but are skipped because they have expired. `include_expired` sends
    /// them.
    pub expired_skipped: u64,
    /// Fanned-out messages and their copies that match, but are skipped because no subscriber or
    /// endpoint is named.
    pub fanned_out: u64,
}

impl Counts {
    /// Breaks the total down by kind, as in `3 delivered before, 2 failed`. Returns `None` if all
    /// messages were delivered before.
    pub fn describe_kinds(&self) -> Option<String> {
        let kinds =
            [(self.delivered, "delivered before"), (self.dead, "failed"), (self.new, "never sent")];
        let kinds = kinds
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, kind)| format!("{count} {kind}"));
        (self.dead + self.new > 0).then(|| kinds.collect::<Vec<_>>().join(", "))
    }

    pub fn describe_expired(&self) -> Option<String> {
        (self.expired > 0)
            .then(|| format!("{} will be sent anyway", counted(self.expired, "expired message")))
    }

    pub fn describe_expired_skipped(&self) -> Option<String> {
        (self.expired_skipped > 0)
            .then(|| format!("skipping {}", counted(self.expired_skipped, "expired message")))
    }

    pub fn describe_fanned_out(&self) -> Option<String> {
        (self.fanned_out > 0)
            .then(|| format!("skipping {}", counted(self.fanned_out, "fanned-out message")))
    }
}

impl Selection {
    pub fn count(&self) -> u64 {
        self.steps.len() as u64
    }

    pub fn counts(&self) -> Counts {
        let mut counts = Counts {
            fanned_out: self.fanned_out.count,
            expired_skipped: self.expired_skipped,
            ..Counts::default()
        };
        for step in &self.steps {
            match &step.change {
                RowChange::Requeue(Requeue { state: State::Dead | State::Pending, .. }) => {
                    counts.dead += 1
                }
                RowChange::Requeue(_) => counts.delivered += 1,
                RowChange::Copy(_) => counts.new += 1,
            }
            counts.expired += u64::from(step.is_expired);
        }
        counts
    }

    /// The fanned-out messages that were skipped, with the plugins that they went to.
    pub fn left_out(&self) -> &LeftOut {
        &self.fanned_out
    }

    /// The number of copies that match, but are skipped because they are in doubt.
    pub fn in_doubt_skipped(&self) -> u64 {
        self.in_doubt_skipped
    }

    pub fn describe_discarded_skipped(&self) -> Option<String> {
        (self.discarded_skipped > 0)
            .then(|| format!("skipping {}", counted(self.discarded_skipped, "discarded message")))
    }

    pub fn describe_unwanted_skipped(&self) -> Option<String> {
        let webhooks = counted(self.unwanted_skipped, "webhook");
        (self.unwanted_skipped > 0).then(|| {
            format!("skipping {webhooks} that the endpoint's topics or filter no longer match")
        })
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

/// What the searches have found so far. The steps are kept by ID, because a copy can be found
/// twice: by itself and through its original.
#[derive(Default)]
struct Findings {
    steps: BTreeMap<MessageId, Step>,
    /// The copies to insert unless they already exist, by their original's ID and their topic.
    planned_copies: BTreeMap<(MessageId, String), Step>,
    /// The lowest ID that an existing row for one of the planned copies can have.
    lowest_copy_id: Option<Uuid>,
    /// The topics of the planned copies' originals.
    original_topics: BTreeSet<String>,
    expired_skipped: BTreeSet<MessageId>,
    discarded_skipped: BTreeSet<MessageId>,
    unwanted_skipped: BTreeSet<MessageId>,
    in_doubt_skipped: BTreeSet<MessageId>,
    repeated_topics: BTreeSet<String>,
    fanned_out: LeftOut,
}

impl Findings {
    fn plan_copy(&mut self, copy: NewCopy, original: &Candidate) {
        let lowest_id = lowest_id_of_copy(original);
        self.lowest_copy_id =
            Some(self.lowest_copy_id.map_or(lowest_id, |known| known.min(lowest_id)));
        self.original_topics.insert(original.topic.clone());
        let original_and_topic = (original.id, copy.topic.clone());
        self.planned_copies.insert(original_and_topic, Step::new(RowChange::Copy(copy), original));
    }
}

/// Returns the lowest ID that a copy of a delivered message can have.
fn lowest_id_of_copy(original: &Candidate) -> Uuid {
    // An ID has 48 bits of time, followed by 80 other bits.
    let earliest_ms = (original.delivered_at_ms - ID_SKEW_MS).clamp(0, (1 << 48) - 1);
    Uuid::from_u128((earliest_ms as u128) << 80).min(original.id.0)
}

impl Replay {
    /// Finds at most `limit` messages to replay.
    pub async fn select(
        &self,
        store: &dyn OutboxAdmin,
        limit: usize,
    ) -> Result<Selection, OutboxError> {
        let mut found = Findings::default();
        self.classify_all(store, &self.request.ids, &mut found).await?;
        self.classify_copies_of_deleted(store, &mut found).await?;
        // `missed` asks only for what the recipient has not received. Planned copies then don't
        // count toward the limit, because it may turn out to have received any number of them.
        let counts_planned_copies = !self.request.missed;
        let is_full = |found: &Findings| {
            found.steps.len() > limit
                || (counts_planned_copies && found.planned_copies.len() > limit)
        };
        for filter in self.filters(self.may_lack_copies(store).await?) {
            let mut scan = Scan::new(store, &filter, None).await?;
            while !is_full(&found)
                && let Some(ids) = scan.next(COUNT_MAX).await?
            {
                self.classify_all(store, &ids, &mut found).await?;
            }
        }
        let stopped_early = is_full(&found);
        if let Some(recipient) = &self.recipient {
            // A relay may make a planned copy at any moment. Either the first call sees that the
            // copy is still to come, or it exists by then and the second call finds it. In the
            // opposite order, both could miss it, and the recipient would get it twice.
            drop_copies_in_progress(store, recipient, &mut found).await?;
            self.use_existing_copies(store, recipient, &mut found).await?;
        }
        // The remaining planned copies are new.
        if self.makes_copies() {
            for step in std::mem::take(&mut found.planned_copies).into_values() {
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
            expired_skipped: found.expired_skipped.len() as u64,
            discarded_skipped: found.discarded_skipped.len() as u64,
            unwanted_skipped: found.unwanted_skipped.len() as u64,
            in_doubt_skipped: found.in_doubt_skipped.len() as u64,
            repeated_topics: found.repeated_topics,
        })
    }

    /// A filter on the state, or on messages in doubt, selects only copies that exist.
    fn makes_copies(&self) -> bool {
        self.request.terms.values("state").is_empty() && !self.query.in_doubt
    }

    /// Returns whether the recipient may have no copy of a message that it is to get. A delivered
    /// copy from before the period shows that an endpoint existed, and that retention has kept its
    /// later copies. That saves a search for the tenant's events, which no index finds.
    async fn may_lack_copies(&self, store: &dyn OutboxAdmin) -> Result<bool, OutboxError> {
        let Search { topics, time_ms, .. } = &self.query.search;
        let may_trust = !self.request.missed && topics.is_empty();
        match &self.recipient {
            Some(recipient @ Recipient::Endpoint(..)) if may_trust && self.makes_copies() => {
                let states = vec![State::Delivered];
                let earlier = Search { states, time_ms: 0..time_ms.start, ..Search::default() };
                let filter =
                    Filter::from(Search { recipients: self.copies_of(recipient), ..earlier });
                Ok(find::all(store, &filter, None, 1).await?.is_empty())
            }
            _ => Ok(self.makes_copies()),
        }
    }

    /// Returns the searches to run. A request with IDs needs none.
    fn filters(&self, may_lack_copies: bool) -> Vec<Filter> {
        let search = &self.query.search;
        let recipient = match &self.recipient {
            _ if !self.request.ids.is_empty() => return Vec::new(),
            None => return vec![self.filter(search.clone(), self.copy_filter.clone())],
            Some(recipient) => recipient,
        };
        // Originals may have no index. An endpoint's existing copies match all that they match,
        // except for an ID, a text or the end of a period.
        let needs_originals = may_lack_copies
            || matches!(recipient, Recipient::Subscriber(_))
            || self.has_ids()
            || search.text.is_some()
            || search.time_ms.end < Search::ALWAYS.end;
        let delivered = Search { states: vec![State::Delivered], ..search.clone() };
        let originals = recipient.narrow_to_originals(delivered).into_iter();
        (originals.filter(|_| needs_originals))
            .map(|search| self.filter(search, self.copy_filter.clone()))
            .chain(self.filters_for_copies(recipient))
            .collect()
    }

    fn filters_for_copies(&self, recipient: &Recipient) -> impl Iterator<Item = Filter> {
        let search = &self.query.search;
        let finished_states: &[State] = match recipient {
            // The search for originals already finds a subscriber's delivered copies.
            Recipient::Subscriber(_) => &[State::Dead],
            Recipient::Endpoint(..) => &[State::Delivered, State::Dead],
        };
        let requested_among = |states: &[State]| {
            Vec::from_iter(search.states.iter().copied().filter(|state| states.contains(state)))
        };
        let finished = Search { states: requested_among(finished_states), ..search.clone() };
        let retries =
            Search { states: requested_among(&[State::Pending]), failed: true, ..search.clone() };
        let searches = [finished, retries].into_iter().filter(|it| !it.states.is_empty());
        searches.map(|search| self.filter(search, self.copies_of(recipient)))
    }

    /// Restricts a search to the recipient's copies, as far as the database can compare them. They
    /// match by the topic and key of their event, which retention may have deleted.
    fn copies_of(&self, recipient: &Recipient) -> RecipientSearch {
        let (copies, endpoints) = match recipient {
            Recipient::Endpoint(endpoint, _) => (Copies::All, vec![endpoint.id.clone()]),
            _ => (Copies::Undelivered, Vec::new()),
        };
        RecipientSearch { copies, endpoints, ..RecipientSearch::default() }
    }

    /// The searches ignore `in_doubt`, because a copy in doubt can also be found through its
    /// original, which is not in doubt. `requeue` applies that filter.
    fn filter(&self, search: Search, recipients: RecipientSearch) -> Filter {
        Filter { search: Search { recipients, ..search }, in_doubt: false, ..self.query.clone() }
    }

    /// Finds the recipient's copies of the named messages that no longer exist.
    async fn classify_copies_of_deleted(
        &self,
        store: &dyn OutboxAdmin,
        found: &mut Findings,
    ) -> Result<(), OutboxError> {
        let Some(recipient) = &self.recipient else { return Ok(()) };
        let mut named = self.request.ids.clone();
        named.extend(self.query.id.as_ref().and_then(IdPart::whole));
        let mut deleted = BTreeSet::from_iter(named.iter().copied());
        for ids in named.chunks(BATCH as usize) {
            for status in store.statuses(ids).await? {
                deleted.remove(&status.id);
            }
        }
        for mut filter in self.filters_for_copies(recipient).filter(|_| !deleted.is_empty()) {
            filter.id = None;
            for ids in find::all(store, &filter, None, usize::MAX).await?.chunks(BATCH as usize) {
                for copy in self.load(store, ids).await? {
                    if copy.original().is_some_and(|id| deleted.contains(&id)) {
                        self.classify(&copy, found);
                    }
                }
            }
        }
        Ok(())
    }

    async fn classify_all(
        &self,
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
        found: &mut Findings,
    ) -> Result<(), OutboxError> {
        for ids in ids.chunks(BATCH as usize) {
            self.load(store, ids).await?.iter().for_each(|message| self.classify(message, found));
        }
        Ok(())
    }

    /// Decides what the replay does with a message: requeue it, plan copies of it, or skip it.
    fn classify(&self, message: &Candidate, found: &mut Findings) {
        match &self.recipient {
            Some(recipient) if recipient.owns_copy(message) => self.requeue(message, found),
            _ if message.state != State::Delivered => {}
            Some(recipient) => {
                for copy in recipient.copies_of(message) {
                    found.plan_copy(copy, message);
                }
            }
            None => self.classify_without_recipient(message, found),
        }
    }

    /// Requeues a delivered message, unless that would reach recipients that nobody asked for.
    fn classify_without_recipient(&self, message: &Candidate, found: &mut Findings) {
        // A broad filter must not reach every subscriber and customer through their copies. So it
        // must name a key to replay an endpoint's copy, and a topic to replay a subscriber's.
        let search = &self.query.search;
        let is_filter_narrow_enough = if message.is_endpoint_copy() {
            !search.keys.is_empty()
        } else if message.original().is_some() {
            !search.topics.is_empty()
        } else {
            true
        };
        // The operator has asked for copies, for example with a filter on plugin or endpoint.
        let includes_copies = self.copy_filter.copies == Copies::All;
        let is_requested = is_filter_narrow_enough || includes_copies || self.has_ids();
        // An original that fans out is never requeued, since all its recipients would get it again.
        // If the search includes its copies, they are replayed in its place, so nothing is skipped.
        if is_requested && !message.fans_out(&self.plugins) {
            self.requeue(message, found);
        } else if !includes_copies {
            // Count it as skipped, and note whom the operator could name as the recipient.
            found.fanned_out.count += 1;
            found.fanned_out.names.extend(self.plugins_of(message));
        }
    }

    /// Returns the plugins that a fanned-out message or a copy goes to.
    fn plugins_of(&self, message: &Candidate) -> Vec<String> {
        let is_copy = message.original().is_some();
        if is_copy && let Some(topic) = CopyTopic::parse(&message.topic) {
            return vec![topic.plugin().into()];
        }
        let receives_message = |plugin: &&Routing| {
            (plugin.subscribes_to(&message.topic) || plugin.owns(&message.topic))
                && !plugin.filters_out(&message.topic, &message.headers)
        };
        self.plugins.iter().filter(receives_message).map(|plugin| plugin.plugin.clone()).collect()
    }

    /// Replaces each planned copy with the existing row, if there is one. No index leads from an
    /// original to its copies, but they are newer than it, so the scan starts at `lowest_copy_id`.
    async fn use_existing_copies(
        &self,
        store: &dyn OutboxAdmin,
        recipient: &Recipient,
        found: &mut Findings,
    ) -> Result<(), OutboxError> {
        let Some(first) = found.lowest_copy_id else { return Ok(()) };
        let topics =
            BTreeSet::from_iter(found.planned_copies.keys().map(|(_, topic)| topic.clone()))
                .into_iter()
                .collect();
        let search =
            Search { ids: first..=Uuid::max(), topics, oldest_first: true, ..Search::default() };
        let filter = Filter::from(Search { recipients: self.copies_of(recipient), ..search });
        let mut scan = Scan::new(store, &filter, None).await?;
        while !found.planned_copies.is_empty()
            && let Some(ids) = scan.next(COUNT_MAX).await?
        {
            for ids in ids.chunks(BATCH as usize) {
                for copy in self.load(store, ids).await? {
                    if recipient.owns_copy(&copy)
                        && let Some(original) = copy.original()
                        && found.planned_copies.remove(&(original, copy.topic.clone())).is_some()
                    {
                        self.requeue(&copy, found);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds a step for an existing row, if the replay applies to its state. A message that is in
    /// flight or waits for its first attempt is left alone.
    ///
    /// Discarded messages and those in doubt are sent only if the operator asks for them. Otherwise
    /// they are counted as skipped. Other messages that don't apply are left out without a count.
    fn requeue(&self, message: &Candidate, found: &mut Findings) {
        let fails_in_doubt_filter = self.query.in_doubt && !message.is_in_doubt;
        if self.has_unwanted_event_type(message) || fails_in_doubt_filter {
            return;
        }
        let search = &self.query.search;
        let is_replayable = match message.state {
            State::Delivered => !self.request.missed,
            State::Dead => {
                !message.is_discarded
                    || self.has_ids()
                    || search.reasons.contains(&Reason::Discarded)
            }
            // This is a waiting retry, unless it has had no attempt or has lost a lease.
            State::Pending => message.has_result,
            _ => false,
        };
        let is_state_requested = search.takes(message.state);
        // A message in doubt may have arrived, so it is sent only if the operator asks for it.
        let is_skipped_as_in_doubt =
            message.is_in_doubt && !self.query.in_doubt && !self.is_named_by_own_id(message.id);
        if message.is_unwanted {
            if is_replayable && is_state_requested {
                found.unwanted_skipped.insert(message.id);
            }
        } else if message.is_discarded && !is_replayable {
            // A redriven message keeps its reason, so only a dead one counts as discarded.
            if message.state == State::Dead {
                found.discarded_skipped.insert(message.id);
            }
        } else if is_skipped_as_in_doubt {
            if is_state_requested {
                found.in_doubt_skipped.insert(message.id);
            }
        } else if is_replayable && is_state_requested {
            if message.state == State::Delivered {
                found.repeated_topics.insert(message.topic.clone());
            }
            // A copy gives up its dedup key. While it waits, it would otherwise suppress the copy
            // of a newer message with the same one.
            let id = message.id;
            let state = message.state;
            let frees_dedup_key = message.original().is_some();
            let change =
                RowChange::Requeue(Requeue { id, state, frees_dedup_key, after: Duration::ZERO });
            self.add(Step::new(change, message), found);
        }
    }

    /// Adds a step, or counts it as skipped if its message has expired.
    fn add(&self, mut step: Step, found: &mut Findings) {
        let includes_expired = self.request.include_expired
            || (self.has_ids() && !self.request.never_expired)
            || self.query.search.reasons.contains(&Reason::Expired);
        if includes_expired {
            step.skip_if_expired.clear();
        }
        if step.is_expired && !includes_expired {
            found.expired_skipped.insert(step.id());
        } else {
            found.steps.insert(step.id(), step);
        }
    }

    /// Returns whether the message is a copy whose event type its plugin doesn't subscribe to.
    fn has_unwanted_event_type(&self, copy: &Candidate) -> bool {
        let Some(plugin) = self.plugins.iter().find(|plugin| plugin.owns(&copy.topic)) else {
            return false;
        };
        let Some(original) = copy.lineage().original() else { return false };
        plugin.filters_out(original.topic, &copy.headers)
    }

    /// Whether the operator has named a message by its own ID, and not by that of its event.
    fn is_named_by_own_id(&self, id: MessageId) -> bool {
        self.request.ids.binary_search(&id).is_ok()
            || self.query.id.as_ref().and_then(IdPart::whole) == Some(id)
    }

    /// Whether the operator chose the messages one by one. That overrides the precautions for
    /// filters.
    pub(super) fn has_ids(&self) -> bool {
        !self.request.ids.is_empty() || self.query.id.is_some()
    }
}

/// Drops the planned endpoint copies that a relay is still going to make. A plugin that subscribes
/// to a topic first gets a copy of its own, which is then copied for its endpoints. While that
/// first copy is waiting, the endpoints' copies are yet to come.
async fn drop_copies_in_progress(
    store: &dyn OutboxAdmin,
    recipient: &Recipient,
    found: &mut Findings,
) -> Result<(), OutboxError> {
    let Recipient::Endpoint(_, plugins) = recipient else { return Ok(()) };
    for plugin in plugins {
        let subscribed = found.original_topics.iter().filter(|topic| plugin.subscribes_to(topic));
        let topics: Vec<String> = subscribed.map(|topic| plugin.topic_of_copy(topic)).collect();
        if topics.is_empty() {
            continue;
        }
        let states = vec![State::Pending, State::Processing, State::Held];
        let query = Filter::from(Search { states, topics, ..Search::default() });
        for ids in find::all(store, &query, None, usize::MAX).await?.chunks(BATCH as usize) {
            for original in
                Candidate::load(store, ids).await?.iter().filter_map(Candidate::original)
            {
                found.planned_copies.remove(&(original, endpoint_topic(&plugin.plugin)));
            }
        }
    }
    Ok(())
}
