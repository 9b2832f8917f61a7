//! Targets that are small, slow or refuse a part of the messages. Each test fails without one of
//! the scheduler's mechanisms.

use std::time::Duration;

use tokio::time::sleep;

use super::cell::{Cell, Load, Shape};
use super::target::Figures;
use super::{deliver, run};
use crate::assembly::simulate;

fn check(cell: Cell, is_good: impl Fn(Figures) -> bool) {
    let figures = simulate(run(cell));

    assert!(is_good(figures), "{cell}: {figures:.2?}");
}

/// Returns the longest wait of a message that does not belong to tenant 0, in seconds.
fn longest_wait_of_others(cell: Cell) -> f64 {
    simulate(async {
        let target = deliver(cell);
        target.figures().await;
        let state = target.state();
        let others = target.messages.iter().enumerate().filter(|(_, message)| message.tenant != 0);
        others.map(|(number, _)| state.lateness[&number]).fold(0.0, f64::max)
    })
}

#[test]
fn a_receiver_with_one_worker_recovers_from_a_burst() {
    let burst = Cell { call: 1.2, messages: 60, ..Cell::of("single") };
    for cell in [
        burst,
        Cell { call: 60.0, ..burst },
        Cell { shape: Shape::Ordered, ..burst },
        Cell { relays: 3, messages: 180, ..burst },
        Cell { shape: Shape::Endpoints, call: 20.0, messages: 200, ..burst },
    ] {
        check(cell, |figures| figures.timeouts < 0.7 && figures.p99 < 120.0 * cell.call);
    }
}

#[test]
fn retries_do_not_keep_a_target_overloaded_once_no_first_attempt_is_left() {
    check(Cell { call: 60.0, relays: 3, messages: 400, ..Cell::of("single") }, |figures| {
        figures.timeouts < 1.0
    });
}

#[test]
fn relays_that_start_together_cause_no_timeouts_where_a_plain_queue_has_none() {
    check(Cell { call: 60.0, relays: 3, messages: 400, ..Cell::of("queues") }, |figures| {
        figures.timeouts == 0.0
    });
}

#[test]
fn a_target_that_becomes_slower_does_not_stay_overloaded() {
    check(Cell { call: 2.0, relays: 3, messages: 400, ..Cell::of("chokes") }, |figures| {
        figures.timeouts < 0.5
    });
}

#[test]
fn calls_that_take_most_of_their_timeout_get_their_slots_back_after_an_overload() {
    let cell = Cell {
        shape: Shape::Limited,
        call: 60.0,
        load: Load::Stream,
        messages: 400,
        ..Cell::of("chokes")
    };

    check(cell, |figures| figures.mean < 2000.0);
}

#[test]
fn a_few_messages_that_hang_do_not_slow_the_others() {
    check(Cell { load: Load::Stream, messages: 400, ..Cell::of("tenant-hangs") }, |figures| {
        figures.p99 < 5.0
    });
}

#[test]
fn slow_customers_and_slow_hosts_take_no_slots_from_the_others() {
    let customers = Cell { shape: Shape::Endpoints, ..Cell::of("laggards") };
    for cell in [customers, Cell { relays: 3, ..customers }, Cell::of("laggards-hosts")] {
        let longest = longest_wait_of_others(Cell { messages: 400, ..cell });

        assert!(longest < 5.0, "{cell}: {longest:.1} s");
    }
}

#[test]
#[ignore = "tests/long matrix runs it"]
fn ten_thousand_messages_of_a_slow_or_refused_customer_delay_no_other() {
    for target in ["laggards-hosts-flood", "tenant-flood-ra", "tenant-flood-503"] {
        let longest = simulate(async {
            let target = deliver(Cell { load: Load::Stream, messages: 400, ..Cell::of(target) });
            sleep(Duration::from_secs(90)).await;
            let state = target.state();
            let others =
                target.messages.iter().enumerate().filter(|(_, message)| message.tenant != 0);
            // The first ones wait until the flood has been claimed.
            let later = others.filter(|(_, message)| message.published > 20.0);
            later.map(|(number, _)| state.lateness[&number]).fold(0.0, f64::max)
        });

        assert!(longest < 5.0, "{target}: {longest:.1} s");
    }
}

#[test]
fn a_tenant_that_always_gets_429_delays_no_other() {
    for relays in [1, 3] {
        check(
            Cell { load: Load::Stream, relays, ..Cell::of("tenant-hidden-wide-429") },
            |figures| figures.p99 < 5.0,
        );
    }
}

#[test]
fn slowing_down_ends_if_it_does_not_lower_the_share_of_refusals() {
    let cell = Cell { load: Load::Stream, messages: 2000, ..Cell::of("most-429") };

    let requests = simulate(async {
        let target = deliver(cell);
        sleep(Duration::from_secs(200)).await;
        target.state().requests.len()
    });

    // Seven new messages come in each second.
    assert!(requests > 6 * 200, "{requests}");
}

#[test]
fn the_refused_backlog_of_a_tenant_with_its_own_path_delays_no_other() {
    for target in ["tenant-head-503", "tenant-head-ra"] {
        check(Cell::of(target), |figures| figures.p99 < 10.0);
    }
}

#[test]
fn newer_messages_pass_the_refused_backlog_of_a_tenant_that_looks_like_the_others() {
    check(Cell::of("tenant-hidden-head-ra"), |figures| figures.p99 < 500.0);
}

#[test]
fn a_refused_front_that_one_relay_wakes_does_not_slow_the_other_relays() {
    let cell = Cell { call: 0.02, relays: 3, messages: 400, ..Cell::of("tenant-hidden-head-ra") };

    check(cell, |figures| figures.mean < 7.5);
}

#[test]
fn refusals_that_do_not_depend_on_the_load_barely_slow_delivery() {
    check(Cell::of("third"), |figures| figures.p99 < 25.0);
    check(Cell::of("half-429"), |figures| figures.p99 < 90.0);
    check(Cell { call: 20.0, ..Cell::of("blip-ra") }, |figures| figures.p99 < 300.0);
}

#[test]
fn a_target_that_takes_four_requests_at_a_time_refuses_few() {
    check(Cell::of("four"), |figures| figures.p99 < 75.0 && figures.refusals < 0.4);
}

#[test]
fn a_backlog_is_sent_at_the_rate_of_a_quota() {
    check(Cell { relays: 3, ..Cell::of("second-ra") }, |figures| {
        figures.p99 < 130.0 && figures.refusals < 1.4
    });
    check(Cell::of("minute-ra"), |figures| figures.p99 < 250.0 && figures.refusals < 1.2);
}

#[test]
fn a_quota_is_followed_even_if_each_message_has_its_own_key() {
    check(Cell::of("second-ra-unique"), |figures| figures.p99 < 130.0 && figures.refusals < 1.4);
}

#[test]
fn a_quota_is_followed_even_if_its_refusals_are_slow() {
    let cell = Cell { call: 0.3, slots: Some(64), messages: 500, ..Cell::of("second-late") };

    check(cell, |figures| figures.p99 < 130.0 && figures.refusals < 1.8);
}

#[test]
fn calls_of_a_minute_get_more_slots() {
    check(Cell { call: 60.0, ..Cell::of("unlimited") }, |figures| figures.p99 < 750.0);
}
