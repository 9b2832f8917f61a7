//! Paces the requests of one call. Whoever sends them takes a turn first, and reports each reply.
//!
//! A destination is known only once the call asks for it. If its first request has to wait, the call is *held back*: the host
//! ends it, and makes it again on its turn. A later request waits in its slot, since the earlier ones would be repeated.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::failure::Dependency;
use outboxd_core::pacing::{Destination, Reply, Ticket};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

/// The relay's side, which keeps the paces of each plugin.
pub trait Pacer: Send + Sync {
    fn take_turn(&self, plugin: &str, request: TurnRequest) -> Turn;

    fn end(&self, plugin: &str, ticket: Ticket, reply: Reply);

    /// Slows the pace of a request that has ended.
    fn slow_down(&self, plugin: &str, ticket: Ticket);

    fn accepts_others(&self, plugin: &str, ticket: Ticket, to: Destination) -> bool;
}

#[derive(Clone, Copy, Debug)]
pub struct TurnRequest {
    pub to: Destination,
    pub is_retry: bool,
    /// How long it can wait in its slot.
    pub patience: Duration,
    /// Whether its call can be held back. If not, it is sent when its patience ends.
    pub can_hold: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Turn {
    /// `is_behind` says that other requests wait too.
    After { wait: Duration, ticket: Ticket, is_behind: bool },
    /// The call is held back for this pace.
    Hold(Dependency),
}

/// How pacing affected a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Paced {
    #[default]
    No,
    /// It sent nothing, and has to wait for this pace. Its outcome means nothing.
    HeldBack(Dependency),
    /// Its last request was refused.
    Refused,
    /// All of its writes were throttled, by a destination that accepts others.
    Throttled,
}

impl Paced {
    pub fn is_held_back(self) -> bool {
        matches!(self, Paced::HeldBack(_))
    }
}

pub struct CallPacing {
    pacer: Arc<dyn Pacer>,
    plugin: Arc<str>,
    is_retry: bool,
    /// A batch is expensive to collect again, so its first request waits too.
    is_batch: bool,
    state: Mutex<State>,
    held_back: Notify,
}

#[derive(Default)]
struct State {
    /// The turn for which a call that was held back is made again.
    granted: Option<Ticket>,
    requests: Vec<Request>,
    last_replied: Option<usize>,
    must_finish: bool,
    held_by: Option<Dependency>,
}

struct Request {
    to: Destination,
    ticket: Ticket,
    is_write: bool,
    reply: Option<Reply>,
    /// Whether the pacer has the reply. It gets it late, because the handler may still find that it was throttled.
    is_reported: bool,
}

/// Identifies a request within its call.
#[derive(Clone, Copy, Debug)]
pub struct RequestId(usize);

impl CallPacing {
    pub fn new(pacer: Arc<dyn Pacer>, plugin: Arc<str>, is_retry: bool, granted: Option<Ticket>) -> CallPacing {
        let state = Mutex::new(State { granted, ..State::default() });
        CallPacing { pacer, plugin, is_retry, is_batch: false, state, held_back: Notify::new() }
    }

    /// Returns the pacing of a batch call that this message leads.
    pub fn for_batch(&self) -> CallPacing {
        let mut batch = CallPacing::new(self.pacer.clone(), self.plugin.clone(), self.is_retry, None);
        batch.is_batch = true;
        batch
    }

    /// Waits for a request's turn, for at most `patience`. If the call is held back this never returns, so that the handler
    /// sees no error that it could catch.
    pub async fn begin(&self, to: Destination, is_write: bool, patience: Duration) -> RequestId {
        let Some((id, wait)) = self.take_turn(to, is_write, patience) else {
            self.held_back.notify_one();
            return std::future::pending().await;
        };
        if !wait.is_zero() {
            Box::pin(sleep(wait)).await;
        }
        id
    }

