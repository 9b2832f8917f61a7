//! Replays delivered messages. As with the other actions, a dry run and the real replay start from
//! the same [`Selection`].
//!
//! A message that one plugin handled becomes pending again, under the same ID. A message that was
//! fanned out does not, because every subscriber would get it again. Instead, its replay names one
//! [`Recipient`]: a subscriber or an endpoint. That recipient's copy becomes pending again, or a
//! new copy is inserted if it has none.
//!
//! The ID of a new copy is derived from its original's ID, so concurrent replays insert it only
//! once.

mod candidate;
mod choices;
mod recipient;
mod select;

use std::time::Duration;

use outboxd_base::times::moment;
use outboxd_core::{MessageId, Routing, State};
use outboxd_store::{Copies, OutboxAdmin, OutboxError, RecipientSearch};

use self::recipient::Recipient;
use self::select::RowChange;
pub use self::select::{Counts, Selection};
use super::actor::Person;
use super::bulk::{BATCH, ChangeError, Done, times};
use super::endpoints;
use super::filter::{Filter, IdPart, Terms};
use super::format::counted;
use super::recipients::replace_events_with_copies;
use super::stable_ids::row_id;
use crate::OperationError;

/// What an operator asked for. Without IDs and filters, it selects everything.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub ids: Vec<MessageId>,
    /// The filters as the operator typed them.
    pub terms: Terms,
    pub subscriber: Option<String>,
    pub endpoint: Option<String>,
    /// If it is given, the endpoint must belong to this tenant.
    pub tenant: Option<String>,
    /// Sends only what the subscriber or endpoint has not received.
    pub missed: bool,
    pub include_expired: bool,
    /// Skips expired and cancelled messages even if `ids` names them.
    pub never_expired: bool,
    /// The interval between messages, which limits the rate of the replay.
    pub spacing: Duration,
}

/// A [`Request`] that has been validated.
pub struct Replay {
    request: Request,
    /// The parsed filters, except those on recipients.
    query: Filter,
    /// The filters on plugin and endpoint, and whether the copies of a matching message match too.
    /// Unlike `recipient`, these only narrow the search, and never cause a new copy.
    copy_filter: RecipientSearch,
    /// The subscriber or endpoint to replay to. It also gets new copies of the messages that it has
    /// none of.
    recipient: Option<Recipient>,
    plugins: Vec<Routing>,
}

impl Replay {
    /// Checks a request against the plugins and the endpoints. Relative times count back from
    /// `at_ms`.
    pub async fn new(
        store: &dyn OutboxAdmin,
        mut request: Request,
        plugins: Vec<Routing>,
        at_ms: i64,
    ) -> Result<Replay, OperationError> {
        let invalid = |why: &str| Err(OperationError::Invalid(why.into()));
        request.ids.sort();
        request.ids.dedup();
        let mut query =
            request.terms.filter_at(at_ms, &plugins).map_err(OperationError::Invalid)?;
        let mut copy_filter = std::mem::take(&mut query.search.recipients);
        if query.scheduled {
            return invalid("a scheduled message has not been sent yet, so it cannot be replayed");
        }
        // The copies of a fanned-out message match only if there is a filter on plugin, tenant,
        // endpoint or capture. Such a filter can't be combined with a `Recipient`.
        let filters_by_recipient = request.terms.names_recipient();
        let names_recipient = request.subscriber.is_some() || request.endpoint.is_some();
        if !filters_by_recipient && (names_recipient || !query.captured) {
            copy_filter.copies = Copies::None;
        } else if names_recipient {
            return invalid(
                "name either a subscriber or an endpoint, or filter by plugin, tenant or endpoint, not both",
            );
        }
        if request.tenant.as_deref() == Some("") {
            return invalid("tenant is empty; give it a value");
        }
        let recipient = match (&request.subscriber, &request.endpoint) {
            (Some(_), Some(_)) => {
                return invalid("name either a subscriber or an endpoint, not both");
            }
            (_, None) if request.tenant.is_some() => {
                return invalid(
                    "tenant requires an endpoint; to select a tenant's messages, use the filter tenant",
                );
            }
            (None, None) if request.missed => {
                return invalid("missed requires a subscriber or an endpoint");
            }
            (None, None) => None,
            (Some(name), None) => Some(Recipient::subscriber(name, &plugins, request.missed)?),
            (None, Some(id)) => {
                let endpoint = endpoints::find(store, id, request.tenant.as_deref()).await?;
                // A filter on the state selects only copies that exist.
                let makes_copies = query.search.states.is_empty();
                Some(Recipient::endpoint(endpoint, &plugins, makes_copies)?)
            }
        };
        // A replay to one recipient also resends its dead letters and waiting retries.
        let states: &[State] = if recipient.is_some() {
            &[State::Delivered, State::Dead, State::Pending]
        } else {
            &[State::Delivered]
        };
        let Some(mut query) = query.within(states) else {
            return invalid(
                "replay applies to delivered messages; use redrive for dead letters, or retry-now for pending ones",
            );
        };
        query.search.oldest_first = true;
        Ok(Replay { request, query, copy_filter, recipient, plugins })
    }

