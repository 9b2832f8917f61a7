//! The gap between the requests to one destination.
//!
//! A refusal adds points to a score, and each request takes one off. The gap grows by a tenth with each point, so it is
//! steady when 33% of the requests are throttled, or 67% find the target busy. Fewer refusals than that slow nothing, since
//! they may be about single messages.

use std::time::{Duration, Instant};

use super::in_flight::InFlight;
use super::{FORGET, REMEMBERED_FOR, Reply};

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
/// A target may refuse regardless of the load. So the gap is lifted after this time, and then ever more rarely.
const FIRST_TEST_AFTER: Duration = Duration::from_secs(10);
/// A test has a score of its own. It lasts while a third of its requests are accepted.
const TEST_POINTS: f64 = 1.5;
const TEST_SCORE_MAX: f64 = 8.0;

#[derive(Debug)]
pub struct Pace {
    score: f64,
    pub(super) started_at: Instant,
    refused_at: Option<Instant>,
    pub(super) accepted_at: Option<Instant>,
    /// A target that is only busy may be down, and that must not delay first attempts.
    slows_first_attempts: bool,
    test_score: Option<f64>,
    next_test: Option<Instant>,
    test_after: Duration,
    pub(super) in_flight: InFlight,
    /// How long the last accepted request took.
    duration: Duration,
    /// How long the last refused request took.
    refusal_duration: Duration,
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    number: u64,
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
            accepted_at: None,
            slows_first_attempts: false,
            test_score: None,
            next_test: None,
            test_after: FIRST_TEST_AFTER,
            in_flight: InFlight::default(),
            duration: FORGET,
            refusal_duration: Duration::ZERO,
        }
    }

    /// Returns whether the destination has refused a request lately.
    pub fn is_active(&self, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now <= at + FORGET)
    }

    /// Returns whether the destination has accepted a request lately.
    pub fn has_accepted(&self, now: Instant) -> bool {
        self.accepted_at.is_some_and(|at| now < at + REMEMBERED_FOR)
    }

    /// Returns when the next request may start.
    pub fn turn(&self, now: Instant) -> Instant {
        let spaced = (self.score > 0.0 && self.test_score.is_none()).then(|| self.started_at + self.gap());
        now.max(spaced.max(self.in_flight.turn()).unwrap_or(now))
    }

    /// Returns when a first attempt may start, if the gap applies only to retries.
    pub fn first_attempts_turn(&self, now: Instant) -> Option<Instant> {
        (!self.slows_first_attempts).then(|| self.in_flight.turn().unwrap_or(now).max(now))
    }

    /// Estimates the time between two requests.
    pub fn interval(&self) -> Duration {
        let gap = if self.test_score.is_some_and(|score| score < -TEST_SCORE_MAX) { GAP_MIN } else { self.gap() };
        gap.max(self.in_flight.interval(self.duration))
    }

    fn gap(&self) -> Duration {
        GAP_MIN.mul_f64(GAP_GROWTH.powf(self.score.max(0.0)))
    }

    fn weight(&self) -> f64 {
        if self.score <= 0.0 || self.test_score.is_some() {
            return 1.0;
        }
        let delay = self.refusal_duration.saturating_sub(PROMPT);
        let unanswered = delay.div_duration_f64(self.gap()).min(self.in_flight.count() as f64);
        (UNANSWERED_MAX / unanswered).min(1.0)
    }

    /// The plugin's `slots` bound the credit that covers chance refusals among the requests in flight.
    pub(super) fn start(&mut self, slots: usize, wait: Duration, now: Instant) -> Request {
        let at = now + wait;
        self.started_at = at.max(self.started_at);
        if !self.is_active(now) {
            self.score = self.score.min(0.0);
            self.test_score = None;
        }
        let weight = self.weight();
        let score = self.test_score.as_mut().unwrap_or(&mut self.score);
        *score = (*score - weight).max(-(slots as f64));
        Request { number: self.in_flight.start(), score: self.score, weight, at }
    }

    pub(super) fn end(&mut self, request: Request, reply: Reply, now: Instant) {
        self.in_flight.end(request.number, reply, now);
        if reply.is_refusal() {
            self.refusal_duration = now.saturating_duration_since(request.at);
            self.slow_down(request, reply, now);
        } else if reply == Reply::Accepted {
            self.accepted_at = Some(now);
            self.duration = now.saturating_duration_since(request.at);
            if self.score > 0.0 && self.next_test.take_if(|at| now >= *at).is_some() {
                self.test_score = Some(0.0);
            }
        }
    }

    pub(super) fn slow_down(&mut self, request: Request, reply: Reply, now: Instant) {
        self.refused_at = Some(now);
        self.slows_first_attempts = reply == Reply::Throttled;
        if let Some(score) = &mut self.test_score {
            *score += TEST_POINTS;
            if *score > TEST_SCORE_MAX {
                self.test_score = None;
                self.test_after = (4 * self.test_after).min(Duration::from_secs(3600));
            }
            return;
        }
        let points = if reply == Reply::Throttled { THROTTLED_POINTS } else { BUSY_POINTS };
        let ceiling = (request.score.max(0.0) + RISE_MAX).min(SCORE_MAX);
        self.score = self.score.max((self.score + request.weight * points).min(ceiling));
        self.next_test.get_or_insert(now + self.test_after);
    }
}
