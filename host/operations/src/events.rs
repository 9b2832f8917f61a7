//! Shows a fanned-out message as operators think of it: one *event* with its *recipients*, which
//! are subscribers and endpoints.
//!
//! The event's own row becomes `delivered` as soon as it is *routed*, which means that its copies
//! were made. Only the copies show who has received it. A subscriber's copy can be routed again, to
//! that plugin's endpoints. Then the endpoints' copies are the recipients, and the copy in between
//! is not.
//!
//! Lists show every message as an [`Event`], even one that was not routed or is a copy itself.
//!
//! No index leads from a message to its copies, so they are searched for in a short range of IDs,
//! as in `message_context.rs`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use outboxd_core::{CopyTopic, MessageId};
use outboxd_store::{Extent, HistoryEntry, Listed, MessageSummary, OutboxAdmin, OutboxError};
use serde::Serialize;
use utoipa::ToSchema;

use super::across::{Across, Named, Target};
use super::bulk::BATCH;
use super::copy_info::CopyInfo;
use super::event_types::PluginTypes;
use super::find::captured_among;
use super::linked::LinkedMessage;
use super::merged::HasStore;
use super::message_context::{EXAMINED_MESSAGES_MAX, NARROW_SPREAD_MS, WIDE_SPREAD_MS, ids_around};
use super::selected::is_zero;

/// The most levels of copies between an event and a recipient.
const DEPTH_MAX: usize = 4;

/// The most searches with the wide range of IDs, [`WIDE_SPREAD_MS`], for one level of copies. They
/// are limited because they find nothing if the copies were deleted.
const WIDE_SEARCHES_MAX: usize = 10;

/// The states of the subscribers and endpoints that a message was routed to.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct Recipients {
    pub delivered: usize,
    /// Those among the delivered ones that `run --capture` only recorded. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub captured: u64,
    /// Those that wait for a retry.
    pub failing: usize,
    /// Those that wait for their first result.
    pub waiting: usize,
    pub dead: usize,
    /// Those whose copy was not found. It was deleted, cancelled or a duplicate, or the search
    /// reached its limit.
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
            _ if copy.has_failed() => self.failing += 1,
            _ => self.waiting += 1,
        }
        self.copies.push(Recipient { summary: copy.clone(), info });
    }

    /// Returns a copy that has an error.
    pub fn failed(&self) -> Option<&MessageSummary> {
        self.copies.iter().map(|copy| &copy.summary).find(|copy| copy.has_failed())
    }

    /// Loads a message's recipients. Returns `None` unless the message was routed.
    pub async fn of(
        store: &dyn OutboxAdmin,
        id: MessageId,
    ) -> Result<Option<Recipients>, OutboxError> {
        Ok(load_recipients(store, &[id]).await?.remove(&id.to_string()))
    }
}

