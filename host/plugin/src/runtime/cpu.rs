//! Measures the CPU time of a call, to enforce `limits.cpu`. It also measures how long the call
//! waits for a core, which extends its deadline.
//!
//! A call is a future that may move between threads, so its time is measured in *slices*. A slice
//! is one poll, or the part of a poll between two epoch ticks, at which the host pauses a computing
//! guest. The call is charged for the CPU time that the thread used during the slice. The rest of
//! the slice counts as waiting for a core.

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use outboxd_egress::CpuWait;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// A call that has used more CPU time moves to the background threads.
const LONG_CALL: Duration = Duration::from_millis(2);
/// Reading a thread's CPU clock is a system call, so shorter slices are charged by the wall clock.
/// A preempted slice is overcharged by at most this much.
const PRECISION: Duration = Duration::from_micros(250);

thread_local! {
    /// When this thread's CPU clock was last read, and what it showed.
    static READING: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// The CPU time of a call, measured on the threads that poll it. Time spent waiting for I/O or for
/// a core is not charged.
#[derive(Debug)]
pub(crate) struct CpuMeter {
    budget: Duration,
    slices: Mutex<Slices>,
}

#[derive(Debug, Default)]
struct Slices {
    /// The CPU time of the slices that have ended.
    charged: Duration,
    running: Option<Slice>,
    /// When the call started to wait for a core, if it is waiting now.
    waiting_since: Option<Instant>,
    /// The total time of its earlier waits.
    waited: Duration,
}

/// One poll of a call, or its part up to an epoch tick.
#[derive(Clone, Copy, Debug)]
struct Slice {
    started_at: Instant,
    /// The thread's clock, at most [`PRECISION`] before the slice began.
    thread_time: Duration,
}

impl CpuMeter {
    pub(crate) fn new(budget: Duration) -> Arc<Self> {
        Arc::new(CpuMeter { budget, slices: Mutex::default() })
    }

    /// Returns the CPU time so far. During a poll, only the call itself may use this, because it
    /// reads the current thread's clock.
    pub(crate) fn spent(&self) -> Duration {
        let slices = self.slices.lock();
        slices.charged + slices.running.map_or(Duration::ZERO, Slice::spent)
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.spent() >= self.budget
    }

    /// Returns whether the call should move to the background threads.
    pub(crate) fn is_long(&self) -> bool {
        self.spent() >= LONG_CALL
    }

    /// Notes that the call could continue if it had a core.
    pub(crate) fn start_waiting(&self) {
        self.slices.lock().waiting_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn stop_waiting(&self) {
        let mut slices = self.slices.lock();
        if let Some(since) = slices.waiting_since.take() {
            slices.waited += since.elapsed();
        }
    }

    /// Charges the polls of `future` to this meter.
    pub(crate) fn measure<F: Future + Unpin>(
        &self,
        mut future: F,
    ) -> impl Future<Output = F::Output> + Unpin {
        poll_fn(move |cx| {
            self.stop_waiting();
            self.start_slice();
            let polled = future.poll_unpin(cx);
            self.slices.lock().end_slice();
            polled
        })
    }

    /// Counts the time for which the polls of `future` were preempted as waiting, without charging
    /// their CPU time. This covers the host's work for a call, such as TLS.
    pub(crate) fn count_preemption<F: Future + Unpin>(
        &self,
        mut future: F,
    ) -> impl Future<Output = F::Output> + Unpin {
        poll_fn(move |cx| {
            self.stop_waiting();
            let waited_before = self.waited();
            let slice = Slice::begin();
            let polled = future.poll_unpin(cx);
            let preempted = slice.started_at.elapsed().saturating_sub(slice.spent());
            // The guest's slices within this poll have already added their part of `preempted` to
            // `waited`. So raise it to the new total, since adding would count that part twice.
            let mut slices = self.slices.lock();
            slices.waited = slices.waited.max(waited_before + preempted);
            polled
        })
    }

    /// Ends the running slice and starts another, which brings the time waited up to date. Only the
    /// call itself may use this.
    pub(crate) fn start_slice(&self) {
        let mut slices = self.slices.lock();
        slices.end_slice();
        slices.running = Some(Slice::begin());
    }
}

impl Slices {
    /// Ends the running slice. A poll never blocks on I/O, so any time in which it didn't compute
    /// was spent waiting for a core.
    fn end_slice(&mut self) {
        let Some(slice) = self.running.take() else { return };
        let lasted = slice.started_at.elapsed();
        let spent = slice.spent();
        self.charged += spent;
        self.waited += lasted.saturating_sub(spent);
        // If the call was woken during its poll, its wait for the next poll starts only now. The
        // time until now has just been counted.
        if self.waiting_since.is_some() {
            self.waiting_since = Some(slice.started_at + lasted);
        }
    }
}

impl CpuWait for CpuMeter {
    fn waited(&self) -> Duration {
        self.slices.lock().waited
    }
}

impl Slice {
    fn begin() -> Slice {
        let started_at = Instant::now();
        let (read_at, cpu_time) = match READING.get() {
            // Reuse a recent reading, which saves a system call.
            Some((read_at, cpu_time)) if started_at - read_at < PRECISION => (read_at, cpu_time),
            _ => (started_at, thread_time()),
        };
        READING.set(Some((read_at, cpu_time)));
        Slice { started_at, thread_time: cpu_time }
    }

    /// Returns the slice's CPU time so far. Both the wall clock and the thread's clock can only
    /// overestimate it, so the smaller value is used.
    fn spent(self) -> Duration {
        match self.started_at.elapsed() {
            short if short < PRECISION => short,
            long => long.min(thread_time().saturating_sub(self.thread_time)),
        }
    }
}

/// Returns this thread's CPU time.
fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    fn compute(time: Duration) {
        let start = thread_time();
        while thread_time() - start < time {}
    }

    #[tokio::test]
    async fn waiting_costs_nothing_and_computing_does() {
        let meter = CpuMeter::new(Duration::from_millis(20));

        meter.measure(pin!(tokio::time::sleep(Duration::from_millis(60)))).await;
        assert!(!meter.is_spent());

        meter.measure(pin!(async { compute(Duration::from_millis(25)) })).await;
        assert!(meter.is_spent());
    }

    #[tokio::test]
    async fn a_call_is_not_charged_for_waiting_for_a_core_or_for_the_previous_call() {
        let other = CpuMeter::new(Duration::MAX);
        let meter = CpuMeter::new(Duration::from_millis(20));

        other.measure(pin!(async { compute(Duration::from_millis(25)) })).await;
        meter.measure(pin!(async { std::thread::sleep(Duration::from_millis(60)) })).await;

        assert!(!meter.is_spent());
        assert!(meter.waited() >= Duration::from_millis(40));
    }

    #[tokio::test]
    async fn the_hosts_work_is_not_charged_and_its_preemption_counts_once() {
        let meter = CpuMeter::new(Duration::from_millis(20));
        let preempt = || std::thread::sleep(Duration::from_millis(50));
        let work = async {
            compute(Duration::from_millis(25));
            preempt();
            meter.measure(pin!(async { preempt() })).await;
        };
        let started = Instant::now();

        meter.count_preemption(pin!(work)).await;

        assert!(!meter.is_spent());
        assert!((Duration::from_millis(80)..started.elapsed()).contains(&meter.waited()));
    }

    #[tokio::test]
    async fn short_slices_add_up() {
        let meter = CpuMeter::new(10 * PRECISION);

        for _ in 0..100 {
            meter.measure(pin!(async { compute(PRECISION / 10) })).await;
        }

        assert!(meter.is_spent());
    }
}
