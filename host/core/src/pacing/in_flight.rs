//! Caps a destination's requests in flight where it refused, for as long as that explains its refusals.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{FORGET, Reply};

/// The cap rises by one request in this time.
const RISE_EVERY: Duration = Duration::from_millis(250);
const SAMPLES_MAX: usize = 64;
/// Requests that start together arrive in any order, so one refusal below the cap doesn't disprove it.
const DOUBTS_MAX: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// Each request's number, and how many earlier ones were in flight at its start and have not been refused.
    requests: VecDeque<(u64, usize)>,
    started: u64,
    /// The requests in flight at the latest ones that were accepted.
    accepted: VecDeque<usize>,
    /// The cap, and when it was set.
    cap: Option<(usize, Instant)>,
    /// By how many the refusals at a load that is usually accepted outnumber the others.
    doubts: u8,
    disproved_at: Option<Instant>,
}

impl InFlight {
    pub(super) fn count(&self) -> usize {
        self.requests.len()
    }

    /// Returns when the cap allows one more request, if it doesn't yet.
    pub(super) fn turn(&self) -> Option<Instant> {
        let (cap, since) = self.cap?;
        let missing = (self.requests.len() + 1).saturating_sub(cap) as u32;
        Some(since + FORGET.min(RISE_EVERY * missing))
    }

    /// Returns the time between starts at the cap, for requests of this duration.
    pub(super) fn interval(&self, duration: Duration) -> Duration {
        self.cap.map_or(Duration::ZERO, |(cap, _)| RISE_EVERY.min(duration / cap as u32))
    }

    /// Returns the request's number.
    pub(super) fn start(&mut self) -> u64 {
        self.started += 1;
        self.requests.push_back((self.started, self.requests.len()));
        self.started
    }

    pub(super) fn end(&mut self, number: u64, reply: Reply, now: Instant) {
        let Ok(index) = self.requests.binary_search_by_key(&number, |(number, _)| *number) else { return };
        let Some((_, beside)) = self.requests.remove(index) else { return };
        if reply == Reply::Accepted {
            self.accepted.truncate(SAMPLES_MAX - 1);
            self.accepted.push_front(beside + 1);
        }
        if !reply.is_refusal() {
            return;
        }
        self.requests.range_mut(index..).for_each(|(_, beside)| *beside = beside.saturating_sub(1));
        if self.disproved_at.is_some_and(|at| now <= at + FORGET) {
            return;
        }
        let mut accepted = Vec::from(self.accepted.clone());
        accepted.sort_unstable();
        let usual = accepted.get(accepted.len() / 2).copied().unwrap_or(0);
        // A later request may have overtaken it.
        let beside = beside + usize::from(index < self.requests.len() && beside < usual);
        self.doubts = if beside < usual { self.doubts + 1 } else { self.doubts.saturating_sub(1) };
        if self.doubts >= DOUBTS_MAX {
            (self.cap, self.doubts, self.disproved_at) = (None, 0, Some(now));
        } else if beside > 0 {
            self.cap = Some((beside.max(usual), now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::moment;

    /// Starts five requests together for each of `refused`, which is the position of the one that is refused.
    fn cap_after(refused: &[usize]) -> Option<usize> {
        let (mut in_flight, now) = (InFlight::default(), moment());
        for refused in refused {
            let mut numbers: Vec<u64> = (0..5).map(|_| in_flight.start()).collect();
            in_flight.end(numbers.remove(*refused), Reply::Busy, now);
            numbers.into_iter().for_each(|number| in_flight.end(number, Reply::Accepted, now));
        }
        in_flight.cap.map(|(cap, _)| cap)
    }

    #[test]
    fn the_cap_survives_requests_that_were_overtaken_but_not_refusals_at_any_load() {
        assert_eq!(cap_after(&[4, 0, 4, 0, 0, 4]), Some(4));
        assert_eq!(cap_after(&[4, 0, 0, 0, 4]), None);
    }
}
