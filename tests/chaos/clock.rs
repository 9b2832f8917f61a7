//! Clocks that jump. The database's clock decides everything that hosts must agree on, and a relay
//! measures its waits with a clock that never jumps. A jump of a relay's wall clock therefore has
//! no effect, not even a duplicate. A jump of the database's clock ends leases too early, or
//! prolongs waits until the clock has caught up; nothing is lost.

use std::time::{Duration, Instant, SystemTime};

use outboxd_test_support::clock::FakeClock;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::wait_for;

use crate::faults::FaultKind;
use crate::producer::sell_at_once;
use crate::round::{Producers, block_on, run_exclusively};
use crate::seed::Seed;
use crate::stage::{LeaseExpiryLimit, Stage};

const PATIENCE: Duration = Duration::from_secs(30);
const HOUR: Duration = Duration::from_secs(3600);
const HOUR_S: i64 = 3600;
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(60);
/// The number of jumps, half of them ahead and half back.
const STEPS: i64 = 20;
/// The sales after each jump of the server's clock, in addition to those of the running producers.
const SALES_PER_STEP: usize = 5;

#[test]
fn a_jump_of_a_relays_clock_loses_and_duplicates_nothing() {
    let _exclusive = run_exclusively();
    let clock = FakeClock::start();
    let stage = Stage::new(
        Some(TestPostgres::shared().database()),
        LeaseExpiryLimit::Default,
        RESPONSE_TIME_MAX,
    );
    let seed = Seed::of_run();
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut skewed = stage.relay();
    let mut normal = stage.relay();
    clock.environment().iter().for_each(|(name, value)| skewed.set_env(name, value));
    skewed.start();
    normal.start();

    let began = Instant::now();
    for number in 0..STEPS {
        let ahead_s = if number % 2 == 0 { HOUR_S } else { -HOUR_S };
        let from = SystemTime::now();
        clock.set(ahead_s);
        // The reload writes a log line, which shows the time by the relay's clock.
        skewed.swap_plugins();
        let jumped = || {
            let logged = last_log_time(&skewed.log());
            let now = SystemTime::now();
            let off =
                if ahead_s > 0 { logged.duration_since(now) } else { now.duration_since(logged) };
            off.is_ok_and(|off| off.abs_diff(HOUR) < Duration::from_secs(60))
        };
        assert!(
            wait_for(PATIENCE, jumped),
            "its clock did not jump by {ahead_s} s: {}",
            skewed.log()
        );
        stage.faults.record(FaultKind::ClockStepped, Some(skewed.incarnation()), from);
        let delivered = || {
            stage.sink.first_since(from, |delivery| delivery.incarnation == skewed.incarnation())
        };
        assert!(
            wait_for(PATIENCE, || delivered().is_some()),
            "it delivers no more: {}",
            skewed.log()
        );
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());

    println!("{round}");
    assert!(skewed.is_running() && normal.is_running(), "a relay ended: {}", stage.logs());
    let had_no_effect = round.verdict.is_clean() && round.verdict.duplicates_without_stalls() == 0;
    assert!(
        had_no_effect,
        "messages came twice, or never, because a relay's clock jumped: {round}"
    );
    assert!(round.verdict.ok > 10 * STEPS as usize, "little was sold: {round}");
}

/// Returns the timestamp of the last line of a log.
fn last_log_time(log: &str) -> SystemTime {
    let line = log.lines().last().expect("a line");
    let time = line.split_whitespace().next().unwrap_or_default();
    humantime::parse_rfc3339(time).unwrap_or_else(|error| panic!("{error}: {line}"))
}

#[test]
fn nothing_is_lost_when_the_clock_of_the_database_jumps() {
    let _exclusive = run_exclusively();
    let clock = FakeClock::start();
    let server = TestPostgres::start_with_clock(&clock);
    // Each jump ahead makes every lease expire.
    let stage = Stage::new(Some(server.url()), LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    let seed = Seed::of_run();
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut relays = [stage.relay(), stage.relay()];
    relays.iter_mut().for_each(|relay| relay.start());

    let began = Instant::now();
    for number in 0..STEPS {
        let from = SystemTime::now();
        // The last jump must be ahead: messages that were published or claimed while the clock was
        // ahead wait until it is there again.
        clock.set(if number % 2 == 0 { -HOUR_S } else { HOUR_S });
        let sold = block_on(sell_at_once::<sqlx::Postgres>(stage.database(), SALES_PER_STEP));
        stage.faults.record(FaultKind::DatabaseClockStepped, None, from);
        let all = || {
            sold.iter()
                .all(|id| stage.sink.first_since(from, |delivery| delivery.id == *id).is_some())
        };
        assert!(
            wait_for(PATIENCE, all),
            "messages sold since the jump are not delivered: {}",
            stage.logs()
        );
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());

    println!("{round}");
    assert!(relays.iter_mut().all(|relay| relay.is_running()), "a relay ended: {}", stage.logs());
    assert!(round.verdict.is_clean(), "{:?}", round.verdict);
    assert!(
        round.verdict.duplicates() > 0,
        "no lease lapsed: the server's clock did not jump: {round}"
    );
    assert!(round.verdict.ok > SALES_PER_STEP * STEPS as usize, "the market sold little: {round}");
}
