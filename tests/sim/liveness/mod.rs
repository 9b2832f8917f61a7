//! The rules of the failure policy as invariants, with the default settings and hours of virtual
//! time.
//!
//! Relays and the database never fail here. Payloads, targets, credentials and deploys do, and
//! healthy messages must still arrive on time.

mod plan;
mod plugin;
mod rules;
mod world;

use std::time::Duration;

use outboxd_core::{OnDead, Order};
use outboxd_relay::delivery::Concurrency;

use self::plan::{Incident, Kind, Plan, Restart};
use self::rules::Totals;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const LIMITED: Order = Order::Limited { per_key: 4 };

/// How many random plans a search runs at least. An ordinary run takes a quarter of them.
const SEEDS_MIN: u64 = 12;

fn run(plan: Plan) -> Totals {
    let totals = std::panic::catch_unwind(|| world::run(&plan));
    totals.unwrap_or_else(|_| {
        panic!("{plan:?} failed; replay a random plan with OUTBOXD_SEED={}", plan.seed)
    })
}

#[test]
fn the_failure_policy_holds_for_random_plans() {
    crate::for_each_seed(SEEDS_MIN, |seed| _ = run(Plan::draw(seed)));
}

#[test]
fn bad_payloads_delay_no_valid_message_and_are_dead_lettered_on_schedule() {
    for (bad, order) in [
        (Kind::ThrowsEarly, Order::None),
        (Kind::ThrowsLate, Order::None),
        (Kind::Rejected, LIMITED),
    ] {
        let totals = run(Plan {
            bad: Some(bad),
            order,
            traffic: MINUTE,
            quiet: 14 * HOUR,
            ..Plan::default()
        });

        assert!(
            totals.dead > 0 && totals.waiting == 0,
            "{bad:?} is never dead-lettered: {totals:?}"
        );
    }
}

#[test]
fn a_burst_of_bad_payloads_delays_no_valid_message() {
    for bad in [Kind::ThrowsEarly, Kind::ThrowsLate, Kind::Rejected, Kind::RejectedAndThrown] {
        for order in [Order::None, LIMITED] {
            run(Plan { incident: Incident::Burst(bad), order, traffic: MINUTE, ..Plan::default() });
        }
    }
}

#[test]
fn retries_that_hang_leave_slots_for_first_attempts() {
    for concurrency in [Plan::default().concurrency, Concurrency::AUTOMATIC] {
        run(Plan { bad: Some(Kind::Hangs), traffic: 10 * MINUTE, concurrency, ..Plan::default() });
    }
    for (topics, order) in [(1, Order::None), (40, Order::None), (1, LIMITED), (40, LIMITED)] {
        let incident = Incident::Burst(Kind::HangsWhenRetried);
        run(Plan {
            incident,
            topics,
            order,
            restart: Restart::Rolling,
            traffic: MINUTE,
            quiet: MINUTE,
            ..Plan::default()
        });
    }
}

#[test]
fn retries_that_hang_leave_one_of_two_or_three_slots() {
    for concurrency in [2, 3].map(Concurrency::Fixed) {
        run(Plan {
            incident: Incident::Burst(Kind::HangsWhenRetried),
            concurrency,
            quiet: MINUTE,
            ..Plan::default()
        });
    }
}

#[test]
fn an_outage_costs_few_requests_and_delivery_resumes_by_itself() {
    for (relays, restart) in [(1, Restart::Never), (3, Restart::Never), (1, Restart::Rolling)] {
        let plan = Plan {
            incident: Incident::Outage(4 * MINUTE),
            relays,
            restart,
            every: MINUTE / 240,
            ..Plan::default()
        };

        let totals = run(Plan { traffic: 4 * MINUTE, ..plan });

        let most = if relays == 1 && restart == Restart::Never { 1.5 } else { 2.0 };
        assert!(
            totals.failed_calls as f64 <= most * totals.delayed as f64,
            "too many requests: {totals:?}"
        );
        assert!(totals.longest_recovery <= MINUTE / 2, "a slow recovery: {totals:?}");
    }
}

#[test]
fn a_restart_does_not_retry_all_bad_messages_at_once() {
    let plain = Plan {
        bad: Some(Kind::Rejected),
        jitter: Some(1.0),
        traffic: 10 * MINUTE,
        quiet: MINUTE / 6,
        ..Plan::default()
    };
    for plan in [
        plain,
        Plan { concurrency: Concurrency::Fixed(1), ..plain },
        Plan { order: Order::ByKey { on_dead: OnDead::Skip }, ..plain },
        Plan { relays: 3, order: LIMITED, ..plain },
        Plan { bad: Some(Kind::ThrowsLate), has_batches: true, ..plain },
    ] {
        let steady = run(plan);
        let restarted = run(Plan { restart: Restart::AllAt(plan.traffic), ..plan });

        // The newest bad messages have failed too few times to rule out an outage.
        let woken = restarted.early_calls.saturating_sub(steady.early_calls);
        assert!(woken < restarted.retrying / 3, "{woken} bad messages were woken: {plan:?}");
    }
}

/// Once the valid messages are delivered, only bad ones remain, and the target looks down again.
#[test]
fn every_ordered_key_resumes_right_after_a_long_outage_despite_bad_messages() {
    let traffic = Duration::from_secs(1464);
    let totals = run(Plan {
        seed: 548_151_604_648_861_256,
        relays: 2,
        restart: Restart::Rolling,
        order: Order::ByKey { on_dead: OnDead::Skip },
        concurrency: Concurrency::AUTOMATIC,
        every: traffic / 264,
        traffic,
        bad: Some(Kind::ThrowsLate),
        incident: Incident::Outage(HOUR),
        ..Plan::default()
    });

    assert!(
        totals.delayed > 0 && totals.longest_recovery <= MINUTE / 3,
        "a slow recovery: {totals:?}"
    );
}

#[test]
fn a_flapping_target_does_not_use_up_the_attempts_of_an_ordered_keys_head() {
    let totals = run(Plan {
        seed: 861,
        relays: 2,
        order: Order::ByKey { on_dead: OnDead::Skip },
        jitter: Some(0.356_839_121_548_641_17),
        every: Duration::from_nanos(1_790_697_674),
        traffic: Duration::from_secs(385),
        bad: Some(Kind::Rejected),
        incident: Incident::Flapping,
        ..Plan::default()
    });

    assert!(totals.early_calls > 0, "{totals:?}");
}

#[test]
fn a_bad_deploy_dead_letters_nothing_even_with_a_single_attempt() {
    let totals =
        run(Plan { incident: Incident::BadDeploy(HOUR), max_attempts: 1, ..Plan::default() });

    assert!(
        totals.delayed > 0 && totals.longest_recovery <= MINUTE / 6,
        "a slow recovery: {totals:?}"
    );
}

#[test]
fn recoveries_never_dead_letter_a_message_sooner() {
    let plan = Plan {
        bad: Some(Kind::Rejected),
        incident: Incident::Flapping,
        max_attempts: 9,
        ..Plan::default()
    };

    let totals = run(Plan { jitter: Some(1.0), relays: 2, quiet: HOUR, ..plan });

    assert!(totals.dead > 0 && totals.early_calls > 0, "{totals:?}");
}
