//! Models the messages of one key. The core's own rules plan each claim and free each slot. Any
//! number of relays claim and settle, and each may crash, or stall and renew an expired lease.

use outboxd_core::State::{self, *};
use outboxd_core::failure::Pick;
use outboxd_core::{Key, KeyMessage, OnDead, Order, free_key_slots};

use crate::space::{Model, explore};

const MESSAGES: usize = 3;
const FAULTS: [&str; 8] =
    ["published", "lapsed", "renewed", "crashed", "retried", "died", "paused", "discarded"];

/// A bug that the checks must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Bug {
    ClaimsWithoutASlot,
    FollowerStartsBeforeTheSave,
    ExpiredFollowerIsForgotten,
}

/// What the relay that holds a message's lease does with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    Calls,
    /// It waits for the result of this message.
    Follows(usize),
    /// Its run has ended, and it is about to be released.
    Drops,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Message {
    state: State,
    is_due: bool,
    is_retry: bool,
    holder: Option<Holder>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    /// None for an ordered key.
    limit: Option<u32>,
    bug: Option<Bug>,
    messages: Vec<Message>,
    has_row: bool,
    head: Option<usize>,
    turns: Vec<usize>,
    is_paused: bool,
}

impl World {
    /// One claim, with room for so many messages and followers. It may skip retries.
    fn claim(&mut self, room: usize, followers: usize, takes_retries: bool, holds_all: bool) {
        let order = self
            .limit
            .map_or(Order::ByKey { on_dead: OnDead::Block }, |per_key| Order::Limited { per_key });
        let read = |(id, &Message { state, is_due, is_retry, .. })| {
            let may_claim = takes_retries || !is_retry;
            KeyMessage { id, state, is_due, is_retry, may_claim, may_follow: true }
        };
        let key = Key {
            order,
            head: self.head,
            turns: self.turns.clone(),
            is_paused: self.is_paused,
            failures: 0,
            messages: (0..).zip(&self.messages).map(read).collect(),
        };
        let mut leased = key.startable(Pick::OLDEST);
        leased.truncate(room);
        if !leased.is_empty() {
            leased.extend(key.followers(followers));
        }
        let mut plan = key.plan(leased, holds_all, Pick::OLDEST);
        if self.bug == Some(Bug::ExpiredFollowerIsForgotten) {
            plan.revoked.clear();
        }
        for &id in plan.held.iter().chain(&plan.revoked) {
            self.set(id, Held, true);
        }
        if let Some(id) = plan.awaited.filter(|id| self.messages[*id].state == Held) {
            self.set(id, Pending, true);
        }
        let mut holder = Holder::Calls;
        for id in plan.leased {
            self.set(id, Processing, false);
            self.messages[id].holder = Some(holder);
            if self.limit.is_none() {
                holder = Holder::Follows(id);
            }
        }
        self.has_row = !plan.is_over;
        self.head = plan.head;
        self.turns = plan.turns;
    }

    /// Changes a message's state. That ends its lease, and so its run.
    fn set(&mut self, id: usize, state: State, is_due: bool) {
        let Message { state: before, is_due: has_expired, is_retry, .. } = self.messages[id];
        let is_retry = (is_retry || (before == Processing && has_expired)) && state != Delivered;
        self.messages[id] = Message { state, is_due, is_retry, holder: None };
        self.pass_on(id, Holder::Drops);
    }

    /// Tells the follower of a message what to do.
    fn pass_on(&mut self, id: usize, holder: Holder) {
        for follower in self.messages.iter_mut().filter(|it| it.holder == Some(Holder::Follows(id)))
        {
            follower.holder = Some(holder);
        }
    }

    /// Frees a slot, and deletes the key's row if that leaves it unused.
    fn free(&mut self, id: usize, follower: Option<usize>) {
        if free_key_slots(&mut self.head, &mut self.turns, &[id], follower) {
            let has_held = self.messages.iter().any(|message| message.state == Held);
            self.has_row =
                self.head.is_some() || !self.turns.is_empty() || self.is_paused || has_held;
        }
    }

