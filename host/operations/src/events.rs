//! An event and its recipients. A message that was fanned out is `delivered` once it has been copied, so only its copies say
//! who got it. A copy that was copied again, for a plugin's endpoints, is no recipient either.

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
use super::linked::Linked;
use super::merged::HasStore;
use super::story::{SPREAD_MS, SPREAD_MS_BUSY, WINDOW, ids_around};

/// How often an event can be copied on its way to a recipient.
const DEPTH_MAX: usize = 4;

/// The most searches in a wide range for one list. They find nothing if the copies were deleted.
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

    fn add(&mut self, linked: &Linked) {
        let Some(info) = linked.info() else { return };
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

    /// Returns `None` unless the message was routed.
    pub async fn of(store: &dyn OutboxAdmin, id: MessageId) -> Result<Option<Recipients>, StoreError> {
        Ok(recipients(store, &[id]).await?.remove(&id.to_string()))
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
    /// Adds their types and recipients to messages, and its event to each copy.
    pub async fn all(
        store: &dyn OutboxAdmin,
        messages: Vec<Listed>,
        types: &PluginTypes,
    ) -> Result<Vec<Event>, StoreError> {
        let mut found = recipients(store, &Vec::from_iter(messages.iter().filter_map(maybe_routed))).await?;
        let ids = messages.iter().filter_map(|listed| needs_headers(listed, types)).filter(|_| store.replays().is_ok());
        let linked = Linked::load(store, &Vec::from_iter(ids), Extent::CAUSES).await?;
        let linked: HashMap<_, _> = linked.iter().map(|one| (one.id.to_string(), one)).collect();
        let event = |listed: Listed| {
            let linked = linked.get(&listed.summary.id);
            Event {
                event_type: linked.and_then(|one| types.of_row(&listed.summary.topic, one.lineage(), &one.headers)),
                recipients: found.remove(&listed.summary.id),
                copy: linked.and_then(|one| one.info()),
                ..Event::alone(listed)
            }
        };
        Ok(messages.into_iter().map(event).collect())
    }

    /// The same for the messages of several outboxes.
    pub async fn across<S: HasStore>(
        outboxes: &mut Across<S>,
        messages: Vec<Named<Listed>>,
        types: &PluginTypes,
    ) -> Result<Vec<Named<Event>>, StoreError> {
        let mut asked = Vec::new();
        for target in &outboxes.targets {
            let own = messages.iter().filter(|message| message.outbox == target.name).map(|message| &message.item);
            let related = Vec::from_iter(
                own.filter(|listed| maybe_routed(listed).or(needs_headers(listed, types)).is_some()).cloned(),
            );
            if !related.is_empty() {
                asked.push(Target {
                    name: target.name.clone(),
                    server: target.server.clone(),
                    handle: (target.handle.clone(), related),
                });
            }
        }
        let mut found = HashMap::new();
        if !asked.is_empty() {
            let mut asked = Across { patience: outboxes.patience, ..Across::new(asked, Vec::new()) };
            let ask =
                |(outbox, related): (S, Vec<Listed>)| async move { Event::all(outbox.store(), related, types).await };
            let keep = |target: Target<_>, events: Vec<Event>| {
                found.extend(events.into_iter().map(|event| ((target.name.clone(), event.summary.id.clone()), event)));
            };
            asked.each(ask, keep).await?;
            outboxes.unavailable.extend(asked.unavailable);
        }
        let event = |Named { outbox, item }: Named<Listed>| Named {
            item: found.remove(&(outbox.clone(), item.summary.id.clone())).unwrap_or_else(|| Event::alone(item)),
            outbox,
        };
        Ok(messages.into_iter().map(event).collect())
    }

    fn alone(Listed { summary, payload_start, .. }: Listed) -> Event {
        Event { summary, event_type: None, recipients: None, copy: None, payload_start }
    }

    /// The topic that it was published to.
    pub fn topic(&self) -> &str {
        self.copy.as_ref().map_or(&self.summary.topic, |copy| &copy.topic)
    }

    /// The key that it was published with.
    pub fn key(&self) -> Option<&str> {
        self.copy.as_ref().map_or(&self.summary.key, |copy| &copy.key).as_deref()
    }

    /// The message whose error explains the row: a failed recipient, or else the message itself.
    pub fn explained_by(&self) -> &MessageSummary {
        self.recipients.as_ref().and_then(Recipients::failed).unwrap_or(&self.summary)
    }
}

/// Returns the ID of a delivered message, unless a plugin is known to have delivered it.
fn maybe_routed(Listed { summary, last, .. }: &Listed) -> Option<MessageId> {
    let may_be = summary.state == "delivered" && last.as_ref().is_none_or(|last| last.digest.is_none());
    summary.id.parse().ok().filter(|_| may_be).map(MessageId)
}

/// Returns the ID of a message that may be a copy or have a type.
fn needs_headers(Listed { summary, .. }: &Listed, types: &PluginTypes) -> Option<MessageId> {
    let may_be = CopyTopic::parse(&summary.topic).is_some() || types.of_topic(&summary.topic).is_some();
    summary.id.parse().ok().filter(|_| may_be).map(MessageId)
}

/// Returns the recipients of those messages that were routed, by ID.
pub(super) async fn recipients(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
) -> Result<HashMap<String, Recipients>, StoreError> {
    let mut found = HashMap::new();
    for ids in ids.chunks(BATCH as usize).filter(|_| store.contents().is_ok()) {
        let tree = Tree::load(store, ids).await?;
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
struct Tree {
    messages: BTreeMap<MessageId, Linked>,
    children: BTreeMap<MessageId, Vec<MessageId>>,
    /// How many copies were made of a message, if its history says so.
    expected: BTreeMap<MessageId, usize>,
}

impl Tree {
    async fn load(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<Tree, StoreError> {
        let mut tree = Tree::default();
        let mut level = tree.add(store, ids.to_vec()).await?;
        for _ in 0..DEPTH_MAX {
            if level.is_empty() {
                break;
            }
            for (id, history) in store.contents()?.histories(&level).await? {
                tree.expected.extend(history.last().and_then(copies_made).map(|count| (id, count)));
            }
            let mut next = tree.search(store, &level, SPREAD_MS_BUSY, usize::MAX).await?;
            level.retain(|id| tree.children_of(id).len() < tree.expected.get(id).copied().unwrap_or(1));
            next.extend(tree.search(store, &level, SPREAD_MS, WIDE_SEARCHES_MAX).await?);
            level = next;
        }
        Ok(tree)
    }

    /// Adds the copies of `parents`. A copy's ID begins with the time at which its parent was routed, so parents with nearly the
    /// same time share a search.
    async fn search(
        &mut self,
        store: &dyn OutboxAdmin,
        parents: &[MessageId],
        spread_ms: i64,
        searches_max: usize,
    ) -> Result<Vec<MessageId>, StoreError> {
        let mut searches = BTreeMap::<i64, Vec<MessageId>>::new();
        for parent in parents.iter().map(|id| &self.messages[id]) {
            let slot = parent.listed.summary.delivered_at_ms.unwrap_or_default() / spread_ms;
            searches.entry(slot).or_default().extend([parent.id].into_iter().chain(parent.original()));
        }
        let mut ids = Vec::new();
        for (slot, originals) in searches.into_iter().take(searches_max) {
            let among = ids_around((slot * spread_ms).saturating_add(spread_ms / 2), spread_ms * 3 / 2);
            ids.extend(store.contents()?.copies(&originals, among, WINDOW).await?);
        }
        self.add(store, ids).await
    }

    /// Returns those of the new messages that may have copies.
    async fn add(&mut self, store: &dyn OutboxAdmin, mut ids: Vec<MessageId>) -> Result<Vec<MessageId>, StoreError> {
        ids.retain(|id| !self.messages.contains_key(id));
        ids.sort();
        ids.dedup();
        let mut routed = Vec::new();
        for message in Linked::load(store, &ids, Extent::ROWS).await? {
            routed.extend(maybe_routed(&message.listed).filter(|_| message.listed.last.is_some()));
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
        self.expected.contains_key(id) || self.children.contains_key(id)
    }

    fn collect(&self, id: &MessageId, depth: usize, recipients: &mut Recipients) {
        let children = self.children_of(id);
        recipients.unknown += self.expected.get(id).map_or(0, |made| made.saturating_sub(children.len()));
        for child in children {
            match depth < DEPTH_MAX && self.was_routed(child) {
                true => self.collect(child, depth + 1, recipients),
                false => recipients.add(&self.messages[child]),
            }
        }
    }
}

/// Released relays store no count, but explain in the response why they made no copy.
fn copies_made(last: &EntryDetails) -> Option<usize> {
    let is_explained = last.entry.http_status.is_none() && last.entry.response.is_some();
    last.copies.map(|copies| copies as usize).or(is_explained.then_some(0))
}
