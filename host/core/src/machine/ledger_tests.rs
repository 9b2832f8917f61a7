//! Tests of the [`Ledger`], on a simulated machine whose memory is measured exactly.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const MIB: u64 = 1 << 20;
/// What the relay takes without any calls.
const BASE: u64 = 30 * MIB;
const UPLOAD_MAX: u64 = 8 * MIB;
const UPLOADS: PluginId = 1;
const WEBHOOKS: PluginId = 2;

struct Relay {
    ledger: Ledger,
    limit: u64,
    /// What each call has written to.
    written: BTreeMap<CallId, u64>,
    /// What calls that have ended have left behind, until it is freed.
    unused: u64,
    now: Instant,
}

impl Relay {
    fn new(mebibytes: u64) -> Relay {
        let limit = mebibytes * MIB;
        let machine = Machine {
            cores: 2,
            memory: Some(limit),
            processes: None,
            open_files: None,
            address_space: None,
        };
        let now = Instant::now();
        let ledger = Ledger::new(Budget::of(machine, Requested::default()).memory, now);
        let mut relay = Relay { ledger, limit, written: BTreeMap::new(), unused: 0, now };
        relay.measure();
        relay
    }

    fn open(&mut self, plugin: PluginId) -> CallId {
        self.ledger.open(plugin, 0, UPLOAD_MAX)
    }

    fn used(&self) -> u64 {
        BASE + self.unused + self.written.values().sum::<u64>()
    }

    fn measure(&mut self) {
        self.ledger.set_left(Some(self.limit.saturating_sub(self.used())), self.now);
    }

    /// Frees unused memory if the ledger says so, and then asks again.
    fn ask(&mut self, id: CallId, purpose: Purpose, bytes: u64, has_effects: bool) -> Decision {
        if self.ledger.needs_measurement(self.now) {
            self.measure();
        }
        let request = Request { purpose, bytes, has_effects, is_after_freeing: false };
        let mut decision = self.ledger.ask(id, request, self.now);
        if decision == Decision::FreeUnused {
            self.unused = 0;
            self.measure();
            decision = self.ledger.ask(id, Request { is_after_freeing: true, ..request }, self.now);
        }
        if decision == Decision::Granted && matches!(purpose, Purpose::Growth | Purpose::Body) {
            *self.written.entry(id).or_default() += bytes;
        }
        decision
    }

    /// Asks a second later, when all earlier grants have been written to.
    fn grow_with(&mut self, id: CallId, mebibytes: u64, has_effects: bool) -> Decision {
        self.now += Duration::from_secs(1);
        self.ask(id, Purpose::Growth, mebibytes * MIB, has_effects)
    }

    fn grow(&mut self, id: CallId, mebibytes: u64) -> Decision {
        self.grow_with(id, mebibytes, false)
    }

    fn start(&mut self, id: CallId) -> Decision {
        self.ask(id, Purpose::Start, 0, false)
    }

    fn close(&mut self, id: CallId) {
        self.ledger.close(id);
        self.unused += self.written.remove(&id).unwrap_or(0) / 4;
    }

    /// Starts calls of 20 MiB until one has to wait. Returns all of them.
    fn fill(&mut self, plugin: PluginId) -> Vec<CallId> {
        let mut calls = vec![];
        loop {
            let id = self.open(plugin);
            calls.push(id);
            if self.grow(id, 20) != Decision::Granted {
                return calls;
            }
        }
    }
}

#[test]
fn at_the_budget_a_plugin_starts_and_claims_nothing_until_calls_end() {
    let mut relay = Relay::new(512);
    let calls = relay.fill(UPLOADS);
    let waiting = calls[calls.len() - 1];
    let next = relay.open(UPLOADS);

    assert_eq!(calls.len(), 10);
    assert_eq!(relay.start(next), Decision::Wait);
    assert_eq!(relay.ledger.room_for_claims(UPLOADS), None);
    assert_eq!(Vec::from_iter(relay.ledger.next_to_ask()), [waiting]);

    relay.close(calls[1]);
    relay.close(calls[2]);

    assert_eq!(relay.grow(waiting, 20), Decision::Granted);
    assert_eq!(relay.start(next), Decision::Granted);
    assert!(relay.ledger.room_for_claims(UPLOADS).is_some());
}

