//! Chooses the cheapest statement that can write a batch of results, and binds its parameters.
//!
//! A result's *effects*, such as its follow-ups, are written in the same transaction. A *successor*
//! is the next message of an ordered key, which the same statement may claim.

use outboxd_core::{Order, Settlement};
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::{AssertSqlSafe, Row as _};
use uuid::Uuid;

use super::Postgres;
use crate::StoreError;
use crate::change::{Change, DELETED};
use crate::delivery::Successors;
use crate::effects::Effects;
use crate::row::{LeaseRow, milliseconds};
use crate::statement::Statement;

type Query = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

/// The rows that a settle's statement returns.
#[derive(Default)]
pub(super) struct SettleRows {
    /// The messages whose lease was still held, and whose result was therefore written.
    pub(super) held: Vec<LeaseRow<Uuid>>,
    /// The next messages of ordered keys, which the settle has claimed. The rows begin with the
    /// columns of `claim_by_key.sql`.
    pub(super) successors: Vec<PgRow>,
}

impl Postgres {
    /// Releases messages without changing their keys, and returns the leases that were held.
    pub(super) async fn release_all(
        &self,
        changes: Vec<Change>,
    ) -> Result<Vec<LeaseRow<Uuid>>, StoreError> {
        let changes = Columns::from(changes);
        let query = self
            .fenced_by(&self.sql.release, changes.ids, changes.lease_ids)
            .bind(changes.after_ms)
            .bind(changes.reasons)
            .bind(changes.errors)
            .bind(changes.entries);
        Ok(self.write(query, &Effects::default()).await?.held)
    }

    /// Settles any mix of transitions.
    pub(super) async fn settle_any(
        &self,
        settlements: &[Settlement],
        changes: Vec<Change>,
        effects: &Effects,
        successors: Option<&Successors>,
    ) -> Result<SettleRows, StoreError> {
        let only_updates = changes.iter().all(|change| change.state != DELETED);
        let changes = Columns::from(changes);
        let is_keyless = settlements.iter().all(|settlement| !settlement.has_key);
        let query = if only_updates && is_keyless {
            self.fenced_by(&self.sql.settle_update_keyless, changes.ids, changes.lease_ids)
                .bind(changes.states)
                .bind(changes.after_ms)
                .bind(changes.reasons)
                .bind(changes.errors)
                .bind(changes.entries)
        } else {
            self.bind_successors(
                self.fenced_by(&self.sql.settle, changes.ids, changes.lease_ids),
                successors,
            )
            .bind(changes.entries)
            .bind(changes.states)
            .bind(changes.after_ms)
            .bind(changes.reasons)
            .bind(changes.errors)
            .bind(changes.frees_key)
            .bind(changes.pause_ms)
            .bind(changes.causes)
            .bind(changes.key_failures)
            .bind(changes.is_ordered)
            .bind(changes.is_release)
        };
        self.write(query, effects).await
    }

    /// Settles messages that only need to be deleted.
    pub(super) async fn settle_by_deleting(
        &self,
        settlements: &[Settlement],
        effects: &Effects,
        successors: Option<&Successors>,
    ) -> Result<SettleRows, StoreError> {
        let mut settlements: Vec<&Settlement> = settlements.iter().collect();
        // Settles, releases and renewals lock messages in the order of their IDs, so that they
        // don't deadlock.
        settlements.sort_unstable_by_key(|settlement| settlement.id);
        let (ids, lease_ids) =
            settlements.iter().map(|settlement| (settlement.id.0, settlement.lease_id.0)).unzip();
        let query = if settlements.iter().any(|settlement| settlement.has_key) {
            let is_ordered = Vec::from_iter(
                settlements
                    .iter()
                    .map(|settlement| matches!(settlement.order, Order::ByKey { .. })),
            );
            self.bind_successors(
                self.fenced_by(&self.sql.settle_delete, ids, lease_ids),
                successors,
            )
            .bind(is_ordered)
        } else {
            self.fenced_by(&self.sql.settle_delete_keyless, ids, lease_ids)
        };
        self.write(query, effects).await
    }

    /// Binds the message IDs and lease IDs as the first two parameters.
    fn fenced_by(&self, sql: &Statement, ids: Vec<Uuid>, lease_ids: Vec<Uuid>) -> Query {
        sqlx::query(AssertSqlSafe(sql.clone())).bind(ids).bind(lease_ids)
    }

    /// Binds the parameters of `pass_slot.sql`, the part of a settle that claims successors.
    /// Without `successors` its list of topics is empty, so it claims nothing.
    fn bind_successors(&self, query: Query, successors: Option<&Successors>) -> Query {
        query
            .bind(successors.map_or(0, |successors| milliseconds(successors.lease)))
            .bind(self.payload_max)
            .bind(successors.map(Successors::topics).unwrap_or_default())
            .bind(successors.map(|successors| successors.lease_id.0))
    }

    /// Runs a settle's statement with its effects. The last two columns of each row are the message
    /// ID and lease ID of a lease that was held. In a successor's row they are null.
    async fn write(&self, query: Query, effects: &Effects) -> Result<SettleRows, StoreError> {
        let mut written = SettleRows::default();
        for row in self
            .with_effects(effects, move |connection| Box::pin(query.fetch_all(connection)))
            .await?
        {
            match row.try_get(row.len() - 2)? {
                Some(id) => written.held.push(LeaseRow::new(id, row.try_get(row.len() - 1)?)),
                None => written.successors.push(row),
            }
        }
        Ok(written)
    }
}

/// The changes as one array per parameter.
#[derive(Default)]
struct Columns {
    ids: Vec<Uuid>,
    lease_ids: Vec<Uuid>,
    states: Vec<&'static str>,
    after_ms: Vec<i64>,
    reasons: Vec<Option<&'static str>>,
    errors: Vec<Option<String>>,
    /// The JSON to add to each message's history.
    entries: Vec<String>,
    frees_key: Vec<bool>,
    /// How long to pause each key.
    pause_ms: Vec<i64>,
    /// Why each key is paused.
    causes: Vec<Option<&'static str>>,
    key_failures: Vec<Option<i64>>,
    is_ordered: Vec<bool>,
    is_release: Vec<bool>,
}

impl From<Vec<Change>> for Columns {
    fn from(changes: Vec<Change>) -> Self {
        let mut columns = Columns::default();
        for change in changes {
            columns.is_release.push(change.is_release());
            columns.ids.push(change.id.0);
            columns.lease_ids.push(change.lease_id.0);
            columns.states.push(change.state);
            columns.after_ms.push(change.after_ms);
            columns.reasons.push(change.reason);
            columns.errors.push(change.error);
            columns.entries.push(change.entry.to_json());
            columns.frees_key.push(change.frees_key);
            columns.pause_ms.push(change.pause_ms);
            columns.causes.push(change.cause);
            columns.key_failures.push(change.key_failures.map(i64::from));
            columns.is_ordered.push(change.is_ordered);
        }
        columns
    }
}
