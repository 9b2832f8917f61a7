//! Limits the bytes that await Kafka's acknowledgement. That limit is the *window*, and a record
//! that doesn't fit waits here.
//!
//! Kafka enforces a quota by not reading from a connection for a while, which it reports as the
//! *throttle time*. It still stores what it reads later. So a record that timed out meanwhile would
//! be stored twice, once more by its retry.
//!
//! To prevent that, the window of a throttled client holds only as many bytes as Kafka has recently
//! accepted in a round trip and a fraction of a second. Each request also waits for the throttle
//! time of the one before it. So once that time is long, only one record is in flight.
//!
//! Until Kafka throttles, the window holds several round trips of the latest throughput. It
//! therefore doubles with each round trip to a distant cluster, and a few times a second for a
//! near one. It must not grow faster there: Kafka accepts ten seconds of a quota at once, and then
//! hardly reads for as long. A window that had doubled up to that burst would time out.
//!
//! A quota is for a client's requests to one broker, whatever their topics. So topics that are on
//! the same brokers share a window. With one window for all, a slow broker's records would delay
//! the topics on the other brokers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// Each request in flight can add a second of throttle time, so few of them fit into a timeout.
const BYTES_MIN: usize = 32 << 10;
const BYTES_MAX: usize = 1 << 30;
/// Kafka measures a quota over about this time.
const QUOTA_PERIOD: Duration = Duration::from_secs(10);
/// The window holds the recent throughput of this much time, in addition to a round trip.
const WINDOW_DURATION: Duration = Duration::from_millis(150);
/// Without throttling, it holds the latest throughput of this many round trips.
const ROUND_TRIPS: u32 = 4;
/// It never holds more than this time, so that records don't time out on a slow network.
const DURATION_MAX: Duration = Duration::from_secs(2);
/// The latest throughput is measured over about this time.
const LATEST_PERIOD: Duration = Duration::from_secs(1);
/// The client learns of throttling within this time. If the window stays full for longer without
/// throttling, its records are stuck on a failed partition. It then grows to make room for other
/// records.
const THROTTLE_REPORT_DELAY: Duration = Duration::from_secs(1);
/// Kafka counts as throttling for this long after it last said so. It may not respond again until
/// its quota period has passed.
const THROTTLE_LIFETIME: Duration = Duration::from_secs(12);
/// For this long after it has throttled, the window grows only slowly. The quota is still there.
const QUOTA_MEMORY: Duration = Duration::from_secs(300);
/// From this throttle time on, only one record is in flight.
const LONG_THROTTLE_TIME: Duration = Duration::from_millis(50);
const WAIT_EXTENSION: u32 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// When Kafka has last throttled the client.
#[derive(Clone, Copy)]
pub(super) struct Throttle {
    at: Instant,
    /// The last time that its throttle time was long.
    long_at: Option<Instant>,
}

impl Throttle {
    fn after(earlier: Option<Throttle>, time: Duration) -> Throttle {
        let at = Instant::now();
        let long_at =
            if time >= LONG_THROTTLE_TIME { Some(at) } else { earlier.and_then(|it| it.long_at) };
        Throttle { at, long_at }
    }

    fn is_recent(self) -> bool {
        self.at.elapsed() < THROTTLE_LIFETIME
    }

    /// Whether the next requests may get a long throttle time. Kafka measures in whole seconds, so
    /// until the excess has left its quota period, that time can jump from nothing to a second.
    fn delays_requests(self) -> bool {
        self.long_at.is_some_and(|at| at.elapsed() < THROTTLE_LIFETIME)
    }
}

#[derive(Default)]
pub(super) struct SharedThrottle(Mutex<Option<Throttle>>);

impl SharedThrottle {
    /// Notes a throttle time that Kafka has just reported.
    pub(super) fn note(&self, time: Duration) {
        let mut throttle = self.0.lock();
        *throttle = Some(Throttle::after(*throttle, time));
    }

    pub(super) fn latest(&self) -> Option<Throttle> {
        *self.0.lock()
    }

    pub(super) fn is_recent(&self) -> bool {
        self.latest().is_some_and(Throttle::is_recent)
    }
}

