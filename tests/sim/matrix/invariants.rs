//! What must hold in every scenario. The checks see only the requests that reach the target.
//!
//! An ordinary run takes a sample. `OUTBOXD_MATRIX_SEEDS=20` runs 300 scenarios for each of that
//! many seeds, and `OUTBOXD_MATRIX` selects those that have all of its words. If that leaves one,
//! its requests are printed.

use std::collections::BTreeMap;

use outboxd_core::Order;

use super::cell::{Cell, Load, Shape};
use super::has_selected_words;
use super::plugin::outbox_of;
use super::scenario::{Interruption, Run, Scenario};
use super::target::Request;
use crate::assembly::{on_all_cores, simulate};

const SAMPLE: usize = 16;
const SCENARIOS_PER_SEED: usize = 300;

/// The longest wait without a reason. Seconds, like all times here.
const WAIT_MAX: f64 = 30.0;
/// Relays claim ahead, so a message may start this long, and one call, before an older one.
const OVERTAKING_MAX: f64 = 2.0;
const PROBE_DELAY_MAX: f64 = 300.0;

type Verdict = Result<(), String>;

fn ensure(is_true: bool, problem: impl FnOnce() -> String) -> Verdict {
    if is_true { Ok(()) } else { Err(problem()) }
}

/// A finished run, indexed by message.
struct History {
    scenario: Scenario,
    run: Run,
    requests: Vec<Request>,
    /// The indices of each message's requests.
    of_message: Vec<Vec<usize>>,
}

impl History {
    fn of(scenario: Scenario) -> History {
        let run = simulate(scenario.run());
        let requests = run.target.state().log.clone();
        let mut of_message = vec![Vec::new(); run.target.messages.len()];
        for (index, request) in requests.iter().enumerate() {
            request.numbers.iter().for_each(|number| of_message[*number].push(index));
        }
        History { scenario, run, requests, of_message }
    }

    fn first_start(&self, number: usize) -> f64 {
        self.of_message[number].first().map_or(self.run.ended, |index| self.requests[*index].start)
    }

    fn last_start(&self) -> f64 {
        self.requests.last().map_or(0.0, |request| request.start)
    }

    fn key(&self, number: usize) -> Option<usize> {
        self.run.target.messages[number].key.filter(|_| self.scenario.cell.order() != Order::None)
    }

    /// Returns each message that the target may accept, with the time from which only the relays
    /// keep it from starting. That leaves out a key that has failed, and may be paused.
    fn ready_messages(&self) -> Vec<(usize, f64)> {
        let target = &self.run.target;
        // For each key: when its last request ended, and whether any has failed.
        let mut keys = BTreeMap::<usize, (f64, bool)>::new();
        let mut by_start = Vec::from_iter(0..target.messages.len());
        by_start.sort_by(|a, b| self.first_start(*a).total_cmp(&self.first_start(*b)));
        let mut ready = Vec::new();
        for number in by_start {
            let mut ready_at = target.messages[number].published;
            let mut is_left_out = target.is_bad(number);
            if let Some(key) = self.key(number) {
                let (ended, has_failed) = keys.entry(key).or_default();
                ready_at = ready_at.max(*ended);
                is_left_out |= *has_failed;
                for request in self.of_message[number].iter().map(|index| &self.requests[*index]) {
                    *ended = ended.max(request.end);
                    *has_failed |= request.response.status != Some(200);
                }
                *has_failed |= self.of_message[number].is_empty();
            }
            // After a relay's death, a claimed message is in doubt without having been sent.
            let is_in_doubt = self.of_message[number].is_empty() && !self.run.has_unfinished;
            if !is_left_out && !is_in_doubt {
                ready.push((number, ready_at));
            }
        }
        ready
    }

    /// Returns how much of the time from `start` to `end` comes after the interruption, or is
    /// entirely before it.
    fn uninterrupted(&self, start: f64, end: f64) -> f64 {
        let interrupted = &self.run.interrupted;
        if end <= interrupted.start {
            return end - start;
        }
        (interrupted.start - start).max(end - start.max(interrupted.end))
    }

