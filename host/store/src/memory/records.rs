//! Implements searches, the audit log and rollups for the memory store.

use std::collections::BTreeSet;

use async_trait::async_trait;
use outboxd_core::{Checkpoint, MessageId, State};

use super::admin::{detail, is_discarded, summary};
use super::{MemoryStore, Row};
use crate::admin::needle::Needle;
use crate::admin::record_rows::read_scan;
use crate::{
    Extent, HistoryEntry, Intervention, Listed, MessageDetail, MessageStatus, OutboxRecords, Period, Scanned, Search,
    StoreError, Tallies, Tally,
};

#[async_trait]
impl OutboxRecords for MemoryStore {
    async fn scan(&self, search: &Search, window: u32, limit: u32) -> Result<Scanned, StoreError> {
        let table = self.table();
        let is_in_scope = |(id, row): &(&MessageId, &Row)| {
            let time = row.delivered_at.or(row.dead_at).unwrap_or(row.created_at);
            search.ids.contains(&id.0)
                && (search.is_wide() || search.takes(row.state) && search.time_ms.contains(&time))
        };
        let mut scope: Vec<_> = table.rows.iter().filter(is_in_scope).collect();
        if !search.oldest_first {
            scope.reverse();
        }
        let now = table.now();
        let rows = scope.into_iter().zip(1..).map(|((id, row), position)| (id.0, position, matches(search, *id, row, now)));
        Ok(read_scan(rows.filter(|(_, position, matches)| *matches || *position >= i64::from(window)), window, limit))
    }

    async fn listed(&self, ids: &[MessageId], extent: Extent) -> Result<Vec<Listed>, StoreError> {
        let table = self.table();
        let listed = ids.iter().filter_map(|id| {
            let row = table.rows.get(id)?;
            let mut summary = summary(*id, row);
            summary.last_error =
                summary.last_error.map(|error| error.chars().take(extent.error_chars as usize).collect());
            let last = row.history.last().map(|last| HistoryEntry { error: None, response: None, ..last.clone() });
            let payload_start =
                String::from_utf8_lossy(&row.payload).chars().take(extent.payload_chars as usize).collect();
            Some(Listed { summary, last, payload_start })
        });
        let mut listed: Vec<Listed> = listed.collect();
        listed.sort_by(|a, b| b.summary.id.cmp(&a.summary.id));
        Ok(listed)
    }

    async fn statuses(&self, ids: &[MessageId]) -> Result<Vec<MessageStatus>, StoreError> {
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
                may_become_head: row.key.is_some() && row.available_at <= now + 1000,
            })
        };
        Ok(BTreeSet::from_iter(ids).into_iter().filter_map(status).collect())
    }

    async fn whole(&self, id: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        Ok(self.table().rows.get(&id).map(|row| detail(id, row, self.payload_max)))
    }

    async fn checkpoint(&self, id: MessageId) -> Result<Option<Checkpoint>, StoreError> {
        Ok(self.table().rows.get(&id).and_then(|row| row.checkpoint.clone()))
    }

    async fn take_back(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let table = &mut *self.table();
        let (now, mut count) = (table.now(), 0);
        for id in ids {
            let Some(row) = table.rows.get_mut(id) else { continue };
            let is_head = table.keys.values().any(|key| key.head == Some(*id));
            // As a dead letter, a key's head would block the key. A message that is due within a
            // second may be about to become the head.
            let cannot_block_key = row.key.is_none() || row.available_at > now + 1000 && !is_head;
            if row.state == State::Pending && row.attempts == 0 && row.reason.is_some() && cannot_block_key {
                (row.state, row.dead_at) = (State::Dead, Some(now));
                count += 1;
            }
        }
        Ok(count)
    }

    async fn keep(&self, intervention: &Intervention) -> Result<(), StoreError> {
        let mut table = self.table();
        let at_ms = table.now();
        match table.audit_log.iter_mut().find(|entry| entry.id == intervention.id) {
            Some(entry) => entry.changed = intervention.changed,
            None => table.audit_log.push(Intervention { at_ms, ..intervention.clone() }),
        }
        Ok(())
    }

    async fn interventions(&self, limit: u32) -> Result<Vec<Intervention>, StoreError> {
        Ok(self.table().audit_log.iter().rev().take(limit as usize).cloned().collect())
    }

    async fn add_tallies(&self, tallies: &[Tally]) -> Result<(), StoreError> {
        let mut table = self.table();
        let now = table.now();
        table.rollups.add(now, tallies);
        Ok(())
    }

    async fn tallies(&self, period: Period) -> Result<Tallies, StoreError> {
        let table = self.table();
        Ok(table.rollups.read(table.now(), period))
    }
}

fn matches(search: &Search, id: MessageId, row: &Row, now: i64) -> bool {
    fn matches_list(list: &[impl AsRef<str>], value: Option<&String>) -> bool {
        list.is_empty() || value.is_some_and(|value| list.iter().any(|listed| listed.as_ref() == value))
    }
    let contains = |needle: Needle| {
        let headers_and_payload = [serde_json::json!(row.headers).to_string(), String::from_utf8_lossy(&row.payload).into_owned()];
        let mut parts = headers_and_payload.iter().chain([&row.key, &row.dedup_key, &row.last_error].into_iter().flatten());
        parts.any(|part| needle.is_in(part)) || needle.text.len() >= 8 && id.to_string().ends_with(&needle.text)
    };
    search.takes(row.state)
        && matches_list(&search.topics, Some(&row.topic))
        && matches_list(&search.keys, row.key.as_ref())
        && matches_list(&search.reason_names(), row.reason.as_ref())
        && search.headers.iter().all(|(name, value)| row.headers.get(name) == Some(value))
        && search.id_end.as_ref().is_none_or(|end| id.to_string().ends_with(end))
        && (!search.failed || (row.state == State::Dead || row.reason.is_some()) && !is_discarded(row))
        && (!search.not_due || row.available_at > now)
        && search.needle().is_none_or(contains)
}
