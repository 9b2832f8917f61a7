//! Decides when a running call may send a request, and how many held-back messages can be woken.
//!
//! Two things can keep a request from being sent at once:
//!
//! - Its destination is *paced*: it has refused requests, so they now keep a minimum gap. A
//!   plugin's `held_back` tracks that.
//! - Its *server* (an origin, a broker or an endpoint) has reached its limit on calls in flight. A
//!   plugin's `automatic` tracks that.
//!
//! The call then waits briefly, or it is ended and its message is *held back* in the table.
//! Held-back messages wait in a [`Line`], until the *waker* task makes them due. Each destination
//! has two lines: one for first attempts, and one for retries.

use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{Caller, PacingDecision, PacingRequest};
use outboxd_core::failure::Dependency;
use outboxd_core::pacing::{Line, Paces};

use super::calls::Capacity;

/// What the waker needs to know to decide how many held-back messages of a line to wake.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineRoom {
    /// How many more calls the destination can take. `None` if nothing limits it on this relay.
    pub calls: Option<usize>,
    /// How many messages fit into one call. `None` unless the plugin takes batches.
    pub messages_per_call: Option<usize>,
    /// Whether the line's messages are retries for a destination that refuses every request, so
    /// that they would only be refused again.
    pub is_refused: bool,
    /// How many of the plugin's messages have started so far.
    pub started_messages: u64,
}

impl<M> Capacity<M> {
    /// Decides when a request of a running call may be sent. Also returns whether the call has
    /// *moved*. If each of a plugin's servers has its own limit, a call counts against that limit
    /// from its first request on, and frees the plugin's slot (see [`super::automatic`]).
    pub fn take_turn(
        &mut self,
        caller: &Caller,
        request: PacingRequest,
        now: Instant,
    ) -> (PacingDecision, bool) {
        let plugin = self.existing_plugin(&caller.plugin);
        let moved = if plugin.has_limit_per_server() {
            plugin.automatic.move_call(caller, request, now)
        } else {
            Ok(false)
        };
        let has_moved = match moved {
            Ok(has_moved) => has_moved,
            // The server is full, so the request asks again shortly or is held back.
            Err(decision) => return (decision, false),
        };
        let decision = plugin.held_back.take_turn(caller, request, plugin.slots(), now);
        if has_moved && plugin.has_room_for_claim(now) {
            // Let the outboxes that wait for a slot claim again, and the caller's too.
            let except_outbox = None;
            self.wake_waiting(except_outbox, now);
            self.to_wake.push(caller.outbox);
        }
        (decision, has_moved)
    }

    /// Returns how long a batch of retries or of first attempts waits before its call starts.
    pub fn queue_batch(&mut self, plugin: &str, is_retry: bool, now: Instant) -> Duration {
        let Some(plugin) = self.plugins.get_mut(plugin) else { return Duration::ZERO };
        plugin.held_back.queue_batch(is_retry, now)
    }

    /// Returns the pacing state of a plugin's destinations.
    pub fn paces(&mut self, plugin: &str) -> Option<&mut Paces> {
        Some(&mut self.plugins.get_mut(plugin)?.held_back.paces)
    }

    /// Puts a message at the end of a line, and returns the delay after which it is due.
    pub fn hold_back(&mut self, plugin: &str, line: Line, now: Instant) -> Duration {
        let Some(plugin) = self.plugins.get_mut(plugin) else { return Duration::ZERO };
        let server_wait = plugin.automatic.expected_wait(line, now);
        let messages_per_call = plugin.batch_load().map(|load| load.messages_per_call);
        plugin.held_back.push(line, server_wait, messages_per_call, now)
    }

    /// Returns the room of a line. `cause` is the line's ID in the table, where it is stored with
    /// each held-back message.
    pub fn line_room(&self, plugin: &str, cause: Dependency, now: Instant) -> LineRoom {
        let Some(plugin) = self.plugins.get(plugin) else { return LineRoom::default() };
        let messages_per_call = plugin.batch_load().map(|load| load.messages_per_call);
        let room = LineRoom {
            messages_per_call,
            started_messages: plugin.started_messages,
            ..LineRoom::default()
        };
        let Some(line) = plugin.held_back.line(cause) else { return room };
        let allowed_by_pacing = plugin.held_back.requests_allowed(line, now);
        let allowed_by_server = plugin.automatic.room(line, now);
        let calls = [allowed_by_pacing, allowed_by_server].into_iter().flatten().min();
        LineRoom { calls, is_refused: plugin.held_back.is_refused(line, now), ..room }
    }
}
