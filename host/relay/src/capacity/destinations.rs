//! Admits a running call's requests to their destinations, and says how many held-back messages those have room for.

use std::time::{Duration, Instant};

use outboxd_base::plugins::pacing::{Caller, Turn, TurnRequest};
use outboxd_core::failure::Dependency;
use outboxd_core::pacing::{Line, Paces};

use super::calls::Capacity;

/// What a line of held-back messages can take.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineRoom {
    /// `None` if nothing slows the line on this relay.
    pub calls: Option<usize>,
    /// The messages in each of the plugin's batches.
    pub per_call: Option<usize>,
    /// Its messages are retries that would only be refused again.
    pub is_refused: bool,
    /// How many of the plugin's messages have started so far.
    pub starts: u64,
}

impl<M> Capacity<M> {
    /// Also returns whether the call has freed its slot.
    pub fn take_turn(&mut self, caller: &Caller, request: TurnRequest, now: Instant) -> (Turn, bool) {
        let plugin = self.running_plugin(&caller.plugin);
        let moved = if plugin.moves_calls() { plugin.automatic.move_call(caller, request, now) } else { Ok(false) };
        let has_moved = match moved {
            Ok(has_moved) => has_moved,
            Err(turn) => return (turn, false),
        };
        let turn = plugin.held_back.take_turn(caller, request, plugin.slots(), now);
        if has_moved && plugin.has_room(now) {
            self.wake_waiting(None, now);
            self.to_wake.push(caller.outbox);
        }
        (turn, has_moved)
    }

    pub fn paces(&mut self, plugin: &str) -> Option<&mut Paces> {
        Some(&mut self.plugins.get_mut(plugin)?.held_back.paces)
    }

    /// Puts a message at the end of a line, and returns when it is due.
    pub fn hold_back(&mut self, plugin: &str, line: Line, now: Instant) -> Duration {
        let Some(plugin) = self.plugins.get_mut(plugin) else { return Duration::ZERO };
        plugin.held_back.push(
            line,
            plugin.automatic.wait(line, now),
            plugin.batch_load().map(|load| load.per_call),
            now,
        )
    }

    pub fn line_room(&self, plugin: &str, cause: Dependency, now: Instant) -> LineRoom {
        let Some(plugin) = self.plugins.get(plugin) else { return LineRoom::default() };
        let per_call = plugin.batch_load().map(|load| load.per_call);
        let room = LineRoom { per_call, starts: plugin.starts, ..LineRoom::default() };
        let Some(line) = plugin.held_back.line(cause) else { return room };
        let calls = plugin.held_back.free_turns(line, now).into_iter().chain(plugin.automatic.room(line, now)).min();
        LineRoom { calls, is_refused: plugin.held_back.is_refused(line, now), ..room }
    }
}
