//! Limits the bytes that await Kafka's acknowledgement. That limit is the *window*, and a record
//! that doesn't fit waits here.
//!
//! Kafka enforces a quota by not reading from a connection for a while, which it reports as the
//! *throttle time*. It still stores what it reads later. So a record that timed out meanwhile would
//! be stored twice, once more by its retry.
//!
//! To prevent that, the window holds only as many bytes as Kafka has recently accepted in a quarter
//! of a second. Each request also waits for the throttle time of the one before it. So while that
//! time is long, only one record is in flight.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

const BYTES_MIN: usize = 64 << 10;
const BYTES_MAX: usize = 1 << 30;
/// Kafka measures a quota over about this time.
const QUOTA_PERIOD: Duration = Duration::from_secs(10);
/// The window holds the recent throughput of this much time.
const WINDOW_DURATION: Duration = Duration::from_millis(250);
/// The client learns of throttling within this time. If the window stays full for longer without
/// throttling, its records are stuck on a failed partition. It then grows to make room for other
/// records.
const THROTTLE_REPORT_DELAY: Duration = Duration::from_secs(1);
/// Kafka counts as throttling for this long after it last said so. It may not respond again until
/// its quota period has passed.
const THROTTLE_LIFETIME: Duration = Duration::from_secs(12);
/// From this throttle time on, only one record is in flight.
const LONG_THROTTLE_TIME: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A throttle time that Kafka has reported.
#[derive(Clone, Copy)]
pub(super) struct Throttle {
    pub(super) at: Instant,
    pub(super) time: Duration,
}

impl Throttle {
    pub(super) fn is_recent(self) -> bool {
        self.at.elapsed() < THROTTLE_LIFETIME
    }

    /// Whether the throttle time is long, and Kafka is probably still applying it. A further report
    /// takes one throttle time and its delay to arrive, and this allows twice that.
    fn delays_requests(self) -> bool {
        self.time >= LONG_THROTTLE_TIME
            && self.at.elapsed() < 2 * (self.time + THROTTLE_REPORT_DELAY)
    }
}

pub(super) struct Window {
    /// Records wait for this lock, which keeps them in order. It holds the time when a record was
    /// last admitted, or the window last grew for stuck records.
    queue: tokio::sync::Mutex<Instant>,
    /// One permit for each free byte of the window.
    free: Semaphore,
    state: Mutex<State>,
}

struct State {
    size: usize,
    /// The bytes that were added to the window because records are stuck. They are removed once it
    /// is empty again.
    extra: usize,
    /// The recently acknowledged bytes, as of `counted_at`. The sum decays exponentially.
    acknowledged: f64,
    counted_at: Instant,
}

impl Window {
    pub(super) fn new() -> Window {
        let state =
            State { size: BYTES_MIN, extra: 0, acknowledged: 0.0, counted_at: Instant::now() };
        Window {
            queue: Instant::now().into(),
            free: Semaphore::new(BYTES_MIN),
            state: Mutex::new(state),
        }
    }

    /// Waits until a record fits, for at most `wait_max`. If this returns `None`, the record must
    /// not be sent. A record that is larger than the window takes all of it.
    pub(super) async fn acquire(
        &self,
        bytes: usize,
        wait_max: Duration,
        throttle: impl Fn() -> Option<Throttle>,
    ) -> Option<SemaphorePermit<'_>> {
        let started = Instant::now();
        let mut last_progress = self.queue.lock().await;
        while started.elapsed() < wait_max {
            let throttle = throttle().filter(|throttle| throttle.is_recent());
            // Zero bytes only resize the window, which shrinks while nothing is acknowledged.
            let size = self.record_acknowledged(0);
            // A record that takes the whole window is the only one in flight.
            let needed = if throttle.is_some_and(Throttle::delays_requests) {
                size
            } else {
                bytes.min(size)
            };
            if let Ok(Ok(permit)) =
                timeout(POLL_INTERVAL, self.free.acquire_many(needed as u32)).await
            {
                *last_progress = Instant::now();
                return Some(permit);
            }
            let are_records_stuck =
                throttle.is_none() && last_progress.elapsed() >= THROTTLE_REPORT_DELAY;
            if are_records_stuck {
                self.state.lock().extra += bytes.max(BYTES_MIN);
                *last_progress = Instant::now();
            }
        }
        None
    }

    /// Adds `bytes` to the recent throughput, resizes the window, and returns its new size. Pass
    /// zero to resize only.
    pub(super) fn record_acknowledged(&self, bytes: usize) -> usize {
        let mut state = self.state.lock();
        let now = Instant::now();
        let remaining_share = (-(now - state.counted_at).div_duration_f64(QUOTA_PERIOD)).exp();
        state.acknowledged = state.acknowledged * remaining_share + bytes as f64;
        state.counted_at = now;
        let is_empty = self.free.available_permits() == state.size;
        if is_empty {
            state.extra = 0;
        }
        // The sum covers about one quota period, so scale it down to the window's duration.
        let throughput =
            (state.acknowledged * WINDOW_DURATION.div_duration_f64(QUOTA_PERIOD)) as usize;
        let base_size = throughput.max(BYTES_MIN);
        let wanted = BYTES_MAX.min(base_size + state.extra);
        if wanted >= state.size {
            self.free.add_permits(wanted - state.size);
            state.size = wanted;
        } else {
            // Only free permits can be removed, so the window may stay larger than wanted for now.
            let removed = self.free.forget_permits(state.size - wanted);
            state.size -= removed;
        }
        state.size
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const WAIT_MAX: Duration = Duration::from_secs(2);

    /// Returns the records that fit at once.
    fn fill(window: &Window, bytes: usize, throttle: Option<Throttle>) -> Vec<SemaphorePermit<'_>> {
        std::iter::from_fn(|| window.acquire(bytes, WAIT_MAX, || throttle).now_or_never()?)
            .take(100)
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn while_kafka_throttles_one_record_is_in_flight_and_the_next_is_not_sent() {
        let window = Window::new();
        let throttle = Some(Throttle { at: Instant::now(), time: 5 * WAIT_MAX });

        let in_flight = fill(&window, 100, throttle);

        assert_eq!(in_flight.len(), 1);
        assert!(window.acquire(100, WAIT_MAX, || throttle).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_are_stuck_without_a_quota_stop_no_others() {
        let window = Window::new();
        let _stuck = fill(&window, 10_000, None);

        assert!(window.acquire(10_000, WAIT_MAX, || None).await.is_some());
        assert_eq!(fill(&window, 10_000, None).len(), 7);
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_holds_a_quarter_second_of_throughput_and_always_one_record() {
        let window = Window::new();
        let fitting = |bytes| fill(&window, bytes, None).len();
        assert_eq!([fitting(10_000), fitting(900_000)], [6, 1]);

        for _ in 0..600 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            window.record_acknowledged(101_000);
        }
        assert_eq!(fitting(10_000), 25);

        tokio::time::sleep(10 * QUOTA_PERIOD).await;
        assert_eq!(fitting(10_000), 6);
    }
}
