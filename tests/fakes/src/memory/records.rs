//! Implements searches, the audit log and rollups for the memory store.
//!
//! An *intervention* is an entry of the audit log, and a *tally* is a rollup.

use std::collections::BTreeSet;

use async_trait::async_trait;
use outboxd_core::CopyTopic;
use outboxd_core::{Checkpoint, MessageId, State};

use super::admin::{detail, is_discarded, summary};
use super::{MemoryStore, Row};
use outboxd_store::admin::needle::Needle;
use outboxd_store::admin::record_rows::read_scan;
use outboxd_store::admin::waits::duration;
use outboxd_store::row::milliseconds;
use outboxd_store::{Event, Fact, FailedMessage, Progress};
use outboxd_store::{
    Extent, HistoryEntry, Intervention, Listed, MessageDetail, MessageStatus, OutboxError,
    OutboxRecords, Period, Scanned, Search, Tallies, Tally,
};

/// A message that is due within this time may be about to become the head of its key.
const HEAD_MARGIN_MS: i64 = 1000;

/// A search text of this length also matches the end of an ID. A shorter one would match by chance.
const ID_END_BYTES_MIN: usize = 8;

#[async_trait]
impl OutboxRecords for MemoryStore {
    /// Examines the first `window` messages in the search's *scope*, which is the part that a
    /// database reads through an index. Returns at most `limit` of them that match the whole
    /// search.
    async fn scan(&self, search: &Search, window: u32, limit: u32) -> Result<Scanned, OutboxError> {
        let table = self.table();
        let is_in_scope = |(id, row): &(&MessageId, &Row)| {
            let time = row.delivered_at.or(row.dead_at).unwrap_or(row.created_at);
            let has_state_and_time = search.takes(row.state) && search.time_ms.contains(&time);
            // A search is *wide* if it includes delivered messages and has no time range. A
            // database then reads by ID alone, and so meets messages of every state.
            search.ids.contains(&id.0) && (search.is_wide() || has_state_and_time)
        };
        let mut scope: Vec<_> = table.rows.iter().filter(is_in_scope).collect();
        if !search.oldest_first {
            scope.reverse();
        }
        let now = table.now();
        let rows = scope
            .into_iter()
            .zip(1..)
            .map(|((id, row), position)| (id.0, position, matches(search, *id, row, now)));
        // Besides the matches, `read_scan` needs the rows from the window's end onwards. They tell
        // it where the scan has stopped, and whether it can continue.
        let rows =
            rows.filter(|(_, position, is_match)| *is_match || *position >= i64::from(window));
        Ok(read_scan(rows, window, limit))
    }