    /// Makes the replay of a fanned-out message apply to all of its delivered copies. It has no
    /// effect if the request names a subscriber or an endpoint.
    pub async fn with_recipients(mut self, store: &dyn OutboxAdmin) -> Result<Replay, OutboxError> {
        if self.recipient.is_none() {
            self.copy_filter.copies = Copies::All;
            // A filter that consists of one full ID is treated like naming that ID.
            let has_one_term = self.request.terms.pairs().count() == 1;
            if has_one_term && let Some(id) = self.query.id.as_ref().and_then(IdPart::whole) {
                self.request.ids.push(row_id(store, id).await?);
            }
            self.request.ids =
                replace_events_with_copies(store, &self.request.ids, &[State::Delivered]).await?;
        }
        Ok(self)
    }

    /// Returns the number of IDs in the request, or `None` if it has none.
    pub fn named(&self) -> Option<u64> {
        Some(self.request.ids.len() as u64).filter(|count| *count > 0)
    }

    /// Says what is replayed, as in `36 messages to subscriber "crm"`.
    pub fn describe(&self, count: u64) -> String {
        let to = self.recipient.as_ref().map(|recipient| format!(" to {recipient}"));
        counted(count, "message") + &to.unwrap_or_default()
    }

    /// Replays the selection in batches, and writes the audit log. `progress` gets the total after
    /// each batch.
    pub async fn carry_out(
        &self,
        store: &dyn OutboxAdmin,
        selection: &Selection,
        person: &Person,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Done, ChangeError> {
        let what = self.audit_description();
        person.changes(store, "replay", &what, self.write(store, selection, progress)).await
    }

    async fn write(
        &self,
        store: &dyn OutboxAdmin,
        selection: &Selection,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Done, ChangeError> {
        let mut changed = 0;
        // A step changes one row: it makes a message pending again, or inserts a copy.
        for steps in selection.steps.chunks(BATCH as usize) {
            let mut requeued = Vec::new();
            let mut copies = Vec::new();
            // Check the expiry again, because a message may have been cancelled since it was
            // selected.
            let ids_to_check =
                Vec::from_iter(steps.iter().flat_map(|step| step.skip_if_expired.iter().copied()));
            let expired = candidate::expired(store, ids_to_check)
                .await
                .map_err(|error| ChangeError { changed, error })?;
            let unexpired = steps
                .iter()
                .filter(|step| !step.skip_if_expired.iter().any(|id| expired.contains(id)));
            for (index, step) in unexpired.enumerate() {
                // Each message becomes due one `spacing` later than the one before it.
                let messages_before = changed + index as u64;
                let after = times(self.request.spacing, messages_before);
                match step.change.clone() {
                    RowChange::Requeue(message) => {
                        requeued.push(outboxd_store::Requeue { after, ..message })
                    }
                    RowChange::Copy(copy) => copies.push(outboxd_store::NewCopy { after, ..copy }),
                }
            }
            if !requeued.is_empty() {
                changed += store
                    .requeue(&requeued)
                    .await
                    .map_err(|error| ChangeError { changed, error })?;
            }
            // Don't run an empty insert: without fan-out, the role may lack the insert privilege.
            if !copies.is_empty() {
                changed += store
                    .insert_copies(&copies)
                    .await
                    .map_err(|error| ChangeError { changed, error })?;
            }
            progress(changed);
        }
        // The endpoint's failed messages would otherwise wait until its circuit breaker closes.
        if let Some(Recipient::Endpoint(endpoint, _)) = &self.recipient
            && changed > 0
            && selection.counts().dead > 0
        {
            endpoints::close_circuit_breaker(store, endpoint)
                .await
                .map_err(|error| ChangeError { changed, error })?;
        }
        Ok(Done { changed, more: selection.more })
    }

    /// Describes the replay for the audit log. The recipient comes first, because a long
    /// description is truncated.
    fn audit_description(&self) -> String {
        let Request { ids, terms, missed, .. } = &self.request;
        let messages = match &ids[..] {
            [] => terms.to_string(),
            ids => ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        };
        match &self.recipient {
            Some(recipient) => {
                format!("{} {recipient}: {messages}", if *missed { "missed by" } else { "to" })
            }
            None => messages,
        }
    }
}

/// Says how far back a replay reaches, given the result of `oldest_delivery`.
pub fn describe_reach(oldest_ms: Option<i64>) -> String {
    match oldest_ms {
        Some(ms) => format!(
            "replay reaches back to {}, the oldest delivery that retention has kept",
            moment(ms)
        ),
        None => {
            "the outbox has no delivered messages; replay reaches back only as far as retention"
                .into()
        }
    }
}

/// Returns when the oldest message that can be replayed was delivered. Milliseconds since the
/// epoch.
pub async fn oldest_delivery(store: &dyn OutboxAdmin) -> Result<Option<i64>, OutboxError> {
    store.oldest_delivery().await
}
