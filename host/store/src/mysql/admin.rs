//! Implements [`Database`] for MySQL and MariaDB. It runs the statements of the shared code in
//! `database/`, and has the admin operations that work differently on each database.
//!
//! `fill!` writes values into a statement as literals, and `fill!("text")` alone makes a fragment
//! of SQL. A message's `phase` is its state, except that `pending` and `processing` are both
//! `live`. `session.queue` buffers a statement, which is sent with the next one. `admin`, `claims`,
//! `settles` and `checkpoints` are groups of connections.

use std::time::Duration;

use crate::admin::progress::FactRow;
use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use uuid::Uuid;

use super::MySql;
use super::keys::{FirstWaiting, LockedMessage, update_keys};
use super::literal::{Literal, Sql, fill, list};
use super::privileges::{self, SERVER_ACCESS_DENIED};
use super::session::server_error;
use crate::admin::purge::Undeletable;
use crate::database::{AnyRow, Database, Parameter, Query, Reader};
use crate::key_updates::KeyUpdate;
use crate::privileges::{Need, Object, Privileges};
use crate::refusals::RefusalLog;
use crate::row::{KeySummaryRow, StatsRow, SummaryRow, milliseconds};
use crate::statement::CommonStatements;
use crate::{
    Finished, KEY_DEPTH_MAX, MessageFilter, NewCopy, Operation, OutboxError, Period, Requeue,
    Scanned, Search, SnapshotHolder, Tally,
};

#[async_trait]
impl Database for MySql {
    fn sql(&self) -> &CommonStatements {
        &self.sql
    }

    fn keys_for_endpoints(&self) -> &crate::EndpointKeys {
        &self.endpoint_keys
    }

    fn payload_max(&self) -> i64 {
        self.payload_max.try_into().unwrap_or(i64::MAX)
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
        match reader {
            Reader::Claim => self.claims.rows(to_sql(query)).await,
            Reader::Settle => self.settles.rows(to_sql(query)).await,
            Reader::Attempt => self.checkpoints.rows(to_sql(query)).await,
            Reader::Maintenance | Reader::Operator => self.admin.rows(to_sql(query)).await,
        }
    }

    async fn execute(&self, query: Query) -> Result<u64, OutboxError> {
        self.admin.execute(to_sql(query)).await
    }

    async fn execute_for_attempt(&self, query: Query) -> Result<u64, OutboxError> {
        self.checkpoints.execute(to_sql(query)).await
    }

