//! The gap between the requests of one line.
//!
//! A refusal adds points to a score, and each request takes one off. The gap grows by a tenth with each point, so it is
//! steady when 33% of the requests are throttled, or 67% find the target busy. Fewer refusals than that slow nothing, since
//! they may be about single messages.
//!
//! More may be about single messages too. So now and then a *test* lifts the gap. It lasts until the share of refusals rises.

use std::time::{Duration, Instant};

use super::{FORGET, Reply};

const GAP_MIN: Duration = Duration::from_millis(1);
const GAP_GROWTH: f64 = 1.1;
/// The score of a gap of one second.
const SCORE_MAX: f64 = 72.4;
const THROTTLED_POINTS: f64 = 3.0;
const BUSY_POINTS: f64 = 1.5;
/// Refusals of requests that started together add at most this many points, which makes the gap four times as long.
const RISE_MAX: f64 = 15.0;
/// If more requests than this start before a refusal returns, each counts for less. The score would otherwise lose its points
/// before the refusals restore them, and the gap would swing between far too short and too long.
const UNANSWERED_MAX: f64 = 3.0;
/// A refusal within this time counts as immediate, so that the gap grows at full speed while it is very short.
const PROMPT: Duration = Duration::from_millis(30);
/// Each later test comes four times as late.
const FIRST_TEST_AFTER: Duration = Duration::from_secs(10);
/// A test ends once its refusals exceed their expected share by this many.
const TEST_EXCESS_MAX: f64 = 3.0;

#[derive(Debug)]
pub(super) struct Pace {
    score: f64,
    started_at: Instant,
    refused_at: Option<Instant>,
    in_flight: usize,
    /// How long the last refused request took.
    refusal_duration: Duration,
    /// The recent share of refusals outside a test.
    refused_share: f64,
    /// The excess of refusals in the running test.
    test: Option<f64>,
    next_test: Option<Instant>,
    test_after: Duration,
}

/// When the next request of a slowed line may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NextTurn {
    pub at: Instant,
    pub gap: Duration,
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    /// The score at its start.
    score: f64,
    /// How much it counts for the score, up to 1.
    weight: f64,
    at: Instant,
}

impl Pace {
    pub(super) fn new(now: Instant) -> Pace {
        Pace {
            score: 0.0,
            started_at: now,
            refused_at: None,
            in_flight: 0,
            refusal_duration: Duration::ZERO,
            refused_share: 0.0,
            test: None,
            next_test: None,
            test_after: FIRST_TEST_AFTER,
        }
    }

    /// Returns whether a request was refused lately.
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now <= at + FORGET)
    }

    pub(super) fn has_requests(&self) -> bool {
        self.in_flight > 0
    }

    /// Returns the next turn, if the line is slowed.
    pub(super) fn next_turn(&self, now: Instant) -> Option<NextTurn> {
        if self.score <= 0.0 || self.test.is_some() || !self.is_active(now) {
            return None;
        }
        let gap = GAP_MIN.mul_f64(GAP_GROWTH.powf(self.score));
        Some(NextTurn { at: now.max(self.started_at + gap), gap })
    }

    pub(super) fn use_turn(&mut self, at: Instant) {
        self.started_at = at.max(self.started_at);
    }

    fn weight(&self, now: Instant) -> f64 {
        let Some(NextTurn { gap, .. }) = self.next_turn(now) else { return 1.0 };
        let unanswered = self.refusal_duration.saturating_sub(PROMPT).div_duration_f64(gap).min(self.in_flight as f64);
        (UNANSWERED_MAX / unanswered).min(1.0)
    }

    /// The plugin's `slots` bound the credit that covers chance refusals among the requests in flight.
    pub(super) fn start(&mut self, slots: usize, at: Instant, now: Instant) -> Request {
        self.use_turn(at);
        if !self.is_active(now) {
            self.score = self.score.min(0.0);
            self.test = None;
        }
        let weight = self.weight(now);
        self.in_flight += 1;
        match &mut self.test {
            // It expects at least half as many to be accepted as before. Those in flight may all be refused yet.
            Some(excess) => {
                let expected = (1.0 + self.refused_share.clamp(1.0 / 3.0, 0.8)) / 2.0;
                *excess = (*excess - expected).max(-(self.in_flight as f64));
            }
            None => self.score = (self.score - weight).max(-(slots as f64)),
        }
        Request { score: self.score, weight, at }
    }

    pub(super) fn end(&mut self, request: Request, reply: Reply, now: Instant) {
        self.in_flight = self.in_flight.saturating_sub(1);
        if self.test.is_none() {
            self.refused_share += (f64::from(reply.is_refusal()) - self.refused_share) / 16.0;
        }
        if reply.is_refusal() {
            self.refusal_duration = now.saturating_duration_since(request.at);
            self.slow_down(request, reply, now);
        } else if reply == Reply::Accepted && self.score > 0.0 && self.next_test.take_if(|at| now >= *at).is_some() {
            self.test.get_or_insert(0.0);
        }
    }

    pub(super) fn slow_down(&mut self, request: Request, reply: Reply, now: Instant) {
        self.refused_at = Some(now);
        if let Some(excess) = &mut self.test {
            *excess += 1.0;
            if *excess > TEST_EXCESS_MAX {
                self.test = None;
                self.test_after = (4 * self.test_after).min(Duration::from_secs(3600));
            }
            return;
        }
        let points = if reply == Reply::Busy { BUSY_POINTS } else { THROTTLED_POINTS };
        let ceiling = (request.score.max(0.0) + RISE_MAX).min(SCORE_MAX);
        self.score = self.score.max((self.score + request.weight * points).min(ceiling));
        self.next_test.get_or_insert(now + self.test_after);
    }
}