#[test]
fn a_plugin_that_fills_the_budget_leaves_room_for_its_oldest_call_and_for_other_plugins() {
    let mut relay = Relay::new(512);
    let uploads = relay.fill(UPLOADS);

    assert_eq!(relay.grow(uploads[0], 40), Decision::Granted);
    for _ in 0..10 {
        let webhook = relay.open(WEBHOOKS);
        assert_eq!(relay.ask(webhook, Purpose::Instance, 2 * MIB, false), Decision::Granted);
    }
    let report = relay.open(3);
    assert_eq!(relay.grow(report, 60), Decision::Granted);
    assert!(relay.ledger.room_for_claims(WEBHOOKS).is_some());
}

#[test]
fn hundreds_of_webhooks_fit_into_a_small_container_until_the_oldest_call_needs_the_room() {
    let mut relay = Relay::new(128);
    let upload = relay.open(UPLOADS);
    let start_webhook = |relay: &mut Relay| {
        let id = relay.open(WEBHOOKS);
        relay.now += Duration::from_millis(100);
        relay.start(id) == Decision::Granted
            && relay.ask(id, Purpose::Body, 128 << 10, false) == Decision::Granted
    };
    assert!((0..480).all(|_| start_webhook(&mut relay)));

    assert_eq!(relay.grow(upload, 50), Decision::Wait);

    assert!(!start_webhook(&mut relay));
}

#[test]
fn memory_that_no_call_holds_counts_too_and_is_not_the_calls_fault() {
    let mut relay = Relay::new(512);
    let compiler = CallId::MAX;
    relay.written.insert(compiler, 350 * MIB);
    let calls = [relay.open(UPLOADS), relay.open(UPLOADS)];

    assert_eq!(relay.grow(calls[0], 40), Decision::Granted);
    assert_eq!(relay.grow(calls[1], 40), Decision::Wait);
    assert!(matches!(relay.grow(calls[0], 100), Decision::End(EndCause::NoRoom { .. })));
}

#[test]
fn a_lone_call_gets_nearly_everything_at_once_and_then_fails() {
    let mut relay = Relay::new(128);
    relay.unused = 40 * MIB;
    let id = relay.open(UPLOADS);

    // It never writes to this memory.
    assert_eq!(relay.ask(id, Purpose::Instance, 200 * MIB, false), Decision::Granted);
    relay.now += Duration::from_millis(1);
    let mut steps = 0;
    let refusal = loop {
        match relay.ask(id, Purpose::Growth, MIB, true) {
            Decision::Granted => steps += 1,
            refusal => break refusal,
        }
    };

    assert_eq!(steps * MIB, 128 * MIB - BASE - UPLOAD_MAX - 8 * MIB);
    assert!(matches!(refusal, Decision::End(EndCause::TooLarge { .. })), "{refusal:?}");
}

#[test]
fn a_call_that_can_never_fit_fails_without_waiting_for_others() {
    let mut relay = Relay::new(128);
    let calls = relay.fill(UPLOADS);

    let needs = 150 * MIB;
    assert_eq!(relay.grow(calls[1], 150), Decision::End(EndCause::TooLarge { needs }));
}

#[test]
fn calls_make_room_one_at_a_time_and_those_with_effects_only_if_all_wait() {
    const MADE_ROOM: Decision = Decision::End(EndCause::MadeRoom);
    let mut relay = Relay::new(256);
    let [oldest, running, with_effects, without, empty] = relay.fill(UPLOADS)[..] else { panic!() };
    assert_eq!(relay.grow_with(with_effects, 50, true), Decision::Wait);
    assert_eq!(relay.grow(without, 50), Decision::Wait);

    assert_eq!(relay.grow(oldest, 110), Decision::Wait);
    assert_eq!(relay.grow(oldest, 110), Decision::Wait);
    assert_eq!(relay.grow_with(with_effects, 50, true), Decision::Wait);
    assert_eq!(relay.grow(without, 50), MADE_ROOM);
    relay.close(without);
    assert_eq!(relay.grow(oldest, 110), Decision::Granted);

    assert_eq!(relay.grow(oldest, 35), Decision::Wait);
    assert_eq!(relay.grow_with(with_effects, 50, true), Decision::Wait);
    assert_eq!(relay.grow_with(running, 50, true), Decision::Wait);
    assert_eq!(relay.grow(oldest, 35), Decision::Wait);
    assert_eq!(relay.grow_with(running, 50, true), Decision::Wait);
    assert_eq!(relay.grow(empty, 20), Decision::Wait);
    assert_eq!(relay.grow_with(with_effects, 50, true), MADE_ROOM);
    relay.close(with_effects);
    assert_eq!(relay.grow(oldest, 35), Decision::Granted);
}

