//! Implements the operator actions for PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, FromRow};
use uuid::Uuid;

use super::Postgres;
use super::wake::Listener;
use crate::admin::PAYLOAD_SHOWN_BYTES_MAX;
use crate::admin::purge::past_refused;
use crate::row::{DetailRow, KeyRow, SpacedRow, StatsRow, SummaryRow, milliseconds};
use crate::text::Text;
use crate::{
    Changed, EndpointCounts, Finished, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary, KeyWait, Listening,
    MessageDetail, MessageFilter, MessageSummary, Operation, OutboxAdmin, Schema, Selection, SnapshotHolder,
    SpacedTopic, StoreError, TopicStats, TopicWaits,
};

#[async_trait]
impl OutboxAdmin for Postgres {
    async fn list(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, StoreError> {
        let query =
            query(&self.sql.list).bind(filter.state.map(State::as_str)).bind(&filter.topic).bind(&filter.reason);
        let rows: Vec<SummaryRow> = self.fetch_all(query.bind(after.map(|id| id.0)).bind(i64::from(limit))).await?;
        Ok(rows.into_iter().map(MessageSummary::from).collect())
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        let query = query(&self.sql.show).bind(id.0).bind(PAYLOAD_SHOWN_BYTES_MAX);
        Ok(self.fetch_all::<DetailRow>(query).await?.pop().map(|row| row.detail(PAYLOAD_SHOWN_BYTES_MAX as u64)))
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, StoreError> {
        Ok(self.fetch_all::<StatsRow>(query(&self.sql.stats)).await?.into_iter().map(TopicStats::from).collect())
    }

    async fn waits(&self) -> Result<Vec<TopicWaits>, StoreError> {
        self.fetch_all(query(&self.sql.waits)).await.map(TopicWaits::from_rows)
    }

    async fn key_wait(&self, topic: &str, key: &str) -> Result<KeyWait, StoreError> {
        self.fetch_all(query(&self.sql.key_wait).bind(topic).bind(key)).await.map(KeyWait::from_rows)
    }

    async fn endpoint_counts(&self, within: Duration) -> Result<EndpointCounts, StoreError> {
        self.fetch_all(query(&self.sql.endpoint_counts).bind(milliseconds(within))).await.map(EndpointCounts::from_rows)
    }

    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::Redrive).await?;
        let query = query(&self.sql.redrive).bind(uuids(&ids)).bind(i64::from(limit));
        let query = query.bind(milliseconds(spacing)).bind(milliseconds(first_after));
        self.execute(query).await.inspect(|count| self.made_dead(*count))
    }

    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, states) = selection.resolve(self, Operation::Discard).await?;
        let discard = sqlx::query_scalar(AssertSqlSafe(self.sql.discard.clone())).persistent(self.prepared);
        let discard = discard
            .bind(uuids(&ids))
            .bind(Vec::from_iter(states.iter().map(|state| state.as_str())))
            .bind(i64::from(limit));
        let free_keys = query(&self.sql.free_discarded).persistent(self.prepared);
        let discarded = self
            .people
            .transact(move |connection| {
                Box::pin(async move {
                    let discarded: Vec<Uuid> = discard.fetch_all(&mut *connection).await?;
                    let count = discarded.len() as u64;
                    if count > 0 {
                        free_keys.bind(discarded).execute(&mut *connection).await?;
                    }
                    Ok(count)
                })
            })
            .await;
        // A key may go on, whatever the database answered.
        self.signal.raise();
        discarded.inspect(|count| self.made_dead(*count))
    }

    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::RetryNow).await?;
        let query = query(&self.sql.retry_now).bind(uuids(&ids)).bind(i64::from(limit));
        self.execute(query).await.inspect(|count| self.made_dead(*count))
    }

    async fn purge(&self, state: Finished, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        let sql = match state {
            Finished::Delivered => &self.sql.purge_delivered,
            Finished::Dead => &self.sql.purge_dead,
        };
        let older_than_ms = milliseconds(older_than);
        let purge = |limit: i64, leave: i64| self.execute(query(sql).bind(older_than_ms).bind(limit).bind(leave));
        let purged = past_refused(state, limit, &self.left, &self.refusals, purge).await;
        purged.inspect(|count| self.made_dead(*count))
    }

    fn replays(&self) -> Result<&dyn crate::OutboxReplay, StoreError> {
        Ok(self)
    }

    async fn pause(&self, topic: &str) -> Result<Changed, StoreError> {
        self.execute(query(&self.sql.pause).bind(topic)).await.map(Changed::from_rows)
    }

    async fn resume(&self, topic: &str) -> Result<Changed, StoreError> {
        self.wake_after(query(&self.sql.resume).bind(topic)).await
    }

    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, StoreError> {
        let query = query(&self.sql.keys).bind(&filter.topic).bind(filter.state.map(KeyState::as_str));
        let rows: Vec<KeyRow> = self.fetch_all(query.bind(i64::from(limit)).bind(KEY_DEPTH_MAX as i64)).await?;
        Ok(rows.into_iter().map(KeySummary::from).collect())
    }

    async fn skip_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        self.wake_after(query(&self.sql.skip_key).bind(topic).bind(key)).await
    }

    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        self.wake_after(query(&self.sql.resume_key).bind(topic).bind(key)).await
    }

    async fn kept(&self) -> Result<Option<crate::Kept>, StoreError> {
        self.fetch_all(query(&self.sql.kept)).await.map(crate::Kept::from_rows)
    }

    async fn spaced(&self) -> Result<Vec<SpacedTopic>, StoreError> {
        Ok(self.fetch_all::<SpacedRow>(query(&self.sql.spaced)).await?.into_iter().map(SpacedTopic::from).collect())
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, StoreError> {
        let topics: Vec<(Text,)> = self.fetch_all(query(&self.sql.ordered_topics)).await?;
        Ok(topics.into_iter().map(|(topic,)| topic.into()).collect())
    }

    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, StoreError> {
        let rows: Vec<(i64,)> = self.fetch_all(query(&self.sql.unorder).bind(topic).bind(i64::from(limit))).await?;
        Ok(rows.first().map_or(0, |(changed,)| changed.unsigned_abs()))
    }

    async fn complete_cancellations(&self, limit: u32) -> Result<u64, StoreError> {
        crate::cancellations::complete(self, limit).await
    }

    async fn purge_replacements(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        self.execute(query(&self.sql.purge_replacements).bind(milliseconds(older_than)).bind(i64::from(limit))).await
    }

    async fn schema(&self) -> Result<Schema, StoreError> {
        Ok(Schema::of(self.fetch_all(query(&self.sql.applied)).await?.pop()))
    }

    async fn ping(&self) -> Result<(), StoreError> {
        self.execute(query(&self.sql.ping)).await.map(drop)
    }

    async fn oldest_snapshot(&self) -> Result<Option<SnapshotHolder>, StoreError> {
        Ok(self.fetch_all(query(&self.sql.oldest_snapshot)).await?.into_iter().next())
    }

    fn listening(&self) -> Listening {
        self.listener.as_ref().map_or(Listening::Never, Listener::state)
    }
}

