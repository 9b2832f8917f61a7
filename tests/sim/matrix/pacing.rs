//! What happens to messages that are held back or throttled.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Route;
use outboxd_core::RetryPolicy;
use outboxd_core::failure::HOLD_MAX;
use outboxd_fakes::MemoryStore;
use outboxd_store::delivery::{DeliveryStore as _, Waiting};
use outboxd_store::{OutboxAdmin, SleeperPage, TopicStats};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::cell::{BATCH, Cell, Load, SHAPES, Shape};
use super::plugin::{publish, route};
use super::target::Target;
use super::{deliver, dispatcher_for, run, start, store};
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
fn a_busy_server_gets_its_held_back_messages_oldest_first_beside_a_stream() {
    let cell = Cell { call: 2.0, load: Load::Both, messages: 1000, ..Cell::of("queues-wildcard") };
    // With their wait at the server, these calls take about a second. So it often counts as fast.
    let borderline = [Cell { call: 0.3, relays: 3, ..cell }, Cell { call: 0.6, ..cell }];
    for cell in [[cell, Cell { relays: 3, ..cell }], borderline].concat() {
        let sent = simulate(async {
            let target = deliver(cell);
            assert!(target.figures().await.holds > 0.3, "{cell}");
            target.state().sent.clone()
        });

        let overtaken = |(place, number): (usize, &usize)| {
            sent[..place].iter().filter(|earlier| *earlier > number).count()
        };
        let most = sent.iter().enumerate().map(overtaken).max().unwrap();
        assert!(most <= 2 * 32 * cell.relays, "{cell}: overtaken by {most}");
    }
}

#[test]
fn under_a_quota_the_oldest_messages_get_about_half_of_the_turns_beside_a_stream() {
    let cell = Cell { load: Load::Both, messages: 1600, ..Cell::of("second-ra") };
    let sent = simulate(async {
        let target = deliver(cell);
        sleep(60 * SECOND).await;
        target.state().sent.clone()
    });

    let mut seen = BTreeSet::new();
    let first_attempts = Vec::from_iter(sent.into_iter().filter(|number| seen.insert(*number)));
    // The first ones were sent before the backlog was held back.
    let turns = &first_attempts[100..];
    let oldest = turns.iter().filter(|number| **number < first_attempts.len()).count();
    assert!(100 * oldest >= 45 * turns.len(), "{oldest} of {}", turns.len());
}

#[tokio::test(start_paused = true)]
async fn a_held_back_backlog_shows_its_age_and_continues_after_a_pause() {
    let (target, store) =
        backlog(Cell { call: 2.0, messages: 400, ..Cell::of("queues-wildcard") }).await;
    sleep(600 * SECOND).await;
    start(route("shop", &target), &store, &Random::new(1));
    sleep(30 * SECOND).await;

    let waiting = stats(&store).await.unwrap();
    assert!(has_held_back(&store).await);
    assert!((625_000..=630_000).contains(&waiting.oldest_due_ms.unwrap()), "{waiting:?}");
    assert_eq!(waiting.last_error, None);

    store.pause("shop").await.unwrap();
    sleep(100 * SECOND).await;
    store.resume("shop").await.unwrap();
    let figures = target.figures().await;
    assert!(figures.p99 < 830.0, "{figures:?}");
}

#[test]
fn a_relay_with_full_slots_does_not_keep_waking_what_another_holds_back() {
    for cell in [
        Cell { call: 60.0, relays: 3, slots: Some(2), messages: 60, ..Cell::of("tenant-head-503") },
        Cell { call: 2.0, relays: 3, messages: 400, load: Load::Stream, ..Cell::of("lockout") },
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
    // With 100 slots, the last batches would have to wait too long, and are held back.
    for (slots, messages) in [(None, 600), (Some(80), 600), (Some(100), 700)] {
        let cell = Cell { shape: Shape::Batches, slots, messages, ..Cell::of("trickle-ra") };
        let figures = simulate(run(cell));

        assert!(figures.p99 < 130.0 && figures.holds <= 5.0, "{figures:?}");
        assert!(slots != Some(100) || figures.holds > 0.0, "{figures:?}");
    }
}

#[test]
fn refused_batches_are_retried_whole_with_few_slots() {
    let cell = Cell { shape: Shape::Batches, call: 20.0, messages: 60, ..Cell::of("blip-ra") };
    for slots in [1, 2, 3] {
        simulate(async {
            let target = deliver(Cell { slots: Some(slots), ..cell });
            assert!(target.figures().await.refusals > 0.0, "{slots} slots");

            let state = target.state();
            assert_eq!(state.sent.len(), BATCH * state.requests.len(), "{slots} slots");
        });
    }
}

#[test]
fn a_stream_of_messages_fills_its_batches_under_a_low_quota() {
    let cell =
        Cell { shape: Shape::Batches, load: Load::Stream, messages: 400, ..Cell::of("trickle-ra") };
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
