//! Implements [`OutboxSchedules`].

use async_trait::async_trait;
use outboxd_core::Draft;
use serde_json::json;

use super::{Database, query};
use crate::{OutboxSchedules, StoreError, StoredSchedules, Tick};

#[async_trait]
impl<D: Database> OutboxSchedules for D {
    async fn schedules(&self) -> Result<StoredSchedules, StoreError> {
        self.rows(query!(self.sql().schedules)).await.map(StoredSchedules::from_rows)
    }

    async fn register_schedule(&self, name: &str, timetable: &str) -> Result<(), StoreError> {
        self.execute(query!(self.sql().register_schedule, name, timetable)).await.map(drop)
    }

    async fn publish_tick(&self, Tick { schedule, at_ms, message, expires_at_ms }: &Tick) -> Result<bool, StoreError> {
        let Draft { topic, key, payload, headers, .. } = message;
        let headers = json!(headers).to_string();
        let publish = query!(self.sql().publish_tick, topic, key.as_deref(), payload, headers, *expires_at_ms);
        self.waking(self.execute_if(query!(self.sql().record_tick, schedule, *at_ms), publish).await)
    }
}