    async fn transaction(
        &self,
        condition: Option<Query>,
        queries: Vec<Query>,
    ) -> Result<bool, OutboxError> {
        let condition = condition.map(to_sql);
        let statements = Vec::from_iter(queries.into_iter().map(to_sql));
        let written = self.admin.transact(move |session| {
            Box::pin(async move {
                session.require_writable();
                if let Some(condition) = condition
                    && session.execute(condition).await? == 0
                {
                    return Ok(false);
                }
                statements.into_iter().for_each(|statement| session.queue(statement));
                Ok(true)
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
        // The index `ended` is ordered by phase, so it skips the delivered messages.
        let (index, phases) = match state {
            Some(State::Pending | State::Processing) => ("ended", list(["live"])),
            Some(state @ (State::Held | State::Dead)) => ("ended", list([state.as_str()])),
            // Delivered messages have no reason.
            None if reason.is_some() => ("ended", list(["live", "held", "dead"])),
            Some(State::Delivered) | None => {
                ("primary", list(["live", "held", "dead", "delivered"]))
            }
        };
        let state = state.map(State::as_str);
        let after = after.map(|id| id.0);
        self.admin
            .rows(fill!(
                self.sql.list_messages,
                fill!(index),
                phases,
                state,
                topic,
                reason,
                after,
                limit
            ))
            .await
    }

    async fn stats_rows(&self, rows_max: Option<i64>) -> Result<Vec<StatsRow>, OutboxError> {
        self.count_messages(rows_max).await
    }

    /// Returns the query for how long each topic's failed and held messages have been waiting.
    async fn waits_query(&self, rows_max: i64) -> Result<Query, OutboxError> {
        let (undelivered, _) = self.undelivered_query(Some(rows_max)).await?;
        let sql = fill!(self.sql.topic_waits, undelivered).to_string().into();
        Ok(Query { sql, parameters: Vec::new() })
    }

    /// Lists keys, and then counts the *depth* of each: the messages that wait behind its head.
    async fn key_rows(&self, list_keys: Query) -> Result<Vec<KeySummaryRow>, OutboxError> {
        let list_keys = to_sql(list_keys);
        let reading = self.admin.run(move |session| {
            Box::pin(async move {
                let mut keys: Vec<KeySummaryRow> = session.rows(list_keys).await?;
                for row in &keys {
                    let head = row.head.as_deref().and_then(|id| Uuid::try_parse(id).ok());
                    session.queue(fill!(
                        session.sql.key_depth,
                        row.topic.0,
                        row.key.0,
                        head,
                        KEY_DEPTH_MAX
                    ));
                }
                let depths: Vec<(i64,)> = session.send().await?;
                keys.iter_mut().zip(depths).for_each(|(key, (depth,))| key.depth = depth);
                Ok(keys)
            })
        });
        reading.await
    }

    /// Returns the first `limit` of the messages that an operation applies to.
    async fn first_eligible(
        &self,
        ids: Vec<MessageId>,
        operation: Operation,
        limit: u32,
    ) -> Result<Vec<MessageId>, OutboxError> {
        match operation {
            Operation::Redrive => {
                self.first_where(&ids, fill!("phase = 'dead'"), "ended_at, id", limit).await
            }
            // The only other operation that comes here is `RetryNow`.
            _ => self.first_where(&ids, fill!("state = 'pending'"), "id", limit).await,
        }
    }

    async fn discard_ids(
        &self,
        ids: &[MessageId],
        states: &[State],
        limit: u32,
    ) -> Result<u64, OutboxError> {
        let states = list(states.iter().map(|state| state.as_str()));
        let is_discardable =
            fill!("state in (?1) and not (state = 'dead' and reason <=> 'discarded')", states);
        let ids = uuids(&self.first_where(ids, is_discardable, "id", limit).await?);
        let discarded = self.admin.transact(move |session| {
            Box::pin(async move {
                // The empty fragment leaves out `skip locked`, so this waits for locked messages.
                let locked: Vec<LockedMessage> =
                    session.rows(fill!(session.sql.lock_messages, ids, states, fill!(""))).await?;
                session.queue(fill!(
                    session.sql.discard,
                    list(locked.iter().map(|message| message.id))
                ));
                let update_of =
                    |message: &LockedMessage| Some(KeyUpdate::discarded(MessageId(message.id)));
                update_keys(session, &locked, update_of).await?;
                Ok(locked.len() as u64)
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
        let state = if state == Finished::Dead { "dead" } else { "delivered" };
        let purged = self.admin.transact(move |session| {
            Box::pin(async move {
                let sql = session.sql;
                let purgeable: Vec<Uuid> = session
                    .column(fill!(sql.purgeable_ids, state, milliseconds(age), limit, skip))
                    .await?;
                let locked: Vec<Uuid> = session
                    .column(fill!(sql.lock_messages, list(purgeable), state, fill!("skip locked")))
                    .await?;
                session.execute(fill!(sql.delete_messages, list(locked))).await
            })
        });
        purged.await
    }

    async fn purge_replace_keys(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, OutboxError> {
        let age_ms = milliseconds(older_than);
        let old: Vec<(Vec<u8>, Vec<u8>)> =
            self.admin.rows(fill!(self.sql.old_replace_keys, age_ms, limit)).await?;
        let deletes: Vec<Sql> = old
            .iter()
            .map(|(topic, key)| fill!(self.sql.purge_replace_keys, topic, key, age_ms))
            .collect();
        // Each delete commits by itself, so that none holds a lock on one key while it waits for
        // another. `do 0` does nothing, and only sends the queued statements.
        let purged = self.admin.run(move |session| {
            session.require_writable();
            deletes.into_iter().for_each(|delete| session.queue(delete));
            Box::pin(session.execute(fill!("do 0")))
        });
        purged.await
    }

    async fn delete_cancelled(&self, ids: &[MessageId]) -> Result<u64, OutboxError> {
        let ids = uuids(ids);
        let removed = self.admin.transact(move |session| {
            Box::pin(async move {
                // MySQL's version of `delete_cancelled.sql` only locks the messages that may be
                // deleted.
                let locked: Vec<Uuid> =
                    session.column(fill!(session.sql.delete_cancelled, ids)).await?;
                session.queue(fill!(session.sql.delete_messages, list(&locked)));
                Ok(locked.len() as u64)
            })
        });
        removed.await
    }

    /// Makes the held messages of a topic that is no longer ordered or limited by key pending, and
    /// then deletes its keys. Returns how many rows it changed.
    async fn unhold_topic(&self, topic: &str, limit: u32) -> Result<u64, OutboxError> {
        let topic = topic.to_owned();
        let changed = self.admin.transact(move |session| {
            Box::pin(async move {
                let sql = session.sql;
                let held: Vec<Uuid> =
                    session.column(fill!(sql.lock_held_of_topic, topic, limit)).await?;
                let freed = session.execute(fill!(sql.unhold_messages, list(held))).await?;
                // More held messages may remain, and the keys are deleted only after the last one.
                if freed == u64::from(limit) {
                    return Ok(freed);
                }
                let keys: Vec<Vec<u8>> =
                    session.column(fill!(sql.lock_keys_of_topic, topic, limit)).await?;
                let waiting: Vec<FirstWaiting> =
                    session.rows(fill!(sql.first_waiting, topic, list(keys), false)).await?;
                // A key stays as long as one of its messages is held.
                let unused_keys = list(
                    waiting
                        .iter()
                        .filter(|(_, _, first_held, _)| first_held.is_none())
                        .map(|(key, ..)| key),
                );
                Ok(freed + session.execute(fill!(sql.delete_keys, topic, unused_keys)).await?)
            })
        });
        changed.await
    }

    /// Rejects a topic that is too long, since `pause_topic.sql` ignores errors and would truncate
    /// it.
    fn check_topic(&self, topic: &str) -> Result<(), OutboxError> {
        match topic.len() {
            ..=1000 => Ok(()),
            bytes => {
                Err(OutboxError::refused(format!("the topic has {bytes} bytes; MySQL allows 1000")))
            }
        }
    }

    /// Examines `window` messages, and returns the IDs of at most `limit` that match.
    async fn scan_window(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError> {
        self.scan_by_best_index(search, window, limit).await
    }

    /// Adds the counts to the current time slot of each chart period, and deletes the time slots
    /// that have become too old.
    async fn write_rollups(&self, tallies: &[Tally], facts: &[FactRow]) -> Result<(), OutboxError> {
        if tallies.is_empty() && facts.is_empty() {
            return Ok(());
        }
        let current_slot = |period: Period| {
            fill!(
                "timestampdiff(second, '1970-01-01', utc_timestamp()) * 1000 div ?1",
                period.slot_ms()
            )
        };
        // All relays lock the rows in the same order, to avoid deadlocks.
        let mut tallies: Vec<&Tally> = tallies.iter().collect();
        tallies.sort_by_key(|tally| (&tally.topic, &tally.cause));
        let rows = Period::ALL.into_iter().flat_map(|period| {
            tallies.iter().map(move |Tally { topic, cause, delivered, failed, waited_ms }| {
                let slot_ms = period.slot_ms();
                let slot = current_slot(period);
                fill!(
                    "(?1, ?2, ?3, ?4, ?5, ?6, ?7)",
                    slot_ms,
                    slot,
                    topic,
                    cause,
                    delivered,
                    failed,
                    waited_ms
                )
            })
        });
        let facts = facts.iter().map(|FactRow { slot, topic, cause, age_ms }| {
            fill!("(0, ?1, ?2, ?3, 0, 0, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000 - ?4)", slot, topic, cause, age_ms)
        });
        let is_too_old = |period: Period| {
            fill!(
                "slot_ms = ?1 and slot <= ?2 - ?3",
                period.slot_ms(),
                current_slot(period),
                period.slots()
            )
        };
        let add = fill!(
            self.sql.add_rollups,
            Sql::any(Period::ALL.into_iter().map(is_too_old)),
            list(facts.chain(rows))
        );
        self.admin.execute(add).await.map(drop)
    }

    /// Makes messages pending again, for a replay.
    async fn requeue_messages(&self, messages: &[Requeue]) -> Result<u64, OutboxError> {
        // Rows are locked in the order of their IDs, like everywhere else.
        let mut messages = messages.to_vec();
        messages.sort_by_key(|message| message.id);
        let statement = |message: &Requeue| {
            fill!(
                self.sql.requeue,
                message.id.0,
                message.state.as_str(),
                message.frees_dedup_key,
                milliseconds(message.after)
            )
        };
        let statements = messages.iter().map(statement).collect();
        self.execute_all(statements).await
    }

    async fn write_copies(&self, copies: &[NewCopy]) -> Result<u64, OutboxError> {
        let statement = |copy: &NewCopy| {
            let headers = copy.headers_json().to_string();
            let after_ms = milliseconds(copy.after);
            fill!(
                self.sql.insert_replay_copies,
                copy.id.0,
                copy.original.0,
                copy.topic,
                copy.key,
                headers,
                after_ms
            )
        };
        let statements = copies.iter().map(statement).collect();
        self.execute_all(statements).await
    }

    fn privileges(&self) -> Option<&Privileges> {
        Some(&self.privileges)
    }

    /// Returns this connection's role if it lacks the privilege that `need` describes.
    async fn role_that_lacks(&self, need: &Need) -> Result<Option<String>, OutboxError> {
        let Object::Table { name, column } = need.object else { return Ok(None) };
        let table = self.privileges.table.in_mysql(&self.privileges.name(name));
        let privileges = need.privileges;
        self.admin
            .run(move |session| {
                Box::pin(privileges::role_that_lacks(session, privileges, table, column))
            })
            .await
    }

    async fn snapshot_holder(&self) -> Result<Option<SnapshotHolder>, OutboxError> {
        let holder = self.admin.run(|session| {
            Box::pin(async move {
                match session.rows(fill!(session.sql.oldest_snapshot)).await {
                    // An account that may not see other sessions reports no holder.
                    Err(error)
                        if server_error(&error)
                            .is_some_and(|error| error.number() == SERVER_ACCESS_DENIED) =>
                    {
                        Ok(None)
                    }
                    holders => Ok(holders?.pop()),
                }
            })
        });
        holder.await
    }
}

impl MySql {
    /// Returns the first `limit` of the messages that meet a condition.
    async fn first_where(
        &self,
        ids: &[MessageId],
        condition: Sql,
        order: &'static str,
        limit: u32,
    ) -> Result<Vec<MessageId>, OutboxError> {
        let chosen = self
            .admin
            .rows(fill!(self.sql.choose_for_action, uuids(ids), condition, fill!(order), limit))
            .await?;
        Ok(chosen.into_iter().map(|(id,)| MessageId(id)).collect())
    }

    /// Runs the statements in one transaction, and returns how many rows they matched.
    async fn execute_all(&self, statements: Vec<Sql>) -> Result<u64, OutboxError> {
        let changed = self.admin.transact(move |session| {
            Box::pin(async move {
                statements.into_iter().for_each(|statement| session.queue(statement));
                // This statement does nothing, and only sends the queued ones.
                session.execute(fill!("do 1")).await
            })
        });
        changed.await
    }
}

impl Literal for Parameter {
    fn write(&self, sql: &mut String) {
        match self {
            Parameter::Text(text) => text.write(sql),
            Parameter::Number(number) => number.write(sql),
            Parameter::Id(id) => id.write(sql),
            Parameter::Texts(texts) => list(texts).write(sql),
            Parameter::Ids(ids) => list(ids).write(sql),
        }
    }
}

/// Writes a query's parameters into its SQL.
fn to_sql(Query { sql, parameters }: Query) -> Sql {
    Sql::new(&sql, &Vec::from_iter(parameters.iter().map(|value| value as &dyn Literal)))
}

fn uuids(ids: &[MessageId]) -> Sql {
    list(ids.iter().map(|id| id.0))
}