    async fn scan_failures(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<(Scanned, Vec<Listed>), OutboxError> {
        let scanned = self.scan(search, window, limit).await?;
        let listed = self.listed(&scanned.ids, Extent::CAUSES).await?;
        Ok((scanned, listed))
    }

    /// Loads messages for a list, newest first. `extent` says how much of each error and payload to
    /// load.
    async fn listed(&self, ids: &[MessageId], extent: Extent) -> Result<Vec<Listed>, OutboxError> {
        let table = self.table();
        let listed = ids.iter().filter_map(|id| {
            let row = table.rows.get(id)?;
            let mut summary = summary(*id, row);
            summary.last_error = summary
                .last_error
                .map(|error| error.chars().take(extent.error_chars as usize).collect());
            let last = row.history.last().map(|last| HistoryEntry {
                error: None,
                response: None,
                ..last.clone()
            });
            let payload_start = String::from_utf8_lossy(&row.payload)
                .chars()
                .take(extent.payload_chars as usize)
                .collect();
            Some(Listed { summary, last, payload_start })
        });
        let mut listed: Vec<Listed> = listed.collect();
        listed.sort_by(|a, b| b.summary.id.cmp(&a.summary.id));
        Ok(listed)
    }

    async fn statuses(&self, ids: &[MessageId]) -> Result<Vec<MessageStatus>, OutboxError> {
        let table = self.table();
        let now = table.now();
        let heads: Vec<MessageId> = table.keys.values().filter_map(|key| key.head).collect();
        let status = |id: &MessageId| {
            let row = table.rows.get(id)?;
            Some(MessageStatus {
                id: *id,
                state: row.state,
                reason: row.reason.clone(),
                attempts: row.attempts,
                dead_at_ms: row.dead_at,
                is_due: row.available_at <= now,
                is_expired: row.expires_at.is_some_and(|at| at <= now),
                is_head: heads.contains(id),
                may_become_head: row.key.is_some() && row.available_at <= now + HEAD_MARGIN_MS,
            })
        };
        Ok(BTreeSet::from_iter(ids).into_iter().filter_map(status).collect())
    }

    /// Loads a message with its whole payload.
    async fn whole(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError> {
        Ok(self.table().rows.get(&id).map(|row| detail(id, row, self.payload_max)))
    }

    async fn checkpoint(&self, id: MessageId) -> Result<Option<Checkpoint>, OutboxError> {
        Ok(self.table().rows.get(&id).and_then(|row| row.checkpoint.clone()))
    }

    async fn drop_follow_ups(&self, ids: &[MessageId]) -> Result<(), OutboxError> {
        let table = &mut *self.table();
        for id in ids {
            if let Some(row) = table.rows.get_mut(id).filter(|row| row.state == State::Dead) {
                row.carryover.unpublished = None;
            }
        }
        Ok(())
    }

    /// Undoes a redrive: dead-letters the messages again, unless they have had an attempt since.
    async fn take_back(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        let table = &mut *self.table();
        let now = table.now();
        let mut count = 0;
        for id in ids {
            let Some(row) = table.rows.get_mut(id) else { continue };
            // A redrive resets the attempts, but keeps the reason of the last failure.
            let is_redriven =
                row.state == State::Pending && row.attempts == 0 && row.reason.is_some();
            // As a dead letter, a key's head would block the key.
            let is_head = table.keys.values().any(|key| key.head == Some(*id));
            let is_due_soon = row.available_at <= now + HEAD_MARGIN_MS;
            let may_block_key = row.key.is_some() && (is_head || is_due_soon);
            if is_redriven && !may_block_key {
                row.state = State::Dead;
                row.dead_at = Some(now);
                count += 1;
            }
        }
        Ok(count)
    }

    /// Writes an entry to the audit log, or updates the count of an entry that exists.
    async fn keep(&self, intervention: &Intervention) -> Result<(), OutboxError> {
        let mut table = self.table();
        let at_ms = table.now();
        match table.audit_log.iter_mut().find(|entry| entry.id == intervention.id) {
            Some(entry) => entry.changed = intervention.changed,
            None => table.audit_log.push(Intervention { at_ms, ..intervention.clone() }),
        }
        Ok(())
    }

    async fn interventions(&self, limit: u32) -> Result<Vec<Intervention>, OutboxError> {
        Ok(self.table().audit_log.iter().rev().take(limit as usize).cloned().collect())
    }

    async fn add_tallies(&self, tallies: &[Tally], facts: &[Fact]) -> Result<(), OutboxError> {
        let mut table = self.table();
        let now = table.now();
        table.rollups.add(now, tallies);
        for Fact { topic, event, age } in facts {
            let at = now - milliseconds(*age);
            let stored = table.facts.entry((topic.clone(), event.clone())).or_insert(at);
            if *event == Event::Delivered {
                *stored = at.max(*stored);
            }
        }
        Ok(())
    }

    async fn progress(&self) -> Result<Progress, OutboxError> {
        let table = self.table();
        let now_ms = table.now();
        let has_failure = table.facts.keys().any(|(_, event)| *event != Event::Delivered);
        let facts = table.facts.iter().map(|((topic, event), at)| Fact {
            topic: topic.clone(),
            event: event.clone(),
            age: duration(now_ms - at),
        });
        let facts = facts.filter(|fact| has_failure && fact.age < Fact::AGE_MAX).collect();
        Ok(Progress { now_ms, facts })
    }

    async fn failed_messages(&self, ids: &[MessageId]) -> Result<Vec<FailedMessage>, OutboxError> {
        let table = self.table();
        let failed = |id: &MessageId| {
            let row = table.rows.get(id)?;
            let is_behind = |other: &&Row| {
                other.state == State::Held && other.topic == row.topic && other.key == row.key
            };
            let has_queue = table.rows.values().filter(is_behind).nth(3).is_some();
            let is_discarded = row.state == State::Dead && is_discarded(row);
            Some(FailedMessage { id: *id, is_discarded, has_queue })
        };
        Ok(ids.iter().filter_map(failed).collect())
    }

    async fn forget_failures(&self, ids: &[MessageId]) -> Result<(), OutboxError> {
        let mut table = self.table();
        let oldest = table.now() - milliseconds(Fact::AGE_MAX);
        table.facts.retain(|(_, event), at| {
            *at > oldest && !matches!(event, Event::Failed { id, .. } if ids.contains(id))
        });
        Ok(())
    }

    async fn tallies(&self, period: Period) -> Result<Tallies, OutboxError> {
        let table = self.table();
        Ok(table.rollups.read(table.now(), period))
    }
}

fn matches(search: &Search, id: MessageId, row: &Row, now: i64) -> bool {
    fn matches_list(list: &[impl AsRef<str>], value: Option<&str>) -> bool {
        list.is_empty()
            || value.is_some_and(|value| list.iter().any(|listed| listed.as_ref() == value))
    }
    // A `Needle` is the search text, prepared so that case and JSON escapes are ignored.
    let contains_text = |needle: Needle| {
        let headers_and_payload = [
            serde_json::json!(row.headers).to_string(),
            String::from_utf8_lossy(&row.payload).into_owned(),
        ];
        let mut parts = headers_and_payload
            .iter()
            .chain([&row.key, &row.dedup_key, &row.last_error].into_iter().flatten());
        let is_end_of_id =
            needle.text.len() >= ID_END_BYTES_MIN && id.to_string().ends_with(&needle.text);
        is_end_of_id || parts.any(|part| needle.is_in(part))
    };
    let has_failed = (row.state == State::Dead || row.reason.is_some())
        && !is_discarded(row)
        && !row.has_only_waited();
    let event = row
        .lineage()
        .original()
        .map(|event| (event.topic, event.key))
        .filter(|_| search.recipients.states_of_copies().contains(&row.state.as_str()));
    let (event_topic, event_key) = event.unzip();
    search.takes(row.state)
        && [Some(&*row.topic), event_topic]
            .into_iter()
            .any(|topic| matches_list(&search.topics, topic))
        && [row.key.as_deref(), event_key.flatten()]
            .into_iter()
            .any(|key| matches_list(&search.keys, key))
        && (search.recipients.topics.is_empty()
            || search.recipients.topics.iter().any(|pattern| pattern.matches(&row.topic)))
        && matches_list(
            &search.recipients.endpoints,
            row.key.as_deref().filter(|_| CopyTopic::is_for_endpoints(&row.topic)),
        )
        && matches_list(&search.reason_names(), row.reason.as_deref())
        && search.headers.iter().all(|(name, value)| row.headers.get(name) == Some(value))
        && search.id_end.as_ref().is_none_or(|end| id.to_string().ends_with(end))
        && (!search.failed || has_failed)
        && (!search.not_due || row.available_at > now)
        && search.needle().is_none_or(contains_text)
}
