//! Writes a settle's *effects* in the same transaction as its results: it publishes copies and
//! follow-ups, and deletes checkpoints. Each statement is fenced by the leases of the messages that
//! caused the effects.

use std::sync::Arc;

use outboxd_core::Lease;
use serde_json::json;
use sqlx::AssertSqlSafe;
use sqlx::postgres::{PgArguments, PgConnection};
use uuid::Uuid;

use super::Postgres;
use crate::OutboxError;
use crate::effects::Effects;
use crate::job::Work;
use crate::row::milliseconds;

type Query = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

impl Postgres {
    /// Runs `settle` alone, or in one transaction with its effects if it has any.
    pub(super) async fn with_effects<T, F>(
        &self,
        effects: &Effects,
        settle: F,
    ) -> Result<T, OutboxError>
    where
        T: Send + 'static,
        F: for<'c> FnOnce(&'c mut PgConnection) -> Work<'c, T> + Send + 'static,
    {
        if effects.is_empty() {
            return self.settles.run(settle).await;
        }
        let queries = self.effect_queries(effects);
        let transaction = self.settles.transact(move |connection| {
            Box::pin(async move {
                for query in queries {
                    query.execute(&mut *connection).await?;
                }
                settle(connection).await
            })
        });
        transaction.await
    }

    /// Returns one query for each kind of effect that the settle has.
    fn effect_queries(&self, effects: &Effects) -> Vec<Query> {
        // The follow-ups include the events that announce dead letters.
        let Effects { copies, drafts: follow_ups, checkpoints } = effects;
        let publish_copies = self
            .fenced(&self.sql.publish_copies, copies.iter().map(|(held, _)| held))
            .map(|query| {
                query
                    .bind(column(copies, |copy| copy.topic.as_str()))
                    .bind(column(copies, |copy| copy.key.as_deref()))
                    .bind(column(copies, |copy| json!(copy.headers).to_string()))
                    .bind(column(copies, |copy| copy.dedup_scope.as_str()))
            });
        let leases = follow_ups.iter().map(|(held, _)| held);
        let publish_follow_ups = self.fenced(&self.sql.publish_follow_ups, leases).map(|query| {
            query
                .bind(column(follow_ups, |follow_up| follow_up.topic.as_str()))
                .bind(column(follow_ups, |follow_up| follow_up.key.as_deref()))
                .bind(column(follow_ups, |follow_up| follow_up.payload.as_str()))
                .bind(column(follow_ups, |follow_up| json!(follow_up.headers).to_string()))
                .bind(column(follow_ups, |follow_up| milliseconds(follow_up.delay)))
        });
        let clear_checkpoints = self.fenced(&self.sql.clear_checkpoints, checkpoints.iter());
        [publish_copies, publish_follow_ups, clear_checkpoints].into_iter().flatten().collect()
    }

    /// Binds the message IDs and lease IDs as the first two parameters. Returns `None` if there are
    /// no leases.
    fn fenced<'a>(&self, sql: &Arc<str>, leases: impl Iterator<Item = &'a Lease>) -> Option<Query> {
        let (ids, lease_ids): (Vec<Uuid>, Vec<Uuid>) =
            leases.map(|held| (held.id.0, held.lease_id.0)).unzip();
        let query = sqlx::query(AssertSqlSafe(sql.clone()));
        (!ids.is_empty()).then(|| query.bind(ids).bind(lease_ids))
    }
}

/// Collects one field of each row, to bind it as an array.
fn column<'a, R, T>(rows: &'a [(Lease, R)], field: impl Fn(&'a R) -> T) -> Vec<T> {
    rows.iter().map(|(_, row)| field(row)).collect()
}
