//! Compares what the targets received with the numbered guarantees of docs/concepts/guarantees.md.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::scenario::{Handler, Order, Plugin};
use super::world::{Arrival, Event, World};

/// The time from the start of a claim to its request.
const CLAIM_MAX: Duration = Duration::from_millis(300);

pub fn findings(world: &World) -> Vec<String> {
    let arrivals = world.arrivals();
    let mut findings = copies(world);
    let at =
        |recipient: &str| Vec::from_iter(arrivals.iter().filter(|one| one.recipient == recipient));
    for (plugin, recipient) in world.setup.recipients() {
        let got = at(&recipient);
        for (number, event) in world.events.iter().enumerate() {
            let own = Vec::from_iter(got.iter().copied().filter(|one| one.event == Some(number)));
            if !world.setup.wants(plugin, &recipient, number) {
                findings.extend(
                    own.first().map(|_| format!("an unwanted type: event {number} at {recipient}")),
                );
                continue;
            }
            let receipts = at("receipts").into_iter().filter(|one| one.event == Some(number));
            let receipts = (plugin.handler == Handler::FollowUps).then(|| ids(receipts).len());
            let problems = delivery(world, event, &own, receipts)
                .into_iter()
                .chain(attempt_after_cancellation(world, event, &own));
            let problems = problems
                .chain(repeat_without_operator(world, &own).filter(|_| plugin.at_most_once));
            findings.extend(
                problems.map(|problem| format!("{problem}: event {number} at {recipient}")),
            );
        }
        findings.extend(
            order(world, plugin, &got)
                .into_iter()
                .map(|problem| format!("{problem} at {recipient}")),
        );
    }
    let mut ticks: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for one in at("ticks") {
        ticks.entry(one.payload.to_string()).or_default().insert(&one.id);
    }
    findings.extend(
        ticks
            .iter()
            .filter(|(_, ids)| ids.len() > 1)
            .map(|(tick, _)| format!("guarantee 9: {tick} has two IDs")),
    );
    findings
}

fn ids<'a>(arrivals: impl IntoIterator<Item = &'a Arrival>) -> BTreeSet<&'a str> {
    arrivals.into_iter().map(|one| one.id.as_str()).collect()
}

/// An event yields at most one copy per recipient, and a copy is never copied for the same plugin
/// again.
fn copies(world: &World) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let topic = world.setup.topic;
    let rows = world
        .rows()
        .into_iter()
        .filter(|row| !["ticks", "receipts"].contains(&&*row.summary.topic));
    let is_expected = |own: &str| {
        own == topic
            || own.split_once('/').is_some_and(|(_, rest)| [topic, "@endpoints"].contains(&rest))
    };
    rows.map(|row| (row.summary.topic, row.summary.key, row.payload))
        .filter(|copy| !is_expected(&copy.0) || !seen.insert(copy.clone()))
        .map(|copy| format!("guarantee 7: a surplus copy {copy:?}"))
        .collect()
}

/// `receipts` counts the event's follow-ups, if the plugin publishes any.
fn delivery(
    world: &World,
    event: &Event,
    got: &[&Arrival],
    receipts: Option<usize>,
) -> Vec<&'static str> {
    let accepted = got.iter().filter(|one| one.is_accepted).count();
    let deliveries_max = 1 + world.resends.iter().filter(|(_, repeats)| *repeats).count();
    let is_owed =
        event.id.is_some() && !event.is_poison && !event.expires && event.cancellations.is_empty();
    let is_undisturbed = !world.setup.is_disturbed;
    // After a crash, a request may be all that is left of a message that is cancelled or expires
    // before its next attempt.
    let receipts_min = usize::from(accepted > 0 && (is_undisturbed || is_owed));
    [
        ("guarantees 1 and 6: it is lost", is_owed && accepted == 0),
        ("guarantee 2: it was rolled back", event.id.is_none() && !got.is_empty()),
        ("guarantee 3: it has two IDs", ids(got.iter().copied()).len() > 1),
        ("a duplicate without a cause", is_undisturbed && accepted > deliveries_max),
        (
            "guarantees 4 and 7: its follow-up is not published once",
            receipts
                .is_some_and(|count| count < receipts_min || count > accepted.min(deliveries_max)),
        ),
    ]
    .into_iter()
    .filter_map(|(problem, applies)| applies.then_some(problem))
    .collect()
}

