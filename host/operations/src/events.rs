//! Shows a fanned-out message as operators think of it: one *event* with its *recipients*, which
//! are subscribers and endpoints.
//!
//! The event's own row becomes `delivered` as soon as it is *routed*, which means that its copies
//! were made. Only the copies show who has received it. A subscriber's copy can be routed again, to
//! that plugin's endpoints. Then the endpoints' copies are the recipients, and the copy in between
//! is not.
//!
//! No index leads from a message to its copies, so they are searched for in a short range of IDs,
//! as in `message_context.rs`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use outboxd_core::{CopyTopic, MessageId};
use outboxd_store::{EntryDetails, Extent, Listed, MessageSummary, OutboxAdmin, StoreError};
use serde::Serialize;
use utoipa::ToSchema;

use super::across::{Across, Named, Target};
use super::bulk::BATCH;
use super::copy_info::CopyInfo;
use super::event_types::PluginTypes;
use super::linked::LinkedMessage;
use super::merged::HasStore;
use super::message_context::{SPREAD_MS, SPREAD_MS_BUSY, WINDOW, ids_around};

/// The most levels of copies between an event and a recipient.
const DEPTH_MAX: usize = 4;

/// The most searches with the wide range of IDs, [`SPREAD_MS`], for one level of copies. They are
/// limited because they find nothing if the copies were deleted.
const WIDE_SEARCHES_MAX: usize = 10;

/// The states of the subscribers and endpoints that a message was routed to.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct Recipients {
    pub delivered: usize,
    /// Those that wait for a retry.
    pub failing: usize,
    /// Those that wait for their first result.
    pub waiting: usize,
    pub dead: usize,
    /// Those whose copy was not found. It was deleted, cancelled or a duplicate, or the search reached its limit.
    pub unknown: usize,
    /// The copies, undelivered ones first.
    #[serde(skip)]
    pub copies: Vec<Recipient>,
}

/// The copy for one subscriber or endpoint.
#[derive(Clone, Debug)]
pub struct Recipient {
    pub summary: MessageSummary,
    pub info: CopyInfo,
}

impl Recipients {
    pub fn total(&self) -> usize {
        self.copies.len() + self.unknown
    }

    fn add(&mut self, linked: &LinkedMessage) {
        let Some(info) = linked.copy_info() else { return };
        let copy = &linked.listed.summary;
        match copy.state.as_str() {
            "delivered" => self.delivered += 1,
            "dead" => self.dead += 1,
            _ if copy.reason.is_some() => self.failing += 1,
            _ => self.waiting += 1,
        }
        self.copies.push(Recipient { summary: copy.clone(), info });
    }

    /// Returns a copy that has an error.
    pub fn failed(&self) -> Option<&MessageSummary> {
        self.copies.iter().map(|copy| &copy.summary).find(|copy| copy.last_error.is_some())
    }

    /// Loads a message's recipients. Returns `None` unless the message was routed.
    pub async fn of(store: &dyn OutboxAdmin, id: MessageId) -> Result<Option<Recipients>, StoreError> {
        Ok(load_recipients(store, &[id]).await?.remove(&id.to_string()))
    }
}

impl fmt::Display for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.total() == 0 {
            return f.write_str("no recipients");
        }
        write!(f, "{} of {} delivered", self.delivered, self.total())?;
        let others =
            [(self.dead, "dead"), (self.failing, "failing"), (self.waiting, "waiting"), (self.unknown, "unknown")];
        others.iter().filter(|(count, _)| *count > 0).try_for_each(|(count, state)| write!(f, ", {count} {state}"))
    }
}

/// A message in a list.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Event {
    #[serde(flatten)]
    pub summary: MessageSummary,
    /// The event's type. Present if its plugin has `event_type`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub event_type: Option<String>,
    /// Present if the message was fanned out. Its own state `delivered` then only means that it was routed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Recipients>,
    /// Present if the message is a copy for a subscriber or an endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopyInfo>,
    #[serde(skip)]
    pub payload_start: String,
}

impl Event {
    /// Turns listed messages into events. It loads the type of each message, the recipients of a
    /// routed message, and the event and recipient of a copy.
    pub async fn all(
        store: &dyn OutboxAdmin,
        messages: Vec<Listed>,
        types: &PluginTypes,
    ) -> Result<Vec<Event>, StoreError> {
        let mut found = load_recipients(store, &Vec::from_iter(messages.iter().filter_map(id_if_maybe_routed))).await?;
        let ids = messages.iter().filter_map(|listed| id_if_headers_needed(listed, types)).filter(|_| store.replays().is_ok());
        let linked = LinkedMessage::load(store, &Vec::from_iter(ids), Extent::CAUSES).await?;
        let linked: HashMap<_, _> = linked.iter().map(|message| (message.id.to_string(), message)).collect();
        let event = |listed: Listed| {
            let linked = linked.get(&listed.summary.id);
            Event {
                event_type: linked.and_then(|message| types.of_row(&listed.summary.topic, message.lineage(), &message.headers)),
                recipients: found.remove(&listed.summary.id),
                copy: linked.and_then(|message| message.copy_info()),
                ..Event::without_details(listed)
            }
        };
        Ok(messages.into_iter().map(event).collect())
    }

