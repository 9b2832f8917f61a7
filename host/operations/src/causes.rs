//! Groups failures by their cause, such as `503 from hooks.example.com`.
//!
//! Each group combines two sources. The failed attempts of a period come from [`Activity`], which
//! sums the *rollups* ([`Tallies`]): counts of attempts for each *slot*, or interval, of a chart.
//! The dead letters and the waiting retries come from a limited search of the outbox.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use outboxd_base::times;
use outboxd_core::{CopyTopic, MessageId, Reason};
use outboxd_store::{Listed, OutboxAdmin, OutboxError, Period, Search, Tallies};
use serde::Serialize;
use uuid::Uuid;

use super::activity::Activity;
use super::filter::{Filter, UNDELIVERED};
use super::find::{COUNT_MAX, WINDOW};
use super::format::counted;

/// Each search for failed messages may return at least this many. Without this minimum, dead
/// letters could use up all of `COUNT_MAX`, and no waiting message would be shown.
const SEARCH_LIMIT_MIN: usize = 1000;

/// The failures of one cause.
#[derive(Clone, Debug, Default, Serialize, utoipa::ToSchema)]
pub struct Group {
    pub cause: String,
    /// Failed attempts in the period, including those of messages that were delivered later.
    pub attempts: i64,
    /// The start of the first slot with such an attempt. Milliseconds since the epoch.
    pub since_ms: Option<i64>,
    /// These attempts slot by slot.
    pub curve: Vec<i64>,
    /// Dead letters of any age whose last attempt failed with this cause.
    pub dead: u64,
    /// Messages that failed with this cause and will be retried.
    pub waiting: u64,
    pub topics: BTreeSet<String>,
    /// The ID of the newest of these messages.
    pub example: Option<String>,
    /// The start of that message's error.
    pub error: Option<String>,
    /// The dead and waiting messages of each outbox with this cause. Present if several outboxes
    /// were asked.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outboxes: BTreeMap<String, u64>,
}

impl Group {
    /// Writes `36 times since 02:14 UTC`.
    pub fn how_often(&self) -> Option<String> {
        Some(format!(
            "{} since {} UTC",
            counted(self.attempts, "time"),
            times::minute(self.since_ms?)
        ))
    }
}

#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Causes {
    /// The group with the most messages comes first.
    pub groups: Vec<Group>,
    /// Older undelivered messages were not grouped.
    pub more: bool,
}

/// Groups the newest failed messages of a filter's topics and plugins.
pub async fn causes(
    store: &dyn OutboxAdmin,
    activity: &Activity,
    filter: &Filter,
) -> Result<Causes, OutboxError> {
    let topics = &filter.search.topics;
    let mut messages = Vec::new();
    let mut more = false;
    // Dead letters are searched separately, so that a backlog does not hide them. `Dead` is the
    // last state in the list.
    let (waiting, dead) = UNDELIVERED.split_at(UNDELIVERED.len() - 1);
    for states in [dead, waiting] {
        let search = Search {
            states: states.into(),
            topics: topics.clone(),
            recipients: filter.search.recipients.clone(),
            failed: true,
            ..Search::default()
        };
        // The two searches share `COUNT_MAX`. Each examines at most `WINDOW` messages.
        let limit = COUNT_MAX.saturating_sub(messages.len()).max(SEARCH_LIMIT_MIN);
        let (scanned, listed) = store.scan_failures(&search, WINDOW, limit as u32).await?;
        more |= scanned.stopped_at.is_some();
        messages.extend(listed);
        if states == dead {
            add_other_reasons(store, search, scanned.stopped_at, &mut messages).await?;
        }
    }
    // IDs grow with time, so this puts the newest first.
    messages.sort_by(|a, b| b.summary.id.cmp(&a.summary.id));
    Ok(Causes { groups: group(activity, &messages), more })
}