    fn fail(&mut self, id: usize, state: State) {
        self.set(id, state, false);
        self.messages[id].is_retry = true;
        if self.limit.is_some() {
            self.free(id, None);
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
            world.messages.push(Message {
                state: Pending,
                is_due: true,
                is_retry: false,
                holder: None,
            })
        });
        // A relay finds a key only by a due message that isn't held, or among the free keys.
        let is_found = self.messages.iter().any(|it| it.is_due && it.state != Held)
            || self.has_row && self.head.is_none() && !self.is_paused;
        for (room, followers) in [(1, 0), (2, 1), (2, 2)] {
            for (takes_retries, holds_all) in [(true, true), (true, false), (false, true)] {
                step("claimed", is_found, &|world| {
                    world.claim(room, followers, takes_retries, holds_all)
                });
            }
        }
        step("resumed", self.is_paused, &|world| world.is_paused = false);
        for (id, &Message { state, is_due, holder, .. }) in self.messages.iter().enumerate() {
            let has_bug = |bug| self.bug == Some(bug);
            step(
                "claimed",
                has_bug(Bug::ClaimsWithoutASlot) && state == Pending && is_due,
                &|world| {
                    world.set(id, Processing, false);
                    world.messages[id].holder = Some(Holder::Calls);
                },
            );
            let is_called = holder == Some(Holder::Calls);
            step("hurried", has_bug(Bug::FollowerStartsBeforeTheSave) && is_called, &|world| {
                world.pass_on(id, Holder::Calls)
            });
            step("due", state == Pending && !is_due, &|world| world.messages[id].is_due = true);
            step("crashed", holder.is_some(), &|world| {
                world.messages[id].holder = None;
                world.pass_on(id, Holder::Drops);
            });
            // Without a relay, expiry is the normal way forward.
            let expiry = if holder.is_some() { "lapsed" } else { "expired" };
            step(expiry, state == Processing && !is_due, &|world| world.messages[id].is_due = true);
            step("renewed", holder.is_some() && is_due, &|world| world.messages[id].is_due = false);
            let follower =
                self.messages.iter().position(|it| it.holder == Some(Holder::Follows(id)));
            // The run may end between a result and its write, which then still names a follower.
            step("delivered", is_called && follower.is_none() && self.limit.is_none(), &|world| {
                world.set(id, Delivered, false);
                world.free(id, Some(id + 1));
            });
            step("delivered", is_called, &|world| {
                world.pass_on(id, Holder::Calls);
                world.set(id, Delivered, false);
                world.free(id, follower);
            });
            step("paused", is_called, &|world| {
                world.set(id, Delivered, false);
                world.is_paused = true;
                world.free(id, None);
            });
            step("retried", is_called, &|world| world.fail(id, Pending));
            step("died", is_called, &|world| world.fail(id, Dead));
            step("released", is_called, &|world| world.set(id, Pending, false));
            step("dropped", holder.is_some() && !is_called, &|world| {
                world.set(id, Pending, true);
                world.free(id, None);
            });
            // For the order of its key, a discarded message is as good as delivered.
            step("discarded", state != Delivered, &|world| {
                world.set(id, Delivered, false);
                world.free(id, None);
            });
            step("redriven", state == Dead, &|world| world.set(id, Pending, true));
        }
        steps
    }

    fn broken_invariant(&self) -> Option<&'static str> {
        let runs = |message: &&Message| message.holder == Some(Holder::Calls) && !message.is_due;
        let mut behind_the_first =
            self.messages.iter().skip_while(|message| message.state == Delivered).skip(1);
        match self.limit {
            Some(limit) => (self.messages.iter().filter(runs).count() > limit as usize)
                .then_some("too many at once"),
            None => behind_the_first.find(runs).map(|_| "out of order"),
        }
    }

    fn is_finished(&self) -> bool {
        !self.has_row && self.messages.iter().all(|message| message.state == Delivered)
    }
}

#[test]
fn order_and_limits_always_hold_and_no_message_is_held_for_ever() {
    for limit in [None, Some(1), Some(2)] {
        let events = explore(World { limit, ..World::default() }, &FAULTS)
            .unwrap_or_else(|broken| panic!("{broken}"));

        assert!(FAULTS.iter().all(|fault| events.contains(fault)), "{events:?}");
        assert_eq!(events.contains("dropped"), limit.is_none());
    }
}

#[test]
fn the_checks_find_each_bug() {
    for (limit, bug, broken) in [
        (None, Bug::ClaimsWithoutASlot, "out of order"),
        (Some(2), Bug::ClaimsWithoutASlot, "too many at once"),
        (None, Bug::FollowerStartsBeforeTheSave, "out of order"),
        (None, Bug::ExpiredFollowerIsForgotten, "out of order"),
    ] {
        let found =
            explore(World { limit, bug: Some(bug), ..World::default() }, &FAULTS).unwrap_err();

        assert!(found.starts_with(broken), "{bug:?}: {found}");
    }
}
