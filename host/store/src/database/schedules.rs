//! Implements [`OutboxSchedules`] for all databases.

use async_trait::async_trait;
use outboxd_core::MessageId;
use uuid::Uuid;

use super::stable_ids::{publish_tick_as, tick_seed};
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

    async fn publish_tick(&self, tick: &Tick) -> Result<bool, OutboxError> {
        Ok(publish_tick_as(self, MessageId(Uuid::now_v7()), tick).await?)
    }
}