/// Returns the activity of a filter's topics and plugins. A topic includes its subscribers' copies.
/// It does not include endpoints' copies, because their rollups don't record the event's topic.
/// `is_of_fleet` says whether `tallies` cover all relays, or only this one.
pub fn activity_of(
    filter: &Filter,
    mut tallies: Tallies,
    period: Period,
    is_of_fleet: bool,
) -> Activity {
    // `is_cut` means that the store reached its limit of rows and left out old rollups. It counts
    // the rows, so call it before removing any.
    let is_cut = tallies.is_cut();
    let wanted_topics = &filter.search.topics;
    let plugin_topics = &filter.search.recipients.topics;
    tallies.rows.retain(|(_, tally)| {
        let original_topic = CopyTopic::original_of(&tally.topic);
        let is_topic_or_original =
            |topic: &String| *topic == tally.topic || original_topic == Some(topic.as_str());
        let matches_topics =
            wanted_topics.is_empty() || wanted_topics.iter().any(is_topic_or_original);
        let matches_plugins = plugin_topics.is_empty()
            || plugin_topics.iter().any(|pattern| pattern.matches(&tally.topic));
        matches_topics && matches_plugins
    });
    let all_topics: &[String] = &[];
    Activity { is_cut, ..Activity::new(&tallies, period, all_topics, is_of_fleet) }
}

/// Continues a search for dead letters that stopped at its limit, but only for the reasons that
/// have few matches so far. Otherwise one reason could hide all the others: a single disabled
/// endpoint can have any number of dead letters. A [`Reason`] is the host's category for a failed
/// attempt, and is coarser than a cause.
async fn add_other_reasons(
    store: &dyn OutboxAdmin,
    search: Search,

    mut stopped_at: Option<MessageId>,
    messages: &mut Vec<Listed>,
) -> Result<(), OutboxError> {
    const SEARCHES_MAX: usize = 4;
    const FEW_MATCHES: usize = SEARCH_LIMIT_MIN / 2;
    for _ in 0..SEARCHES_MAX {
        let count = |reason: &Reason| {
            messages
                .iter()
                .filter(|message| message.summary.reason.as_deref() == Some(reason.as_str()))
                .count()
        };
        let reasons = Vec::from_iter(
            Reason::ALL.iter().copied().filter(|reason| count(reason) < FEW_MATCHES),
        );
        if reasons.is_empty() {
            break;
        }
        // A search goes from new to old, so it continues just below the ID at which it stopped.
        let Some(next_id) = stopped_at.and_then(|id| id.0.as_u128().checked_sub(1)) else { break };
        let older =
            Search { ids: Uuid::nil()..=Uuid::from_u128(next_id), reasons, ..search.clone() };
        let (scanned, listed) =
            store.scan_failures(&older, WINDOW, SEARCH_LIMIT_MIN as u32).await?;
        stopped_at = scanned.stopped_at;
        messages.extend(listed);
    }
    Ok(())
}

/// Groups the failed attempts of `activity` and the failed `messages` by cause. `messages` must be
/// sorted newest first.
pub fn group(activity: &Activity, messages: &[Listed]) -> Vec<Group> {
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for (cause, curve) in &activity.causes {
        let since_ms =
            curve.iter().position(|count| *count > 0).map(|index| activity.start_ms(index));
        groups.insert(
            cause.clone(),
            Group {
                attempts: curve.iter().sum(),
                since_ms,
                curve: curve.clone(),
                ..Group::default()
            },
        );
    }
    for message in messages {
        let group = groups.entry(message.cause()).or_default();
        let summary = &message.summary;
        match summary.state.as_str() {
            "dead" => group.dead += 1,
            _ => group.waiting += 1,
        }
        group.topics.insert(summary.topic.clone());
        if group.example.is_none() {
            group.example = Some(summary.id.clone());
            group.error = summary.last_error.clone();
        }
    }
    let mut groups: Vec<Group> =
        groups.into_iter().map(|(cause, group)| Group { cause, ..group }).collect();
    groups.sort_by_key(|group| Reverse((group.dead + group.waiting, group.attempts)));
    groups
}
