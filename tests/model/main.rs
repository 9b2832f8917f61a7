//! Checks every state that the lease protocol can reach, using the core's own decision functions.
//! Two relays claim, call, settle and renew. They also crash, stall, lose responses, lose their
//! leases and shut down. Operators discard and redrive messages.
//!
//! The search is breadth first, so a failure is found on a shortest path. The model has no clock,
//! only two rules about time: a lease may expire once no running relay trusts it, and a relay may
//! stop trusting its lease at any moment.

mod at_most_once;
mod effects;
mod keys;
mod protocol;
mod reduce;
mod space;

use std::collections::{BTreeSet, HashSet, VecDeque};

use protocol::{Event, MAX_ATTEMPTS, MAX_LAPSES, RELAYS, Rules, World};

/// Visits every state, after normalizing it with `form`. Returns the number of states and the
/// events that occurred, or the first step that breaks an invariant.
fn explore<const N: usize>(
    rules: Rules,
    form: fn(World<N>) -> World<N>,
) -> Result<(u64, BTreeSet<Event>), String> {
    let start = form(World::new());
    let mut known = HashSet::from([start.packed()]);
    let mut waiting = VecDeque::from([start]);
    let mut events = BTreeSet::new();
    while let Some(world) = waiting.pop_front() {
        let next = world.next(rules);
        for (event, next) in &next {
            check(&world, *event, next)?;
            events.insert(*event);
            let next = form(*next);
            if known.insert(next.packed()) {
                waiting.push_back(next);
            }
        }
        let is_nearer = |next: &World<N>| next.distance() < world.distance();
        let can_end = next.iter().any(|(event, next)| event.is_progress() && is_nearer(next));
        if !can_end && !world.is_finished() {
            return Err(format!("nothing leads to an end from here: {world:?}"));
        }
    }
    Ok((known.len() as u64, events))
}

/// Checks the invariants over one step.
fn check<const N: usize>(world: &World<N>, event: Event, next: &World<N>) -> Result<(), String> {
    let fail = |what: &str| Err(format!("{what}: {event:?}\nfrom {world:?}\nto {next:?}"));
    for (row, new) in world.rows.iter().zip(&next.rows) {
        // A message that has exhausted its attempts or lease expiries may be claimed, even
        // repeatedly if the response is lost. Only calling its handler breaks the rule.
        let is_called = event == Event::Claimed && row != new;
        if is_called
            && (u32::from(new.attempts) > MAX_ATTEMPTS || u32::from(new.lapses) >= MAX_LAPSES)
        {
            return fail("a message that was spent is called");
        }
    }
    match event {
        Event::FailedAndDelivered => return fail("delivered without a success"),
        Event::SettledWithoutLease => return fail("a lost lease changes nothing"),
        Event::UnexplainedDuplicate => return fail("a message came twice without a cause"),
        _ => {}
    }
    let at_work =
        next.relays.iter().filter(|relay| !relay.is_paused).filter_map(|relay| relay.task);
    let at_work =
        at_work.filter(|task| task.is_trusted && task.result.is_none() && !task.was_discarded);
    let at_work: Vec<u8> = at_work.map(|task| task.message).collect();
    if at_work.len() == 2 && at_work[0] == at_work[1] {
        return fail("two relays work on one message, and both trust their leases");
    }
    Ok(())
}

fn assert_sound<const N: usize>() {
    let explored = explore::<N>(Rules::AsBuilt, World::reduced);
    let (states, events) = explored.unwrap_or_else(|broken| panic!("{broken}"));

    println!("{N} messages, {RELAYS} relays, {MAX_ATTEMPTS} attempts: {states} states");
    use Event::*;
    for rare in [
        Refused,
        Interrupted,
        SettledLate,
        Fenced,
        SettleResponseLost,
        ResultDropped,
        NoticedLostLease,
        LeaseExpiredDuringCall,
        Redriven,
    ] {
        assert!(events.contains(&rare), "the space holds no {rare:?}");
    }
}

/// `OUTBOXD_MODEL_MESSAGES` sets the number of messages, 3 at most.
#[test]
fn the_invariants_hold_in_every_state_and_everything_can_end() {
    match std::env::var("OUTBOXD_MODEL_MESSAGES").as_deref() {
        Ok("1") => assert_sound::<1>(),
        Ok("3") => assert_sound::<3>(),
        _ => assert_sound::<2>(),
    }
}

/// A reduced state must have the same successors as the state that it stands for, and break the
/// same invariants.
#[test]
fn the_reduced_space_behaves_like_the_whole_space() {
    let start = World::<1>::new().sorted();
    let mut known = HashSet::from([start.packed()]);
    let mut waiting = VecDeque::from([start]);
    while let Some(world) = waiting.pop_front() {
        let [whole, reduced] = [world, world.reduced()].map(|world| {
            let next = world.next(Rules::AsBuilt).into_iter();
            next.map(|(event, next)| {
                (next.reduced().packed(), check(&world, event, &next).is_err())
            })
            .collect::<BTreeSet<_>>()
        });
        assert_eq!(whole, reduced, "{world:?} is not {:?}", world.reduced());
        for (_, next) in world.next(Rules::AsBuilt) {
            let next = next.sorted();
            if known.insert(next.packed()) {
                waiting.push_back(next);
            }
        }
    }
    let (stand, ..) =
        explore::<1>(Rules::AsBuilt, World::reduced).unwrap_or_else(|broken| panic!("{broken}"));
    assert!(stand < known.len() as u64, "the reduction merges no states");
}

#[test]
fn the_checks_find_each_deliberate_bug_in_the_lease_protocol() {
    for (rules, broken) in [
        (Rules::NoFence, "a lost lease changes nothing"),
        (Rules::FenceByAttempts, "a lost lease changes nothing"),
        (Rules::TrustsTooLong, "two relays work on one message, and both trust their leases"),
        (Rules::CallsExhaustedMessages, "a message that was spent is called"),
    ] {
        let found = explore::<1>(rules, World::sorted).err().unwrap_or_default();

        assert!(found.starts_with(broken), "{rules:?}: {found}");
    }
}
