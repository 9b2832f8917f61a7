//! Loads one message with its context: its redrives, its checkpoint, and the messages that it is
//! linked to. The result is a [`Story`], which `messages show`, the API and the admin UI present.
//!
//! A message's *children* are its copies and its follow-ups. No index leads to them. But they are
//! inserted when the message is delivered, and an ID begins with the time of its insert. So this
//! module scans a short range of the primary key around that time.
//!
//! A subscriber's copy has two IDs: its row's, and a *stable ID* that its handler sees and that
//! survives a failover. Follow-ups name their cause by the ID that its handler saw.

use std::ops::RangeInclusive;

use outboxd_base::redact;
use outboxd_core::{CopyTopic, Draft, Lineage, MessageId, Reason, State};
use outboxd_store::{
    Extent, HistoryEntry, MessageDetail, MessageSummary, OutboxAdmin, OutboxError, Search,
};
use serde::Serialize;
use utoipa::ToSchema;
use uuid::Uuid;

use super::format::{counted, fate};
use super::stable_ids::row_id_before;

/// The most copies or follow-ups that are listed.
const CHILDREN_MAX: u32 = 100;
/// The most messages that one search for children examines.
pub(super) const EXAMINED_MESSAGES_MAX: u32 = 20_000;
/// How far the time in a child's ID may be from its parent's delivery. Both are written in one
/// transaction, which may wait for a lock.
pub(super) const WIDE_SPREAD_MS: i64 = 10_000;
/// A narrower spread, for an outbox so busy that [`WIDE_SPREAD_MS`] covers more than
/// [`EXAMINED_MESSAGES_MAX`] messages.
pub(super) const NARROW_SPREAD_MS: i64 = 200;
const UNDELIVERED: [State; 4] = [State::Pending, State::Processing, State::Held, State::Dead];

/// One message with its context.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Story {
    #[serde(flatten)]
    pub message: MessageDetail,
    /// When the next attempt is due, for a pending or held message. Milliseconds since the epoch.
    pub due_at_ms: Option<i64>,
    /// How often the message was redriven, as far as its history shows.
    pub redrives: usize,
    /// How often it was replayed after a delivery, as far as its history shows. Omitted if zero.
    #[serde(default, skip_serializing_if = "super::selected::is_zero")]
    pub replays: u64,
    /// The name of the plugin that handles the topic.
    pub plugin: Option<String>,
    pub checkpoint: Option<SavedCheckpoint>,
    /// The message that this one is a subscriber's copy of.
    pub original: Option<Parent>,
    /// The message whose handler published this one.
    pub cause: Option<Parent>,
    #[serde(flatten)]
    pub children: Children,
}

/// What the handler last saved for the next attempt.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct SavedCheckpoint {
    /// Counted from 1.
    pub step: u32,
    /// The content, with invalid UTF-8 replaced and credentials redacted.
    pub text: String,
}

/// The message that another one was made from.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Parent {
    pub id: String,
    /// Null if it has been deleted.
    pub message: Option<MessageSummary>,
}

/// The messages that were published when another one was delivered, and that are still in the
/// outbox.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct Children {
    pub copies: Vec<MessageSummary>,
    pub follow_ups: Vec<MessageSummary>,
    /// The search reached its limit, so there may be more copies or follow-ups.
    pub related_incomplete: bool,
}

impl Story {
    /// Loads a message with its context, or returns `None` if there is no such message. `plugin`
    /// returns the name of a topic's plugin.
    pub async fn load(
        store: &dyn OutboxAdmin,
        id: MessageId,
        plugin: impl FnOnce(&str) -> Option<String>,
    ) -> Result<Option<Story>, OutboxError> {
        let Some(message) = store.show(id).await? else { return Ok(None) };
        let mut story = Story::of(message);
        story.checkpoint = store.checkpoint(id).await?.map(|checkpoint| SavedCheckpoint {
            step: checkpoint.step,
            text: redact::stored_by_plugin(&String::from_utf8_lossy(&checkpoint.bytes))
                .into_owned(),
        });
        let original_id = lineage(&story.message).original().map(|original| original.id);
        story.original = load_parent(store, original_id, id).await?;
        // A copy is not a follow-up, although it inherits its original's cause header.
        if story.original.is_none() {
            story.cause =
                load_parent(store, story.message.headers[Draft::CAUSE_HEADER].as_str(), id).await?;
        }
        if let Some(at_ms) = story.message.summary.delivered_at_ms {
            let stable = Lineage::stable_id(&story.message.summary.topic, |name| {
                story.message.headers[name].as_str()
            });
            story.children = Children::of_delivered(store, id, stable.unwrap_or(id), at_ms).await?;
        }
        story.plugin = plugin(&story.message.summary.topic);
        Ok(Some(story))
    }