    /// A healthy target gets each message once, and the oldest first.
    fn healthy(&self) -> Verdict {
        let Scenario { cell, outboxes, interruption } = self.scenario;
        if !self.scenario.is_healthy() {
            return Ok(());
        }
        // These end calls, or let leases expire.
        let may_repeat = matches!(
            interruption,
            Some(Interruption::Death | Interruption::Restart | Interruption::DatabaseOutage)
        );
        let mut older_starts = BTreeMap::<_, Vec<f64>>::new();
        for (number, requests) in self.of_message.iter().enumerate() {
            let count = requests.len();
            let is_right = match may_repeat {
                true if cell.at_most_once => count <= 1,
                true => count >= 1,
                false => count == 1,
            };
            ensure(is_right, || format!("message {number} was sent {count} times"))?;
            let queue = (outbox_of(&self.run.target, number, outboxes), self.key(number));
            let start = self.first_start(number);
            let older = older_starts.entry(queue).or_default();
            // A message that has one of its key's slots waits for the other keys' turns.
            let (slots, tolerance) = match cell.order() {
                Order::ByKey { .. } => (1, 0.0),
                Order::Limited { per_key } => (per_key as usize, 0.0),
                // What was in flight then may come back behind the backlog.
                _ if interruption.is_some() => (1, f64::INFINITY),
                _ => (1, OVERTAKING_MAX + cell.call),
            };
            let overtaken = older.iter().filter(|older| **older > start + tolerance).count();
            ensure(overtaken < slots, || {
                format!("message {number} started at {start:.1} s, before {overtaken} older ones")
            })?;
            older.extend(requests.first().map(|_| start));
        }
        Ok(())
    }

    /// Automatic concurrency keeps 0.9 of the throughput of fixed settings.
    fn throughput(&self) -> Verdict {
        let Scenario { cell, interruption, .. } = self.scenario;
        if !self.scenario.is_healthy() || !cell.is_automatic() || interruption.is_some() {
            return Ok(());
        }
        let cell = Cell { slots: Some(cell.first_slots()), ..cell };
        let fixed = History::of(Scenario { cell, ..self.scenario }).last_start();
        // The calls' durations are random, and an idle outbox is polled once a second.
        let ours = self.last_start();
        ensure(0.9 * ours <= fixed + cell.call + 1.0, || {
            format!(
                "the last message started after {ours:.1} s, and with fixed slots after {fixed:.1} s"
            )
        })
    }

