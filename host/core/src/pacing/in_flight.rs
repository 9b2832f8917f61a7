//! Caps a destination's requests in flight where it refused, for as long as that explains its refusals.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{FORGET, Reply};

/// The cap rises by one request in this time.
const RISE_EVERY: Duration = Duration::from_millis(250);
const SAMPLES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// Each request's number, and how many earlier ones were in flight at its start and have not been refused.
    requests: VecDeque<(u64, usize)>,
    started: u64,
    /// The requests in flight at the latest ones that were accepted.
    accepted: VecDeque<usize>,
    /// The cap, and when it was set.
    cap: Option<(usize, Instant)>,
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
        let mut accepted = Vec::from(self.accepted.clone());
        accepted.sort_unstable();
        let usual = accepted.get(accepted.len() / 2).copied().unwrap_or(0);
        // A later request may have overtaken it.
        let overtaken = usize::from(index < self.requests.len() && beside < usual);
        let beside = beside + overtaken;
        if beside < usual {
            self.cap = None;
            self.disproved_at = Some(now);
        } else if beside > 0 && self.disproved_at.is_none_or(|at| now > at + FORGET) {
            self.cap = Some((beside, now));
        }
    }
}
