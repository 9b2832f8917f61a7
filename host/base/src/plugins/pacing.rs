//! Paces the requests of one call. Whoever sends them takes a turn first, and reports each reply.
//!
//! A destination is known only once the call asks for it. If its first request has to wait for long, the call is *held back*: the
//! host ends it, and its message waits in the table. A later request waits in its slot, since the earlier ones would be repeated.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::pacing::{Destination, Line, Paces, Reply, Ticket};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

/// How long a first request waits for a slowed destination. It keeps a slot from other destinations meanwhile.
pub const BRIEF_WAIT: Duration = Duration::from_millis(100);
/// How long it waits for a call to end there, or if its caller is patient.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// How often a request asks whether its destination has room again.
const ASK_EVERY: Duration = Duration::from_millis(5);

/// The relay's side, which keeps the paces and limits of each plugin.
pub trait Pacer: Send + Sync {
    fn take_turn(self: Arc<Self>, caller: &Caller, request: TurnRequest) -> Turn;

    /// Reads or changes a plugin's paces.
    fn with_paces(&self, plugin: &str, change: &mut dyn FnMut(&mut Paces, Instant));
}

/// Identifies a call to its relay.
#[derive(Clone, Debug)]
pub struct Caller {
    pub plugin: Arc<str>,
    pub outbox: u64,
    pub number: u64,
    pub is_retry: bool,
    /// It is a batch, or its message has waited in the table before.
    pub is_patient: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct TurnRequest {
    pub to: Destination,
    /// How long it can still wait in its slot.
    pub patience: Duration,
    /// Whether its call can be held back. If not, it is sent when its patience ends.
    pub can_hold: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Turn {
    After {
        wait: Duration,
        ticket: Ticket,
    },
    /// The destination has its most calls in flight, and one should end soon.
    AskAgain,
    Hold(Line),
}

/// How pacing affected a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Paced {
    #[default]
    No,
    /// It sent nothing, and has to wait in this line. Its outcome means nothing.
    HeldBack(Line),
    /// Its last request was refused.
    Refused,
    /// All of its writes were throttled, by a destination that accepts others.
    Throttled,
    /// Its only request had one part for each message of its batch. Some were stored, and the others throttled.
    PartlyThrottled,
}

impl Paced {
    pub fn is_held_back(self) -> bool {
        matches!(self, Paced::HeldBack(_))
    }
}

pub struct CallPacing {
    pacer: Arc<dyn Pacer>,
    caller: Caller,
    state: Mutex<State>,
    held_back: Notify,
}

#[derive(Default)]
struct State {
    requests: Vec<Request>,
    last_replied: Option<usize>,
    must_finish: bool,
    held_by: Option<Line>,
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
    pub fn new(pacer: Arc<dyn Pacer>, caller: Caller) -> CallPacing {
        CallPacing { pacer, caller, state: Mutex::default(), held_back: Notify::new() }
    }

    /// Returns the pacing of a batch call that this message leads.
    pub fn for_batch(&self) -> CallPacing {
        CallPacing::new(self.pacer.clone(), Caller { is_patient: true, ..self.caller.clone() })
    }

    /// Waits for a request's turn, for at most `patience`. If the call is held back this never returns, so that the handler
    /// sees no error that it could catch.
    pub async fn begin(&self, to: Destination, is_write: bool, patience: Duration) -> RequestId {
        let mut waited = Duration::ZERO;
        loop {
            match self.take_turn(to, is_write, patience, waited) {
                (Turn::After { wait, .. }, id) => {
                    if !wait.is_zero() {
                        Box::pin(sleep(wait)).await;
                    }
                    return id;
                }
                (Turn::AskAgain, _) => Box::pin(sleep(ASK_EVERY)).await,
                (Turn::Hold(_), _) => return std::future::pending().await,
            }
            waited += ASK_EVERY;
        }
    }

    /// Keeps the state locked, so that a call is never held back while a concurrent request of it gets a turn.
    fn take_turn(&self, to: Destination, is_write: bool, patience: Duration, waited: Duration) -> (Turn, RequestId) {
        let mut state = self.state.lock();
        self.report(&mut state);
        let id = RequestId(state.requests.len());
        let can_hold = state.requests.is_empty() && !state.must_finish;
        // It must leave the call most of its deadline.
        let patience = if can_hold { LONG_WAIT.min(patience / 4) } else { patience }.saturating_sub(waited);
        let ask = || self.pacer.clone().take_turn(&self.caller, TurnRequest { to, patience, can_hold });
        let turn = state.held_by.map_or_else(ask, Turn::Hold);
        match turn {
            Turn::After { ticket, .. } => {
                state.requests.push(Request { to, ticket, is_write, reply: None, is_reported: false });
            }
            Turn::AskAgain => {}
            Turn::Hold(line) => {
                state.held_by = Some(line);
                self.held_back.notify_one();
            }
        }
        (turn, id)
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
            self.pacer.with_paces(&self.caller.plugin, &mut |paces, now| paces.slow_down(request.ticket, now));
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
        if let Some(line) = state.held_by {
            return Paced::HeldBack(line);
        }
        let last = state.last_replied.map(|last| &state.requests[last]);
        let Some(last) = last.filter(|last| last.reply.is_some_and(Reply::is_refusal)) else { return Paced::No };
        let mut writes =
            state.requests.iter().filter(|request| request.is_write).chain([last]).map(|request| request.reply);
        let mut accepts_others = false;
        let mut ask = |paces: &mut Paces, now| accepts_others = paces.accepts_others(last.ticket, last.to, now);
        self.pacer.with_paces(&self.caller.plugin, &mut ask);
        if had_other_effects || !accepts_others {
            Paced::Refused
        } else if writes.all(|reply| reply == Some(Reply::Throttled)) {
            Paced::Throttled
        } else if state.requests.len() == 1 && last.reply == Some(Reply::PartlyThrottled) {
            Paced::PartlyThrottled
        } else {
            Paced::Refused
        }
    }

    fn report(&self, state: &mut State) {
        for request in state.requests.iter_mut().filter(|request| !request.is_reported) {
            if let Some(reply) = request.reply {
                request.is_reported = true;
                self.pacer.with_paces(&self.caller.plugin, &mut |paces, now| paces.end(request.ticket, reply, now));
            }
        }
    }
}

impl Drop for CallPacing {
    fn drop(&mut self) {
        self.finish(true);
    }
}
