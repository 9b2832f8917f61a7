//! Implements [`OutboxSchedules`] for the memory store.

use async_trait::async_trait;
use outboxd_core::Draft;

use super::{MemoryMessage, MemoryStore};
use outboxd_store::{OutboxError, OutboxSchedules, StoredSchedule, StoredSchedules, Tick};

#[async_trait]
impl OutboxSchedules for MemoryStore {
    async fn schedules(&self) -> Result<StoredSchedules, OutboxError> {
        let table = self.table();
        Ok(StoredSchedules {
            now_ms: table.now(),
            schedules: table.schedules.values().cloned().collect(),
        })
    }

    async fn register_schedule(&self, name: &str, timetable: &str) -> Result<(), OutboxError> {
        let mut table = self.table();
        let stored = table.schedules.get(name);
        if stored.is_none_or(|stored| stored.timetable != timetable) {
            let since_ms = table.now();
            let last_tick_ms = stored.and_then(|stored| stored.last_tick_ms);
            let schedule = StoredSchedule {
                name: name.into(),
                timetable: timetable.into(),
                since_ms,
                last_tick_ms,
            };
            table.schedules.insert(name.into(), schedule);
        }
        Ok(())
    }

    async fn publish_tick(&self, _outbox: &str, tick: &Tick) -> Result<bool, OutboxError> {
        let mut table = self.table();
        match table.schedules.get_mut(&tick.schedule) {
            Some(stored) if stored.last_tick_ms < Some(tick.at_ms) => {
                stored.last_tick_ms = Some(tick.at_ms)
            }
            _ => return Ok(false),
        }
        let Draft { topic, key, payload, headers, .. } = tick.message.clone();
        let id = table.insert(MemoryMessage {
            topic,
            key,
            payload: payload.into(),
            headers,
            ..MemoryMessage::default()
        });
        table.rows.entry(id).and_modify(|row| row.expires_at = tick.expires_at_ms);
        self.signal.raise();
        Ok(true)
    }
}
