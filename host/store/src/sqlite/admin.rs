//! Implements [`Database`] for SQLite. It runs the statements of the shared code in `database/`,
//! and has the admin operations that work differently on each database.

use std::time::Duration;

use crate::admin::progress::FactRow;
use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use serde_json::json;
use sqlx::sqlite::{SqliteArguments, SqliteRow};
use sqlx::{AssertSqlSafe, Connection as _, FromRow, Row as _};

use super::Sqlite;
use super::keys::update_keys;
use crate::admin::purge::Undeletable;
use crate::admin::record_rows::read_scan;
use crate::admin::replay::requeue_json;
use crate::database::{AnyRow, Database, Parameter, Query, Reader, query};
use crate::key_rows::parse_id;
use crate::key_updates::KeyUpdate;
use crate::refusals::RefusalLog;
use crate::row::SummaryRow;
use crate::statement::CommonStatements;
use crate::text::Text;
use crate::{Finished, MessageFilter, OutboxError, Period, Requeue, Scanned, Search, Tally};

/// The limit at which count_backlog.sql stops counting.
const LARGE_BACKLOG: i64 = 10_000;

type BoundQuery = sqlx::query::Query<'static, sqlx::Sqlite, SqliteArguments>;

#[async_trait]
impl Database for Sqlite {
    fn sql(&self) -> &CommonStatements {
        &self.sql
    }

    fn keys_for_endpoints(&self) -> &crate::EndpointKeys {
        &self.endpoint_keys
    }

    fn payload_max(&self) -> i64 {
        self.payload_max
    }

    fn undeletable(&self) -> (&Undeletable, &RefusalLog) {
        (&self.undeletable, &self.refusals)
    }

    async fn rows_for<T: AnyRow>(
        &self,
        reader: Reader,
        query: Query,
    ) -> Result<Vec<T>, OutboxError> {
        self.fetch(reader, bind_parameters(query)).await
    }

    async fn execute(&self, query: Query) -> Result<u64, OutboxError> {
        let query = bind_parameters(query);
        Ok(self.write(move |connection| Box::pin(query.execute(connection))).await?.rows_affected())
    }

    /// Runs a write that an attempt waits for. It needs no connection of its own here: all writes
    /// share one, since SQLite has one writer at a time, and searches don't use it.
    async fn execute_for_attempt(&self, query: Query) -> Result<u64, OutboxError> {
        Database::execute(self, query).await
    }

