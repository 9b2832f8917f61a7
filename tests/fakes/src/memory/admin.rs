//! Implements the operator actions for the memory store. An action that may make a message due
//! raises `signal`, which wakes a waiting relay.
//!
//! Times are in milliseconds. A message is *live* if it is pending or processing. Results are built
//! by the same `from_rows` functions as in the SQL stores, so their arguments imitate SQL rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, Reason, State};
use outboxd_store::{Kept, Listening, SnapshotHolder};

use super::{MemoryStore, Row, is_live};
use outboxd_store::admin::PAYLOAD_SHOWN_BYTES_MAX;
use outboxd_store::admin::waits::duration;
use outboxd_store::key_updates::KeyUpdate;
use outboxd_store::retries::counts_held_back_as_due;
use outboxd_store::row::milliseconds;
use outboxd_store::text::Text;
use outboxd_store::{
    Changed, EndpointCounts, EndpointFilter, EndpointState, Finished, KeyFilter, KeyState,
    KeySummary, KeyWait, MessageDetail, MessageFilter, MessageSummary, Operation, OutboxAdmin,
    OutboxEndpoints as _, OutboxError, Selection, SpacedTopic, TopicStats, TopicWaits,
};

#[async_trait]
impl OutboxAdmin for MemoryStore {
    async fn list(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, OutboxError> {
        let table = self.table();
        let matches = |row: &Row| {
            filter.state.is_none_or(|state| row.state == state)
                && filter.topic.as_ref().is_none_or(|topic| row.topic == *topic)
                && (filter.reason.is_none() || row.reason == filter.reason)
        };
        // The list is newest first, so the messages that follow `after` have smaller IDs.
        let following =
            table.rows.iter().rev().filter(|(id, _)| after.is_none_or(|after| **id < after));
        Ok(following
            .filter(|(_, row)| matches(row))
            .take(limit as usize)
            .map(|(id, row)| summary(*id, row))
            .collect())
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError> {
        Ok(self.table().rows.get(&id).map(|row| detail(id, row, PAYLOAD_SHOWN_BYTES_MAX as u64)))
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, OutboxError> {
        let table = self.table();
        let now = table.now();
        // Each topic's stats, with the time and the ID of its latest failure so far.
        let mut topics: BTreeMap<&str, (TopicStats, Option<(i64, MessageId)>)> = BTreeMap::new();
        for topic in &table.paused {
            let (stats, _) = topics.entry(topic).or_default();
            stats.paused = true;
        }
        for (id, row) in &table.rows {
            let (stats, latest_failure) = topics.entry(&row.topic).or_default();
            let counter = match row.state {
                State::Pending => &mut stats.pending,
                State::Processing => &mut stats.processing,
                State::Held => &mut stats.held,
                State::Delivered => &mut stats.delivered,
                State::Dead => &mut stats.dead,
            };
            *counter += 1;
            if is_live(row.state) && row.available_at <= now {
                let waited = (now - row.available_at) as u64;
                stats.oldest_due_ms = stats.oldest_due_ms.max(Some(waited));
            }
            if row.is_held_back() && counts_held_back_as_due(&row.topic) {
                let waited = row.failing_for_ms(now).map(|ms| ms as u64);
                stats.oldest_due_ms = stats.oldest_due_ms.max(waited);
            }
            let is_new = row.state == State::Pending && row.attempts == 0 && row.reason.is_none();
            stats.scheduled += u64::from(is_new && row.available_at > now);
            stats.discarded += u64::from(row.state == State::Dead && is_discarded(row));

            let has_failed =
                row.last_error.is_some() && row.state != State::Delivered && !row.has_only_waited();
            let failed_at = row.history.last().map_or(0, |entry| entry.at_ms);
            let failure = Some((failed_at, *id));
            if has_failed && failure >= *latest_failure {
                *latest_failure = failure;
                stats.last_error = row.last_error.clone();
            }
        }
        let named = topics.into_iter().map(|(topic, (stats, _))| TopicStats {
            topic: topic.into(),
            blocked_keys: table.blocked_keys(topic),
            resting_keys: table.paused_keys(topic, now),
            ..stats
        });
        Ok(named.collect())
    }

    /// Finds the longest time for which a message of each topic has been failing, and has been
    /// held.
    async fn waits(&self) -> Result<Vec<TopicWaits>, OutboxError> {
        let table = self.table();
        let now = table.now();
        let mut topics: BTreeMap<&str, [Option<i64>; 3]> = BTreeMap::new();
        for row in table.rows.values().filter(|row| is_live(row.state) || row.state == State::Held)
        {
            let [failed_ms, held_ms, held_back_ms] = topics.entry(&row.topic).or_default();
            if !row.has_only_waited() && !is_discarded(row) {
                *failed_ms = row.failing_for_ms(now).max(*failed_ms);
            } else if row.is_held_back() {
                *held_back_ms = row.failing_for_ms(now).max(*held_back_ms);
            }
            if row.state == State::Held && row.available_at <= now {
                *held_ms = Some(now - row.available_at).max(*held_ms);
            }
        }
        Ok(TopicWaits::from_rows(
            topics
                .into_iter()
                .map(|(topic, [failed, held, held_back])| {
                    (Text(topic.into()), failed, held, held_back)
                })
                .collect(),
        ))
    }

    async fn oldest_held(&self, topic: &str) -> Result<Vec<Duration>, OutboxError> {
        let table = self.table();
        let now = table.now();
        let soon = now + 30_000;
        let is_moving = |head: &Row| {
            let is_next = head.state == State::Pending && head.available_at < soon;
            head.attempts < 3 && (head.state == State::Processing || is_next)
        };
        let mut ages = Vec::new();
        for ((_, name), key) in table.keys.iter().filter(|((own, _), _)| own == topic) {
            let is_paused = key.free_at >= soon && key.cause.as_deref() != Some("rate");
            let has_moving_head =
                key.head.is_none_or(|id| table.rows.get(&id).is_some_and(is_moving));
            let held = table.rows.values().filter(|row| {
                row.state == State::Held && row.topic == topic && row.key.as_ref() == Some(name)
            });
            if key.failures < 3 && !is_paused && has_moving_head {
                let first = held.min_by_key(|row| row.seq).filter(|row| row.available_at <= now);
                ages.extend(first.map(|row| duration(now - row.available_at)));
            }
        }
        ages.sort();
        Ok(ages.into_iter().rev().take(2).collect())
    }

    /// Finds the message at the head of a key's queue, and why and how long the key is paused.
    async fn key_wait(&self, topic: &str, key: &str) -> Result<KeyWait, OutboxError> {
        let filter = KeyFilter { topic: Some(topic.into()), state: None };
        let summaries = self.table().key_summaries(&filter, u32::MAX);
        let rows = summaries.into_iter().filter(|summary| summary.key == key).map(|summary| {
            let is_paused = summary.state == KeyState::Paused.as_str();
            let pause_left_ms = if is_paused { summary.due_in_ms.unwrap_or(0) } else { 0 };
            (summary.head.map(Text), summary.reason.map(Text), pause_left_ms as i64)
        });
        Ok(KeyWait::from_rows(rows.collect()))
    }

    /// Counts the enabled endpoints by health. Those that began to fail in the last `within` count
    /// as newly failing.
    async fn endpoint_counts(&self, within: Duration) -> Result<EndpointCounts, OutboxError> {
        let filter = EndpointFilter { tenant: None, state: Some(EndpointState::Enabled) };
        let after = None;
        let no_limit = u32::MAX;
        let enabled = self.list_endpoints(&filter, after, no_limit).await?;
        let recent_from_ms = self.table().now() - milliseconds(within);
        let failing_since =
            Vec::from_iter(enabled.iter().filter_map(|endpoint| endpoint.failing_since_ms));
        let newly_failing =
            failing_since.iter().filter(|since_ms| **since_ms > recent_from_ms).count();
        Ok(EndpointCounts::from_rows(vec![(
            enabled.len() as i64,
            failing_since.len() as i64,
            newly_failing as i64,
        )]))
    }

    /// Makes dead letters pending, in the order in which they died. The first is due after
    /// `first_after`, and the others follow at intervals of `spacing`.
    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, OutboxError> {
        let (ids, _states) = selection.resolve(self, Operation::Redrive).await?;
        let mut table = self.table();
        let now = table.now();
        let is_dead = |row: &Row| row.state == State::Dead;
        let ids = BTreeSet::from_iter(ids);
        let mut dead: Vec<(&MessageId, &mut Row)> =
            table.rows.iter_mut().filter(|(id, row)| is_dead(row) && ids.contains(*id)).collect();
        dead.sort_by_key(|(id, row)| (row.dead_at, **id));
        dead.truncate(limit as usize);
        let count = dead.len() as u64;
        for (index, (_, row)) in dead.into_iter().enumerate() {
            let was_never_tried = row.attempts == 0 && row.history.is_empty();
            row.state = State::Pending;
            row.attempts = 0;
            row.lapses = 0;
            row.lease_id = None;
            row.dead_at = None;
            // An expiry that has passed is removed, or the message would die again at once.
            row.expires_at = row.expires_at.filter(|expires_at| *expires_at > now);
            let due = now
                + milliseconds(first_after)
                + milliseconds(spacing.saturating_mul(index as u32));
            // A message that was never tried keeps the delay that its producer gave it.
            row.available_at = if was_never_tried { due.max(row.available_at) } else { due };
        }
        drop(table);
        self.signal.raise();
        Ok(count)
    }

    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError> {
        let (ids, eligible_states) = selection.resolve(self, Operation::Discard).await?;
        let mut table = self.table();
        let now = table.now();
        let is_eligible = |row: &Row| {
            let is_already_discarded = row.state == State::Dead && is_discarded(row);
            eligible_states.contains(&row.state) && !is_already_discarded
        };
        let discarded = change_rows(&mut table.rows, &ids, limit, is_eligible, |row| {
            row.lease_id = None;
            // A replayed message that has had no attempt yet goes back to `delivered`.
            let is_replay = row.history.iter().any(|entry| entry.result == "delivered");
            if is_replay
                && row.is_first_attempt()
                && let Some(last) = row.history.last()
            {
                row.delivered_at = Some(last.at_ms);
                row.attempts = last.attempt;
                row.state = State::Delivered;
                row.reason = None;
                row.last_error = None;
                return;
            }
            row.state = State::Dead;
            row.reason = Some(Reason::Discarded.as_str().into());
            row.last_error = Some("discarded by an operator".into());
            row.dead_at = Some(now);
        });
        table.update_keys(discarded.iter().copied().map(KeyUpdate::discarded));
        drop(table);
        self.signal.raise();
        Ok(discarded.len() as u64)
    }

    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError> {
        let (ids, _states) = selection.resolve(self, Operation::RetryNow).await?;
        let mut table = self.table();
        let now = table.now();
        let is_eligible = |row: &Row| row.state == State::Pending;
        let changed = change_rows(&mut table.rows, &ids, limit, is_eligible, |row| {
            row.available_at = row.available_at.min(now)
        });
        drop(table);
        self.signal.raise();
        Ok(changed.len() as u64)
    }

    async fn purge(
        &self,
        state: Finished,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        let mut table = self.table();
        let before = table.now() - milliseconds(older_than);

        let mut old: Vec<(i64, MessageId)> = table
            .rows
            .iter()
            .filter(|(id, _)| !table.blocks_its_key(**id))
            .filter_map(|(id, row)| {
                row.finished_at(state).filter(|at| *at <= before).map(|at| (at, *id))
            })
            .collect();
        old.sort_unstable();
        old.truncate(limit as usize);
        for (_, id) in &old {
            table.rows.remove(id);
        }
        Ok(old.len() as u64)
    }

    async fn pause(&self, topic: &str) -> Result<Changed, OutboxError> {
        let changed = self.table().paused.insert(topic.into());
        Ok(Changed::from_rows(u64::from(changed)))
    }

    async fn resume(&self, topic: &str) -> Result<Changed, OutboxError> {
        let changed = self.table().paused.remove(topic);
        self.signal.raise();
        Ok(Changed::from_rows(u64::from(changed)))
    }

    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, OutboxError> {
        Ok(self.table().key_summaries(filter, limit))
    }

    async fn pause_key(&self, topic: &str, key: &str, time: Duration) -> Result<(), OutboxError> {
        self.table().pause_key(topic, key, time);
        Ok(())
    }

    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, OutboxError> {
        let resumed = self.table().resume_key(topic, key);
        self.signal.raise();
        Ok(Changed::from_rows(u64::from(resumed)))
    }

    /// Lists the topics whose due messages wait only for a per-key rate limit.
    async fn spaced(&self) -> Result<Vec<SpacedTopic>, OutboxError> {
        Ok(self.table().rate_limited_topics())
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, OutboxError> {
        let topics: BTreeSet<String> =
            self.table().keys.keys().map(|(topic, _)| topic.clone()).collect();
        Ok(topics.into_iter().collect())
    }

    /// Makes the held messages of a topic pending, once it no longer has per-key limits.
    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, OutboxError> {
        let changed = self.table().unhold_topic(topic, limit);
        self.signal.raise();
        Ok(changed)
    }

    async fn complete_cancellations(&self, limit: u32) -> Result<u64, OutboxError> {
        Ok(outboxd_store::cancellations::complete(self, limit).await?)
    }

    async fn purge_replacements(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        Ok(self.table().purge_replacements(older_than, limit))
    }

    async fn erase(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        let is_finished = |row: &Row| matches!(row.state, State::Delivered | State::Dead);
        Ok(self.table().rows.extract_if(.., |id, row| ids.contains(id) && is_finished(row)).count()
            as u64)
    }

    async fn environments(&self) -> Result<Vec<String>, OutboxError> {
        Ok(Vec::from_iter(self.table().environment.clone()))
    }

    async fn stamp(&self, environment: Option<&str>) -> Result<(), OutboxError> {
        self.table().environment = environment.map(Into::into);
        Ok(())
    }

    async fn bounded_stats(&self) -> Result<Vec<TopicStats>, OutboxError> {
        self.stats().await
    }

    async fn failing_tenants(&self) -> Result<Vec<String>, OutboxError> {
        let filter = EndpointFilter { tenant: None, state: Some(EndpointState::Enabled) };
        let mut failing = self.list_endpoints(&filter, None, u32::MAX).await?;
        failing.retain(|endpoint| endpoint.failing_since_ms.is_some());
        let tenants = BTreeSet::from_iter(failing.into_iter().map(|endpoint| endpoint.tenant));
        Ok(tenants.into_iter().take(10).collect())
    }

    // The remaining methods describe a database's files, indexes and sessions.

    async fn finds_keys(&self) -> Result<bool, OutboxError> {
        Ok(true)
    }

    async fn kept(&self) -> Result<Option<Kept>, OutboxError> {
        Ok(None)
    }

    async fn schema_error(&self) -> Result<Option<OutboxError>, OutboxError> {
        Ok(None)
    }

    async fn oldest_snapshot(&self) -> Result<Option<SnapshotHolder>, OutboxError> {
        Ok(None)
    }

    fn listening(&self) -> Listening {
        Listening::Never
    }

    async fn ping(&self) -> Result<(), OutboxError> {
        Ok(())
    }
}

pub(super) fn is_discarded(row: &Row) -> bool {
    row.reason.as_deref() == Some(Reason::Discarded.as_str())
}

/// Applies `change` to at most `limit` of the selected rows that are eligible, oldest first, and
/// returns their IDs.
fn change_rows(
    rows: &mut BTreeMap<MessageId, Row>,
    ids: &[MessageId],
    limit: u32,
    is_eligible: impl Fn(&Row) -> bool,
    change: impl Fn(&mut Row),
) -> Vec<MessageId> {
    let ids = BTreeSet::from_iter(ids);
    let rows = rows.iter_mut().filter(|(id, row)| is_eligible(row) && ids.contains(id));
    let mut changed = Vec::new();
    for (id, row) in rows.take(limit as usize) {
        change(row);
        changed.push(*id);
    }
    changed
}

pub(super) fn detail(id: MessageId, row: &Row, payload_bytes_max: u64) -> MessageDetail {
    let detail = MessageDetail {
        summary: summary(id, row),
        dedup_key: row.dedup_key.clone(),
        headers: serde_json::json!(row.headers),
        payload: None,
        payload_base64: None,
        content_type: None,
        payload_bytes: row.payload.len() as u64,
        history: row.history.clone(),
    };
    detail.with_payload(Some(row.payload.clone()), payload_bytes_max)
}

pub(super) fn summary(id: MessageId, row: &Row) -> MessageSummary {
    MessageSummary {
        id: id.to_string(),
        topic: row.topic.clone(),
        key: row.key.clone(),
        state: row.state.as_str().into(),
        attempts: row.attempts,
        lapses: row.lapses,
        reason: row.reason.clone(),
        last_error: row.last_error.clone(),
        created_at_ms: row.created_at,
        available_at_ms: row.available_at,
        expires_at_ms: row.expires_at,
        delivered_at_ms: row.delivered_at,
        dead_at_ms: row.dead_at,
    }
}
