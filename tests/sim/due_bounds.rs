//! Tests `DueBounds` against a model of the index of due messages.
//!
//! While a snapshot is open, the index keeps its dead entries. Polls and claims skip them by
//! starting at a *bound*, and an occasional *sweep* reads the index from its beginning. A message
//! is *stranded* if it lies before the bound and isn't claimed in time, which must never happen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outboxd_core::MessageId;
use outboxd_core::due_bounds::{DueBounds, Polled, SWEEP_EVERY_MAX, Starts};
use outboxd_core::failure::Position;
use uuid::Uuid;

const STEP: Duration = Duration::from_millis(50);
const SECOND: Duration = Duration::from_secs(1);
/// The database's clock at the start. Microseconds.
const EPOCH_US: i64 = 1 << 50;

#[derive(Clone, Copy, Debug)]
struct Row {
    /// When it is committed and no longer locked.
    free_at: Duration,
    /// How soon after that it must be claimed.
    within: Duration,
}

/// Returns a random message, with its position in the index.
fn draw(rng: &mut fastrand::Rng, now: Duration) -> (Position, Row) {
    let (age, locked_for, within) = match rng.u8(..100) {
        // These are committed late, or have an old `available_at`.
        0 => (SECOND * rng.u32(1..14), Duration::ZERO, 2 * SECOND),
        1 => (SECOND * rng.u32(14..100_000), Duration::ZERO, SWEEP_EVERY_MAX),
        2 => (Duration::ZERO, SECOND * rng.u32(1..60), SWEEP_EVERY_MAX),
        _ => (STEP * rng.u32(..10), Duration::ZERO, Duration::ZERO),
    };
    let position = Position {
        due_us: micros(now) - age.as_micros() as i64,
        id: MessageId(Uuid::from_u128(rng.u128(..))),
    };
    (position, Row { free_at: now + locked_for, within })
}

fn micros(time: Duration) -> i64 {
    EPOCH_US + time.as_micros() as i64
}

/// Returns the share of polls that were sweeps.
fn run(seed: u64, sweep_takes: Duration) -> f64 {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut bounds = DueBounds::default();
    let mut rows = BTreeMap::new();
    let topic: Arc<str> = "orders".into();
    let began = Instant::now();
    let mut sweeps: u32 = 0;
    let steps = 4000;
    for step in 0..steps {
        let now = STEP * step;
        let count = rng.u8(..6);
        rows.extend((0..count).map(|_| draw(&mut rng, now)));

        let poll = bounds.plan(began + now);
        let oldest = rows
            .range(poll.starts.of(&topic)..)
            .next()
            .map(|(position, _)| (topic.clone(), *position));
        let took = if poll.is_sweep() { sweep_takes } else { Duration::from_micros(300) };
        bounds.polled(
            &poll,
            Polled {
                oldest: &Starts(oldest.into_iter().collect()),
                now_us: micros(now),
                began: began + now,
                took,
            },
        );
        sweeps += u32::from(poll.is_sweep());

        let start = bounds.starts([&topic].into_iter()).of(&topic);
        let before = rows.len();
        rows.retain(|position, row: &mut Row| *position < start || row.free_at > now);
        bounds.claimed(&topic, (before - rows.len()) as u32, true);

        let stranded = rows.values().find(|row| now >= row.free_at + row.within);
        assert!(stranded.is_none(), "seed {seed}: {stranded:?} is stranded at {now:?}");
    }
    assert_eq!(bounds.needs_own_poll(), sweep_takes >= Duration::from_millis(20), "seed {seed}");
    f64::from(sweeps) / f64::from(steps)
}

#[test]
fn late_old_and_locked_messages_are_never_stranded_and_slow_sweeps_are_rare() {
    crate::for_each_seed(5, |seed| {
        assert!(run(seed, SECOND) < 0.01, "too many sweeps");
        assert!(run(seed, Duration::from_millis(20)) < 0.15, "too many sweeps");
    });
}

#[test]
fn every_poll_is_a_sweep_while_sweeps_are_cheap() {
    assert_eq!(run(0, Duration::from_micros(500)), 1.0);
}

#[test]
fn a_new_relay_soon_starts_its_claims_after_the_dead_entries() {
    let mut bounds = DueBounds::default();
    let topic: Arc<str> = "orders".into();
    let began = Instant::now();
    let oldest =
        Starts([(topic.clone(), Position { due_us: EPOCH_US, id: MessageId(Uuid::nil()) })].into());

    for _ in 0..4 {
        let polled = Polled {
            oldest: &oldest,
            now_us: micros(SECOND),
            began,
            took: Duration::from_millis(40),
        };
        bounds.polled(&bounds.plan(began), polled);
        bounds.claimed(&topic, 16, false);
    }

    assert_eq!(bounds.starts([&topic].into_iter()), oldest);
}

#[test]
fn a_relay_that_never_gets_a_message_skips_the_dead_entries_of_the_others() {
    let mut bounds = DueBounds::default();
    let began = Instant::now();
    let at = |time| Position { due_us: micros(time), id: MessageId(Uuid::nil()) };
    let mut sweeps = 0;

    for now in (0..100).map(|step| STEP * step) {
        let poll = bounds.plan(began + now);
        let oldest = Starts([("busy".into(), at(now)), ("idle".into(), at(3600 * SECOND))].into());
        let took = if poll.is_sweep() { SECOND } else { Duration::from_micros(300) };
        bounds.polled(
            &poll,
            Polled { oldest: &oldest, now_us: micros(now), began: began + now, took },
        );
        sweeps += u32::from(poll.is_sweep());
    }

    assert!(sweeps <= 5, "{sweeps} sweeps");
    assert_eq!(Vec::from_iter(bounds.cheapest().starts.0.into_keys()), ["busy".into()]);
}

#[test]
fn slow_sweeps_hold_up_claims_only_if_no_other_task_starts_them() {
    let mut bounds = DueBounds::default();
    let began = Instant::now();
    bounds.claimed(&"orders".into(), 1000, true);
    let mut planned_sweeps = Vec::new();

    for second in 0..200 {
        let now = began + SECOND * second;
        if second <= 105 && second % 35 == 0 {
            // It times out, so it has no result.
            assert!(bounds.background_sweep(now).is_sweep());
        }
        let poll = bounds.plan(now);
        let took = if poll.is_sweep() { SECOND } else { Duration::from_micros(300) };
        bounds.polled(
            &poll,
            Polled { oldest: &Starts::default(), now_us: micros(now - began), began: now, took },
        );
        planned_sweeps.extend(poll.is_sweep().then_some(second));
    }

    // The first three measure a sweep. The other task gets 45 seconds after the end of its last
    // one.
    assert_eq!(planned_sweeps, [0, 1, 2, 151, 181]);
}
