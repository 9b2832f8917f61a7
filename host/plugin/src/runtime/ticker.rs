//! Interrupts CPU-bound guests by advancing the engine's *epoch*, a counter that compiled guest
//! code checks regularly. It uses a dedicated thread, because a task would starve exactly when it
//! is needed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread::{self, Thread};
use std::time::Duration;

use wasmtime::Engine;

/// The interval between ticks. At each tick a running guest yields, and the host can stop it.
const EPOCH_TICK: Duration = Duration::from_millis(2);
/// How often the parked thread checks whether its engine has been dropped.
const PARK_MAX: Duration = Duration::from_secs(1);

/// Ticks while calls are running, and parks otherwise, since its wakeups would dominate an idle
/// relay's CPU use.
pub(crate) struct Ticker {
    calls: Arc<AtomicUsize>,
    thread: Thread,
}

/// Keeps the ticker running until it is dropped.
pub(crate) struct Ticking<'a>(&'a Ticker);

impl Ticker {
    pub(crate) fn start(engine: &Engine) -> std::io::Result<Ticker> {
        let calls = Arc::new(AtomicUsize::new(0));
        let engine = engine.weak();
        let running = calls.clone();
        let tick = move || {
            loop {
                // If a call starts between the check and the park, its unpark makes the park return
                // immediately.
                if running.load(SeqCst) == 0 {
                    thread::park_timeout(PARK_MAX);
                }
                thread::sleep(EPOCH_TICK);
                let Some(engine) = engine.upgrade() else { return };
                engine.increment_epoch();
            }
        };
        let thread = thread::Builder::new().name("epoch".into()).spawn(tick)?.thread().clone();
        Ok(Ticker { calls, thread })
    }

    pub(crate) fn ticking(&self) -> Ticking<'_> {
        if self.calls.fetch_add(1, SeqCst) == 0 {
            self.thread.unpark();
        }
        Ticking(self)
    }
}

impl Drop for Ticking<'_> {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, SeqCst);
    }
}
