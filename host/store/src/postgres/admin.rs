//! Implements [`Database`] for PostgreSQL. It runs the statements of the shared code in
//! `database/`, and has the admin operations that work differently on each database.
//!
//! `admin`, `claims`, `settles` and `checkpoints` are groups of connections, and a [`Reader`] is
//! the kind of caller, which selects one. `self.sql.NAME` is the statement in `NAME.sql`.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::progress::FactRow;
use async_trait::async_trait;
use outboxd_core::{MessageId, State, quoted};
use serde_json::json;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::{AssertSqlSafe, FromRow, Row as _};
use uuid::Uuid;

use super::Postgres;
use super::listener::Listener;
use crate::admin::purge::Undeletable;
use crate::admin::record_rows::read_scan;
use crate::admin::replay::requeue_json;
use crate::database::{AnyRow, Database, Parameter, Query, Reader, query};
use crate::privileges::{Need, Object, Privileges};
use crate::refusals::RefusalLog;
use crate::row::{SummaryRow, count};
use crate::statement::{CommonStatements, Statement};
use crate::text::Text;
use crate::{
    ErrorCause, Extent, Finished, HistoryEntry, Listed, Listening, MessageFilter, MessageSummary,
    OutboxAdmin as _, OutboxError, Period, Requeue, Scanned, Search, SnapshotHolder, Tally,
};

type BoundQuery = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

#[async_trait]
impl Database for Postgres {
    fn sql(&self) -> &CommonStatements {
        &self.sql
    }

    fn keys_for_endpoints(&self) -> &crate::EndpointKeys {
        &self.endpoint_keys
    }

    fn payload_max(&self) -> i64 {
        self.payload_max
    }

    /// Returns what purges remember about rows that they cannot delete, and the log for those.
    fn undeletable(&self) -> (&Undeletable, &RefusalLog) {
        (&self.undeletable, &self.refusals)
    }

    async fn rows_for<T: AnyRow>(
        &self,
        reader: Reader,
        query: Query,
    ) -> Result<Vec<T>, OutboxError> {
        self.fetch(reader, self.bind_parameters(query)).await
    }

    async fn execute(&self, query: Query) -> Result<u64, OutboxError> {
        let query = self.bind_parameters(query);
        Ok(self
            .admin
            .run(move |connection| Box::pin(query.execute(connection)))
            .await?
            .rows_affected())
    }

    async fn execute_for_attempt(&self, query: Query) -> Result<u64, OutboxError> {
        let query = self.bind_parameters(query);
        Ok(self
            .checkpoints
            .run(move |connection| Box::pin(query.execute(connection)))
            .await?
            .rows_affected())
    }

    async fn transaction(
        &self,
        condition: Option<Query>,
        queries: Vec<Query>,
    ) -> Result<bool, OutboxError> {
        let condition = condition.map(|query| self.bind_parameters(query));
        let queries = Vec::from_iter(queries.into_iter().map(|query| self.bind_parameters(query)));
        let written = self.admin.transact(move |connection| {
            Box::pin(async move {
                if let Some(condition) = condition
                    && condition.execute(&mut *connection).await?.rows_affected() == 0
                {
                    return Ok(false);
                }
                for query in queries {
                    query.execute(&mut *connection).await?;
                }
                Ok(true)
            })
        });
        written.await
    }

    fn wake_relay(&self) {
        self.signal.raise();
    }

    /// Counts the old row versions that updates and deletes have left, to decide when to vacuum.
    fn count_dead_rows(&self, rows: u64) {
        if let Some(vacuum) = &self.vacuum {
            vacuum.record_dead_rows(rows);
        }
    }

