//! Counts the calls of a plugin that takes batches, and makes them wait for its shared limit.
//!
//! The relay starts single messages, and the plugin host collects them into batches. The host
//! enters this [`BatchGate`] before each batch call, which is how the relay learns of the call.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outboxd_base::plugins::{BatchGate, OpenBatch};
use outboxd_core::{Outcome, Reason};
use tokio::time::{sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::attempt::{LeasedMessage, host_fault};
use super::slots::{SlotPool, now};
use crate::capacity::OutboxId;

/// If a shared limit has no room for a batch within this time, the batch's messages are released.
const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a batch with a shared limit (one that all relays share) may wait for more messages. A
/// shared rate is handed out as start times, each of which allows one call. The messages were
/// claimed for one of those, which would expire during a longer wait.
const SHARED_FILL_WAIT_MAX: Duration = Duration::from_millis(20);

/// The gate for one plugin's batch calls in one outbox.
#[derive(Clone)]
pub struct BatchCalls {
    /// The relay's slots, whose `Capacity` counts the calls.
    pub slots: Arc<SlotPool<LeasedMessage>>,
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
    started: Instant,
}

#[async_trait]
impl BatchGate for BatchCalls {
    fn fill_wait_max(&self) -> Duration {
        if self.has_shared_limit { SHARED_FILL_WAIT_MAX } else { Duration::MAX }
    }

    async fn wait_for_paced_requests(&self, batch: OpenBatch) {
        // See `SHARED_FILL_WAIT_MAX`.
        if self.has_shared_limit {
            return;
        }
        let wait = self.slots.with(|capacity, now| capacity.queue_batch(&self.plugin, batch, now));
        if !wait.is_zero() {
            self.stopping.run_until_cancelled(sleep(wait)).await;
        }
    }

    /// Waits until the call may start. It counts as in flight until the returned guard is dropped.
    async fn enter(&self, messages: usize) -> Result<Box<dyn Send>, Outcome> {
        let give_up_at = now() + ADMISSION_WAIT_MAX;
        while now() < give_up_at && !(self.has_shared_limit && self.stopping.is_cancelled()) {
            let may_have_room = self.slots.shared_limit_may_have_room.notified();
            match self.slots.with(|capacity, now| capacity.start_batch(&self.plugin, messages, now))
            {
                Ok(()) => {
                    return Ok(Box::new(BatchCall {
                        calls: self.clone(),
                        messages,
                        started: now(),
                    }));
                }
                // Try again when there may be room, or at the next start time if that is known.
                Err(retry_at) => {
                    timeout_at(retry_at.unwrap_or(give_up_at).into(), may_have_room).await.ok()
                }
            };
        }
        Err(host_fault(
            Reason::Interrupted,
            "released because its shared limit had no room for its batch".into(),
        ))
    }
}

impl Drop for BatchCall {
    fn drop(&mut self) {
        let BatchCalls { slots, outbox, plugin, .. } = &self.calls;
        slots.with(|capacity, now| {
            capacity.finish_batch(*outbox, plugin, self.messages, self.started, now)
        });
        slots.shared_limit_may_have_room.notify_waiters();
    }
}
