//! Implements [`OutboxAdmin`] for all databases.
//!
//! Most methods run one statement. `query!` binds arguments to a statement, and `wake_relay_after`
//! wakes the delivery loop after a change that may have made messages due.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::MessageId;

use super::{Database, Reader, query};
use crate::admin::PAYLOAD_SHOWN_BYTES_MAX;
use crate::admin::purge::purge_in_batches;
use crate::admin::waits;
use crate::admin::{COUNTED_ROWS_MAX, QUICK_ROWS_MAX};
use crate::row::{DetailRow, RateLimitedRow};
use crate::schema::{Caller, ENVIRONMENT_MARKER, UPGRADE_ENVIRONMENT, plan};
use crate::text::Text;
use crate::{
    Changed, EndpointCounts, Finished, KEY_DEPTH_MAX, Kept, KeyFilter, KeyState, KeySummary,
    KeyWait, Listening, MessageDetail, MessageFilter, MessageSummary, Operation, OutboxAdmin,
    OutboxDeploys as _, OutboxError, Selection, SnapshotHolder, SpacedTopic, TopicStats,
    TopicWaits,
};

#[async_trait]
impl<D: Database> OutboxAdmin for D {
    async fn list(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, OutboxError> {
        Ok(self.list_rows(filter, after, limit).await.map(convert_rows)?)
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, OutboxError> {
        detail(self, id, PAYLOAD_SHOWN_BYTES_MAX).await
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, OutboxError> {
        with_plugin_pauses(self, convert_rows(self.stats_rows(None).await?)).await
    }

    async fn bounded_stats(&self) -> Result<Vec<TopicStats>, OutboxError> {
        // Start with a cheap count. Count again with the larger limit only if the first count was
        // cut short and the outbox is not huge.
        let quick: Vec<TopicStats> =
            self.stats_rows(Some(QUICK_ROWS_MAX)).await.map(convert_rows)?;
        let reaches_limit = |count: u64| count >= QUICK_ROWS_MAX.unsigned_abs();
        // The limit applies to all dead letters together, and to each topic's other messages.
        let dead_are_cut_short = reaches_limit(quick.iter().map(|stats| stats.dead).sum());
        let is_cut_short = |stats: &TopicStats| {
            reaches_limit(stats.pending + stats.processing) || reaches_limit(stats.held)
        };
        let is_exact = !dead_are_cut_short && !quick.iter().any(is_cut_short);
        if is_exact || TopicStats::are_too_many(&quick) {
            return with_plugin_pauses(self, quick).await;
        }
        with_plugin_pauses(self, convert_rows(self.stats_rows(Some(COUNTED_ROWS_MAX)).await?)).await
    }

    /// Whether the optional index that finds delivered messages by key exists.
    async fn finds_keys(&self) -> Result<bool, OutboxError> {
        Ok(self
            .rows(query!(self.sql().has_key_index))
            .await?
            .iter()
            .any(|(count,): &(i64,)| *count > 0))
    }

    async fn waits(&self) -> Result<Vec<TopicWaits>, OutboxError> {
        Ok(self.rows(self.waits_query(QUICK_ROWS_MAX).await?).await.map(TopicWaits::from_rows)?)
    }

    async fn key_wait(&self, topic: &str, key: &str) -> Result<KeyWait, OutboxError> {
        Ok(self.rows(query!(self.sql().key_wait, topic, key)).await.map(KeyWait::from_rows)?)
    }

    async fn endpoint_counts(&self, within: Duration) -> Result<EndpointCounts, OutboxError> {
        Ok(self
            .rows(query!(self.sql().endpoint_counts, within))
            .await
            .map(EndpointCounts::from_rows)?)
    }

    async fn failing_tenants(&self) -> Result<Vec<String>, OutboxError> {
        let rows: Vec<(Text,)> = self.rows(query!(self.sql().failing_tenants)).await?;
        Ok(rows.into_iter().map(|(tenant,)| tenant.0).collect())
    }

    async fn oldest_held(&self, topic: &str) -> Result<Vec<Duration>, OutboxError> {
        let rows: Vec<(i64,)> = self.rows(query!(self.sql().oldest_held, topic)).await?;
        Ok(rows.into_iter().map(|(age_ms,)| waits::duration(age_ms)).collect())
    }

    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, OutboxError> {
        let (ids, _) = selection.resolve(self, Operation::Redrive).await?;
        let ids = self.first_eligible(ids, Operation::Redrive, limit).await?;
        Ok(self.wake_relay_after(
            self.change_messages(query!(self.sql().redrive, &ids[..], limit, spacing, first_after))
                .await,
        )?)
    }

    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError> {
        let (ids, states) = selection.resolve(self, Operation::Discard).await?;
        let discarded = self.wake_relay_after(self.discard_ids(&ids, &states, limit).await)?;
        // Dead rows are old row versions, not dead letters. They tell PostgreSQL's store to vacuum.
        self.count_dead_rows(discarded);
        Ok(discarded)
    }

    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, OutboxError> {
        let (ids, _) = selection.resolve(self, Operation::RetryNow).await?;
        let ids = self.first_eligible(ids, Operation::RetryNow, limit).await?;
        Ok(self.wake_relay_after(
            self.change_messages(query!(self.sql().retry_now, &ids[..], limit)).await,
        )?)
    }

    async fn purge(
        &self,
        state: Finished,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        // These skip and log the rows that the database refuses to delete.
        let (undeletable, refusals) = self.undeletable();
        let purge = |limit, skip| self.purge_batch(state, older_than, limit, skip);
        let purged = purge_in_batches(state, limit, undeletable, refusals, purge).await?;
        self.count_dead_rows(purged);
        Ok(purged)
    }

    async fn erase(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        Ok(self.change_messages(query!(self.sql().erase_messages, ids)).await?)
    }

    async fn environments(&self) -> Result<Vec<String>, OutboxError> {
        let keys: Vec<(Text,)> = self
            .rows_for(Reader::Claim, query!(self.sql().list_markers, ENVIRONMENT_MARKER))
            .await?;
        let names = keys
            .iter()
            .filter_map(|(key,)| key.0.strip_prefix(ENVIRONMENT_MARKER)?.strip_suffix('"'))
            .filter(|name| *name != UPGRADE_ENVIRONMENT);
        Ok(names.map(str::to_owned).collect())
    }

    /// Makes `environment` the outbox's only environment. `None` leaves it without one.
    async fn stamp(&self, environment: Option<&str>) -> Result<(), OutboxError> {
        let key = |name: &str| format!("{ENVIRONMENT_MARKER}{name}\"");
        let key_to_keep = environment.map(key).unwrap_or_default();
        let add = environment.map(|_| query!(self.sql().add_marker, &key_to_keep));
        let delete = |name: String| query!(self.sql().delete_markers, key(&name), &key_to_keep);
        let deletes = self.environments().await?.into_iter().map(delete);
        self.transaction(None, add.into_iter().chain(deletes).collect()).await.map(drop)
    }

    /// Reads the age and the size of the delivered messages that are still in the table.
    async fn kept(&self) -> Result<Option<Kept>, OutboxError> {
        Ok(self.rows(query!(self.sql().delivered_age_and_size)).await.map(Kept::from_rows)?)
    }

    async fn pause(&self, topic: &str) -> Result<Changed, OutboxError> {
        self.check_topic(topic)?;
        Ok(self.execute(query!(self.sql().pause_topic, topic)).await.map(Changed::from_rows)?)
    }

    async fn resume(&self, topic: &str) -> Result<Changed, OutboxError> {
        Ok(self
            .wake_relay_after(self.execute(query!(self.sql().resume_topic, topic)).await)
            .map(Changed::from_rows)?)
    }

    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, OutboxError> {
        let topic = filter.topic.as_deref();
        let state = filter.state.map(KeyState::as_str);
        Ok(self
            .key_rows(query!(self.sql().list_keys, topic, state, limit, KEY_DEPTH_MAX as i64))
            .await
            .map(convert_rows)?)
    }

    async fn pause_key(&self, topic: &str, key: &str, time: Duration) -> Result<(), OutboxError> {
        self.execute(query!(self.sql().pause_key, topic, key, time)).await?;
        Ok(())
    }

    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, OutboxError> {
        Ok(self
            .wake_relay_after(self.execute(query!(self.sql().resume_key, topic, key)).await)
            .map(Changed::from_rows)?)
    }

    async fn spaced(&self) -> Result<Vec<SpacedTopic>, OutboxError> {
        Ok(self
            .rows_for::<RateLimitedRow>(Reader::Maintenance, query!(self.sql().rate_limited_topics))
            .await
            .map(convert_rows)?)
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, OutboxError> {
        let topics: Vec<(Text,)> =
            self.rows_for(Reader::Maintenance, query!(self.sql().topics_with_keys)).await?;
        Ok(topics.into_iter().map(|(topic,)| topic.0).collect())
    }

    /// Makes the held messages of a topic pending, once it no longer has per-key limits.
    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, OutboxError> {
        Ok(self.unhold_topic(topic, limit).await?)
    }

    async fn complete_cancellations(&self, limit: u32) -> Result<u64, OutboxError> {
        Ok(crate::cancellations::complete(self, limit).await?)
    }

    async fn purge_replacements(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        Ok(self.purge_replace_keys(older_than, limit).await?)
    }

    async fn schema_error(&self) -> Result<Option<OutboxError>, OutboxError> {
        let mut versions = self.rows_for(Reader::Claim, query!(self.sql().schema_version)).await?;
        // Test suites empty all tables, and expect the outbox to keep working.
        let Some(applied) = versions.pop() else { return Ok(None) };
        let table = &self.sql().schema_version.name("{table}").replace(['"', '`'], "");
        Ok(plan(Some(applied), table)
            .and_then(|plan| Caller::VersionCheck.admit(plan, table))
            .err())
    }

    async fn ping(&self) -> Result<(), OutboxError> {
        self.execute(query!(self.sql().ping)).await?;
        Ok(())
    }

    async fn oldest_snapshot(&self) -> Result<Option<SnapshotHolder>, OutboxError> {
        Ok(self.snapshot_holder().await?)
    }

    fn listening(&self) -> Listening {
        self.listener_state()
    }
}

/// Sets `paused` on the topics whose whole plugin is paused. If a plugin with the pattern
/// `orders.*` is paused and `orders.new` first appears afterwards, that topic has no pause of its
/// own. The plugins' pauses are read only if some unpaused topic has unfinished messages.
async fn with_plugin_pauses(
    database: &impl Database,
    mut topics: Vec<TopicStats>,
) -> Result<Vec<TopicStats>, OutboxError> {
    if topics.iter().any(|stats| stats.live() > 0 && !stats.paused) {
        let pauses = database.plugin_pauses().await?;
        for stats in &mut topics {
            stats.paused |= pauses.iter().any(|pause| pause.covers(&stats.topic));
        }
    }
    Ok(topics)
}

/// Loads a message, without its payload if that has more than `bytes_max`.
pub(super) async fn detail(
    database: &impl Database,
    id: MessageId,
    bytes_max: i64,
) -> Result<Option<MessageDetail>, OutboxError> {
    let mut rows: Vec<DetailRow> =
        database.rows(query!(database.sql().show_message, id, bytes_max)).await?;
    Ok(rows.pop().map(|row| row.detail(bytes_max.unsigned_abs())))
}

pub(super) fn convert_rows<R, T: From<R>>(rows: Vec<R>) -> Vec<T> {
    rows.into_iter().map(T::from).collect()
}