    fn take_turn(&self, to: Destination, is_write: bool, patience: Duration) -> Option<(RequestId, Duration)> {
        let mut state = self.state.lock();
        self.report(&mut state);
        let can_hold = state.requests.is_empty() && !state.must_finish;
        let patience = match can_hold {
            // It must leave the batch most of its deadline.
            true if self.is_batch => (patience / 4).min(Duration::from_secs(2)),
            true => Duration::ZERO,
            false => patience,
        };
        let turn = match state.granted.take() {
            _ if state.held_by.is_some() => return None,
            Some(ticket) => Turn::After { wait: Duration::ZERO, ticket, is_behind: false },
            None => self.pacer.take_turn(&self.plugin, TurnRequest { to, is_retry: self.is_retry, patience, can_hold }),
        };
        match turn {
            Turn::After { wait, ticket, is_behind } => {
                if is_behind {
                    self.slow_first_destination(&state, ticket);
                }
                state.requests.push(Request { to, ticket, is_write, reply: None, is_reported: false });
                Some((RequestId(state.requests.len() - 1), wait))
            }
            Turn::Hold(pace) => {
                state.held_by = Some(pace);
                None
            }
        }
    }

    pub fn end(&self, id: RequestId, reply: Reply) {
        let mut state = self.state.lock();
        state.requests[id.0].reply = Some(reply);
        state.last_replied = Some(id.0);
    }

    /// Notes that the call has done something that its repeat would notice, and so can't be held back any more.
    pub fn rule_out_holding(&self) {
        self.state.lock().must_finish = true;
    }

    /// Corrects the last reply, for a handler that knows the target's protocol.
    pub fn report_throttled(&self) {
        let mut state = self.state.lock();
        let Some(last) = state.last_replied else { return };
        let request = &mut state.requests[last];
        if request.reply.replace(Reply::Throttled).is_some_and(|reply| !reply.is_refusal()) && request.is_reported {
            self.pacer.slow_down(&self.plugin, request.ticket);
        }
    }

    /// Returns when the call is held back, and has to be ended.
    pub async fn held_back(&self) {
        self.held_back.notified().await;
    }

    /// Ends the call. `had_other_effects` covers what took no turn, such as raw TCP.
    pub fn finish(&self, had_other_effects: bool) -> Paced {
        let mut state = self.state.lock();
        state.requests.iter_mut().for_each(|request| _ = request.reply.get_or_insert(Reply::Other));
        self.report(&mut state);
        if let Some(unused) = state.granted.take() {
            self.pacer.end(&self.plugin, unused, Reply::Other);
        }
        if let Some(pace) = state.held_by {
            return Paced::HeldBack(pace);
        }
        let last = state.last_replied.map(|last| &state.requests[last]);
        let Some(last) = last.filter(|last| last.reply.is_some_and(Reply::is_refusal)) else { return Paced::No };
        let mut writes = state.requests.iter().filter(|request| request.is_write).chain([last]);
        let had_no_effect = !had_other_effects && writes.all(|request| request.reply == Some(Reply::Throttled));
        if had_no_effect && self.pacer.accepts_others(&self.plugin, last.ticket, last.to) {
            Paced::Throttled
        } else {
            Paced::Refused
        }
    }

    fn report(&self, state: &mut State) {
        for index in 0..state.requests.len() {
            let Request { ticket, reply: Some(reply), is_reported: false, .. } = state.requests[index] else {
                continue;
            };
            state.requests[index].is_reported = true;
            self.pacer.end(&self.plugin, ticket, reply);
            if reply == Reply::Throttled {
                self.slow_first_destination(state, ticket);
            }
        }
    }

    /// Calls must start no faster than their `later` request gets through, or each refusal would repeat the first one's effect.
    fn slow_first_destination(&self, state: &State, later: Ticket) {
        if let Some(first) = state.requests.first().filter(|first| first.ticket.pace != later.pace) {
            self.pacer.slow_down(&self.plugin, first.ticket);
        }
    }
}

impl Drop for CallPacing {
    fn drop(&mut self) {
        self.finish(true);
    }
}
