//! A small model of the lease protocol: how claims, calls, settles, renewals and faults change rows
//! and relays. The core's own `admit` and `decide` determine each message's next state.
//!
//! The model is more forgiving than the real relay in one way: a relay that resumes after a stall
//! notices at once that it has lost its lease. The real one checks every thirtieth of a lease, so
//! it may continue a call for that long.

use std::time::Duration;

use outboxd_core::{
    Attempt, Blame, Claim, Jitter, LeaseId, Message, MessageId, Order, Outcome, Payload, Reason,
    RetryPolicy, Transition, admit, decide,
};
use uuid::Uuid;

pub const RELAYS: usize = 2;
pub const MAX_MESSAGES: usize = 3;
pub const MAX_ATTEMPTS: u32 = 3;
pub const MAX_LAPSES: u32 = 2;

/// The fence of a settle, and the leases that a relay trusts. All variants except the first are
/// bugs, which the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    AsBuilt,
    NoFence,
    FenceByAttempts,
    TrustsTooLong,
    CallsExhaustedMessages,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RowState {
    Pending,
    Processing,
    Delivered,
    Dead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Row {
    pub state: RowState,
    pub attempts: u8,
    pub lapses: u8,
    /// The lease has ended, on the database's clock.
    pub is_lease_expired: bool,
    pub has_succeeded: bool,
    /// Whether a lease expiry or an operator's action would explain a duplicate.
    pub may_repeat: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Write {
    Delivered,
    Pending,
    Released,
    Dead,
}

/// A relay's work on one message. Lease ids never repeat, so the model only needs to know whether
/// the task has the row's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Task {
    pub message: u8,
    pub attempt: u8,
    pub has_the_lease: bool,
    /// An operator discarded the message. The relay learns that at its next renewal.
    pub was_discarded: bool,
    /// The relay trusts its lease, by its own clock.
    pub is_trusted: bool,
    /// The result, or nothing while the call runs.
    pub result: Option<Write>,
}

/// A relay with one slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Relay {
    pub is_paused: bool,
    pub is_stopping: bool,
    pub task: Option<Task>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World<const N: usize> {
    pub rows: [Row; N],
    pub relays: [Relay; RELAYS],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Event {
    Claimed,
    ClaimResponseLost,
    Refused,
    Succeeded,
    /// The call did not succeed, and the result says delivered.
    FailedAndDelivered,
    /// The message succeeded twice, and no event explains it.
    UnexplainedDuplicate,
    Failed,
    Interrupted,
    Settled,
    SettledLate,
    Fenced,
    /// A settle found the row although its relay had lost the lease, whether or not the response
    /// arrived.
    SettledWithoutLease,
    SettleResponseLost,
    ResultDropped,
    Renewed,
    NoticedLostLease,
    TrustEnded,
    LeaseExpired,
    LeaseExpiredDuringCall,
    Crashed,
    Paused,
    Resumed,
    Stopping,
    Exited,
    Discarded,
    Redriven,
}

impl Event {
    /// Whether the event happens by itself in a world without faults.
    pub fn is_progress(self) -> bool {
        use Event::*;
        !matches!(
            self,
            ClaimResponseLost
                | SettleResponseLost
                | Failed
                | Crashed
                | Paused
                | Stopping
                | Discarded
                | Redriven
        )
    }
}

impl<const N: usize> World<N> {
    pub fn new() -> Self {
        let row = Row {
            state: RowState::Pending,
            attempts: 0,
            lapses: 0,
            is_lease_expired: false,
            has_succeeded: false,
            may_repeat: false,
        };
        World { rows: [row; N], relays: [Relay::default(); RELAYS] }
    }

    /// The world with its relays sorted, so that their names make no difference.
    pub fn sorted(mut self) -> Self {
        self.relays.sort_unstable();
        self
    }

    /// All events that may happen next.
    pub fn next(&self, rules: Rules) -> Vec<(Event, World<N>)> {
        let mut next = Vec::new();
        for relay in 0..RELAYS {
            self.next_of_relay(relay, rules, &mut next);
        }
        for message in 0..N {
            self.next_of_message(message, rules, &mut next);
        }
        next
    }

    fn next_of_relay(&self, relay: usize, rules: Rules, next: &mut Vec<(Event, World<N>)>) {
        let with = |change: &dyn Fn(&mut Relay)| {
            let mut world = *self;
            change(&mut world.relays[relay]);
            world
        };
        let me = self.relays[relay];
        next.push((Event::Crashed, with(&|relay| *relay = Relay::default())));
        if me.is_paused {
            let mut world = with(&|relay| relay.is_paused = false);
            if let Some(task) = &mut world.relays[relay].task {
                task.is_trusted &=
                    task.has_the_lease && !self.rows[task.message as usize].is_lease_expired;
            }
            next.push((Event::Resumed, world));
            return;
        }
        next.push((Event::Paused, with(&|relay| relay.is_paused = true)));
        let Some(task) = me.task else {
            if me.is_stopping {
                next.push((Event::Exited, with(&|relay| relay.is_stopping = false)));
            } else {
                (0..N).for_each(|message| self.claim(relay, message, rules, next));
            }
            return;
        };
        if !me.is_stopping {
            next.push((Event::Stopping, with(&|relay| relay.is_stopping = true)));
        }
        let with_task = |task: Option<Task>| with(&|relay| relay.task = task);
        if task.is_trusted {
            next.push((Event::TrustEnded, with_task(Some(Task { is_trusted: false, ..task }))));
        }
        match task.result {
            None => {
                for (event, outcome) in outcomes(me.is_stopping) {
                    let result = decided(outcome, task.attempt);
                    let mut world = with_task(Some(Task { result: Some(result), ..task }));
                    let row = &mut world.rows[task.message as usize];
                    let is_duplicate =
                        event == Event::Succeeded && row.has_succeeded && !row.may_repeat;
                    row.has_succeeded |= event == Event::Succeeded;
                    let is_wrong = result == Write::Delivered && event != Event::Succeeded;
                    next.push(match (is_duplicate, is_wrong) {
                        (true, _) => (Event::UnexplainedDuplicate, world),
                        (_, true) => (Event::FailedAndDelivered, world),
                        _ => (event, world),
                    });
                }
                if !task.is_trusted {
                    next.push((Event::NoticedLostLease, with_task(None)));
                }
                self.renew(
                    task,
                    with_task(Some(Task { is_trusted: true, ..task })),
                    with_task(None),
                    next,
                );
            }
            Some(write) => {
                let (found, world) = self.settled(task, write, rules);
                let is_late = self.rows[task.message as usize].is_lease_expired;
                let (event, unanswered) = match found {
                    true if !task.has_the_lease => {
                        (Event::SettledWithoutLease, Event::SettledWithoutLease)
                    }
                    true if is_late => (Event::SettledLate, Event::SettleResponseLost),
                    true => (Event::Settled, Event::SettleResponseLost),
                    false => (Event::Fenced, Event::SettleResponseLost),
                };
                let done = |mut world: World<N>| {
                    world.relays[relay].task = None;
                    world
                };
                next.push((event, done(world)));
                next.push((unanswered, world));
                if !task.is_trusted {
                    next.push((Event::ResultDropped, with_task(None)));
                }
            }
        }
    }

    fn claim(&self, relay: usize, message: usize, rules: Rules, next: &mut Vec<(Event, World<N>)>) {
        let row = self.rows[message];
        let has_lapsed = row.state == RowState::Processing;
        if !(row.state == RowState::Pending || has_lapsed && row.is_lease_expired) {
            return;
        }
        let mut world = *self;
        world.forget_leases_of(message);
        // Claims whose responses are lost can repeat forever, so the counts are capped. A higher
        // count would change nothing, since a refused message never gets an attempt back.
        let attempts = (row.attempts + 1).min(MAX_ATTEMPTS as u8 + 1);
        let lapses = (row.lapses + u8::from(has_lapsed)).min(MAX_LAPSES as u8);
        world.rows[message] = Row {
            state: RowState::Processing,
            attempts,
            lapses,
            is_lease_expired: false,
            ..self.rows[message]
        };
        next.push((Event::ClaimResponseLost, world));
        let refused = admit(&claim(attempts, lapses), &policy(), MAX_LAPSES).err();
        let (event, result) = match refused {
            Some(refused) if rules != Rules::CallsExhaustedMessages => {
                (Event::Refused, Some(decided(refused, attempts)))
            }
            _ => (Event::Claimed, None),
        };
        let message = message as u8;
        world.relays[relay].task = Some(Task {
            message,
            attempt: attempts,
            has_the_lease: true,
            was_discarded: false,
            is_trusted: true,
            result,
        });
        next.push((event, world));
    }

    /// `kept` and `lost` are the worlds after the relay has learned that it has kept or lost its
    /// lease.
    fn renew(
        &self,
        task: Task,
        mut kept: World<N>,
        lost: World<N>,
        next: &mut Vec<(Event, World<N>)>,
    ) {
        if task.has_the_lease {
            kept.rows[task.message as usize].is_lease_expired = false;
            next.push((Event::Renewed, kept));
        } else {
            next.push((Event::NoticedLostLease, lost));
        }
    }

    /// Applies a settle that has reached the database. Returns whether it found its row, and the
    /// world after it.
    fn settled(&self, task: Task, write: Write, rules: Rules) -> (bool, World<N>) {
        let mut world = *self;
        let row = &mut world.rows[task.message as usize];
        let is_found = row.state == RowState::Processing
            && match rules {
                Rules::NoFence => true,
                Rules::FenceByAttempts => row.attempts == task.attempt,
                _ => task.has_the_lease,
            };
        if !is_found {
            return (false, world);
        }
        row.is_lease_expired = false;
        match write {
            Write::Delivered => row.state = RowState::Delivered,
            Write::Dead => row.state = RowState::Dead,
            Write::Pending => row.state = RowState::Pending,
            Write::Released => {
                row.state = RowState::Pending;
                row.attempts -= 1;
            }
        }
        if write != Write::Released {
            row.lapses = 0;
        }
        world.forget_leases_of(task.message as usize);
        (true, world)
    }

    fn next_of_message(&self, message: usize, rules: Rules, next: &mut Vec<(Event, World<N>)>) {
        let row = self.rows[message];
        let mut world = *self;
        let of_it = |relay: &&Relay| {
            relay.task.is_some_and(|task| task.message as usize == message && task.has_the_lease)
        };
        let holder = self.relays.iter().find(of_it);
        match row.state {
            RowState::Processing if !row.is_lease_expired => {
                // A relay trusts its lease for a shorter time than the database grants it, unless
                // the relay has stalled.
                let is_trusted = holder.is_some_and(|relay| {
                    !relay.is_paused && relay.task.is_some_and(|task| task.is_trusted)
                });
                if !is_trusted || rules == Rules::TrustsTooLong {
                    world.rows[message] = Row { is_lease_expired: true, may_repeat: true, ..row };
                    let in_a_call = holder
                        .and_then(|relay| relay.task)
                        .is_some_and(|task| task.result.is_none());
                    next.push((
                        if in_a_call { Event::LeaseExpiredDuringCall } else { Event::LeaseExpired },
                        world,
                    ));
                }
            }
            RowState::Dead => {
                let pending = RowState::Pending;
                world.rows[message] =
                    Row { state: pending, attempts: 0, lapses: 0, may_repeat: true, ..row };
                next.push((Event::Redriven, world));
            }
            _ => {}
        }
        if matches!(row.state, RowState::Pending | RowState::Processing) {
            world = *self;
            world.rows[message] =
                Row { state: RowState::Dead, is_lease_expired: false, may_repeat: true, ..row };
            for relay in &mut world.relays {
                let task = relay
                    .task
                    .as_mut()
                    .filter(|task| task.message as usize == message && task.has_the_lease);
                task.into_iter().for_each(|task| task.was_discarded = true);
            }
            world.forget_leases_of(message);
            next.push((Event::Discarded, world));
        }
    }

    fn forget_leases_of(&mut self, message: usize) {
        for relay in &mut self.relays {
            if let Some(task) = relay.task.as_mut().filter(|task| task.message as usize == message)
            {
                task.has_the_lease = false;
            }
        }
    }

    pub fn is_finished(&self) -> bool {
        self.rows.iter().all(|row| matches!(row.state, RowState::Delivered | RowState::Dead))
            && self.relays.iter().all(|relay| relay.task.is_none())
    }
}

fn outcomes(is_stopping: bool) -> Vec<(Event, Outcome)> {
    let error = String::new;
    let mut outcomes = vec![
        (Event::Succeeded, Outcome::Success),
        (Event::Failed, Outcome::Retry { error: error(), after: None }),
        (Event::Failed, Outcome::Cancel { error: error() }),
        (
            Event::Failed,
            Outcome::Fault { reason: Reason::Trap, error: error(), blame: Blame::Plugin },
        ),
    ];
    if is_stopping {
        let interrupted =
            Outcome::Fault { reason: Reason::Interrupted, error: error(), blame: Blame::Host };
        outcomes.push((Event::Interrupted, interrupted));
    }
    outcomes
}

fn policy() -> RetryPolicy {
    RetryPolicy { max_attempts: MAX_ATTEMPTS, pause: Duration::ZERO, ..RetryPolicy::default() }
}

fn decided(outcome: Outcome, attempt: u8) -> Write {
    match decide(outcome, None, Attempt(attempt.into()), &policy(), Jitter::new(1.0)) {
        Transition::Delivered => Write::Delivered,
        Transition::Pending { .. } => Write::Pending,
        Transition::Released { .. } => Write::Released,
        Transition::Dead { .. } => Write::Dead,
    }
}

fn claim(attempts: u8, lapses: u8) -> Claim {
    let payload = Payload::Bytes(Vec::new());
    let topic = String::new();
    let headers = Vec::new();
    let message = Message {
        id: MessageId(Uuid::nil()),
        topic: topic.into(),
        key: None,
        payload,
        headers,
        created_at_ms: 0,
    };
    let attempt = Attempt(attempts.into());
    let lapses = lapses.into();
    Claim {
        message,
        lease_id: LeaseId(Uuid::nil()),
        attempt,
        lapses,
        lapsed: false,
        expired: false,
        order: Order::None,
        key_failures: 0,
        replay: None,
    }
}