    async fn list_rows(
        &self,
        MessageFilter { state, topic, reason }: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<SummaryRow>, OutboxError> {
        self.rows(query!(
            self.sql.list_messages,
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
        let states = Vec::from_iter(states.iter().map(State::to_string));
        let discard = self.bind_parameters(query!(self.sql.discard, ids, states, limit));
        let free_slots = self.bind_parameters(query!(self.sql.free_discarded_slots));
        let discarded = self.admin.transact(move |connection| {
            Box::pin(async move {
                let rows = discard.fetch_all(&mut *connection).await?;
                let discarded_ids: Vec<Uuid> =
                    rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
                if !discarded_ids.is_empty() {
                    free_slots.bind(discarded_ids).execute(&mut *connection).await?;
                }
                Ok(rows.len() as u64)
            })
        });
        discarded.await
    }

    /// Deletes at most `limit` finished messages that are older than `age`, after the `skip`
    /// oldest.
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
        let rows: Vec<(i64,)> = self.rows(query!(self.sql.unhold_topic, topic, limit)).await?;
        Ok(rows.first().map_or(0, |(changed,)| changed.unsigned_abs()))
    }

    /// Examines `window` messages, and returns the IDs of at most `limit` that match.
    async fn scan_window(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError> {
        let scan = self.scan_query(&self.sql.scan, search, window, limit).await?;
        Ok(read_scan(self.fetch(Reader::Operator, scan).await?, window, limit))
    }

    /// Like `scan_window`, but also loads each match with its last failure.
    async fn scan_with_failures(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Option<(Scanned, Vec<Listed>)>, OutboxError> {
        let scan = self.scan_query(&self.sql.scan_failures, search, window, limit).await?;
        // One more parameter says how many characters of each error are needed to tell its cause.
        let scan = scan.bind(Extent::CAUSES.error_chars);
        let rows: Vec<FailureRow> = self.fetch(Reader::Operator, scan).await?;
        let scanned =
            read_scan(rows.iter().map(|row| (row.id, row.position, row.is_match)), window, limit);
        // `read_scan` stops at the limit or at the window's end, so leave out the later matches
        // too.
        let listed = rows
            .into_iter()
            .filter(|row| row.is_match)
            .take(scanned.ids.len())
            .map(|row| row.listed)
            .collect();
        Ok(Some((scanned, listed)))
    }

    async fn set_payload_statement(&self) -> Result<Arc<str>, OutboxError> {
        // An adopted table may store its payloads as bytes.
        let is_bytea = self.rows::<(bool,)>(query!(self.sql.payload_is_bytea)).await? == [(true,)];
        let value = if is_bytea { "convert_to($2, 'UTF8')" } else { "$2::json" };
        Ok(self.sql.set_payload.with([("new_payload", value.into())]))
    }

    /// Adds counts to the current time slot of each chart period.
    async fn write_rollups(&self, tallies: &[Tally], facts: &[FactRow]) -> Result<(), OutboxError> {
        let add = self
            .bind_parameters(query!(self.sql.add_rollups))
            .bind(Period::ALL.map(Period::slot_ms));
        let add = add
            .bind(Period::ALL.map(Period::slots))
            .bind(json!(tallies).to_string())
            .bind(json!(facts).to_string());
        self.admin.run(move |connection| Box::pin(add.execute(connection))).await.map(drop)
    }

    async fn requeue_messages(&self, messages: &[Requeue]) -> Result<u64, OutboxError> {
        let ids: Vec<MessageId> = messages.iter().map(|message| message.id).collect();
        self.execute(query!(self.sql.requeue, &ids[..], requeue_json(messages))).await
    }

    /// Called after a statement has found no endpoints. Fails if that result cannot be trusted.
    async fn confirm_no_endpoints(&self) -> Result<(), OutboxError> {
        let problem = match self
            .rows_for(Reader::Attempt, query!(self.sql.endpoints_hidden))
            .await?
            .pop()
        {
            None => return Ok(()),
            // A row means that endpoints may exist unseen. It says whether row level security is
            // the cause.
            Some((true,)) => OutboxError::broken(
                "row level security hides all endpoints from this role; \"outboxd doctor\" names the fix",
            ),
            Some((false,)) => OutboxError::new(
                ErrorCause::NeedsMigration,
                "the endpoints table has no primary key",
            )
            .with_advice("let a restore finish, or run \"outboxd migrate\""),
        };
        Err(problem)
    }

    fn privileges(&self) -> Option<&Privileges> {
        Some(&self.privileges)
    }

    /// Returns this connection's role if it lacks the privilege that `need` describes.
    async fn role_that_lacks(&self, need: &Need) -> Result<Option<String>, OutboxError> {
        let schema = self.privileges.table.schema_or_default();
        let qualified =
            |suffix| format!("{}.{}", quoted(schema), quoted(&self.privileges.name(suffix)));
        let (kind, name) = match need.object {
            Object::Table { name: suffix, .. } => ("table", qualified(suffix)),
            Object::Sequence(suffix) => ("sequence", qualified(suffix)),
            Object::Function(suffix) => ("function", qualified(suffix)),
            Object::Schema => ("schema", quoted(schema)),
            Object::Procedure(_) | Object::Server => return Ok(None),
        };
        Ok(self
            .rows(query!(self.sql.lacks_privilege, kind, name, need.privileges))
            .await?
            .pop()
            .map(|(role,)| role))
    }

    async fn snapshot_holder(&self) -> Result<Option<SnapshotHolder>, OutboxError> {
        Ok(self.rows(query!(self.sql.oldest_snapshot)).await?.into_iter().next())
    }

    fn listener_state(&self) -> Listening {
        self.listener.as_ref().map_or(Listening::Never, Listener::state)
    }
}

impl Postgres {
    fn bind_parameters(&self, Query { sql, parameters }: Query) -> BoundQuery {
        let unbound = sqlx::query(AssertSqlSafe(sql));
        parameters.into_iter().fold(unbound, |query, parameter| match parameter {
            Parameter::Text(text) => query.bind(text),
            Parameter::Number(number) => query.bind(number),
            Parameter::Id(id) => query.bind(id),
            Parameter::Texts(texts) => query.bind(texts),
            Parameter::Ids(ids) => query.bind(ids),
        })
    }

    async fn fetch<T: for<'r> FromRow<'r, PgRow>>(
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
    ) -> Result<Vec<PgRow>, OutboxError> {
        let group = match reader {
            Reader::Claim => &self.claims,
            Reader::Settle => &self.settles,
            Reader::Attempt => &self.checkpoints,
            Reader::Maintenance | Reader::Operator => &self.admin,
        };
        group.run(move |connection| Box::pin(query.fetch_all(connection))).await
    }

    /// Binds the parameters of `scan.sql` or `scan_failures.sql`. The comment at the top of
    /// `scan.sql` lists them in order.
    async fn scan_query(
        &self,
        scan: &Statement,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<BoundQuery, OutboxError> {
        // Delivered messages can be found through an optional index by key, if the search names
        // keys. `finds_keys` asks whether that index exists.
        let keys = search.recipients.delivered_keys(search);
        let uses_endpoint_index = !search.recipients.endpoints.is_empty()
            && self.rows::<(bool,)>(query!(self.sql.endpoint_index_invalid)).await? == [(false,)];
        let uses_key_index = !uses_endpoint_index && !keys.is_empty() && self.finds_keys().await?;
        // A *wide* search includes delivered messages of any age, and so covers most of the table.
        let examines_all_states = search.is_wide() && !uses_key_index && !uses_endpoint_index;
        // The replacements normalize a message for the text search. They are bound as the array
        // $17.
        let (sql, replacements) =
            search.statement(scan, |index| format!("($17::text[])[{}]", index + 1));
        let start_ms =
            if search.time_ms == Search::ALWAYS { None } else { Some(search.time_ms.start) };
        let searched_text = search.needle().map(|needle| needle.text);
        Ok(self
            .bind_parameters(query!(sql, window, limit))
            .bind(examines_all_states)
            .bind(search.state_names())
            .bind(search.ids.start())
            .bind(search.ids.end())
            .bind(start_ms)
            .bind(search.time_ms.end)
            .bind(&search.topics)
            .bind(&search.keys)
            .bind(search.reason_names())
            .bind(search.headers_json())
            .bind(searched_text)
            .bind(&search.id_end)
            .bind(search.failed)
            .bind(search.not_due)
            .bind(replacements)
            .bind(uses_key_index)
            .bind(keys.to_vec())
            .bind(search.recipients.states_of_copies())
            .bind(search.recipients.patterns())
            .bind(&search.recipients.endpoints)
            .bind(uses_endpoint_index))
    }
}

/// A row of `scan_failures.sql`.
struct FailureRow {
    id: Uuid,
    /// The message's position in the window of rows that the scan examines.
    position: i64,
    is_match: bool,
    /// The message's summary and its last history entry.
    listed: Listed,
}

impl FromRow<'_, PgRow> for FailureRow {
    fn from_row(row: &PgRow) -> sqlx::Result<Self> {
        let text = |column: usize| {
            row.try_get::<Option<Text>, _>(column).map(|text| text.map(String::from))
        };
        let (id, position, is_match): (Uuid, i64, bool) = FromRow::from_row(row)?;
        let summary = MessageSummary {
            id: id.to_string(),
            topic: text(3)?.unwrap_or_default(),
            state: text(4)?.unwrap_or_default(),
            attempts: count(row.try_get(5)?),
            reason: text(6)?,
            last_error: text(7)?,
            ..MessageSummary::default()
        };
        let last = HistoryEntry {
            result: text(8)?.unwrap_or_default(),
            http_status: text(9)?.and_then(|status| status.parse().ok()),
            request: text(10)?,
            unanswered: row.try_get::<Option<bool>, _>(11)? == Some(true),
            ..HistoryEntry::default()
        };
        Ok(FailureRow {
            id,
            position,
            is_match,
            listed: Listed { summary, last: Some(last), payload_start: String::new() },
        })
    }
}
