//! Models the messages of one key. The core's own rule assigns the key's slots, and any number of
//! relays read the key, claim and settle.

use outboxd_core::State::{self, *};
use outboxd_core::{Key, KeyMessage, OnDead, Order};

use crate::space::{Model, explore};

const MESSAGES: usize = 4;
const FAULTS: [&str; 5] = ["published", "lapsed", "retried", "died", "rests"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    /// None for an ordered key.
    limit: Option<u32>,
    /// A bug that the checks must find.
    claims_without_a_slot: bool,
    /// Each message's state, and whether it is due.
    messages: Vec<(State, bool)>,
    has_row: bool,
    head: Option<usize>,
    turns: Vec<usize>,
    rests: bool,
}

impl World {
    fn assign_slots(&mut self, holds_all: bool) {
        let order = self
            .limit
            .map_or(Order::ByKey { on_dead: OnDead::Block }, |per_key| Order::Limited { per_key });
        let messages = (0..)
            .zip(&self.messages)
            .map(|(id, &(state, is_due))| KeyMessage { id, state, is_due })
            .collect();
        let key = Key {
            order,
            head: self.head,
            turns: self.turns.clone(),
            rests: self.rests,
            failures: 0,
            messages,
        };
        let arranged = key.arrange(holds_all);
        arranged.held.iter().for_each(|id| self.messages[*id] = (Held, false));
        for id in arranged.given {
            if self.messages[id].0 == Held {
                self.messages[id] = (Pending, true);
            }
        }
        self.has_row = !arranged.is_over;
        self.head = arranged.head;
        self.turns = arranged.turns;
    }

    fn may_claim(&self, id: usize) -> bool {
        let has_slot = if self.limit.is_some() {
            self.turns.contains(&id) && !self.rests
        } else {
            self.head == Some(id)
        };
        has_slot || self.claims_without_a_slot
    }

    fn settle(&mut self, id: usize, state: State) {
        self.messages[id] = (state, false);
        if self.limit.is_some() || state == Delivered {
            self.head = None;
            self.turns.retain(|turn| *turn != id);
        }
    }
}

impl Model for World {
    fn steps(&self) -> Vec<(&'static str, World)> {
        let mut steps = Vec::new();
        let mut step = |event, may: bool, change: &dyn Fn(&mut World)| {
            if may {
                let mut world = self.clone();
                change(&mut world);
                steps.push((event, world));
            }
        };
        step("published", self.messages.len() < MESSAGES, &|world| {
            world.messages.push((Pending, true))
        });
        // A relay finds a key only by a due message, or among the free keys.
        let is_found = self.messages.iter().any(|(_, is_due)| *is_due)
            || self.has_row && self.head.is_none() && !self.rests;
        step("looked", is_found, &|world| world.assign_slots(false));
        step("held", is_found, &|world| world.assign_slots(true));
        step("rested", self.rests, &|world| world.rests = false);
        for (id, &(state, is_due)) in self.messages.iter().enumerate() {
            step("claimed", is_due && self.may_claim(id), &|world| {
                world.messages[id] = (Processing, false)
            });
            step("due", state == Pending && !is_due, &|world| world.messages[id].1 = true);
            step("lapsed", state == Processing && !is_due, &|world| world.messages[id].1 = true);
            step("delivered", state == Processing, &|world| world.settle(id, Delivered));
            step("retried", state == Processing, &|world| world.settle(id, Pending));
            step("died", state == Processing, &|world| world.settle(id, Dead));
            step("rests", state == Processing, &|world| {
                world.settle(id, Delivered);
                world.rests = true;
            });
            step("redriven", state == Dead, &|world| world.messages[id] = (Pending, true));
        }
        steps
    }

    fn broken_invariant(&self) -> Option<&'static str> {
        let runs = |message: &&(State, bool)| **message == (Processing, false);
        let mut behind_the_first =
            self.messages.iter().skip_while(|(state, _)| *state == Delivered).skip(1);
        match self.limit {
            Some(limit) => (self.messages.iter().filter(runs).count() > limit as usize)
                .then_some("too many at once"),
            None => behind_the_first.find(runs).map(|_| "out of order"),
        }
    }

    fn is_finished(&self) -> bool {
        !self.has_row && self.messages.iter().all(|(state, _)| *state == Delivered)
    }
}

#[test]
fn order_and_limits_always_hold_and_no_message_is_held_for_ever() {
    for limit in [None, Some(1), Some(2)] {
        let events = explore(World { limit, ..World::default() }, &FAULTS)
            .unwrap_or_else(|broken| panic!("{broken}"));

        assert!(FAULTS.iter().all(|fault| events.contains(fault)), "{events:?}");
    }
}

#[test]
fn the_checks_find_a_claim_without_a_slot() {
    for (limit, broken) in [(None, "out of order"), (Some(2), "too many at once")] {
        let found =
            explore(World { limit, claims_without_a_slot: true, ..World::default() }, &FAULTS)
                .unwrap_err();

        assert!(found.starts_with(broken), "{found}");
    }
}
