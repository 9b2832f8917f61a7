//! Implements the operator actions for SQLite.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::Pick;
use outboxd_core::{MessageId, State};
use sqlx::{AssertSqlSafe, Connection as _};

use super::Sqlite;
use super::records::query;
use super::turns::arrange_keys;
use crate::admin::PAYLOAD_SHOWN_BYTES_MAX;
use crate::admin::purge::past_refused;
use crate::key_updates::KeyUpdate;
use crate::row::{DetailRow, KeyRow, SpacedRow, StatsRow, SummaryRow, milliseconds};
use crate::text::Text;
use crate::turns::ArrangeMode;
use crate::{
    Changed, EndpointCounts, Finished, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary, KeyWait, MessageDetail,
    MessageFilter, MessageSummary, Operation, OutboxAdmin, Schema, Selection, SpacedTopic, StoreError, TopicStats,
    TopicWaits,
};

/// The limit at which backlog.sql stops counting.
const BACKLOG: i64 = 10_000;

#[async_trait]
impl OutboxAdmin for Sqlite {
    async fn list(
        &self,
        filter: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, StoreError> {
        let [all, undelivered, backlog] =
            [&self.sql.list, &self.sql.list_undelivered, &self.sql.backlog].map(|sql| AssertSqlSafe(sql.clone()));
        let filter = filter.clone();
        let rows: Vec<SummaryRow> = self
            .ask(move |connection| {
                Box::pin(async move {
                    let is_few = match filter.state {
                        Some(State::Delivered) => false,
                        Some(State::Dead | State::Held) => true,
                        // Delivered messages have no reason.
                        None if filter.reason.is_none() => false,
                        // The newest messages of a large backlog are found soon among all.
                        _ => sqlx::query_scalar::<_, i64>(backlog).fetch_one(&mut *connection).await? < BACKLOG,
                    };
                    let query = sqlx::query_as(if is_few { undelivered } else { all });
                    let query = query.bind(filter.state.map(State::as_str)).bind(filter.topic).bind(filter.reason);
                    query.bind(after.map(|id| id.to_string())).bind(i64::from(limit)).fetch_all(connection).await
                })
            })
            .await?;
        Ok(rows.into_iter().map(MessageSummary::from).collect())
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        let sql = AssertSqlSafe(self.sql.show.clone());
        let row: Option<DetailRow> = self
            .ask(move |connection| {
                Box::pin(
                    sqlx::query_as(sql).bind(id.to_string()).bind(PAYLOAD_SHOWN_BYTES_MAX).fetch_optional(connection),
                )
            })
            .await?;
        Ok(row.map(|row| row.detail(PAYLOAD_SHOWN_BYTES_MAX as u64)))
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, StoreError> {
        let sql = AssertSqlSafe(self.sql.stats.clone());
        let rows: Vec<StatsRow> =
            self.ask(move |connection| Box::pin(sqlx::query_as(sql).fetch_all(connection))).await?;
        Ok(rows.into_iter().map(TopicStats::from).collect())
    }

    async fn waits(&self) -> Result<Vec<TopicWaits>, StoreError> {
        self.rows(query(&self.sql.waits)).await.map(TopicWaits::from_rows)
    }

    async fn key_wait(&self, topic: &str, key: &str) -> Result<KeyWait, StoreError> {
        self.rows(query(&self.sql.key_wait).bind(topic.to_owned()).bind(key.to_owned())).await.map(KeyWait::from_rows)
    }

    async fn endpoint_counts(&self, within: Duration) -> Result<EndpointCounts, StoreError> {
        self.rows(query(&self.sql.endpoint_counts).bind(milliseconds(within))).await.map(EndpointCounts::from_rows)
    }

    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::Redrive).await?;
        let (limit, first_ms, spacing_ms) = (i64::from(limit), milliseconds(first_after), milliseconds(spacing));
        let (sql, ids) = (AssertSqlSafe(self.sql.redrive.clone()), json(&ids));
        self.change(move || sqlx::query(sql).bind(ids).bind(limit).bind(spacing_ms).bind(first_ms)).await
    }

    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, states) = selection.resolve(self, Operation::Discard).await?;
        let (sql, states) = (self.sql.clone(), Vec::from_iter(states.iter().map(|state| state.as_str())));
        let discard = sqlx::query_scalar(AssertSqlSafe(sql.discard.clone()));
        let discard = discard.bind(json(&ids)).bind(serde_json::json!(states).to_string()).bind(limit);
        self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let discarded: Vec<String> = discard.fetch_all(&mut *transaction).await?;
                let updates = discarded.iter().map(|id| (id.clone(), KeyUpdate::discarded(id.clone()))).collect();
                arrange_keys(&mut transaction, &sql, &[], ArrangeMode::Ended, Pick::OLDEST, updates).await?;
                transaction.commit().await?;
                Ok(discarded.len() as u64)
            })
        })
        .await
        .inspect(|_| self.signal.raise())
    }

    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::RetryNow).await?;
        let (sql, ids) = (AssertSqlSafe(self.sql.retry_now.clone()), json(&ids));
        self.change(move || sqlx::query(sql).bind(ids).bind(limit)).await
    }

    async fn purge(&self, state: Finished, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        let sql = match state {
            Finished::Delivered => &self.sql.purge_delivered,
            Finished::Dead => &self.sql.purge_dead,
        };
        let older_than_ms = milliseconds(older_than);
        let purge = |limit: i64, leave: i64| {
            let sql = AssertSqlSafe(sql.clone());
            self.change(move || sqlx::query(sql).bind(older_than_ms).bind(limit).bind(leave))
        };
        past_refused(state, limit, &self.left, &self.refusals, purge).await
    }

    fn replays(&self) -> Result<&dyn crate::OutboxReplay, StoreError> {
        Ok(self)
    }

    async fn pause(&self, topic: &str) -> Result<Changed, StoreError> {
        let (sql, topic) = (AssertSqlSafe(self.sql.pause.clone()), topic.to_string());
        self.change(move || sqlx::query(sql).bind(topic)).await.map(Changed::from_rows)
    }

    async fn resume(&self, topic: &str) -> Result<Changed, StoreError> {
        let (sql, topic) = (AssertSqlSafe(self.sql.resume.clone()), topic.to_string());
        let changed = self.change(move || sqlx::query(sql).bind(topic)).await.map(Changed::from_rows);
        self.signal.raise();
        changed
    }

    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, StoreError> {
        let (sql, filter) = (AssertSqlSafe(self.sql.keys.clone()), filter.clone());
        let rows: Vec<KeyRow> = self
            .ask(move |connection| {
                let query = sqlx::query_as(sql).bind(filter.topic).bind(filter.state.map(KeyState::as_str));
                Box::pin(query.bind(i64::from(limit)).bind(KEY_DEPTH_MAX as i64).fetch_all(connection))
            })
            .await?;
        Ok(rows.into_iter().map(KeySummary::from).collect())
    }

    async fn skip_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        let (sql, topic, key) = (AssertSqlSafe(self.sql.skip_key.clone()), topic.to_string(), key.to_string());
        let changed = self.change(move || sqlx::query(sql).bind(topic).bind(key)).await.map(Changed::from_rows);
        self.signal.raise();
        changed
    }

    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        let (rest, head) = (AssertSqlSafe(self.sql.resume_key.clone()), AssertSqlSafe(self.sql.resume_head.clone()));
        let (topic, key) = (topic.to_string(), key.to_string());
        self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let mut changed = 0;
                for statement in [rest, head] {
                    let query = sqlx::query(statement).bind(&topic).bind(&key);
                    changed += query.execute(&mut *transaction).await?.rows_affected();
                }
                transaction.commit().await?;
                Ok(Changed::from_rows(changed))
            })
        })
        .await
        .inspect(|_| self.signal.raise())
    }

    async fn kept(&self) -> Result<Option<crate::Kept>, StoreError> {
        self.rows(query(&self.sql.kept)).await.map(crate::Kept::from_rows)
    }

    async fn spaced(&self) -> Result<Vec<SpacedTopic>, StoreError> {
        let sql = AssertSqlSafe(self.sql.spaced.clone());
        let rows: Vec<SpacedRow> =
            self.read(move |connection| Box::pin(sqlx::query_as(sql).fetch_all(connection))).await?;
        Ok(rows.into_iter().map(SpacedTopic::from).collect())
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, StoreError> {
        let sql = AssertSqlSafe(self.sql.ordered_topics.clone());
        let topics: Vec<Text> =
            self.read(move |connection| Box::pin(sqlx::query_scalar(sql).fetch_all(connection))).await?;
        Ok(topics.into_iter().map(String::from).collect())
    }

    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, StoreError> {
        let (unorder, keys) = (AssertSqlSafe(self.sql.unorder.clone()), AssertSqlSafe(self.sql.unorder_keys.clone()));
        let (topic, limit) = (topic.to_string(), i64::from(limit));
        self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let freed = sqlx::query(unorder).bind(&topic).bind(limit).execute(&mut *transaction).await?;
                let mut changed = freed.rows_affected();
                // The keys are forgotten only when all held messages were found.
                if changed < limit as u64 {
                    changed +=
                        sqlx::query(keys).bind(&topic).bind(limit).execute(&mut *transaction).await?.rows_affected();
                }
                transaction.commit().await?;
                Ok(changed)
            })
        })
        .await
    }

    async fn complete_cancellations(&self, limit: u32) -> Result<u64, StoreError> {
        crate::cancellations::complete(self, limit).await
    }

    async fn purge_replacements(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        let sql = AssertSqlSafe(self.sql.purge_replacements.clone());
        self.change(move || sqlx::query(sql).bind(milliseconds(older_than)).bind(i64::from(limit))).await
    }

    async fn schema(&self) -> Result<Schema, StoreError> {
        let sql = AssertSqlSafe(self.sql.applied.clone());
        self.read(move |connection| Box::pin(sqlx::query_as(sql).fetch_optional(connection))).await.map(Schema::of)
    }

    async fn ping(&self) -> Result<(), StoreError> {
        let sql = AssertSqlSafe(self.sql.ping.clone());
        self.change(move || sqlx::query(sql)).await.map(|_| ())
    }
}

pub(super) type Query = sqlx::query::Query<'static, sqlx::Sqlite, sqlx::sqlite::SqliteArguments>;

impl Sqlite {
    /// Runs one statement for an operator and answers how many rows it changed.
    pub(super) async fn change(&self, query: impl FnOnce() -> Query + Send + 'static) -> Result<u64, StoreError> {
        self.write(move |connection| Box::pin(async move { Ok(query().execute(connection).await?.rows_affected()) }))
            .await
    }
}

/// The ids as the statements' `json_each` reads them.
pub(super) fn json(ids: &[MessageId]) -> String {
    serde_json::json!(ids.iter().map(MessageId::to_string).collect::<Vec<_>>()).to_string()
}
