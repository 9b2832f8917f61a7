//! Bounds the bytes that await Kafka's acknowledgement.
//!
//! Kafka enforces a quota by not reading a connection for a while, and stores what it reads later. A record that timed out
//! meanwhile would be stored twice. So only what Kafka lately took in a quarter of a second is in flight, and the rest waits here.
//! Each request waits for the throttle time of the one before it, so while that is long, only one record is in flight.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

const BYTES_MIN: usize = 64 << 10;
const BYTES_MAX: usize = 1 << 30;
/// Kafka measures a quota over about this time.
const MEASURED_OVER: Duration = Duration::from_secs(10);
const IN_FLIGHT_FOR: Duration = Duration::from_millis(250);
/// A throttle time is known this soon. A window that stays full for longer without one has records for a partition that has
/// failed, so it grows for the others.
const REPORTED_WITHIN: Duration = Duration::from_secs(1);
/// Kafka counts as throttling for this long after it said so. It may not respond again before its measurement has moved on.
const THROTTLE_LASTS: Duration = Duration::from_secs(12);
const LONG_THROTTLE_TIME: Duration = Duration::from_millis(50);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A throttle time that Kafka has reported.
#[derive(Clone, Copy)]
pub(super) struct Throttle {
    pub(super) at: Instant,
    pub(super) time: Duration,
}

impl Throttle {
    pub(super) fn is_recent(self) -> bool {
        self.at.elapsed() < THROTTLE_LASTS
    }

    fn delays_requests(self) -> bool {
        self.time >= LONG_THROTTLE_TIME && self.at.elapsed() < 2 * (self.time + REPORTED_WITHIN)
    }
}

pub(super) struct Window {
    /// Keeps the records in their order, and has the time when the last one entered.
    queue: tokio::sync::Mutex<Instant>,
    free: Semaphore,
    state: Mutex<State>,
}

struct State {
    size: usize,
    /// What it has grown by for records that are stuck, until it is empty again.
    extra: usize,
    /// The bytes that were acknowledged lately, which fade from this time on.
    acknowledged: f64,
    counted_at: Instant,
}

impl Window {
    pub(super) fn new() -> Window {
        let state = State { size: BYTES_MIN, extra: 0, acknowledged: 0.0, counted_at: Instant::now() };
        Window { queue: Instant::now().into(), free: Semaphore::new(BYTES_MIN), state: Mutex::new(state) }
    }

    /// Waits until a record fits, for at most `patience`. It must not be sent otherwise. A large record needs the whole window.
    pub(super) async fn enter(
        &self,
        bytes: usize,
        patience: Duration,
        throttle: impl Fn() -> Option<Throttle>,
    ) -> Option<SemaphorePermit<'_>> {
        let started = Instant::now();
        let mut entered_at = self.queue.lock().await;
        while started.elapsed() < patience {
            let throttle = throttle().filter(|throttle| throttle.is_recent());
            let size = self.note_acknowledged(0);
            let needed = if throttle.is_some_and(Throttle::delays_requests) { size } else { bytes.min(size) };
            if let Ok(Ok(permit)) = timeout(LOOK_EVERY, self.free.acquire_many(needed as u32)).await {
                *entered_at = Instant::now();
                return Some(permit);
            }
            if throttle.is_none() && entered_at.elapsed() >= REPORTED_WITHIN {
                self.state.lock().extra += bytes.max(BYTES_MIN);
                *entered_at = Instant::now();
            }
        }
        None
    }

    /// Returns the new size.
    pub(super) fn note_acknowledged(&self, bytes: usize) -> usize {
        let mut state = self.state.lock();
        let now = Instant::now();
        let remaining_share = (-(now - state.counted_at).div_duration_f64(MEASURED_OVER)).exp();
        state.acknowledged = state.acknowledged * remaining_share + bytes as f64;
        state.counted_at = now;
        if self.free.available_permits() == state.size {
            state.extra = 0;
        }
        let recent = (state.acknowledged * IN_FLIGHT_FOR.div_duration_f64(MEASURED_OVER)) as usize;
        let wanted = BYTES_MAX.min(recent.max(BYTES_MIN) + state.extra);
        self.free.add_permits(wanted.saturating_sub(state.size));
        state.size = state.size.max(wanted) - self.free.forget_permits(state.size.saturating_sub(wanted));
        state.size
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(2);

    /// Returns the records that fit at once.
    fn fill(window: &Window, bytes: usize, throttle: Option<Throttle>) -> Vec<SemaphorePermit<'_>> {
        std::iter::from_fn(|| window.enter(bytes, PATIENCE, || throttle).now_or_never()?).take(100).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn while_kafka_throttles_one_record_is_in_flight_and_the_next_is_not_sent() {
        let window = Window::new();
        let throttle = Some(Throttle { at: Instant::now(), time: 5 * PATIENCE });

        let in_flight = fill(&window, 100, throttle);

        assert_eq!(in_flight.len(), 1);
        assert!(window.enter(100, PATIENCE, || throttle).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_are_stuck_without_a_quota_stop_no_others() {
        let window = Window::new();
        let _stuck = fill(&window, 10_000, None);

        assert!(window.enter(10_000, PATIENCE, || None).await.is_some());
        assert_eq!(fill(&window, 10_000, None).len(), 7);
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_holds_a_quarter_second_of_throughput_and_always_one_record() {
        let window = Window::new();
        let fitting = |bytes| fill(&window, bytes, None).len();
        assert_eq!([fitting(10_000), fitting(900_000)], [6, 1]);

        for _ in 0..600 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            window.note_acknowledged(101_000);
        }
        assert_eq!(fitting(10_000), 25);

        tokio::time::sleep(10 * MEASURED_OVER).await;
        assert_eq!(fitting(10_000), 6);
    }
}
