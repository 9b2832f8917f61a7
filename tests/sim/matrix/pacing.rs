//! What happens to messages that are held back or throttled.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Route;
use outboxd_core::RetryPolicy;
use outboxd_core::failure::HOLD_MAX;
use outboxd_store::delivery::{DeliveryStore as _, Waiting};
use outboxd_store::{MemoryStore, OutboxAdmin, SleeperPage, TopicStats};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::cell::{Cell, SHAPES, Shape};
use super::plugin::{publish, route};
use super::target::Target;
use super::{dispatcher_for, run, start, store};
use crate::assembly::simulate;
use crate::faults::Random;

const SECOND: Duration = Duration::from_secs(1);

async fn backlog(cell: Cell) -> (Arc<Target>, Arc<MemoryStore>) {
    let target = Arc::new(Target::new(cell));
    let store = store();
    publish("shop", target.clone(), store.clone()).await;
    (target, store)
}

async fn stats(store: &MemoryStore) -> Option<TopicStats> {
    store.stats().await.expect("memory never fails").pop()
}

async fn has_held_back(store: &MemoryStore) -> bool {
    let page = SleeperPage { topic: "shop", after: None, within: HOLD_MAX, limit: 1000 };
    !store.waiting(Waiting::HeldBack, page).await.expect("memory never fails").messages.is_empty()
}

fn with_one_attempt(target: &Arc<Target>) -> Route {
    Route {
        policy: Arc::new(RetryPolicy { max_attempts: 1, ..RetryPolicy::default() }),
        ..route("shop", target)
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_waits_in_the_table_and_continues_after_a_restart() {
    let (target, store) = backlog(Cell::of("second-ra")).await;
    let first = start(route("shop", &target), &store, &Random::new(1));
    sleep(30 * SECOND).await;
    assert!(stats(&store).await.unwrap().processing < 60);

    first.cancel();
    sleep(SECOND).await;
    assert_eq!(stats(&store).await.unwrap().processing, 0);
    start(route("shop", &target), &store, &Random::new(2));

    let figures = target.figures().await;
    assert!(figures.p99 < 130.0 && figures.holds <= 3.0 && figures.refusals < 1.4, "{figures:?}");
}

#[test]
fn a_relay_with_full_slots_does_not_keep_waking_what_another_holds_back() {
    for cell in [
        Cell { call: 60.0, relays: 3, slots: Some(2), messages: 60, ..Cell::of("tenant-head-503") },
        Cell { call: 2.0, relays: 3, messages: 400, is_stream: true, ..Cell::of("lockout") },
    ] {
        let figures = simulate(run(cell));

        assert!(figures.holds < 10.0, "{cell}: {figures:?}");
    }
}

#[test]
fn probes_do_not_lengthen_the_backoff_of_an_ordered_key_once_its_target_accepts_others() {
    let cell = Cell {
        shape: Shape::Ordered,
        call: 60.0,
        relays: 3,
        slots: Some(2),
        messages: 60,
        ..Cell::of("four")
    };

    let figures = simulate(run(cell));

    // The target is busy for about 20 minutes, and a head that it refuses then waits at most as
    // long again.
    assert!(figures.p99 < 2400.0, "{figures:?}");
}

#[test]
fn held_back_batches_wait_in_the_table_and_are_sent_as_full_batches() {
    // With 64 slots, the last batches would have to wait too long, and are held back.
    for slots in [None, Some(64)] {
        let cell = Cell { shape: Shape::Batches, slots, messages: 600, ..Cell::of("trickle-ra") };
        let figures = simulate(run(cell));

        assert!(figures.p99 < 130.0 && figures.holds <= 5.0, "{figures:?}");
        assert!(slots.is_none() || figures.holds > 0.0, "{figures:?}");
    }
}

#[test]
fn a_stream_of_messages_fills_its_batches_under_a_low_quota() {
    let cell =
        Cell { shape: Shape::Batches, is_stream: true, messages: 400, ..Cell::of("trickle-ra") };
    let figures = simulate(run(cell));

    assert!(figures.mean < 15.0 && figures.holds < 0.5, "{figures:?}");
}

#[test]
fn a_throttled_call_uses_no_attempt_while_its_destination_accepts_others() {
    for shape in SHAPES {
        let figures = simulate(async {
            let (target, store) =
                backlog(Cell { shape, call: 0.1, messages: 250, ..Cell::of("bucket-ra") }).await;
            start(with_one_attempt(&target), &store, &Random::new(1));
            let figures = target.figures().await;
            assert_eq!(target.state().lateness.len(), 250, "{shape:?}");
            figures
        });

        assert!(figures.refusals > 0.0, "{shape:?}");
    }
}

#[test]
fn a_message_that_is_always_refused_gets_at_most_ten_repeats_and_none_after_a_bare_503() {
    for (name, calls) in [("tenant-hidden-ra", 2..=11), ("tenant-hidden-503", 1..=1)] {
        simulate(async {
            let (target, store) = backlog(Cell { messages: 50, ..Cell::of(name) }).await;
            start(with_one_attempt(&target), &store, &Random::new(1));
            sleep(3600 * SECOND).await;

            let bad = (0..50).filter(|number| target.is_bad(*number)).count();
            assert_eq!(stats(&store).await.unwrap().dead as usize, bad, "{name}");
            assert!(
                calls.contains(&(target.state().requests.len() - (50 - bad)).div_ceil(bad)),
                "{name}"
            );
        });
    }
}

#[tokio::test(start_paused = true)]
async fn run_once_waits_for_the_messages_that_an_earlier_relay_has_held_back() {
    let (target, store) = backlog(Cell { messages: 400, ..Cell::of("second-ra") }).await;
    let earlier = start(route("shop", &target), &store, &Random::new(1));
    sleep(SECOND).await;
    earlier.cancel();
    sleep(SECOND).await;
    let relay = dispatcher_for(vec![route("shop", &target)], &Random::new(1)).relay(store, None);

    relay.run_once(CancellationToken::new()).await.unwrap();

    let state = target.state();
    assert!(
        state.holds > 400 && state.lateness.len() > 380,
        "{} were delivered",
        state.lateness.len()
    );
}

#[test]
fn run_once_ends_during_an_outage_and_the_next_run_continues_with_its_held_back_retries() {
    for shape in [Shape::Plain, Shape::Batches] {
        simulate(async {
            // Batches must still be failing when the first retries are due.
            let messages = if shape == Shape::Batches { 4000 } else { 200 };
            let (target, store) = backlog(Cell { shape, messages, ..Cell::of("outage") }).await;
            let relay = || {
                dispatcher_for(vec![route("shop", &target)], &Random::new(1))
                    .relay(store.clone(), None)
            };

            relay().run_once(CancellationToken::new()).await.unwrap();

            assert!(
                target.started.elapsed() < 150 * SECOND,
                "{shape:?}: {:?}",
                target.started.elapsed()
            );
            assert!(has_held_back(&store).await, "none is held back: {shape:?}");
            sleep(130 * SECOND).await;
            relay().run_once(CancellationToken::new()).await.unwrap();
            assert!(!has_held_back(&store).await, "{shape:?}");
        });
    }
}

#[test]
fn an_ordered_key_resumes_within_half_of_its_outage() {
    for seed in 0..5 {
        let figures =
            simulate(run(Cell { shape: Shape::Ordered, messages: 1, seed, ..Cell::of("outage") }));

        assert!(figures.p99 <= 1.5 * 240.0, "seed {seed}: {figures:?}");
    }
}
