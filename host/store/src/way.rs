//! Decides which idle connections to a database are still worth using, and when they are replaced.
//!
//! An error on one connection closes all idle ones, since each would otherwise need a timeout of its own. Connections
//! expire together, and only once a new one is open, so a DNS outage does not stop delivery.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

/// The longest time that a connection may be idle and still be used. Load balancers and firewalls drop silent
/// connections, Azure's after 4 minutes, and tell neither end: the next statement would wait until it times out.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// The delay after a failed attempt to replace old connections.
pub(crate) const RENEW_RETRY: Duration = Duration::from_secs(5);

/// The network path to a database, shared by the connections that use it.
///
/// A failure of one connection has probably broken the idle ones too, so none of those is used again. Connections also
/// expire together, so that claims and settles never stay on different servers. They expire only after a new connection
/// has been opened: an outage of the name server or an expired password then does not stop a relay that is connected.
#[derive(Clone)]
pub(crate) struct Way {
    events: Arc<Mutex<Events>>,
    idle_max: Duration,
    age_max: Duration,
}

#[derive(Default)]
struct Events {
    broken_at: Option<Instant>,
    /// Connections that were opened before this moment have expired.
    renewed_at: Option<Instant>,
    /// `None` while a renewal runs, and if connections never expire.
    renew_at: Option<Instant>,
    renewal_failed: bool,
}

/// When a connection was opened and last responded.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) opened_at: Instant,
    pub(crate) responded_at: Instant,
}

impl Way {
    pub(crate) fn to_server(age_max: Duration, now: Instant) -> Self {
        let events = Events { renew_at: now.checked_add(age_max), ..Events::default() };
        Way { events: Arc::new(Mutex::new(events)), idle_max: IDLE_MAX, age_max }
    }

    /// Connections to a file never expire.
    pub(crate) fn to_file() -> Self {
        Way { events: Arc::default(), idle_max: Duration::MAX, age_max: Duration::MAX }
    }

    pub(crate) fn broke(&self, now: Instant) {
        self.events().broken_at = Some(now);
    }

    pub(crate) fn trusts(&self, times: Times, now: Instant) -> bool {
        let events = self.events();
        events.broken_at.is_none_or(|broken_at| times.responded_at > broken_at)
            && events.renewed_at.is_none_or(|renewed_at| times.opened_at >= renewed_at)
            && now.saturating_duration_since(times.responded_at) <= self.idle_max
    }

    /// Whether the caller must open a new connection and report with [`Way::renewed`] or [`Way::renewal_failed`].
    pub(crate) fn starts_renewal(&self, now: Instant) -> bool {
        self.events().renew_at.take_if(|renew_at| *renew_at <= now).is_some()
    }

    pub(crate) fn renewed(&self, started_at: Instant) {
        let mut events = self.events();
        events.renewed_at = Some(started_at);
        events.renew_at = started_at.checked_add(self.age_max);
        events.renewal_failed = false;
    }

    /// Returns whether this is the first failure in a row.
    pub(crate) fn renewal_failed(&self, now: Instant) -> bool {
        let mut events = self.events();
        events.renew_at = Some(now + RENEW_RETRY.min(self.age_max));
        !std::mem::replace(&mut events.renewal_failed, true)
    }

    fn events(&self) -> MutexGuard<'_, Events> {
        self.events.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const AGE_MAX: Duration = Duration::from_secs(20);

    fn at(moment: Instant) -> Times {
        Times { opened_at: moment, responded_at: moment }
    }

    #[test]
    fn a_connection_that_was_idle_for_too_long_is_not_used_again() {
        let start = Instant::now();
        let way = Way::to_server(AGE_MAX, start);

        assert!(way.trusts(at(start), start + IDLE_MAX));
        assert!(!way.trusts(at(start), start + IDLE_MAX + SECOND));
        assert!(Way::to_file().trusts(at(start), start + IDLE_MAX + SECOND));
    }

    #[test]
    fn a_broken_connection_ends_the_idle_ones_but_none_that_responds_afterwards() {
        let start = Instant::now();
        let way = Way::to_server(AGE_MAX, start);

        way.broke(start + SECOND);

        assert!(!way.trusts(at(start), start + 3 * SECOND));
        assert!(way.trusts(Times { opened_at: start, responded_at: start + 2 * SECOND }, start + 3 * SECOND));
    }

    #[test]
    fn old_connections_expire_only_once_a_new_one_is_open() {
        let start = Instant::now();
        let (way, due) = (Way::to_server(AGE_MAX, start), start + AGE_MAX);
        let retry = due + RENEW_RETRY;
        let old = Times { opened_at: start, responded_at: retry };

        assert!(!way.starts_renewal(due - SECOND));
        assert!(way.starts_renewal(due) && !way.starts_renewal(due), "one renewal at a time");
        assert!(way.renewal_failed(due));
        assert!(way.trusts(old, retry));
        assert!(!way.starts_renewal(retry - SECOND) && way.starts_renewal(retry));
        way.renewed(retry);

        assert!(!way.trusts(old, retry) && way.trusts(at(retry), retry));
        assert!(!way.starts_renewal(retry + SECOND) && way.starts_renewal(retry + AGE_MAX));
    }
}
