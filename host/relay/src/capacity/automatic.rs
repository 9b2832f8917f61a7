//! A plugin's automatic slots, which follow the [`Limit`] of its destination.
//!
//! If it has several, a call moves to the limit of its server at its first request, and frees its slot. So a slow server keeps
//! no slots from the others, and the plugin as a whole is bounded only by its headroom.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{Caller, Turn, TurnRequest};
use outboxd_core::concurrency::{CONCURRENCY_MAX, CONCURRENCY_START, Call, CallEnd, Headroom, Limit, Restraint};
use outboxd_core::failure::{Dependency, SlotUse};
use outboxd_core::pacing::Line;

/// A new message doesn't wait in its slot for a server whose calls take this long.
const SLOW_CALL: Duration = Duration::from_secs(1);
/// An idle server's limit is forgotten after this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);

pub(super) struct AutomaticSlots {
    pub headroom: Headroom,
    /// The limit of the calls that have not moved.
    own: Limit,
    servers: HashMap<Dependency, Server>,
    /// The calls in flight by their number, with their line if they have moved.
    calls: HashMap<u64, (Call, Option<Line>)>,
    moved: Moved,
    next_cleanup: Instant,
}

struct Server {
    limit: Limit,
    retries: usize,
    last_start: Instant,
    /// How long its last call took.
    took: Duration,
}

/// The calls that use none of the plugin's own slots.
#[derive(Clone, Copy, Default)]
pub(super) struct Moved {
    pub calls: usize,
    pub retries: usize,
}

impl Server {
    /// Estimates how long a call takes while the server is full. A call that is still in flight is evidence too.
    fn call_time(&self, now: Instant) -> Duration {
        self.took.max(now - self.last_start)
    }

    fn room(&self, is_retry: bool, now: Instant) -> usize {
        let (slots, _) = self.limit.get(now);
        let room = slots.saturating_sub(self.limit.running());
        if is_retry { room.min(SlotUse { slots, retries: self.retries }.retry_room()) } else { room }
    }
}

impl AutomaticSlots {
    pub fn new(now: Instant) -> AutomaticSlots {
        AutomaticSlots {
            headroom: Headroom { slots: 0, instances: 0, deadline: Duration::MAX },
            own: Limit::new(now),
            servers: HashMap::new(),
            calls: HashMap::new(),
            moved: Moved::default(),
            next_cleanup: now,
        }
    }

    pub fn own(&self, now: Instant) -> (usize, Restraint) {
        self.own.get(now)
    }

    /// Returns the most calls of the plugin.
    pub fn ceiling(&self) -> usize {
        self.headroom.slots.min(self.headroom.instances).clamp(CONCURRENCY_START, CONCURRENCY_MAX)
    }

    /// Calls beyond the ceiling keep one of the plugin's `own` slots.
    pub fn moved(&self, own: usize) -> Moved {
        let calls = self.moved.calls.min(self.ceiling().saturating_sub(own));
        Moved { calls, retries: self.moved.retries.min(calls) }
    }

    /// Returns how many more calls of a line its server has room for, if that has a limit.
    pub fn room(&self, line: Line, now: Instant) -> Option<usize> {
        Some(self.servers.get(&line.destination)?.room(line.is_retry, now))
    }

    /// Returns how long a message may have to wait for the server of a line.
    pub fn wait(&self, line: Line, now: Instant) -> Duration {
        self.servers.get(&line.destination).map_or(SLOW_CALL, |server| server.call_time(now).max(SLOW_CALL))
    }

    pub fn start(&mut self, number: u64, is_crash_suspect: bool, now: Instant) {
        self.calls.insert(number, (self.own.start(is_crash_suspect, now), None));
    }

    /// Moves a call to the server of its first request, and returns whether it has. The error is what to do if that is full.
    pub fn move_call(&mut self, caller: &Caller, request: TurnRequest, now: Instant) -> Result<bool, Turn> {
        // A request may outlive its call for a moment.
        let Some(unmoved @ (_, None)) = self.calls.get_mut(&caller.number) else { return Ok(false) };
        if now >= self.next_cleanup {
            self.next_cleanup = now + REMEMBERED_FOR;
            self.servers.retain(|_, server| server.limit.idle_for(now) < REMEMBERED_FOR);
        }
        let line = Line { destination: request.to.server, is_retry: caller.is_retry };
        let new = || Server { limit: Limit::new(now), retries: 0, last_start: now, took: Duration::ZERO };
        let server = self.servers.entry(line.destination).or_insert_with(new);
        if server.room(line.is_retry, now) == 0 {
            let would_wait_long = !caller.is_patient && server.call_time(now) >= SLOW_CALL;
            if request.can_hold && (would_wait_long || request.patience.is_zero()) {
                return Err(Turn::Hold(line));
            }
            if !request.patience.is_zero() {
                return Err(Turn::AskAgain);
            }
        }
        self.own.leave(now);
        server.last_start = now;
        server.retries += usize::from(line.is_retry);
        self.moved.calls += 1;
        self.moved.retries += usize::from(line.is_retry);
        *unmoved = (server.limit.start(false, now), Some(line));
        Ok(true)
    }

    /// `end` is `None` if the call says nothing about the load.
    pub fn finish(&mut self, number: u64, is_retry: bool, end: Option<CallEnd>, now: Instant) {
        let Some((call, line)) = self.calls.remove(&number) else { return };
        let mut limit = &mut self.own;
        if let Some(line) = line
            && let Some(server) = self.servers.get_mut(&line.destination)
        {
            server.took = end.map_or(server.took, |_| now - call.started);
            server.retries -= usize::from(line.is_retry);
            self.moved.calls -= 1;
            self.moved.retries -= usize::from(line.is_retry);
            limit = &mut server.limit;
        }
        // The timeout of a retry says more about its message, unless the target has been overloaded. Only retries may be left then.
        let (calls, restraint) = limit.get(now);
        let was_overloaded = calls < CONCURRENCY_START && restraint != Restraint::Refusals;
        match end {
            Some(CallEnd::TimedOut) if is_retry && !was_overloaded => {
                limit.end(call, CallEnd::Other, self.headroom, now)
            }
            Some(end) => limit.end(call, end, self.headroom, now),
            None => limit.leave(now),
        }
    }
}