/// Idle windows are dropped once there are this many.
const WINDOWS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct Windows(Mutex<HashMap<Option<BTreeSet<i32>>, Arc<Window>>>);

impl Windows {
    /// Returns the window of the topics on these brokers, or on all.
    pub(super) fn of(&self, brokers: Option<BTreeSet<i32>>) -> Arc<Window> {
        let mut windows = self.0.lock();
        if windows.len() >= WINDOWS_MAX {
            windows.retain(|_, window| Arc::strong_count(window) > 1);
        }
        windows.entry(brokers).or_insert_with(|| Arc::new(Window::new())).clone()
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
    recent: Throughput,
    latest: Throughput,
    /// The fastest acknowledgement of the latest period, and when it came. Slower ones include
    /// time in a queue.
    round_trip: Option<(Duration, Instant)>,
}

/// A moving average of the acknowledged bytes.
struct Throughput {
    period: Duration,
    /// As of `counted_at`. The sum decays exponentially, so it covers about one period.
    bytes: f64,
    counted_at: Instant,
}

impl Throughput {
    fn over(period: Duration) -> Throughput {
        Throughput { period, bytes: 0.0, counted_at: Instant::now() }
    }

    fn add(&mut self, bytes: usize) {
        self.bytes = self.bytes_in(self.period) + bytes as f64;
        self.counted_at = Instant::now();
    }

    /// Returns how many bytes are acknowledged in this `time`.
    fn bytes_in(&self, time: Duration) -> f64 {
        let remaining_share = (-self.counted_at.elapsed().div_duration_f64(self.period)).exp();
        self.bytes * remaining_share * time.div_duration_f64(self.period)
    }
}

impl Window {
    fn new() -> Window {
        let state = State {
            size: BYTES_MIN,
            extra: 0,
            recent: Throughput::over(QUOTA_PERIOD),
            latest: Throughput::over(LATEST_PERIOD),
            round_trip: None,
        };
        Window {
            queue: Instant::now().into(),
            free: Semaphore::new(BYTES_MIN),
            state: Mutex::new(state),
        }
    }