    /// Other messages' failures don't hold back a first attempt. It may wait while first attempts
    /// have half of the slots, for its key, or if its target asks for that or is overloaded.
    fn isolation(&self) -> Verdict {
        let cell = self.scenario.cell;
        let asks_to_wait = cell.has("hidden") && cell.has("ra");
        let accepts =
            matches!(cell.kind(), "unlimited" | "queues" | "slower" | "laggards" | "tenant");
        if !accepts || asks_to_wait || (cell.at_most_once && cell.has("tenant")) {
            return Ok(());
        }
        // A call that a shutdown or a death has ended is repeated as a first attempt.
        let has_failed_before = |number: &usize, index: usize| {
            let mut earlier = self.of_message[*number].iter().filter(|earlier| **earlier < index);
            earlier.any(|earlier| self.requests[*earlier].response.status != Some(200))
        };
        let is_first = |index| {
            let Request { numbers, .. } = &self.requests[index];
            numbers.iter().any(|number| !has_failed_before(number, index))
        };
        let counted =
            (0..self.requests.len()).filter(|index| cell.first_slots() == 1 || is_first(*index));
        // Timeouts may have lowered an automatic limit.
        let gaps = self.gaps(counted, ((cell.first_slots() - 1) / 2).max(1));
        for (number, ready_at) in self.ready_messages() {
            let start = self.first_start(number);
            for (from, until) in &gaps {
                let waited = self.uninterrupted(from.max(ready_at), until.min(start));
                ensure(waited <= WAIT_MAX, || {
                    format!(
                        "message {number} waited {waited:.0} s for a free slot, until {start:.0} s"
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Returns the long periods in which fewer than `enough` of these requests were in flight.
    fn gaps(&self, indices: impl Iterator<Item = usize>, enough: usize) -> Vec<(f64, f64)> {
        let requests = indices.map(|index| &self.requests[index]);
        let mut changes = Vec::from_iter(requests.flat_map(|it| [(it.start, 1), (it.end, -1)]));
        changes.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut gaps = vec![(0.0, self.run.ended)];
        let mut in_flight = 0;
        for (at, change) in changes {
            in_flight += change;
            if change == 1 && in_flight == enough as i64 {
                gaps.last_mut().expect("a gap").1 = at;
            } else if change == -1 && in_flight + 1 == enough as i64 {
                gaps.push((at, self.run.ended));
            }
        }
        gaps.retain(|(from, until)| until - from > WAIT_MAX);
        gaps
    }

    /// The backlog's bad head doesn't get every probe of a paused receiver, while good messages
    /// wait behind it.
    fn probes(&self) -> Verdict {
        let cell = self.scenario.cell;
        if !cell.at_most_once || cell.shape != Shape::Plain || !cell.has("head") {
            return Ok(());
        }
        let ready = self.ready_messages();
        let (mut busy_until, mut passed_over) = (0.0_f64, 0);
        for Request { start, end, numbers, .. } in &self.requests {
            // Shorter waits are gaps between the writes of a receiver that isn't paused.
            let is_probe = start - busy_until > 2.5;
            let is_waiting = |(number, ready_at): &(usize, f64)| {
                ready_at < start && self.first_start(*number) > *start
            };
            if numbers[0] >= cell.messages {
                passed_over = 0;
            } else if is_probe && ready.iter().any(is_waiting) {
                passed_over += 1;
            }
            // Each relay probes by itself, and outboxes take turns.
            ensure(passed_over <= 2 * cell.relays * self.scenario.outboxes, || {
                format!("too many probes passed over the newest messages, until {start:.0} s")
            })?;
            busy_until = busy_until.max(*end);
        }
        Ok(())
    }

    /// Delivery continues once the cause of a wait has ended, or with the next probe.
    fn nothing_is_stranded(&self) -> Verdict {
        let ready = self.ready_messages();
        for (from, until) in self.gaps(0..self.requests.len(), 1) {
            let earlier = &self.requests[..self.requests.partition_point(|it| it.start <= from)];
            let asked = earlier
                .iter()
                .filter_map(|it| Some(it.end + it.response.retry_after?.as_secs_f64()));
            let mut cause_ends = asked.fold(from, f64::max);
            if self.scenario.cell.at_most_once {
                // The delay doubles, so it is about as long as the pause so far.
                let doubts = earlier.iter().rev().take_while(|it| it.response.leaves_doubt());
                let paused_for = doubts.last().map_or(0.0, |first| from - first.start);
                cause_ends = cause_ends.max(from + (paused_for + 1.0).min(PROBE_DELAY_MAX));
            }
            for (number, ready_at) in
                ready.iter().filter(|(number, _)| self.first_start(*number) >= until)
            {
                let waited = self.uninterrupted(cause_ends.max(*ready_at), until);
                ensure(waited <= WAIT_MAX, || {
                    format!(
                        "nothing was sent for {waited:.0} s, until {until:.0} s, while message {number} waited"
                    )
                })?;
            }
        }
        ensure(!self.run.has_unfinished, || "messages are left at the end".into())
    }

    /// A steady quota is used without many refusals, and no target is kept overloaded.
    fn load(&self) -> Verdict {
        let Scenario { cell, interruption, .. } = self.scenario;
        let good = (0..self.of_message.len()).filter(|number| !self.run.target.is_bad(*number));
        let count = |number: usize, is_counted: fn(Option<u16>) -> bool| {
            self.of_message[number]
                .iter()
                .filter(|index| is_counted(self.requests[**index].response.status))
                .count()
        };
        let messages = cell.messages as f64;
        let timeouts = good.clone().map(|number| count(number, |status| status.is_none()));
        let most = timeouts.clone().max().unwrap_or(0);
        let mean = timeouts.sum::<usize>() as f64 / messages;
        // A relay learns a target's capacity from timeouts, and starts again after a restart.
        ensure(!cell.is_automatic() || (mean <= 1.0 && most <= 3), || {
            format!("a message timed out {mean:.2} times on average, and up to {most} times")
        })?;

        let quota = match cell.kind() {
            "second" | "bucket" => 10.0,
            "minute" => 5.0,
            _ => return Ok(()),
        };
        let can_exceed = cell.is_automatic() && cell.shape != Shape::Endpoints && cell.call < 1.0;
        if !can_exceed || cell.load != Load::Backlog || interruption.is_some() {
            return Ok(());
        }
        let refusals = good.map(|number| count(number, |status| status == Some(429))).sum::<usize>()
            as f64
            / messages;
        // The last few may wait for their own backoff, after several refusals. In an ordered topic,
        // each of them holds back the other messages of its key.
        let per_key = if cell.shape == Shape::Ordered { cell.messages.div_ceil(100) } else { 1 };
        let most = cell.messages - cell.messages.div_ceil(100) * per_key;
        let mut accepted = self.requests.iter().filter(|it| it.response.status == Some(200));
        let used = accepted.nth(most - 1).map_or(0.0, |last| most as f64 / quota / last.start);
        // Each relay finds the quota by itself.
        let (used_min, refusals_max) = if cell.relays == 1 { (0.8, 1.6) } else { (0.7, 2.5) };
        ensure(used >= used_min && refusals <= refusals_max, || {
            format!("{used:.2} of the quota was used, with {refusals:.2} refusals per message")
        })
    }
}

fn check(scenarios: &[Scenario]) {
    assert!(!scenarios.is_empty(), "no scenario has these words");
    let problems = on_all_cores(scenarios, |scenario| {
        let history = History::of(*scenario);
        if scenarios.len() == 1 {
            history.requests.iter().for_each(|request| println!("{request:.2?}"));
        }
        let checks = [
            History::healthy,
            History::throughput,
            History::isolation,
            History::probes,
            History::nothing_is_stranded,
            History::load,
        ];
        let problems = checks.iter().filter_map(|check| check(&history).err());
        Vec::from_iter(problems.map(|problem| format!("{scenario}: {problem}")))
    });

    assert!(problems.iter().all(Vec::is_empty), "\n{}", problems.concat().join("\n"));
}

#[test]
fn the_invariants_hold_in_drawn_scenarios() {
    let mut scenarios = match std::env::var("OUTBOXD_MATRIX_SEEDS") {
        Ok(seeds) => Vec::from_iter(
            (1..=seeds.parse().expect("a number"))
                .flat_map(|seed| Scenario::draw(seed, SCENARIOS_PER_SEED)),
        ),
        Err(_) => Scenario::draw(1, SAMPLE),
    };
    scenarios.retain(has_selected_words);

    check(&scenarios);
}

#[test]
fn a_run_of_bad_messages_does_not_stop_an_at_most_once_plugin() {
    let cell = Cell {
        at_most_once: true,
        load: Load::Stream,
        messages: 60,
        ..Cell::of("tenant-hidden-head-503")
    };

    check(&[1, 3].map(|relays| Scenario {
        cell: Cell { relays, ..cell },
        outboxes: 1,
        interruption: None,
    }));
}

#[test]
fn the_held_back_messages_of_a_quiet_outbox_continue_after_a_pause() {
    let quota = Cell { messages: 400, ..Cell::of("second-ra") };
    let down = Cell { at_most_once: true, messages: 400, ..Cell::of("outage") };

    check(&[quota, down].map(|cell| Scenario {
        cell,
        outboxes: 2,
        interruption: Some(Interruption::Pause),
    }));
}
