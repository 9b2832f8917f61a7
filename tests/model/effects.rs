//! One message whose handler sends three requests with checkpoints between them, and publishes a
//! follow-up. A subscriber's copy is a follow-up too. The core's own code counts the steps and
//! makes their idempotency keys.

use std::collections::BTreeSet;

use outboxd_core::{Checkpoint, MessageId};
use uuid::Uuid;

use crate::space::{Model, explore};

const REQUESTS: u8 = 3;
const FAULTS: [&str; 4] = ["crashed", "taken over", "settled without an answer", "fenced"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Bug {
    SavesWithoutAFence,
    PublishesWithoutAFence,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    bug: Option<Bug>,
    /// The relay that has the lease.
    lease: Option<usize>,
    /// The row's checkpoint. Its one byte counts the requests that are done.
    column: Vec<u8>,
    is_delivered: bool,
    follow_ups: u8,
    calls: [Option<Call>; 2],
    /// The most requests that a `save` has confirmed.
    confirmed: u8,
    /// The requests that the target has seen, with their idempotency keys.
    sent: BTreeSet<(u8, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Call {
    column: Vec<u8>,
    has_sent: bool,
}

fn done(column: &[u8]) -> u8 {
    Checkpoint::from_column(column).map_or(0, |checkpoint| checkpoint.bytes[0])
}

impl World {
    /// Performs a relay's next step, and returns the name of the event.
    fn work(&mut self, relay: usize) -> &'static str {
        let has_lease = self.lease == Some(relay);
        let Some(Call { column, has_sent }) = self.calls[relay].take() else {
            if self.is_delivered {
                return "idle";
            }
            self.calls[relay] = Some(Call { column: self.column.clone(), has_sent: false });
            return if self.lease.replace(relay) == Some(1 - relay) {
                "taken over"
            } else {
                "claimed"
            };
        };
        let last = Checkpoint::from_column(&column);
        let request = done(&column) + 1;
        if !has_sent {
            self.sent.insert((
                request,
                Checkpoint::idempotency_key(last.as_ref(), MessageId(Uuid::nil())),
            ));
            self.calls[relay] = Some(Call { column, has_sent: true });
            "sent"
        } else if request < REQUESTS && (has_lease || self.bug == Some(Bug::SavesWithoutAFence)) {
            self.column =
                Checkpoint::after(last.as_ref(), vec![request]).expect("a new step").to_column();
            self.confirmed = self.confirmed.max(request);
            self.calls[relay] = Some(Call { column: self.column.clone(), has_sent: false });
            "saved"
        } else if has_lease {
            self.is_delivered = true;
            self.lease = None;
            self.follow_ups += 1;
            "settled"
        } else {
            self.follow_ups +=
                u8::from(request == REQUESTS && self.bug == Some(Bug::PublishesWithoutAFence));
            "fenced"
        }
    }
}

impl Model for World {
    fn steps(&self) -> Vec<(&'static str, World)> {
        let mut steps = Vec::new();
        for relay in 0..2 {
            let mut worked = self.clone();
            let mut crashed = self.clone();
            let event = worked.work(relay);
            if event == "settled" {
                steps.push((
                    "settled without an answer",
                    World { calls: self.calls.clone(), ..worked.clone() },
                ));
            }
            crashed.calls[relay] = None;
            steps.extend([(event, worked), ("crashed", crashed)]);
        }
        steps
    }

    fn broken_invariant(&self) -> Option<&'static str> {
        let (requests, keys): (BTreeSet<_>, BTreeSet<_>) = self.sent.iter().cloned().unzip();
        let invariants = [
            (
                self.follow_ups == u8::from(self.is_delivered),
                "a follow-up does not share its cause's fate",
            ),
            (done(&self.column) >= self.confirmed, "a checkpoint is lost"),
            (
                requests.len() == self.sent.len() && keys.len() == self.sent.len(),
                "a request has no key of its own",
            ),
            (
                !self.is_delivered || requests.len() == usize::from(REQUESTS),
                "a request is left out",
            ),
        ];
        invariants.into_iter().find(|(holds, _)| !holds).map(|(_, broken)| broken)
    }

    fn is_finished(&self) -> bool {
        self.is_delivered
    }
}

#[test]
fn a_follow_up_is_published_once_and_each_step_keeps_its_idempotency_key() {
    let events = explore(World::default(), &FAULTS).unwrap_or_else(|broken| panic!("{broken}"));

    assert!(FAULTS.iter().all(|fault| events.contains(fault)), "{events:?}");
}

#[test]
fn the_checks_find_a_missing_fence() {
    for (bug, broken) in
        [(Bug::SavesWithoutAFence, "a checkpoint"), (Bug::PublishesWithoutAFence, "a follow-up")]
    {
        let found = explore(World { bug: Some(bug), ..World::default() }, &FAULTS).unwrap_err();

        assert!(found.starts_with(broken), "{found}");
    }
}