    /// Waits until a record fits, for at most `wait_max`. While Kafka acknowledges records without
    /// throttling, it waits up to [`WAIT_EXTENSION`] times as long. If this returns `None`, the
    /// record must not be sent. A record that is larger than the window takes all of it.
    pub(super) async fn acquire(
        &self,
        bytes: usize,
        wait_max: Duration,
        throttle: impl Fn() -> Option<Throttle>,
    ) -> Option<SemaphorePermit<'_>> {
        let started = Instant::now();
        let mut last_progress = self.queue.lock().await;
        while started.elapsed() < WAIT_EXTENSION * wait_max {
            let throttle = throttle().filter(|throttle| throttle.is_recent());
            let is_moving =
                throttle.is_none() && self.state.lock().latest.counted_at.elapsed() < wait_max;
            if started.elapsed() >= wait_max && !is_moving {
                break;
            }
            // The window shrinks while nothing is acknowledged.
            let size = self.resize(&mut self.state.lock(), throttle);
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

    /// Counts a record that Kafka acknowledged this long `after` it was sent.
    pub(super) fn record_acknowledged(
        &self,
        bytes: usize,
        after: Duration,
        throttle: Option<Throttle>,
    ) {
        let mut state = self.state.lock();
        state.recent.add(bytes);
        state.latest.add(bytes);
        // A throttled acknowledgement says nothing about the distance.
        let replaces = |(time, at): (Duration, Instant)| {
            after <= time
                || (at.elapsed() > LATEST_PERIOD && !throttle.is_some_and(Throttle::is_recent))
        };
        if state.round_trip.is_none_or(replaces) {
            state.round_trip = Some((after, Instant::now()));
        }
        self.resize(&mut state, throttle);
    }

    /// Returns the new size.
    fn resize(&self, state: &mut State, throttle: Option<Throttle>) -> usize {
        let is_empty = self.free.available_permits() == state.size;
        if is_empty {
            state.extra = 0;
        }
        let round_trip = state.round_trip.map_or(Duration::ZERO, |(time, _)| time);
        let mut bytes = state.recent.bytes_in((WINDOW_DURATION + round_trip).min(DURATION_MAX));
        if throttle.is_none_or(|throttle| throttle.at.elapsed() >= QUOTA_MEMORY) {
            bytes = bytes.max(state.latest.bytes_in((ROUND_TRIPS * round_trip).min(DURATION_MAX)));
        }
        let wanted = BYTES_MAX.min((bytes as usize).max(BYTES_MIN) + state.extra);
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
        let throttle = Some(Throttle::after(None, 5 * WAIT_MAX));

        let in_flight = fill(&window, 100, throttle);

        assert_eq!(in_flight.len(), 1);
        assert!(window.acquire(100, WAIT_MAX, || throttle).await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn one_record_is_in_flight_for_a_quota_period_after_a_long_throttle_time() {
        let window = Window::new();
        let long = Throttle::after(None, LONG_THROTTLE_TIME);
        tokio::time::sleep(QUOTA_PERIOD).await;
        let short = Some(Throttle::after(Some(long), Duration::from_millis(1)));
        assert_eq!(fill(&window, 10_000, short).len(), 1);

        tokio::time::sleep(QUOTA_PERIOD).await;

        assert_eq!(fill(&window, 10_000, short).len(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_window_delays_only_the_topics_on_the_same_brokers() {
        let windows = Windows::default();
        let slow = windows.of(Some([1].into()));
        let _in_flight = fill(&slow, 10_000, None);

        let fitting =
            [1, 2].map(|broker| fill(&windows.of(Some([broker].into())), 10_000, None).len());

        assert_eq!(fitting, [0, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_are_stuck_without_a_quota_stop_no_others() {
        let window = Window::new();
        let _stuck = fill(&window, 10_000, None);

        assert!(window.acquire(10_000, WAIT_MAX, || None).await.is_some());
        assert_eq!(fill(&window, 10_000, None).len(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_holds_a_moment_of_throughput_and_always_one_record() {
        let window = Window::new();
        let fitting = |bytes| fill(&window, bytes, None).len();
        assert_eq!([fitting(10_000), fitting(900_000)], [3, 1]);

        for _ in 0..600 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            window.record_acknowledged(101_000, Duration::from_millis(2), None);
        }
        assert_eq!(fitting(10_000), 15);

        tokio::time::sleep(10 * QUOTA_PERIOD).await;
        assert_eq!(fitting(10_000), 3);
    }

    /// Sends as many records as fit, and acknowledges them after a round trip. Returns their bytes.
    async fn send_window(
        window: &Window,
        round_trip: Duration,
        throttle: Option<Throttle>,
    ) -> usize {
        const BYTES: usize = 8 << 10;
        let count = fill(window, BYTES, throttle).len();
        tokio::time::sleep(round_trip).await;
        window.record_acknowledged(count * BYTES, round_trip, throttle);
        count * BYTES
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_doubles_with_each_round_trip_to_a_distant_cluster_until_it_throttles() {
        let window = Window::new();
        let round_trip = Duration::from_millis(300);
        let mut sizes = Vec::new();
        for _ in 0..5 {
            sizes.push(send_window(&window, round_trip, None).await);
        }
        assert!(sizes[1..].windows(2).all(|pair| pair[1] >= pair[0] * 18 / 10), "{sizes:?}");

        let throttle = Some(Throttle::after(None, Duration::from_millis(1)));
        assert_eq!(send_window(&window, round_trip, throttle).await, BYTES_MIN);
    }

    #[tokio::test(start_paused = true)]
    async fn little_is_in_flight_when_a_near_cluster_has_accepted_the_burst_of_a_quota() {
        const QUOTA: usize = 200_000;
        let window = Window::new();
        let mut sent = 0;
        while sent < 10 * QUOTA {
            let in_flight = send_window(&window, Duration::from_millis(10), None).await;
            sent += in_flight;

            assert!(in_flight < QUOTA, "{in_flight} after {sent}");
        }
    }
}