#[test]
fn waiting_calls_behind_one_that_hangs_make_room_for_another_plugin() {
    let mut relay = Relay::new(256);
    let stuck = relay.fill(UPLOADS);
    assert_eq!(relay.grow(stuck[0], 35), Decision::Granted);
    assert_eq!(relay.grow(stuck[1], 20), Decision::Wait);
    let other = relay.open(WEBHOOKS);

    assert_eq!(relay.grow(other, 42), Decision::Wait);
    assert_eq!(relay.grow(stuck[1], 20), Decision::End(EndCause::MadeRoom));
    relay.close(stuck[1]);

    assert_eq!(relay.grow(other, 42), Decision::Granted);
}

/// Each plugin starts small, so its oldest call may use the reserve.
#[test]
fn calls_of_many_plugins_leave_the_oldest_enough_to_finish() {
    for mebibytes in [256, 512] {
        let mut relay = Relay::new(mebibytes);
        let oldest = relay.open(0);
        for plugin in 1..20 {
            let id = relay.open(plugin);
            while relay.grow_with(id, 4, true) == Decision::Granted {}
        }

        assert_eq!(relay.grow_with(oldest, 60, true), Decision::Granted);
    }
}

#[test]
fn bodies_that_the_oldest_call_has_dropped_do_not_cost_the_next_its_share() {
    let mut relay = Relay::new(256);
    let [oldest, next] = [relay.open(0), relay.open(0)];
    assert_eq!(relay.ask(oldest, Purpose::Body, 60 * MIB, true), Decision::Granted);
    relay.written.remove(&oldest);
    for plugin in 1..20 {
        let id = relay.open(plugin);
        while relay.grow_with(id, 4, true) == Decision::Granted {}
    }

    relay.close(oldest);

    assert_eq!(relay.grow_with(next, 60, true), Decision::Granted);
}

#[test]
fn nothing_is_claimed_or_started_while_the_oldest_call_has_taken_everything() {
    let mut relay = Relay::new(128);
    let upload = relay.open(UPLOADS);
    assert_eq!(relay.grow(upload, 80), Decision::Granted);

    assert_eq!(relay.ledger.room_for_claims(WEBHOOKS), None);
    let webhook = relay.open(WEBHOOKS);
    assert_eq!(relay.grow(webhook, 1), Decision::Wait);
}

#[test]
fn a_webhook_that_hangs_stops_no_small_plugin_even_if_little_is_left() {
    let mut relay = Relay::new(128);
    relay.written.insert(CallId::MAX, 75 * MIB);
    let _hung = relay.open(WEBHOOKS);
    let script = relay.open(3);

    assert_eq!(relay.grow_with(script, 3, true), Decision::Granted);
}

#[test]
fn a_large_reused_instance_starts_with_room_for_a_body() {
    let mut relay = Relay::new(512);
    let before = relay.ledger.room_for_claims(UPLOADS).unwrap();
    let id = relay.open(UPLOADS);

    assert_eq!(relay.ask(id, Purpose::Start, 44 * MIB, false), Decision::Granted);

    assert_eq!(relay.ledger.room_for_claims(UPLOADS), Some(before - UPLOAD_MAX));
}

#[test]
fn without_a_measurement_the_budget_still_holds() {
    let mut relay = Relay::new(512);
    relay.ledger.set_left(None, relay.now);
    let purpose = Purpose::Instance;
    let request = Request { purpose, bytes: 32 * MIB, has_effects: false, is_after_freeing: false };

    let granted = (0..100).filter(|_| {
        let id = relay.open(UPLOADS);
        relay.ledger.ask(id, request, relay.now) == Decision::Granted
    });

    assert_eq!(granted.count(), 8);
}

/// One thing that a call does, in one tick.
#[derive(Clone, Copy, Debug)]
enum Step {
    Start,
    Grow(u64),
    Download(u64),
    /// It sends as much of its memory as it may, which is an effect.
    Upload,
}

#[derive(Clone, Debug)]
struct Plan {
    plugin: PluginId,
    steps: Vec<Step>,
}