    /// Fills in only what the message's own row contains, without further queries.
    pub fn of(message: MessageDetail) -> Story {
        let summary = &message.summary;
        Story {
            due_at_ms: matches!(summary.state.as_str(), "pending" | "held")
                .then_some(summary.available_at_ms),
            redrives: (0..=message.history.len())
                .filter(|index| is_redriven_before(&message, *index))
                .count(),
            replays: (0..=message.history.len())
                .filter(|index| is_replayed_before(&message, *index))
                .count() as u64,
            plugin: None,
            checkpoint: None,
            original: None,
            cause: None,
            children: Children::default(),
            message,
        }
    }

    /// Says in one phrase how the message ended, or what it is waiting for.
    pub fn headline(&self) -> String {
        let summary = &self.message.summary;
        let Children { copies, follow_ups, .. } = &self.children;
        let mut text = match (summary.state.as_str(), summary.attempts) {
            ("delivered", _) if !copies.is_empty() => "copied to its subscribers".into(),
            ("delivered", 2..) => format!("delivered at attempt {}", summary.attempts),
            ("delivered", _) if self.redrives > 0 || self.replays > 0 => "delivered".into(),
            ("delivered", _) => "delivered at the first attempt".into(),
            _ => fate(summary),
        };
        if self.redrives > 0 {
            let connector = if summary.state == "delivered" { " after" } else { ", following" };
            text += &format!("{connector} {}", counted(self.redrives as u64, "redrive"));
        }
        if self.replays > 0 {
            text += &format!(" (replayed {})", counted(self.replays, "time"));
        }
        for (messages, singular, plural) in
            [(copies, "copy is", "copies are"), (follow_ups, "follow-up is", "follow-ups are")]
        {
            match messages.iter().filter(|message| message.state == "dead").count() {
                0 => {}
                1 => text += &format!(", but 1 {singular} dead"),
                dead => text += &format!(", but {dead} {plural} dead"),
            }
        }
        text
    }
}

/// Returns whether the message was redriven just before the attempt `history[index]`. An index of
/// `history.len()` asks whether it was redriven after its last attempt.
///
/// A redrive adds no entry to the history, so it is inferred: either the message was dead and has
/// continued, or its attempt count has restarted. The count also reveals the redrive of a discarded
/// message, whose discard has no entry.
pub fn is_redriven_before(message: &MessageDetail, index: usize) -> bool {
    if is_replayed_before(message, index) {
        return false;
    }
    let previous = entry_before(message, index);
    let previous_is_dead = previous.is_some_and(|previous| previous.result == "dead");
    // A released attempt doesn't count.
    let attempts_used = previous
        .map(|previous| previous.attempt.saturating_sub(u32::from(previous.result == "released")));
    if let Some(next) = message.history.get(index) {
        let has_count_restarted = attempts_used.is_some_and(|used| next.attempt <= used);
        return previous_is_dead || has_count_restarted;
    }
    // No attempt follows, so compare with the message's current state.
    let summary = &message.summary;
    let was_dead =
        previous_is_dead || summary.reason.as_deref() == Some(Reason::Discarded.as_str());
    let has_continued = was_dead && summary.state != "dead";
    let has_count_restarted = attempts_used.is_some_and(|used| summary.attempts < used);
    has_continued || has_count_restarted
}

/// Returns whether the message was replayed just before the attempt `history[index]`. Only a replay
/// makes a message continue after a delivery.
pub fn is_replayed_before(message: &MessageDetail, index: usize) -> bool {
    let was_delivered =
        entry_before(message, index).is_some_and(|previous| previous.result == "delivered");
    let has_continued = index < message.history.len() || message.summary.state != "delivered";
    was_delivered && has_continued
}

fn entry_before(message: &MessageDetail, index: usize) -> Option<&HistoryEntry> {
    message.history.get(index.checked_sub(1)?)
}

