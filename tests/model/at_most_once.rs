//! Models one message under `retry.at_most_once`. Two relays claim it, flush the lease, write to
//! the target and settle. They and the database can crash, and a lease may expire at any moment.
//! The core's own `Writes` and `decide` conclude each attempt.

use outboxd_core::in_doubt::{self, Arrival, Writes};
use outboxd_core::{Attempt, Blame, Jitter, Outcome, Reason, RetryPolicy, Transition, decide};

use crate::protocol::{RowState, Write};
use crate::space::{Model, explore};

const FAULTS: [&str; 6] =
    ["relay crashed", "database crashed", "refused", "unanswered", "interrupted", "redriven"];

/// All variants except the first are bugs, which the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Rules {
    AsBuilt,
    CallsBeforeTheFlush,
    CallsAfterLeaseExpiry,
    ReleaseForgetsLeaseExpiry,
    RetriesInDoubt,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Row {
    state: RowState,
    has_lapsed: bool,
    /// The relay whose task has the lease, unless that task is gone.
    holder: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Task {
    Claimed { has_lapsed: bool },
    Calling,
    Ended(Write),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct World {
    rules: Rules,
    row: Row,
    /// The row as a crash of the database would leave it.
    flushed: Row,
    tasks: [Option<Task>; 2],
    /// The writes that may have arrived.
    sends: u8,
    is_redriven: bool,
}

const PENDING: Row = Row { state: RowState::Pending, has_lapsed: false, holder: None };

impl World {
    fn new(rules: Rules) -> World {
        World {
            rules,
            row: PENDING,
            flushed: PENDING,
            tasks: [None; 2],
            sends: 0,
            is_redriven: false,
        }
    }

    fn with_task(mut self, relay: usize, task: Option<Task>) -> World {
        self.tasks[relay] = task;
        for row in [&mut self.row, &mut self.flushed] {
            row.holder = row.holder.filter(|holder| *holder != relay || task.is_some());
        }
        self
    }

    fn committed(self, row: Row) -> World {
        World { row, flushed: row, ..self }
    }

    fn steps_of(self, relay: usize) -> Vec<(&'static str, World)> {
        let ended = |outcome| self.with_task(relay, Some(Task::Ended(decided(outcome))));
        let mut steps = vec![("relay crashed", self.with_task(relay, None))];
        match self.tasks[relay] {
            None if matches!(self.row.state, RowState::Pending | RowState::Processing) => {
                let has_lapsed = self.row.has_lapsed || self.row.state == RowState::Processing;
                let row = Row { state: RowState::Processing, has_lapsed, holder: Some(relay) };
                steps.push((
                    "claimed",
                    World { row, ..self }.with_task(relay, Some(Task::Claimed { has_lapsed })),
                ));
            }
            None => {}
            Some(Task::Claimed { has_lapsed }) => {
                let calling = self.with_task(relay, Some(Task::Calling));
                steps.push(("interrupted", ended(interrupted())));
                steps.push(match self.rules {
                    rules if has_lapsed && rules != Rules::CallsAfterLeaseExpiry => {
                        ("lapsed into doubt", ended(in_doubt::outcome(in_doubt::LOST_LEASE, None)))
                    }
                    Rules::CallsBeforeTheFlush => ("called", calling),
                    _ if self.row.holder == Some(relay) => ("called", calling.committed(self.row)),
                    _ => ("found its lease lost", ended(interrupted())),
                });
            }
            // A relay that has stalled may write to the target after losing its lease.
            Some(Task::Calling) => {
                let sent = |outcome| World { sends: self.sends + 1, ..ended(outcome) };
                let retry = || Outcome::Retry { error: String::new(), after: None };
                steps.extend([
                    ("accepted", sent(Outcome::Success)),
                    ("refused", ended(self.concluded(Arrival::No, retry()))),
                    ("unanswered", sent(self.concluded(Arrival::Unknown(String::new()), retry()))),
                    ("interrupted", sent(self.concluded(Arrival::InFlight, interrupted()))),
                    ("interrupted", sent(self.concluded(Arrival::Accepted, interrupted()))),
                ]);
            }
            Some(Task::Ended(write)) if self.row.holder == Some(relay) => {
                let state = match write {
                    Write::Delivered => RowState::Delivered,
                    Write::Dead => RowState::Dead,
                    Write::Pending | Write::Released => RowState::Pending,
                };
                let keeps_lapse =
                    write == Write::Released && self.rules != Rules::ReleaseForgetsLeaseExpiry;
                let row =
                    Row { state, has_lapsed: self.row.has_lapsed && keeps_lapse, holder: None };
                steps.push(("settled", self.committed(row).with_task(relay, None)));
            }
            Some(Task::Ended(_)) => steps.push(("fenced", self.with_task(relay, None))),
        }
        steps
    }

    fn concluded(self, arrival: Arrival, failure: Outcome) -> Outcome {
        let mut writes = Writes::default();
        let number = writes.begin("the write".into(), None).unwrap();
        writes.end(number, arrival);
        let doubt = writes.close().filter(|_| self.rules != Rules::RetriesInDoubt);
        doubt.map_or(failure, |doubt| in_doubt::outcome(&doubt, None))
    }
}

fn interrupted() -> Outcome {
    Outcome::Fault { reason: Reason::Interrupted, error: String::new(), blame: Blame::Host }
}

fn decided(outcome: Outcome) -> Write {
    match decide(outcome, None, Attempt(1), &RetryPolicy::default(), Jitter::new(1.0)) {
        Transition::Delivered => Write::Delivered,
        Transition::Pending { .. } => Write::Pending,
        Transition::Released { .. } => Write::Released,
        Transition::Dead { .. } => Write::Dead,
    }
}

impl Model for World {
    fn steps(&self) -> Vec<(&'static str, World)> {
        let mut steps = [self.steps_of(0), self.steps_of(1)].concat();
        steps.push(("flushed", self.committed(self.row)));
        steps.push(("database crashed", self.committed(self.flushed)));
        if self.row.state == RowState::Dead && !self.is_redriven {
            steps.push(("redriven", World { is_redriven: true, ..self.committed(PENDING) }));
        }
        steps
    }

    fn broken_invariant(&self) -> Option<&'static str> {
        (self.sends > 1 + u8::from(self.is_redriven)).then_some("sent again without an operator")
    }

    fn is_finished(&self) -> bool {
        matches!(self.flushed.state, RowState::Delivered | RowState::Dead)
            && self.tasks == [None; 2]
    }
}

#[test]
fn only_an_operator_causes_a_second_send() {
    let events =
        explore(World::new(Rules::AsBuilt), &FAULTS).unwrap_or_else(|broken| panic!("{broken}"));

    let rare = ["lapsed into doubt", "found its lease lost", "fenced"];
    assert!(FAULTS.iter().chain(&rare).all(|event| events.contains(event)), "{events:?}");
}

#[test]
fn the_checks_find_a_lease_that_is_not_durable_an_ignored_lease_expiry_and_a_retry_in_doubt() {
    use Rules::*;
    for rules in
        [CallsBeforeTheFlush, CallsAfterLeaseExpiry, ReleaseForgetsLeaseExpiry, RetriesInDoubt]
    {
        let found = explore(World::new(rules), &FAULTS).err().unwrap_or_default();

        assert!(found.starts_with("sent again without an operator"), "{rules:?}: {found}");
    }
}
