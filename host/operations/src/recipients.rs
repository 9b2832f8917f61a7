//! Applies an action on fanned-out events to their recipients.
//!
//! An *event* is a published message that fan-out has copied for its *recipients*, which are
//! subscribers and endpoints. The event's own row is `delivered` as soon as the copies are made.
//! An operator may name an event by its ID, but it is the event's copies that are dead or waiting.
//! This module finds those copies. It also describes the copies that an action leaves out.

use std::collections::BTreeSet;
use std::fmt;

use outboxd_core::{Lineage, MessageId, Reason, State};
use outboxd_store::{Extent, MessageSummary, OutboxAdmin, OutboxError, Search};

use super::events::load_recipients;
use super::find;
use super::format::counted;
use super::linked::LinkedMessage;

/// The most events of one request whose copies are searched for among all undelivered messages.
/// That is the slow fallback if `load_recipients` misses copies.
const SEARCHES_MAX: usize = 20;

/// The most recipients that a sentence names.
const NAMES_MAX: usize = 10;

/// The recipients of matching events that a discard or a replay leaves alone, unless it is asked to
/// include them.
#[derive(Clone, Debug, Default)]
pub struct LeftOut {
    pub count: u64,
    pub names: BTreeSet<String>,
}

impl LeftOut {
    pub(crate) async fn of(
        store: &dyn OutboxAdmin,
        ids: &[MessageId],
    ) -> Result<LeftOut, OutboxError> {
        let copies = Vec::from_iter(
            LinkedMessage::load_without_payloads(store, ids)
                .await?
                .iter()
                .filter_map(LinkedMessage::copy_info),
        );
        Ok(LeftOut {
            count: copies.len() as u64,
            names: copies.iter().map(|copy| copy.recipient().into()).collect(),
        })
    }

    /// Returns the names as a suffix such as ` for acme, crm`, or an empty string if no name is
    /// known.
    pub fn named(&self) -> String {
        let names =
            Vec::from_iter(self.names.iter().take(NAMES_MAX).map(String::as_str)).join(", ");
        match self.names.len() {
            0 => String::new(),
            1..=NAMES_MAX => format!(" for {names}"),
            count => format!(" for {names} and {} more", count - NAMES_MAX),
        }
    }
}

/// Writes `3 messages for acme, crm`.
impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", counted(self.count, "message"), self.named())
    }
}

/// Replaces each event among `ids` with its copies that have one of `states` and weren't discarded.
/// An ID without such copies is kept. Returns sorted IDs.
pub async fn replace_events_with_copies(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
    states: &[State],
) -> Result<Vec<MessageId>, OutboxError> {
    let mut result = BTreeSet::from_iter(ids.iter().copied());
    // Only a message that is delivered or deleted can be an event that has copies.
    let mut possible_events = result.clone();
    let mut delivered = Vec::new();
    for status in store.statuses(ids).await? {
        if status.state == State::Delivered {
            delivered.push(status.id);
        } else {
            possible_events.remove(&status.id);
        }
    }
    let mut recipients_by_event = load_recipients(store, &delivered).await?;
    let mut searches_left = SEARCHES_MAX;
    for event in possible_events {
        let mut copies: Vec<MessageSummary> = Vec::new();
        // `load_recipients` finds only copies whose time-ordered IDs are close to when the event
        // was copied, and counts the others as `unknown`. It finds none if the event was deleted.
        let may_lack_copies = match recipients_by_event.remove(&event.to_string()) {
            Some(recipients) => {
                copies.extend(recipients.copies.into_iter().map(|copy| copy.summary));
                recipients.unknown > 0
            }
            None => !delivered.contains(&event),
        };
        // Search for those by their header, unless that would read all delivered messages.
        if may_lack_copies && searches_left > 0 && !states.contains(&State::Delivered) {
            searches_left -= 1;
            let search = Search {
                states: states.into(),
                headers: [Lineage::header_of_copies(event)].into(),
                ..Search::default()
            };
            let ids = find::all(store, &search.into(), None, find::COUNT_MAX).await?;
            copies.extend(
                store.listed(&ids, Extent::CAUSES).await?.into_iter().map(|listed| listed.summary),
            );
        }
        let is_discarded = |copy: &MessageSummary| {
            copy.state == "dead" && copy.reason.as_deref() == Some(Reason::Discarded.as_str())
        };
        copies.retain(|copy| {
            states.iter().any(|state| state.as_str() == copy.state) && !is_discarded(copy)
        });
        if !copies.is_empty() {
            result.remove(&event);
            result.extend(copies.iter().filter_map(|copy| copy.id.parse().ok().map(MessageId)));
        }
    }
    Ok(Vec::from_iter(result))
}