fn lineage(message: &MessageDetail) -> Lineage<'_> {
    Lineage::decode(&message.summary.topic, message.summary.key.as_deref(), |name| {
        message.headers[name].as_str()
    })
}

/// Loads the message that a header of `child` refers to. `id` is the header's value. If that is a
/// stable ID, the row that has it is searched for first.
async fn load_parent(
    store: &dyn OutboxAdmin,
    id: Option<&str>,
    child: MessageId,
) -> Result<Option<Parent>, OutboxError> {
    let Some(id) = id.and_then(|id| id.parse().ok()).map(MessageId) else { return Ok(None) };
    // A parent is older than its child, so the search for its row can end around the child's time.
    let last_possible_id = *ids_around(child.time_ms(), WIDE_SPREAD_MS).end();
    let id = row_id_before(store, id, last_possible_id).await?;
    let message = store.listed(&[id], Extent::ROWS).await?.pop().map(|listed| listed.summary);
    Ok(Some(Parent { id: id.to_string(), message }))
}

impl Children {
    /// Finds the undelivered children of a message that is no longer in the outbox.
    pub async fn of_deleted(
        store: &dyn OutboxAdmin,
        id: MessageId,
    ) -> Result<Children, OutboxError> {
        Children::find(store, id, id, &[Search { states: UNDELIVERED.into(), ..Search::default() }])
            .await
    }

    /// Finds the children of a message that was delivered at `at_ms`. `shown_id` is the ID that its
    /// handler saw.
    async fn of_delivered(
        store: &dyn OutboxAdmin,
        id: MessageId,
        shown_id: MessageId,
        at_ms: i64,
    ) -> Result<Children, OutboxError> {
        let near = |spread_ms| Search { ids: ids_around(at_ms, spread_ms), ..Search::default() };
        let undelivered = Search { states: UNDELIVERED.into(), ..near(WIDE_SPREAD_MS) };
        let children = Children::find(store, id, shown_id, &[near(WIDE_SPREAD_MS)]).await?;
        if !children.related_incomplete {
            return Ok(children);
        }
        // The search reached its limit. Search again among fewer messages: the undelivered ones,
        // and those in the narrow range. Keep the result that has more children.
        let narrower =
            Children::find(store, id, shown_id, &[undelivered, near(NARROW_SPREAD_MS)]).await?;
        let best = if narrower.len() > children.len() { narrower } else { children };
        Ok(Children { related_incomplete: true, ..best })
    }

    /// Finds the children of `id` among the messages that match one of `scopes`.
    async fn find(
        store: &dyn OutboxAdmin,
        id: MessageId,
        shown_id: MessageId,
        scopes: &[Search],
    ) -> Result<Children, OutboxError> {
        let (copies, related_incomplete) =
            find_by_header(store, scopes, Lineage::header_of_copies(id)).await?;
        // A message is either copied for subscribers or passed to a handler, so it can't have both
        // copies and follow-ups.
        if !copies.is_empty() {
            return Ok(Children { copies, follow_ups: vec![], related_incomplete });
        }
        let (caused, related_incomplete) =
            find_by_header(store, scopes, (Draft::CAUSE_HEADER.into(), shown_id.to_string()))
                .await?;
        // The copies of a follow-up inherit its cause header, so leave those out.
        let mut follow_ups = Vec::new();
        for message in caused {
            if !is_copy(store, &message).await? {
                follow_ups.push(message);
            }
        }
        Ok(Children { copies, follow_ups, related_incomplete })
    }