    /// Like [`Self::all`], for the messages of several outboxes. It queries only the outboxes that
    /// have something to load.
    pub async fn across<S: HasStore>(
        outboxes: &mut Across<S>,
        messages: Vec<Named<Listed>>,
        types: &PluginTypes,
    ) -> Result<Vec<Named<Event>>, StoreError> {
        let mut targets_to_query = Vec::new();
        for target in &outboxes.targets {
            let own_messages = messages.iter().filter(|message| message.outbox == target.name).map(|message| &message.item);
            let to_load = Vec::from_iter(
                own_messages.filter(|listed| id_if_maybe_routed(listed).or(id_if_headers_needed(listed, types)).is_some()).cloned(),
            );
            if !to_load.is_empty() {
                targets_to_query.push(Target {
                    name: target.name.clone(),
                    server: target.server.clone(),
                    handle: (target.handle.clone(), to_load),
                });
            }
        }
        let mut found = HashMap::new();
        if !targets_to_query.is_empty() {
            let mut queried = Across { patience: outboxes.patience, ..Across::new(targets_to_query, Vec::new()) };
            let load_events =
                |(outbox, to_load): (S, Vec<Listed>)| async move { Event::all(outbox.store(), to_load, types).await };
            let add_events = |target: Target<_>, events: Vec<Event>| {
                found.extend(events.into_iter().map(|event| ((target.name.clone(), event.summary.id.clone()), event)));
            };
            queried.each(load_events, add_events).await?;
            outboxes.unavailable.extend(queried.unavailable);
        }
        let event = |Named { outbox, item }: Named<Listed>| Named {
            item: found.remove(&(outbox.clone(), item.summary.id.clone())).unwrap_or_else(|| Event::without_details(item)),
            outbox,
        };
        Ok(messages.into_iter().map(event).collect())
    }

    fn without_details(Listed { summary, payload_start, .. }: Listed) -> Event {
        Event { summary, event_type: None, recipients: None, copy: None, payload_start }
    }

    /// The topic that the event was published to. For a copy, that is its original's topic.
    pub fn topic(&self) -> &str {
        self.copy.as_ref().map_or(&self.summary.topic, |copy| &copy.topic)
    }

    /// The key that the event was published with. For a copy, that is its original's key.
    pub fn key(&self) -> Option<&str> {
        self.copy.as_ref().map_or(&self.summary.key, |copy| &copy.key).as_deref()
    }

    /// Returns the message whose error a list shows for this event: the copy of a failed recipient,
    /// or else the message itself.
    pub fn explained_by(&self) -> &MessageSummary {
        self.recipients.as_ref().and_then(Recipients::failed).unwrap_or(&self.summary)
    }
}

/// Returns the message's ID if it may have been routed: it is delivered, and its last attempt names
/// no plugin version.
fn id_if_maybe_routed(Listed { summary, last, .. }: &Listed) -> Option<MessageId> {
    let is_candidate = summary.state == "delivered" && last.as_ref().is_none_or(|last| last.digest.is_none());
    summary.id.parse().ok().filter(|_| is_candidate).map(MessageId)
}

/// Returns the message's ID if it may be a copy or have an event type. Both are read from its
/// headers.
fn id_if_headers_needed(Listed { summary, .. }: &Listed, types: &PluginTypes) -> Option<MessageId> {
    let is_candidate = CopyTopic::parse(&summary.topic).is_some() || types.of_topic(&summary.topic).is_some();
    summary.id.parse().ok().filter(|_| is_candidate).map(MessageId)
}

/// Returns the recipients of each message among `ids` that was routed, by its ID.
pub(super) async fn load_recipients(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
) -> Result<HashMap<String, Recipients>, StoreError> {
    let mut found = HashMap::new();
    for ids in ids.chunks(BATCH as usize).filter(|_| store.contents().is_ok()) {
        let tree = CopyTree::load(store, ids).await?;
        for id in ids.iter().filter(|id| tree.was_routed(id)) {
            let mut recipients = Recipients::default();
            tree.collect(id, 0, &mut recipients);
            recipients
                .copies
                .sort_by_key(|copy| (copy.summary.state == "delivered", copy.summary.last_error.is_none()));
            found.insert(id.to_string(), recipients);
        }
    }
    Ok(found)
}