impl Plan {
    fn bytes(&self) -> u64 {
        let bytes = |step: &Step| match step {
            Step::Grow(bytes) | Step::Download(bytes) => *bytes,
            Step::Start | Step::Upload => 0,
        };
        self.steps.iter().map(bytes).sum::<u64>() + UPLOAD_MAX
    }
}

fn plan() -> impl Strategy<Value = Plan> {
    let steps = prop_oneof![
        8 => (1..12u64).prop_map(|mebibytes| vec![Step::Grow(mebibytes * MIB)]),
        4 => (1..100usize).prop_map(|count| vec![Step::Grow(MIB / 4); count]),
        4 => (1..8usize).prop_map(|count| vec![Step::Download(MIB); count]),
        6 => Just(vec![Step::Upload]),
        // In the smaller machines, these never fit.
        1 => (100..300u64).prop_map(|mebibytes| vec![Step::Grow(mebibytes * MIB)]),
        1 => Just(vec![Step::Grow(4 * MIB); 70]),
    ];
    (0..4u64, vec(steps, 1..5)).prop_map(|(plugin, steps)| Plan {
        plugin,
        steps: [vec![Step::Start], steps.concat()].concat(),
    })
}

/// A call's progress through its plan.
#[derive(Default)]
struct Progress {
    steps: usize,
    grown: u64,
    sent: u64,
    has_effects: bool,
}

impl Relay {
    fn step(&mut self, id: CallId, step: Step, progress: &mut Progress) -> Decision {
        let decision = match step {
            Step::Start => self.start(id),
            Step::Grow(bytes) => self.ask(id, Purpose::Growth, bytes, progress.has_effects),
            Step::Download(bytes) => self.ask(id, Purpose::Body, bytes, progress.has_effects),
            Step::Upload => {
                let body = progress.grown.min(UPLOAD_MAX) - progress.sent;
                self.ledger.add_request_body(id, body);
                *self.written.entry(id).or_default() += body;
                progress.sent += body;
                progress.has_effects = true;
                Decision::Granted
            }
        };
        if decision == Decision::Granted {
            progress.steps += 1;
            progress.grown += if let Step::Grow(bytes) = step { bytes } else { 0 };
        }
        decision
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// A call that has made room starts again. Every call has to finish, unless it can never fit.
    #[test]
    fn the_limit_is_never_passed_and_the_oldest_call_finishes_within_a_bound(
        mebibytes in prop::sample::select(vec![128, 256, 1024]),
        plans in vec(plan(), 1..40),
    ) {
        let mut relay = Relay::new(mebibytes);
        // Besides the margin, a call doesn't wait for as much that small calls hold. What they were
        // just granted counts twice.
        let room = relay.limit - BASE - 3 * (relay.limit / 16);
        // The oldest call waits for the running ones, and for two ticks for each that it ends.
        let steps_max = plans.iter().map(|plan| plan.steps.len()).max().unwrap();
        let ticks_max = 3 * steps_max + 2 * plans.len();
        let mut calls = BTreeMap::new();
        for plan in &plans {
            calls.insert(relay.open(plan.plugin), (plan, Progress::default()));
        }

        while let Some(&oldest) = calls.keys().next() {
            for tick in 0.. {
                prop_assert!(tick <= ticks_max, "call {oldest} has not finished");
                relay.now += Duration::from_millis(10);
                for id in Vec::from_iter(calls.keys().copied()) {
                    let (plan, progress) = calls.get_mut(&id).unwrap();
                    let plan = *plan;
                    let step = plan.steps.get(progress.steps);
                    let decision = step.map(|step| relay.step(id, *step, progress));
                    prop_assert!(relay.used() <= relay.limit, "{} MiB", relay.used() / MIB);
                    match decision {
                        Some(Decision::Granted | Decision::Wait) => continue,
                        Some(Decision::End(EndCause::MadeRoom)) if id != oldest => {
                            calls.insert(relay.open(plan.plugin), (plan, Progress::default()));
                        }
                        Some(Decision::End(EndCause::TooLarge { .. })) if plan.bytes() > room => {}
                        Some(other) => prop_assert!(false, "{other:?} for {plan:?}"),
                        None => {}
                    }
                    relay.close(id);
                    calls.remove(&id);
                }
                if !calls.contains_key(&oldest) {
                    break;
                }
            }
        }
    }
}