pub(super) type Query = sqlx::query::Query<'static, sqlx::Postgres, sqlx::postgres::PgArguments>;

pub(super) fn query(sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(sql.clone()))
}

impl Postgres {
    /// Runs an operator's statement and returns its rows.
    pub(super) async fn fetch_all<T: for<'r> FromRow<'r, PgRow>>(&self, query: Query) -> Result<Vec<T>, StoreError> {
        let query = query.persistent(self.prepared);
        let rows = self.people.run(move |connection| Box::pin(query.fetch_all(connection))).await?;
        Ok(rows.iter().map(T::from_row).collect::<Result<_, _>>()?)
    }

    /// Runs an operator's statement and returns how many rows it changed.
    pub(super) async fn execute(&self, query: Query) -> Result<u64, StoreError> {
        let query = query.persistent(self.prepared);
        Ok(self.people.run(move |connection| Box::pin(query.execute(connection))).await?.rows_affected())
    }

    /// Runs a statement that may make messages due. An error wakes the relay too, since the change may have been made.
    async fn wake_after(&self, query: Query) -> Result<Changed, StoreError> {
        let changed = self.execute(query).await;
        self.signal.raise();
        changed.map(Changed::from_rows)
    }
}

pub(super) fn uuids(ids: &[MessageId]) -> Vec<Uuid> {
    ids.iter().map(|id| id.0).collect()
}