impl fmt::Display for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.total() == 0 {
            return f.write_str("no recipients");
        }
        write!(f, "{} of {} delivered", self.delivered, self.total())?;
        let others = [
            (self.captured as usize, "captured"),
            (self.dead, "dead"),
            (self.failing, "failing"),
            (self.waiting, "waiting"),
            (self.unknown, "unknown"),
        ];
        others
            .iter()
            .filter(|(count, _)| *count > 0)
            .try_for_each(|(count, state)| write!(f, ", {count} {state}"))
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
    /// Present if the message was fanned out. Its own state `delivered` then only means that it was
    /// routed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Recipients>,
    /// Present if the message is a copy for a subscriber or an endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopyInfo>,
    /// The message counts as delivered, but `run --capture` only recorded it. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub captured: bool,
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
    ) -> Result<Vec<Event>, OutboxError> {
        let maybe_routed = Vec::from_iter(messages.iter().filter_map(id_if_maybe_routed));
        let mut recipients = load_recipients(store, &maybe_routed).await?;
        let needing_headers = Vec::from_iter(
            messages.iter().filter_map(|listed| id_if_headers_needed(listed, types)),
        );
        let linked = LinkedMessage::load_without_payloads(store, &needing_headers).await?;
        let linked: HashMap<_, _> =
            linked.iter().map(|message| (message.id.to_string(), message)).collect();
        let copies = recipients.values().flat_map(|recipients| &recipients.copies);
        let summaries = messages.iter().map(|listed| &listed.summary);
        let delivered = Vec::from_iter(
            summaries.chain(copies.map(|copy| &copy.summary)).filter_map(id_if_delivered),
        );
        let captured = captured_among(store, &delivered).await?;
        let is_captured = |message: &MessageSummary| {
            id_if_delivered(message).is_some_and(|id| captured.contains(&id))
        };
        for recipients in recipients.values_mut() {
            let copies = recipients.copies.iter();
            recipients.captured = copies.filter(|copy| is_captured(&copy.summary)).count() as u64;
        }
        let event = |listed: Listed| {
            let linked = linked.get(&listed.summary.id);
            Event {
                event_type: linked.and_then(|message| {
                    types.of_row(&listed.summary.topic, message.lineage(), &message.headers)
                }),
                recipients: recipients.remove(&listed.summary.id),
                copy: linked.and_then(|message| message.copy_info()),
                captured: is_captured(&listed.summary),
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
    ) -> Result<Vec<Named<Event>>, OutboxError> {
        // A `Target` is an outbox to query, and its `handle` is passed to the query. Here, that is
        // the outbox together with those of its messages that have details to load.
        let mut targets_to_query = Vec::new();
        for target in &outboxes.targets {
            let own_messages = messages
                .iter()
                .filter(|message| message.outbox == target.name)
                .map(|message| &message.item);
            let to_load = Vec::from_iter(
                own_messages.filter(|listed| may_have_details(listed, types)).cloned(),
            );
            if !to_load.is_empty() {
                targets_to_query.push(Target {
                    name: target.name.clone(),
                    server: target.server.clone(),
                    handle: (target.handle.clone(), to_load),
                });
            }
        }
        // The events with their details, by outbox and ID.
        let mut loaded = HashMap::new();
        if !targets_to_query.is_empty() {
            let timeout = outboxes.patience;
            let mut queried =
                Across { patience: timeout, ..Across::new(targets_to_query, Vec::new()) };
            let load_events = |(outbox, to_load): (S, Vec<Listed>)| async move {
                Event::all(outbox.store(), to_load, types).await
            };
            let add_events = |target: Target<_>, events: Vec<Event>| {
                loaded.extend(
                    events
                        .into_iter()
                        .map(|event| ((target.name.clone(), event.summary.id.clone()), event)),
                );
            };
            queried.each(load_events, add_events).await?;
            outboxes.unavailable.extend(queried.unavailable);
        }
        let event = |Named { outbox, item }: Named<Listed>| Named {
            item: loaded
                .remove(&(outbox.clone(), item.summary.id.clone()))
                .unwrap_or_else(|| Event::without_details(item)),
            outbox,
        };
        Ok(messages.into_iter().map(event).collect())
    }

    fn without_details(Listed { summary, payload_start, .. }: Listed) -> Event {
        Event {
            summary,
            event_type: None,
            recipients: None,
            copy: None,
            captured: false,
            payload_start,
        }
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

fn may_have_details(listed: &Listed, types: &PluginTypes) -> bool {
    id_if_delivered(&listed.summary).is_some() || id_if_headers_needed(listed, types).is_some()
}

fn id_if_delivered(message: &MessageSummary) -> Option<MessageId> {
    message.id.parse().ok().filter(|_| message.state == "delivered").map(MessageId)
}

/// Returns the message's ID if it may have been routed. The host routes a message without calling
/// a plugin, so that attempt has no plugin digest. Some lists omit the last attempt, and then any
/// delivered message may have been routed.
fn id_if_maybe_routed(Listed { summary, last, .. }: &Listed) -> Option<MessageId> {
    let was_handled_by_plugin = last.as_ref().is_some_and(|last| last.digest.is_some());
    id_if_delivered(summary).filter(|_| !was_handled_by_plugin)
}

/// Returns the message's ID if it may be a copy or have an event type. Both are read from its
/// headers.
fn id_if_headers_needed(Listed { summary, .. }: &Listed, types: &PluginTypes) -> Option<MessageId> {
    let may_be_copy = CopyTopic::parse(&summary.topic).is_some();
    let may_have_type = types.of_topic(&summary.topic).is_some();
    if may_be_copy || may_have_type { summary.id.parse().ok().map(MessageId) } else { None }
}

/// Returns the recipients of each message among `ids` that was routed, by its ID.
pub(super) async fn load_recipients(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
) -> Result<HashMap<String, Recipients>, OutboxError> {
    let mut found = HashMap::new();

    for ids in ids.chunks(BATCH as usize) {
        let tree = CopyTree::load(store, ids).await?;
        for id in ids.iter().filter(|id| tree.was_routed(id)) {
            let mut recipients = Recipients::default();
            tree.collect(id, 0, &mut recipients);
            // Undelivered copies come first, and among equals, those with an error.
            recipients.copies.sort_by_key(|copy| {
                (copy.summary.state == "delivered", copy.summary.last_error.is_none())
            });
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
    async fn load(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<CopyTree, OutboxError> {
        let mut tree = CopyTree::default();
        let mut level = tree.add(store, ids.to_vec()).await?;
        for _ in 0..DEPTH_MAX {
            if level.is_empty() {
                break;
            }
            for (id, history) in store.histories(&level).await? {
                if let Some(count) = history.last().and_then(copies_made) {
                    tree.copy_counts.insert(id, count);
                }
            }
            // Search a narrow range of IDs first, and a wide one only for the messages that still
            // lack copies.
            let mut next = tree.search(store, &level, NARROW_SPREAD_MS, usize::MAX).await?;
            level.retain(|id| tree.lacks_copies(id));
            next.extend(tree.search(store, &level, WIDE_SPREAD_MS, WIDE_SEARCHES_MAX).await?);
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
    ) -> Result<Vec<MessageId>, OutboxError> {
        let mut searches = BTreeMap::<i64, Vec<MessageId>>::new();
        for parent in parents.iter().map(|id| &self.messages[id]) {
            let interval = parent.listed.summary.delivered_at_ms.unwrap_or_default() / spread_ms;
            // Copies are found by the original that their header names. If the parent is a copy
            // itself, its copies name the parent's original.
            let originals = searches.entry(interval).or_default();
            originals.push(parent.id);
            originals.extend(parent.original());
        }
        let mut ids = Vec::new();
        for (interval, originals) in searches.into_iter().take(searches_max) {
            // The range covers the interval, and `spread_ms` on either side of it.
            let middle_ms = (interval * spread_ms).saturating_add(spread_ms / 2);
            let id_range = ids_around(middle_ms, spread_ms * 3 / 2);
            ids.extend(store.copies(&originals, id_range, EXAMINED_MESSAGES_MAX).await?);
        }
        self.add(store, ids).await
    }

    /// Loads the messages that the tree lacks, and returns those among them that may have been
    /// routed.
    async fn add(
        &mut self,
        store: &dyn OutboxAdmin,
        mut ids: Vec<MessageId>,
    ) -> Result<Vec<MessageId>, OutboxError> {
        ids.retain(|id| !self.messages.contains_key(id));
        ids.sort();
        ids.dedup();
        let mut routed = Vec::new();
        for message in LinkedMessage::load(store, &ids, Extent::ROWS).await? {
            // This query does load the last attempt, so a message without one was not routed.
            if message.listed.last.is_some() {
                routed.extend(id_if_maybe_routed(&message.listed));
            }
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

    /// Returns whether fewer copies were found than were made. Without a count, one is expected.
    fn lacks_copies(&self, id: &MessageId) -> bool {
        let expected = self.copy_counts.get(id).copied().unwrap_or(1);
        self.children_of(id).len() < expected
    }

    fn was_routed(&self, id: &MessageId) -> bool {
        self.copy_counts.contains_key(id) || self.children.contains_key(id)
    }

    /// Adds the leaves below `id` to `recipients`, and counts missing copies as unknown.
    fn collect(&self, id: &MessageId, depth: usize, recipients: &mut Recipients) {
        let children = self.children_of(id);
        recipients.unknown +=
            self.copy_counts.get(id).map_or(0, |count| count.saturating_sub(children.len()));
        for child in children {
            if depth < DEPTH_MAX && self.was_routed(child) {
                self.collect(child, depth + 1, recipients);
            } else {
                recipients.add(&self.messages[child]);
            }
        }
    }
}

/// Returns how many copies an attempt made, if that is known.
fn copies_made(last: &HistoryEntry) -> Option<usize> {
    if let Some(count) = last.copies {
        return Some(count as usize);
    }
    // A stored entry may lack the count. But if no copy was made, its response explains why, and
    // has no HTTP status.
    let made_no_copy = last.response.is_some() && last.http_status.is_none();
    made_no_copy.then_some(0)
}