/// Some messages with all of their copies.
#[derive(Default)]
struct CopyTree {
    messages: BTreeMap<MessageId, LinkedMessage>,
    /// The copies that were made directly from each message.
    children: BTreeMap<MessageId, Vec<MessageId>>,
    /// How many copies were made of a message, if its history says so.
    copy_counts: BTreeMap<MessageId, usize>,
}

impl CopyTree {
    /// Loads the messages, then their copies, and so on, one level at a time.
    async fn load(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<CopyTree, StoreError> {
        let mut tree = CopyTree::default();
        let mut level = tree.add(store, ids.to_vec()).await?;
        for _ in 0..DEPTH_MAX {
            if level.is_empty() {
                break;
            }
            for (id, history) in store.contents()?.histories(&level).await? {
                tree.copy_counts.extend(history.last().and_then(copies_made).map(|count| (id, count)));
            }
            // Search a narrow range of IDs first, and a wide one only for the messages that still
            // lack copies.
            let mut next = tree.search(store, &level, SPREAD_MS_BUSY, usize::MAX).await?;
            level.retain(|id| tree.children_of(id).len() < tree.copy_counts.get(id).copied().unwrap_or(1));
            next.extend(tree.search(store, &level, SPREAD_MS, WIDE_SEARCHES_MAX).await?);
            level = next;
        }
        Ok(tree)
    }

    /// Finds and adds the copies of `parents`, and returns those that may have copies themselves. A
    /// copy's ID begins with the time at which its parent was routed, so the parents that were
    /// routed in the same interval of `spread_ms` share a search.
    async fn search(
        &mut self,
        store: &dyn OutboxAdmin,
        parents: &[MessageId],
        spread_ms: i64,
        searches_max: usize,
    ) -> Result<Vec<MessageId>, StoreError> {
        let mut searches = BTreeMap::<i64, Vec<MessageId>>::new();
        for parent in parents.iter().map(|id| &self.messages[id]) {
            let interval = parent.listed.summary.delivered_at_ms.unwrap_or_default() / spread_ms;
            searches.entry(interval).or_default().extend([parent.id].into_iter().chain(parent.original()));
        }
        let mut ids = Vec::new();
        for (interval, originals) in searches.into_iter().take(searches_max) {
            // The range covers the interval, and `spread_ms` on either side of it.
            let id_range = ids_around((interval * spread_ms).saturating_add(spread_ms / 2), spread_ms * 3 / 2);
            ids.extend(store.contents()?.copies(&originals, id_range, WINDOW).await?);
        }
        self.add(store, ids).await
    }

    /// Loads the messages that the tree lacks, and returns those among them that may have been
    /// routed.
    async fn add(&mut self, store: &dyn OutboxAdmin, mut ids: Vec<MessageId>) -> Result<Vec<MessageId>, StoreError> {
        ids.retain(|id| !self.messages.contains_key(id));
        ids.sort();
        ids.dedup();
        let mut routed = Vec::new();
        for message in LinkedMessage::load(store, &ids, Extent::ROWS).await? {
            routed.extend(id_if_maybe_routed(&message.listed).filter(|_| message.listed.last.is_some()));
            if let Some(parent) = message.parent() {
                self.children.entry(parent).or_default().push(message.id);
            }
            self.messages.insert(message.id, message);
        }
        Ok(routed)
    }

    fn children_of(&self, id: &MessageId) -> &[MessageId] {
        self.children.get(id).map_or(&[], Vec::as_slice)
    }

    fn was_routed(&self, id: &MessageId) -> bool {
        self.copy_counts.contains_key(id) || self.children.contains_key(id)
    }

    /// Adds the leaves below `id` to `recipients`, and counts missing copies as unknown.
    fn collect(&self, id: &MessageId, depth: usize, recipients: &mut Recipients) {
        let children = self.children_of(id);
        recipients.unknown += self.copy_counts.get(id).map_or(0, |count| count.saturating_sub(children.len()));
        for child in children {
            if depth < DEPTH_MAX && self.was_routed(child) {
                self.collect(child, depth + 1, recipients);
            } else {
                recipients.add(&self.messages[child]);
            }
        }
    }
}

/// Returns how many copies an attempt made, if that is known. Released relays store no count. But
/// if they made no copy, they store the reason as a response without an HTTP status.
fn copies_made(last: &EntryDetails) -> Option<usize> {
    let has_reason = last.entry.http_status.is_none() && last.entry.response.is_some();
    last.copies.map(|copies| copies as usize).or(has_reason.then_some(0))
}
