//! Paces one plugin's requests, and computes when its held-back messages are due.
//!
//! A destination that refuses requests is *paced*: the relay leaves a gap between the requests to
//! it. If a call would have to wait long for that, it is ended, and its message is *held back* in
//! the table. Each destination has two such queues, called lines ([`Line`]): one for first
//! attempts, and one for retries.
//!
//! A batch can't grow once its call has started, so it waits for earlier batches before that.
//!
//! Normally the waker (`delivery/waker.rs`) makes a held-back message due when its destination has
//! room. The due time that is computed here is the fallback. A message that becomes due this way
//! may have to be held back again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{BRIEF_WAIT, Caller, PacingDecision, PacingRequest};
use outboxd_core::failure::{Dependency, HOLD_MAX};
use outboxd_core::pacing::{Line, NextSend, Paces};

/// Added to the delay of a message that the waker is expected to wake, so that it rarely becomes
/// due by itself.
const FALLBACK_DELAY: Duration = Duration::from_secs(300);
/// The longest wait of a batch before its call. The rest of a longer wait is spent in the table.
const BATCH_WAIT_MAX: Duration = Duration::from_secs(4);

/// The pacing state of one plugin's destinations, and the end of each line of held-back messages.
#[derive(Default)]
pub struct HeldBack {
    pub paces: Paces,
    /// By [`Line::cause`], the ID under which the line's messages are stored in the table.
    lines: BTreeMap<Dependency, LineEnd>,
    /// For first attempts, and for retries.
    batch_queues: [Option<BatchQueue>; 2],
}

/// The batches that wait behind a paced request, before their calls start.
#[derive(Clone, Copy)]
struct BatchQueue {
    /// When the request is sent, and the gap that follows it.
    request: NextSend,
    /// When the next batch that joins the queue may start.
    next_start: Instant,
}

/// The last message in a line.
struct LineEnd {
    line: Line,
    due: Instant,
    /// How many more messages fit into its batch, and so get the same due time.
    batch_room: usize,
}

impl HeldBack {
    /// Decides when a request of a running call may be sent. `slots` is the plugin's concurrency.
    ///
    /// A waiting call occupies a slot, so it is held back unless the wait is brief. A batch, or a
    /// message that was held back before (`may_wait_long`), waits for as long as its call allows.
    pub(super) fn take_turn(
        &mut self,
        caller: &Caller,
        request: PacingRequest,
        slots: usize,
        now: Instant,
    ) -> PacingDecision {
        let line =
            Line { destination: self.paces.choose(request.to, now), is_retry: caller.is_retry };
        let next_send = self.paces.next_send(line, now);
        let wait = next_send.map_or(Duration::ZERO, |next_send| next_send.at - now);
        let hold_back_after = if caller.may_wait_long { request.wait_max } else { BRIEF_WAIT };
        if request.can_hold && wait > hold_back_after {
            return PacingDecision::HoldBack(line);
        }
        // A call that can no longer be held back sends its request after `wait_max` at the latest,
        // even if that is too early for the pace.
        let wait = wait.min(request.wait_max);
        // Retries that would only be refused again are better held back, so that `run --once` ends.
        if let Some(NextSend { gap, .. }) = next_send
            && !self.is_refused(line, now)
        {
            let at = now + wait;
            let queue = &mut self.batch_queues[usize::from(caller.is_retry)];
            let next_start = queue.map_or(at, |queue| queue.next_start.max(at));
            *queue = Some(BatchQueue { request: NextSend { at, gap }, next_start });
        }
        PacingDecision::SendAfter { wait, ticket: self.paces.start(line, slots, wait, now) }
    }

    /// Returns how long a batch waits before its call starts. While a request of its kind waits
    /// for a paced destination, batches start one gap apart.
    pub(super) fn queue_batch(&mut self, is_retry: bool, now: Instant) -> Duration {
        match &mut self.batch_queues[usize::from(is_retry)] {
            Some(BatchQueue { request, next_start }) if request.at > now => {
                let start = (*next_start).min(now + BATCH_WAIT_MAX);
                *next_start = start + request.gap;
                start - now
            }
            _ => Duration::ZERO,
        }
    }

    /// Puts a message at the end of a line, and returns the delay after which it is due.
    ///
    /// Each message is due three gaps after the one before it, where a gap is the time between two
    /// paced requests. If the line isn't paced, `server_wait` is used as the gap.
    ///
    /// `messages_per_call` is the batch size, if the plugin takes batches. The waker wakes too few
    /// messages at a time to fill a large batch. A whole batch of messages therefore gets the same
    /// due time, one gap after the batch before.
    pub(super) fn push(
        &mut self,
        line: Line,
        server_wait: Duration,
        messages_per_call: Option<usize>,
        now: Instant,
    ) -> Duration {
        if !self.lines.contains_key(&line.cause()) {
            // A line is added, so this is a good time to forget those whose messages are all due.
            self.lines.retain(|_, end| now < end.due + FALLBACK_DELAY);
        }
        let next_send = self.paces.next_send(line, now);
        let gap = next_send.map_or(server_wait, |next_send| next_send.gap);
        let end =
            self.lines.entry(line.cause()).or_insert(LineEnd { line, due: now, batch_room: 0 });
        let takes_batches = messages_per_call.is_some();
        let joins_last_batch = end.batch_room > 0 && end.due > now;
        if !joins_last_batch {
            let step = if takes_batches { gap } else { 3 * gap };
            end.due = (end.due.max(now) + step).min(now + HOLD_MAX);
            end.batch_room = messages_per_call.unwrap_or(1);
        }
        end.batch_room -= 1;
        let due_in = end.due - now;
        // A single message in a paced line is left to the waker, so it gets a much later due time.
        // A batch becomes due by itself, unless it has retries that would only be refused again.
        let is_paced = next_send.is_some();
        let waits_to_be_woken = if takes_batches { self.is_refused(line, now) } else { is_paced };
        if waits_to_be_woken { due_in + FALLBACK_DELAY } else { due_in }
    }

    /// Returns the line that `cause` identifies, if this relay has held back a message in it.
    pub(super) fn line(&self, cause: Dependency) -> Option<Line> {
        Some(self.lines.get(&cause)?.line)
    }

    /// Returns how many requests a paced line may send within [`BRIEF_WAIT`] from now. Returns
    /// `None` if the line isn't paced.
    pub(super) fn requests_allowed(&self, line: Line, now: Instant) -> Option<usize> {
        let next_send = self.paces.next_send(line, now)?;
        let Some(time_left) = (now + BRIEF_WAIT).checked_duration_since(next_send.at) else {
            return Some(0);
        };
        // The next request, and one more for each gap that fits after it.
        Some(1 + time_left.div_duration_f64(next_send.gap) as usize)
    }

    /// Returns whether a line has retries for a destination that refuses every request.
    pub(super) fn is_refused(&self, line: Line, now: Instant) -> bool {
        line.is_retry && self.paces.refuses_all(line.destination, now)
    }

    /// Returns whether any line that has had held-back messages is still paced.
    pub(super) fn has_paced_line(&self, now: Instant) -> bool {
        self.lines.values().any(|end| self.paces.next_send(end.line, now).is_some())
    }
}
