//! Implements [`OutboxSchedules`] for all databases.

use async_trait::async_trait;
use outboxd_core::Draft;
use serde_json::json;

use super::stable_ids::{tick_id, tick_seed};
use super::{Database, query};
use crate::{OutboxError, OutboxSchedules, StoredSchedules, Tick};

#[async_trait]
impl<D: Database> OutboxSchedules for D {
    async fn schedules(&self) -> Result<StoredSchedules, OutboxError> {
        Ok(self.rows(query!(self.sql().list_schedules)).await.map(StoredSchedules::from_rows)?)
    }

    async fn register_schedule(&self, name: &str, timetable: &str) -> Result<(), OutboxError> {
        // Store the seed first. Any backup that contains the schedule then also contains the seed,
        // and derives the same IDs for its ticks.
        tick_seed(self).await?;
        self.execute(query!(self.sql().register_schedule, name, timetable)).await?;
        Ok(())
    }

    async fn publish_tick(&self, outbox: &str, tick: &Tick) -> Result<bool, OutboxError> {
        let id = tick_id(self, outbox, tick).await?;
        let Tick { schedule, at_ms, message, expires_at_ms } = tick;
        let Draft { topic, key, payload, headers, .. } = message;
        let headers = json!(headers).to_string();
        let publish = query!(
            self.sql().publish_tick,
            topic,
            key.as_deref(),
            payload,
            headers,
            *expires_at_ms,
            id
        );
        // `publish` runs only if `record_tick` has matched a row.
        self.wake_relay_after(
            self.transaction(Some(query!(self.sql().record_tick, schedule, *at_ms)), vec![publish])
                .await,
        )
    }
}