    async fn transaction(
        &self,
        condition: Option<Query>,
        queries: Vec<Query>,
    ) -> Result<bool, OutboxError> {
        let written = self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let mut is_met = true;
                if let Some(condition) = condition {
                    let done = bind_parameters(condition).execute(&mut *transaction).await?;
                    is_met = done.rows_affected() > 0;
                }
                if is_met {
                    for query in queries {
                        bind_parameters(query).execute(&mut *transaction).await?;
                    }
                }
                transaction.commit().await?;
                Ok(is_met)
            })
        });
        written.await
    }

    fn wake_relay(&self) {
        self.signal.raise();
    }

    async fn list_rows(
        &self,
        MessageFilter { state, topic, reason }: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<SummaryRow>, OutboxError> {
        // `list_undelivered.sql` is the faster statement if few messages can match.
        let has_few_matches = match state {
            Some(State::Delivered) => false,
            Some(State::Dead | State::Held) => true,
            // Delivered messages have no reason, so they match unless the filter has one.
            None if reason.is_none() => false,
            // Only undelivered messages match. With a large backlog, reading all messages from the
            // newest on soon finds enough of them.
            _ => {
                let backlog = self.rows::<(i64,)>(query!(self.sql.count_backlog)).await?;
                backlog.iter().all(|(count,)| *count < LARGE_BACKLOG)
            }
        };
        let list =
            if has_few_matches { &self.sql.list_undelivered } else { &self.sql.list_messages };
        self.rows(query!(
            list,
            state.map(State::as_str),
            topic.as_deref(),
            reason.as_deref(),
            after,
            limit
        ))
        .await
    }

    async fn discard_ids(
        &self,
        ids: &[MessageId],
        states: &[State],
        limit: u32,
    ) -> Result<u64, OutboxError> {
        let sql = self.sql.clone();
        let states = Vec::from_iter(states.iter().map(State::to_string));
        let discard = bind_parameters(query!(sql.discard, ids, states, limit));
        let discarded = self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let rows = discard.fetch_all(&mut *transaction).await?;
                let ids: Vec<String> =
                    rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
                let freed = ids.iter().filter_map(|id| parse_id(id));
                let updates = freed.map(|id| (id, KeyUpdate::discarded(id))).collect();
                update_keys(&mut transaction, &sql, &updates).await?;
                transaction.commit().await?;
                Ok(ids.len() as u64)
            })
        });
        discarded.await
    }

    async fn purge_batch(
        &self,
        state: Finished,
        age: Duration,
        limit: i64,
        skip: i64,
    ) -> Result<u64, OutboxError> {
        let purge =
            if state == Finished::Dead { &self.sql.purge_dead } else { &self.sql.purge_delivered };
        self.execute(query!(purge, age, limit, skip)).await
    }

    async fn unhold_topic(&self, topic: &str, limit: u32) -> Result<u64, OutboxError> {
        let unhold = query!(self.sql.unhold_topic, topic, limit);
        let delete_keys = query!(self.sql.delete_unused_keys, topic, limit);
        let written = self.write(move |connection| {
            Box::pin(async move {
                let mut transaction = connection.begin_with("begin immediate").await?;
                let mut changed =
                    bind_parameters(unhold).execute(&mut *transaction).await?.rows_affected();
                // The keys are deleted only once no held messages remain.
                if changed < u64::from(limit) {
                    changed += bind_parameters(delete_keys)
                        .execute(&mut *transaction)
                        .await?
                        .rows_affected();
                }
                transaction.commit().await?;
                Ok(changed)
            })
        });
        written.await
    }

    /// Searches the next `window` messages, and returns up to `limit` matches.
    async fn scan_window(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError> {
        // If every delivered match has one of these keys, the optional index of keys can find them.
        let delivered_keys = search.recipients.delivered_keys(search);
        let uses_key_index =
            !delivered_keys.is_empty() && crate::OutboxAdmin::finds_keys(self).await?;
        // The statement normally reads each requested state from that state's index. But a *wide*
        // search includes delivered messages of any age, which are most of the table. Unless the
        // key index finds those, it reads messages of all states by their ID, and filters them.
        let scans_all_states = search.is_wide() && !uses_key_index;
        let has_time_range = search.time_ms != Search::ALWAYS;
        // A text search ignores case and JSON escapes, which SQLite can't do itself. In a search
        // for `ü`, for example, the statement first replaces `Ü` and `\u00fc` in each message with
        // `ü`. `replacements` is bound as the JSON array `?17`, and the closure is the SQL for one
        // element.
        let (sql, replacements) =
            search.statement(&self.sql.scan, |index| format!("?17 ->> {index}"));
        // The comment at the top of `scan.sql` lists the parameters in order.
        let query = bind_parameters(query!(sql, window, limit))
            .bind(scans_all_states)
            .bind(json!(search.state_names()).to_string())
            .bind(search.ids.start().to_string())
            .bind(search.ids.end().to_string())
            .bind(has_time_range.then_some(search.time_ms.start))
            .bind(search.time_ms.end)
            .bind(json!(search.topics).to_string())
            .bind(json!(search.keys).to_string())
            .bind(json!(search.reason_names()).to_string())
            .bind(search.headers_json())
            .bind(search.needle().map(|needle| needle.text))
            .bind(&search.id_end)
            .bind(search.failed)
            .bind(search.not_due)
            .bind(json!(replacements).to_string()) // ?17
            .bind(uses_key_index)
            .bind(json!(delivered_keys).to_string())
            .bind(json!(search.recipients.states_of_copies()).to_string())
            .bind(json!(search.recipients.patterns()).to_string())
            .bind(json!(search.recipients.endpoints).to_string());
        let rows: Vec<(Text, i64, bool)> = self.fetch(Reader::Operator, query).await?;
        let rows = rows
            .into_iter()
            .filter_map(|(id, position, matches)| Some((id.0.parse().ok()?, position, matches)));
        Ok(read_scan(rows, window, limit))
    }

    async fn truncate_wal(&self) -> Result<(), OutboxError> {
        match self.rows::<(i64,)>(query!(self.sql.truncate_wal)).await?[..] {
            // The first column is 0 unless another connection blocked the checkpoint.
            [(0,)] => Ok(()),
            _ => Err(OutboxError::locked(
                "a transaction is still open; erase again when it has ended",
            )),
        }
    }

    async fn write_rollups(&self, tallies: &[Tally], facts: &[FactRow]) -> Result<(), OutboxError> {
        let periods = json!(Period::ALL.map(|period| [period.slot_ms(), period.slots()]));
        let [periods, tallies, facts] =
            [periods, json!(tallies), json!(facts)].map(|it| it.to_string());
        self.execute(query!(self.sql.add_rollups, periods, tallies, facts)).await.map(drop)
    }

    async fn requeue_messages(&self, messages: &[Requeue]) -> Result<u64, OutboxError> {
        self.execute(query!(self.sql.requeue, requeue_json(messages))).await
    }
}

impl Sqlite {
    async fn fetch<T: for<'r> FromRow<'r, SqliteRow>>(
        &self,
        reader: Reader,
        query: BoundQuery,
    ) -> Result<Vec<T>, OutboxError> {
        Ok(self
            .fetch_raw(reader, query)
            .await?
            .iter()
            .map(T::from_row)
            .collect::<Result<_, _>>()?)
    }

    async fn fetch_raw(
        &self,
        reader: Reader,
        query: BoundQuery,
    ) -> Result<Vec<SqliteRow>, OutboxError> {
        match reader {
            Reader::Operator => {
                self.read_for_admin(move |connection| Box::pin(query.fetch_all(connection))).await
            }
            _ => self.read(move |connection| Box::pin(query.fetch_all(connection))).await,
        }
    }
}

fn bind_parameters(Query { sql, parameters }: Query) -> BoundQuery {
    parameters.into_iter().fold(sqlx::query(AssertSqlSafe(sql)), |query, parameter| match parameter
    {
        Parameter::Text(text) => query.bind(text),
        Parameter::Number(number) => query.bind(number),
        Parameter::Id(id) => query.bind(id.map(|id| id.to_string())),
        Parameter::Texts(texts) => query.bind(json!(texts).to_string()),
        Parameter::Ids(ids) => {
            query.bind(json!(Vec::from_iter(ids.iter().map(ToString::to_string))).to_string())
        }
    })
}
