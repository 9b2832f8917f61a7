//! The turns of one plugin's requests at slowed destinations, and when its held-back messages are due.
//!
//! Those messages wait in the table, where the waker fetches them. One that becomes due by itself may have to be held back again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{BRIEF_WAIT, Caller, Turn, TurnRequest};
use outboxd_core::failure::{Dependency, HOLD_MAX};
use outboxd_core::pacing::{Line, Paces};

/// A message that waits to be woken is due after this time plus three times its estimated wait.
const WOKEN_WITHIN: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct HeldBack {
    pub paces: Paces,
    /// By the cause that is stored with their messages.
    lines: BTreeMap<Dependency, LineEnd>,
}

/// The place of the last message in a line.
struct LineEnd {
    line: Line,
    due: Instant,
    /// How many more messages fit into its batch.
    room: usize,
}

impl HeldBack {
    /// Decides when a request of a running call may be sent. `slots` is the plugin's concurrency.
    pub(super) fn take_turn(&mut self, caller: &Caller, request: TurnRequest, slots: usize, now: Instant) -> Turn {
        let line = Line { destination: self.paces.choose(request.to, now), is_retry: caller.is_retry };
        let wait = self.paces.next_turn(line, now).map_or(Duration::ZERO, |turn| turn.at - now);
        if request.can_hold && wait > if caller.is_patient { request.patience } else { BRIEF_WAIT } {
            return Turn::Hold(line);
        }
        let wait = wait.min(request.patience);
        Turn::After { wait, ticket: self.paces.start(line, slots, wait, now) }
    }

    /// Puts a message at the end of a line, and returns when it is due. `server_wait` stands in for the gap of a line that isn't
    /// paced. The waker can't fill a large batch, so `per_call` messages are due together, at their estimated turn.
    pub(super) fn push(
        &mut self,
        line: Line,
        server_wait: Duration,
        per_call: Option<usize>,
        now: Instant,
    ) -> Duration {
        if !self.lines.contains_key(&line.cause()) {
            self.lines.retain(|_, end| now < end.due + WOKEN_WITHIN);
        }
        let turn = self.paces.next_turn(line, now);
        let gap = turn.map_or(server_wait, |turn| turn.gap);
        let end = self.lines.entry(line.cause()).or_insert(LineEnd { line, due: now, room: 0 });
        if end.room == 0 || end.due <= now {
            let step = if per_call.is_some() { gap } else { 3 * gap };
            end.due = (end.due.max(now) + step).min(now + HOLD_MAX);
            end.room = per_call.unwrap_or(1);
        }
        end.room -= 1;
        let due_in = end.due - now;
        let waits_to_be_woken = if per_call.is_some() { self.is_refused(line, now) } else { turn.is_some() };
        if waits_to_be_woken { due_in + WOKEN_WITHIN } else { due_in }
    }

    pub(super) fn line(&self, cause: Dependency) -> Option<Line> {
        Some(self.lines.get(&cause)?.line)
    }

    /// Returns how many turns a line has free until the waker's next page, if it is slowed.
    pub(super) fn free_turns(&self, line: Line, now: Instant) -> Option<usize> {
        let turn = self.paces.next_turn(line, now)?;
        let free = (now + BRIEF_WAIT).checked_duration_since(turn.at);
        Some(free.map_or(0, |free| 1 + free.div_duration_f64(turn.gap) as usize))
    }

    /// Returns whether a line has retries for a destination that refuses every request.
    pub(super) fn is_refused(&self, line: Line, now: Instant) -> bool {
        line.is_retry && self.paces.refuses_all(line.destination, now)
    }

    pub(super) fn is_slowed(&self, now: Instant) -> bool {
        self.lines.values().any(|end| self.paces.next_turn(end.line, now).is_some())
    }
}