/// Under `at_most_once`, a 500 may have arrived too. A replay takes effect some time after its
/// command, so replays are only counted.
fn repeat_without_operator(world: &World, got: &[&Arrival]) -> Option<&'static str> {
    let is_redriven = |pair: &&[&Arrival]| {
        world.redrives.iter().any(|ran| ran.end > pair[0].at && ran.start < pair[1].at)
    };
    let replays = world.resends.len() - world.redrives.len();
    (got.windows(2).filter(|pair| !is_redriven(pair)).count() > replays)
        .then_some("it was repeated despite at_most_once")
}

/// Only the attempt in flight may follow a cancel or a replace, or the one that a maximum wait has
/// earned.
fn attempt_after_cancellation(
    world: &World,
    event: &Event,
    got: &[&Arrival],
) -> Option<&'static str> {
    let is_violated = event.cancellations.iter().any(|cancellation| {
        // A cancel leaves finished messages, which an operator may send again. A replace leaves
        // nothing to send, except for a delivered copy whose original was purged.
        let may_resend = !cancellation.is_replace || world.has_purged;
        let next_resend =
            world.resends.iter().map(|(at, _)| *at).find(|at| *at > cancellation.at && may_resend);
        let later = got.iter().filter(|one| {
            one.at > cancellation.at && next_resend.is_none_or(|resend| one.at < resend)
        });
        // A replace locks no copy, so nothing shows a claim that was running at its commit.
        let was_being_claimed = cancellation.is_replace
            && later.clone().any(|one| one.at < cancellation.at + CLAIM_MAX);
        let is_in_flight = cancellation.had_call_in_flight || was_being_claimed;
        let is_spared = cancellation.is_replace && event.has_max_wait;
        let has_batches =
            world.setup.plugins.iter().any(|plugin| plugin.handler == Handler::Batches);
        // A canary's fault uses no attempt, and neither does a split batch whose search gives up.
        let refunds =
            usize::from(is_spared && world.has_had_canary) + usize::from(is_spared && has_batches);
        let calls = usize::from(is_in_flight || is_spared) + refunds;
        // A failed batch of three is split within its attempt, and a frozen relay sends its request
        // late.
        later.count()
            > calls * if has_batches { 3 } else { 1 } + 2 * usize::from(world.setup.is_disturbed)
    });
    is_violated.then_some("guarantee 8: it was attempted after its cancellation")
}

/// An ordered recipient gets a key's events in order, and ends with the last replacement.
fn order(world: &World, plugin: &Plugin, got: &[&Arrival]) -> Vec<String> {
    // A frozen relay's request can arrive after its successor's.
    if !matches!(plugin.order, Order::Block | Order::Skip) || world.has_frozen {
        return Vec::new();
    }
    let mut by_key: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for number in got.iter().filter(|one| one.is_accepted).filter_map(|one| one.event) {
        by_key.entry(&world.events[number].key).or_default().push(number);
    }
    let mut problems = Vec::new();
    for (key, numbers) in by_key {
        let mut seen = BTreeSet::new();
        let first_times = Vec::from_iter(numbers.iter().filter(|number| seen.insert(**number)));
        if plugin.order == Order::Block && !first_times.is_sorted() {
            problems.push(format!("key {key} arrived as {numbers:?}"));
        }
        let is_undisturbed = !world.has_purged && !world.setup.is_disturbed;
        if key.starts_with('r') && is_undisturbed && numbers.last() != numbers.iter().max() {
            problems
                .push(format!("guarantee 8: key {key} ends on a replaced version in {numbers:?}"));
        }
    }
    problems
}
