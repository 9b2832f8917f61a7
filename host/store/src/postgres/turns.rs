//! Per-key slots on PostgreSQL. One statement reads the keys, and after they are arranged, another writes those whose
//! change still applies.
//!
//! There is no transaction, so a relay that freezes in between holds no lock. `write_key_slots.sql` locks keys before
//! messages and skips locked rows, while settles lock messages first: that avoids deadlocks. The planner has no useful
//! statistics for the keys table, so each key is looked up by itself and written by its place.
//!
//! `pass_slot.sql` repeats the rule for an ordered key within the settle. Deciding that in Rust costs the server half
//! as much again per message.

use std::collections::HashMap;

use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::Pick;
use outboxd_core::{Lane, Order};
use sqlx::AssertSqlSafe;

use super::Postgres;
use super::outbox::start_columns;
use crate::StoreError;
use crate::turns::{ArrangeMode, KeyRow, arrange, keys_max, lacking_first_attempts, per_key_max, window};

impl Postgres {
    /// Gives free slots to waiting messages and holds the other due ones. Returns how many keys changed.
    pub(super) async fn arrange_keys(
        &self,
        lanes: &[Lane],
        mode: ArrangeMode,
        pick: Pick,
        starts: &Starts,
    ) -> Result<u64, StoreError> {
        let mut rows = self.read_key_slots(lanes, mode, pick, starts).await?;
        let added = rows.iter().filter(|row| row.is_new() && row.head.is_some()).count() as u64;
        if rows.iter().any(|row| row.is_new() && row.head.is_none()) {
            // A statement does not see rows that it adds itself.
            rows = self.read_key_slots(lanes, mode, pick, starts).await?;
        }
        rows.extend(self.first_attempts(lacking_first_attempts(&rows, lanes), per_key_max(lanes)).await?);
        let changes = arrange(rows, lanes, mode, pick, &HashMap::new());
        if changes.is_empty() {
            return Ok(added);
        }
        let changes = serde_json::json!(changes).to_string();
        let sql = AssertSqlSafe(self.sql.write_key_slots.clone());
        let written: i64 = self
            .claims
            .run(move |connection| Box::pin(sqlx::query_scalar(sql).bind(changes).fetch_one(connection)))
            .await?;
        Ok(added + written.max(0) as u64)
    }

    async fn read_key_slots(
        &self,
        lanes: &[Lane],
        mode: ArrangeMode,
        pick: Pick,
        starts: &Starts,
    ) -> Result<Vec<KeyRow>, StoreError> {
        let (topics, due_us, ids) = start_columns(lanes.iter().map(|lane| &lane.topic), starts);
        let (_, free_us, _) = start_columns(lanes.iter().map(|lane| &lane.topic), &self.claim_state.bounds_of(lanes));
        let (window, keys, per_key) = (window(lanes, mode), keys_max(lanes), per_key_max(lanes));
        let are_ordered = are_ordered(lanes);
        let sql = AssertSqlSafe(self.sql.read_key_slots.clone());
        self.claims
            .run(move |connection| {
                let query = sqlx::query_as(sql).bind(topics).bind(window).bind(keys);
                let query = query.bind(mode == ArrangeMode::Idle).bind(per_key);
                let query = query.bind(pick == Pick::FirstAttempts).bind(due_us).bind(ids);
                Box::pin(query.bind(free_us).bind(are_ordered).fetch_all(connection))
            })
            .await
    }

    /// Joins these keys with their held first attempts.
    async fn first_attempts(&self, keys: Vec<KeyRow>, per_key: i64) -> Result<Vec<KeyRow>, StoreError> {
        if keys.is_empty() {
            return Ok(keys);
        }
        let (places, are_probed): (Vec<_>, Vec<_>) =
            keys.iter().map(|key| (key.place.clone(), key.is_probed())).unzip();
        let query = sqlx::query_as(AssertSqlSafe(self.sql.held_first_attempts.clone()));
        let query = query.bind(places).bind(are_probed).bind(per_key);
        let held: Vec<(String, String, Option<i64>)> =
            self.claims.run(move |connection| Box::pin(query.fetch_all(connection))).await?;
        let keys: HashMap<&str, &KeyRow> = keys.iter().map(|key| (&*key.place, key)).collect();
        Ok(held
            .into_iter()
            .filter_map(|(place, id, seq)| Some(keys.get(&*place)?.with_first_attempt(id, seq)))
            .collect())
    }
}

/// For each lane, whether its topic is ordered.
pub(super) fn are_ordered(lanes: &[Lane]) -> Vec<bool> {
    lanes.iter().map(|lane| matches!(lane.order, Order::ByKey { .. })).collect()
}
