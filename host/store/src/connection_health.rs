//! Decides which idle connections to a database can still be used, and when they are replaced.
//!
//! When one connection breaks, the idle ones have probably broken too. None of them is used again,
//! because each would otherwise need its own timeout to find that out.
//!
//! Connections are also replaced regularly, which is called *rotation*. They all expire together,
//! so that claims and settles never stay on different servers after a failover. They expire only
//! once a new connection is open, so a DNS outage or an expired password doesn't stop a relay that
//! is already connected.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// The longest time that a connection may be idle and still be used. Load balancers and firewalls
/// drop idle connections without telling either end, and Azure's do so after 4 minutes. The next
/// statement would then hang until it times out.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// The delay before a failed rotation is tried again.
pub(crate) const ROTATION_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The health of all connections to one database. Clones share their state.
#[derive(Clone)]
pub(crate) struct ConnectionHealth {
    state: Arc<Mutex<State>>,
    idle_max: Duration,
    /// The interval between two rotations.
    age_max: Duration,
}

#[derive(Default)]
struct State {
    /// When a connection last broke. Connections that have not responded since then are not used
    /// again.
    broken_at: Option<Instant>,
    /// Connections that were opened before this moment have expired.
    rotated_at: Option<Instant>,
    /// When the next rotation is due. `None` while one is running, or if connections never expire.
    rotate_at: Option<Instant>,
    /// Whether the last rotation failed.
    rotation_failed: bool,
}

/// When a connection was opened and last responded.
#[derive(Clone, Copy)]
pub(crate) struct ConnectionTimes {
    pub(crate) opened_at: Instant,
    pub(crate) responded_at: Instant,
}

impl ConnectionHealth {
    pub(crate) fn for_server(age_max: Duration, now: Instant) -> Self {
        let state = State { rotate_at: now.checked_add(age_max), ..State::default() };
        ConnectionHealth { state: Arc::new(Mutex::new(state)), idle_max: IDLE_MAX, age_max }
    }

    /// Connections to a file never expire.
    pub(crate) fn for_file() -> Self {
        ConnectionHealth { state: Arc::default(), idle_max: Duration::MAX, age_max: Duration::MAX }
    }

    /// Records that a connection has failed in a way that probably affects the others.
    pub(crate) fn mark_broken(&self, now: Instant) {
        self.state().broken_at = Some(now);
    }

    pub(crate) fn is_usable(&self, times: ConnectionTimes, now: Instant) -> bool {
        let state = self.state();
        let is_suspect = state.broken_at.is_some_and(|broken_at| times.responded_at <= broken_at);
        let is_expired = state.rotated_at.is_some_and(|rotated_at| times.opened_at < rotated_at);
        let idle_for = now.saturating_duration_since(times.responded_at);
        !is_suspect && !is_expired && idle_for <= self.idle_max
    }

    /// Returns true to one caller when a rotation is due. That caller must open a new connection,
    /// and then call [`ConnectionHealth::rotation_succeeded`] or
    /// [`ConnectionHealth::rotation_failed`].
    pub(crate) fn starts_rotation(&self, now: Instant) -> bool {
        self.state().rotate_at.take_if(|rotate_at| *rotate_at <= now).is_some()
    }

    pub(crate) fn rotation_succeeded(&self, started_at: Instant) {
        let mut state = self.state();
        state.rotated_at = Some(started_at);
        state.rotate_at = started_at.checked_add(self.age_max);
        state.rotation_failed = false;
    }

    /// Schedules another try. Returns whether this is the first failure since the last success.
    pub(crate) fn rotation_failed(&self, now: Instant) -> bool {
        let mut state = self.state();
        state.rotate_at = Some(now + ROTATION_RETRY_DELAY.min(self.age_max));
        !std::mem::replace(&mut state.rotation_failed, true)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const AGE_MAX: Duration = Duration::from_secs(20);

    fn at(moment: Instant) -> ConnectionTimes {
        ConnectionTimes { opened_at: moment, responded_at: moment }
    }

    #[test]
    fn a_connection_that_was_idle_for_too_long_is_not_used_again() {
        let start = Instant::now();
        let health = ConnectionHealth::for_server(AGE_MAX, start);

        assert!(health.is_usable(at(start), start + IDLE_MAX));
        assert!(!health.is_usable(at(start), start + IDLE_MAX + SECOND));
        assert!(ConnectionHealth::for_file().is_usable(at(start), start + IDLE_MAX + SECOND));
    }

    #[test]
    fn a_broken_connection_invalidates_only_those_that_have_not_responded_since() {
        let start = Instant::now();
        let health = ConnectionHealth::for_server(AGE_MAX, start);

        health.mark_broken(start + SECOND);

        assert!(!health.is_usable(at(start), start + 3 * SECOND));
        assert!(health.is_usable(
            ConnectionTimes { opened_at: start, responded_at: start + 2 * SECOND },
            start + 3 * SECOND
        ));
    }

    #[test]
    fn old_connections_expire_only_once_a_new_one_is_open() {
        let start = Instant::now();
        let health = ConnectionHealth::for_server(AGE_MAX, start);
        let due = start + AGE_MAX;
        let retry = due + ROTATION_RETRY_DELAY;
        let old = ConnectionTimes { opened_at: start, responded_at: retry };

        assert!(!health.starts_rotation(due - SECOND));
        assert!(
            health.starts_rotation(due) && !health.starts_rotation(due),
            "one rotation at a time"
        );
        assert!(health.rotation_failed(due));
        assert!(health.is_usable(old, retry));
        assert!(!health.starts_rotation(retry - SECOND) && health.starts_rotation(retry));
        health.rotation_succeeded(retry);

        assert!(!health.is_usable(old, retry) && health.is_usable(at(retry), retry));
        assert!(!health.starts_rotation(retry + SECOND) && health.starts_rotation(retry + AGE_MAX));
    }
}