    fn len(&self) -> usize {
        self.copies.len() + self.follow_ups.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Lists the messages that have a header, oldest first. Also returns whether a limit was reached.
async fn find_by_header(
    store: &dyn OutboxAdmin,
    scopes: &[Search],
    header: (String, String),
) -> Result<(Vec<MessageSummary>, bool), OutboxError> {
    let mut ids = Vec::new();
    let mut is_incomplete = false;
    for scope in scopes {
        let search = Search { headers: [header.clone()].into(), ..scope.clone() };
        let found = store.scan(&search, EXAMINED_MESSAGES_MAX, CHILDREN_MAX).await?;
        is_incomplete |= found.stopped_at.is_some();
        ids.extend(found.ids);
    }
    ids.sort();
    ids.dedup();
    let listed = if ids.is_empty() { vec![] } else { store.listed(&ids, Extent::ROWS).await? };
    Ok((listed.into_iter().rev().map(|listed| listed.summary).collect(), is_incomplete))
}

/// Returns whether the message is a copy. Its headers are loaded only if its topic has the form
/// that copies have.
async fn is_copy(store: &dyn OutboxAdmin, message: &MessageSummary) -> Result<bool, OutboxError> {
    if CopyTopic::parse(&message.topic).is_none() {
        return Ok(false);
    }
    let Ok(id) = message.id.parse() else { return Ok(false) };
    Ok(store
        .show(MessageId(id))
        .await?
        .is_some_and(|message| lineage(&message) != Lineage::Original))
}

/// Returns the range of the IDs whose time is within `spread_ms` of `at_ms`. A version 7 UUID
/// has 48 bits of time, followed by 80 other bits.
pub(super) fn ids_around(at_ms: i64, spread_ms: i64) -> RangeInclusive<Uuid> {
    let first_at = |ms: i64| Uuid::from_u128((ms.clamp(0, (1 << 48) - 1) as u128) << 80);
    first_at(at_ms.saturating_sub(spread_ms))..=first_at(at_ms.saturating_add(spread_ms))
}

#[cfg(test)]
mod tests {
    use outboxd_fakes::{MemoryMessage, MemoryStore};

    use super::*;

    #[tokio::test]
    async fn a_copy_is_found_among_more_neighbours_than_one_search_examines() {
        let store = MemoryStore::default();
        let parent = MessageId(Uuid::nil());
        let at_ms = 1_800_000_000_000;
        let id = |ms, n: u32| {
            Some(MessageId(Uuid::from_u128(ids_around(ms, 0).start().as_u128() + u128::from(n))))
        };
        let headers = [Lineage::header_of_copies(parent)].into();
        store.put(MemoryMessage {
            id: id(at_ms, 0),
            topic: "crm/orders".into(),
            headers,
            ..MemoryMessage::default()
        });
        for n in 0..=EXAMINED_MESSAGES_MAX {
            store.put(MemoryMessage {
                id: id(at_ms + 5000, n),
                topic: "other".into(),
                ..MemoryMessage::default()
            });
        }

        let children = Children::of_delivered(&store, parent, parent, at_ms).await.unwrap();

        assert_eq!((children.copies.len(), children.related_incomplete), (1, true));
    }

    fn with_history(
        history: &[(u32, &str)],
        state: &str,
        attempts: u32,
        reason: Option<&str>,
    ) -> Story {
        let entry = |&(attempt, result): &(u32, &str)| HistoryEntry {
            attempt,
            result: result.into(),
            ..Default::default()
        };
        Story::of(MessageDetail {
            summary: MessageSummary {
                state: state.into(),
                attempts,
                reason: reason.map(Into::into),
                ..Default::default()
            },
            dedup_key: None,
            headers: serde_json::Value::Null,
            payload: None,
            payload_base64: None,
            content_type: None,
            payload_bytes: 0,
            history: history.iter().map(entry).collect(),
        })
    }

    #[test]
    fn retries_released_attempts_and_discards_are_not_redrives() {
        assert_eq!(
            with_history(&[(1, "released"), (1, "retry"), (3, "delivered")], "delivered", 3, None)
                .redrives,
            0
        );
        assert_eq!(with_history(&[(1, "released")], "pending", 0, Some("trap")).redrives, 0);
        assert_eq!(with_history(&[(1, "retry")], "dead", 1, Some("discarded")).redrives, 0);
        assert_eq!(with_history(&[(1, "dead")], "dead", 1, Some("cancelled")).redrives, 0);
    }

    #[test]
    fn a_redrive_is_counted_before_and_after_its_first_attempt() {
        assert_eq!(with_history(&[(1, "dead")], "pending", 0, Some("cancelled")).redrives, 1);
        assert_eq!(with_history(&[(1, "dead")], "processing", 1, Some("cancelled")).redrives, 1);
        assert_eq!(with_history(&[], "pending", 0, Some("discarded")).redrives, 1);
        // The second redrive follows a discard, which leaves no entry.
        let twice =
            with_history(&[(1, "dead"), (1, "retry"), (1, "delivered")], "delivered", 1, None);
        assert_eq!(twice.headline(), "delivered after 2 redrives");
    }
}
