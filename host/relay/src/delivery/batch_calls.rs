//! Counts a plugin's batch calls in the relay's capacity, and admits them to its shared limit.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::plugins::BatchGate;
use outboxd_core::{Outcome, Reason};
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;

use super::attempt::{Leased, host_fault};
use super::slots::{Slots, now};
use crate::capacity::OutboxId;

/// A batch that its shared limit doesn't admit within this time is released.
const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(2);

/// Under a shared limit, messages are claimed for a start time, which would lapse while their batch waits for more.
const SHARED_FILL_WAIT_MAX: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct BatchCalls {
    pub slots: Arc<Slots<Leased>>,
    pub outbox: OutboxId,
    pub plugin: Arc<str>,
    pub has_shared_limit: bool,
    /// Once this is cancelled, a shared limit admits no more calls.
    pub stopping: CancellationToken,
}

/// A call in flight, until this is dropped.
struct BatchCall {
    calls: BatchCalls,
    messages: usize,
}

#[async_trait]
impl BatchGate for BatchCalls {
    fn fill_wait_max(&self) -> Duration {
        if self.has_shared_limit { SHARED_FILL_WAIT_MAX } else { Duration::MAX }
    }

    async fn enter(&self, messages: usize) -> Result<Box<dyn Send>, Outcome> {
        let give_up_at = now() + ADMISSION_WAIT_MAX;
        while now() < give_up_at && !(self.has_shared_limit && self.stopping.is_cancelled()) {
            let room = self.slots.shared_room.notified();
            match self.slots.with(|capacity, now| capacity.start_batch(&self.plugin, messages, now)) {
                Ok(()) => return Ok(Box::new(BatchCall { calls: self.clone(), messages })),
                Err(at) => timeout_at(at.unwrap_or(give_up_at).into(), room).await.ok(),
            };
        }
        Err(host_fault(Reason::Interrupted, "released because its shared limit had no room for its batch".into()))
    }
}

impl Drop for BatchCall {
    fn drop(&mut self) {
        let BatchCalls { slots, outbox, plugin, .. } = &self.calls;
        slots.with(|capacity, now| capacity.finish_batch(*outbox, plugin, self.messages, now));
        slots.shared_room.notify_waiters();
    }
}
