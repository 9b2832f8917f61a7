//! The clocks that a guest can read. They have a resolution of one millisecond.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use wasmtime::component::{HasSelf, Linker};
use wasmtime_wasi::HostMonotonicClock;
use wasmtime_wasi::p2::bindings::clocks::wall_clock::{self, Datetime};

/// The resolution of a guest's clocks. It is fine enough for timestamps, but too coarse for timing
/// attacks on other guests.
const RESOLUTION: Duration = Duration::from_millis(1);

/// The date and time that a guest sees.
pub(crate) enum CoarseWallClock {
    Real,
    /// In a test case: the time since the epoch at which the clock started, and when it started.
    StartedAt(Duration, Instant),
    /// In a replay of a recorded attempt: the time since the epoch. Each read advances it by
    /// `step_ms`, so that every run sees the same times.
    Replayed {
        ms: u64,
        step_ms: u64,
    },
}

/// Replaces WASI's wall clock with one that doesn't need a `WasiCtx`. Otherwise a plugin that only
/// reads the time, such as for a signature, would pay for creating that context.
pub(crate) fn add_to_linker<T>(
    linker: &mut Linker<T>,
    clock: fn(&mut T) -> &mut CoarseWallClock,
) -> wasmtime::Result<()> {
    wall_clock::add_to_linker::<T, HasSelf<CoarseWallClock>>(linker.allow_shadowing(true), clock)?;
    linker.allow_shadowing(false);
    Ok(())
}

impl wall_clock::Host for CoarseWallClock {
    fn now(&mut self) -> wasmtime::Result<Datetime> {
        let now = match self {
            // A clock before 1970 gives zero instead of a panic.
            CoarseWallClock::Real => {
                SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
            }
            CoarseWallClock::StartedAt(start, at) => start.saturating_add(at.elapsed()),
            CoarseWallClock::Replayed { ms, step_ms } => {
                *ms += *step_ms;
                Duration::from_millis(*ms)
            }
        };
        Ok(Datetime {
            seconds: now.as_secs(),
            nanoseconds: now.subsec_millis() * RESOLUTION.subsec_nanos(),
        })
    }

    fn resolution(&mut self) -> wasmtime::Result<Datetime> {
        Ok(Datetime { seconds: 0, nanoseconds: RESOLUTION.subsec_nanos() })
    }
}

/// Measures the time since the given instant.
pub(crate) struct CoarseMonotonicClock(pub(crate) Instant);

impl HostMonotonicClock for CoarseMonotonicClock {
    fn resolution(&self) -> u64 {
        RESOLUTION.as_nanos() as u64
    }

    /// The clock starts at one millisecond, because Go's runtime considers a clock at zero broken.
    fn now(&self) -> u64 {
        let steps =
            u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1);
        steps.saturating_mul(self.resolution())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_has_just_started_is_not_at_zero() {
        assert!(CoarseMonotonicClock(Instant::now() + Duration::from_secs(60)).now() > 0);
    }
}
