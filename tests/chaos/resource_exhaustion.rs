//! Runs out of disk space, connections, file descriptors or memory. Delivery stops, the log says
//! why, and delivery continues by itself once there is enough again.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use outboxd_test_support::disk::SmallDisk;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::wait_for;
use sqlx::{Connection, PgConnection};

use crate::database;
use crate::faults::FaultKind;
use crate::producer::{sell_at_once, sell_large};
use crate::round::{Producers, block_on, run_exclusively};
use crate::seed::Seed;
use crate::stage::{LeaseExpiryLimit, Stage, lease};

const PATIENCE: Duration = Duration::from_secs(30);
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(40);
const STARVATIONS: usize = 5;
/// There are several large messages for each of a relay's slots. Together they need more memory
/// than the relay had when its limit was set.
const LARGE_COUNT: usize = 40;
const LARGE_BYTES: usize = 900_000;

#[test]
fn nothing_is_lost_when_the_disk_of_postgres_is_full() {
    let _exclusive = run_exclusively();
    let disk = SmallDisk::mount(160);
    let server = TestPostgres::start_in(disk.folder(), &["min_wal_size=32MB", "max_wal_size=48MB"]);
    let stage = Stage::new(Some(server.url()), LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    let fill = || {
        disk.fill();
        write_until_it_fails(&server.url());
    };
    // A server that can't write its WAL exits, and has to be started again.
    fill_disk_repeatedly(stage, &disk, fill, || server.restart());
    assert!(server.log().contains("No space left on device"), "the disk was never full");
}

#[test]
fn nothing_is_lost_when_the_disk_of_sqlite_is_full() {
    let _exclusive = run_exclusively();
    let disk = SmallDisk::mount(24);
    let database = format!("sqlite:{}", disk.folder().join("outbox.db").display());
    let stage = Stage::new(Some(database.clone()), LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    fill_disk_repeatedly(
        stage,
        &disk,
        || disk.fill(),
        || assert_eq!(block_on(database::integrity(&database)), "ok"),
    );
}

fn fill_disk_repeatedly(stage: Stage, disk: &SmallDisk, fill: impl Fn(), recover: impl Fn()) {
    let seed = Seed::of_run();
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut relays = [stage.relay(), stage.relay()];
    relays.iter_mut().for_each(|relay| relay.start());
    let began = Instant::now();
    for _ in 0..3 {
        let before = SystemTime::now();
        assert!(
            wait_for(PATIENCE, || stage.sink.first_since(before, |_| true).is_some()),
            "nothing was delivered"
        );

        let from = SystemTime::now();
        fill();
        // The sleep is the fault itself, and longer than a lease.
        sleep(lease() * 2);
        disk.clear();
        recover();
        stage.faults.record(FaultKind::DiskFull, None, from);
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());
    println!("{round}");
    assert!(relays.iter_mut().all(|relay| relay.is_running()), "a relay ended: {}", stage.logs());
    assert!(round.verdict.is_clean(), "{:?}", round.verdict);
}

/// Writes a megabyte of WAL per statement until one fails. The server allocates its WAL files in
/// advance, so a full disk alone doesn't stop it.
fn write_until_it_fails(url: &str) {
    const WRITE: &str =
        "select pg_logical_emit_message(false, 'ballast', repeat('x', 1 << 20)) is not null";
    block_on(async {
        let Ok(mut connection) = PgConnection::connect(url).await else { return };
        for _ in 0..300 {
            if sqlx::query(WRITE).execute(&mut connection).await.is_err() {
                return;
            }
        }
        panic!("300 MB of log fit on a small disk");
    });
}

#[test]
fn a_relay_that_gets_no_connection_waits_for_one() {
    let _exclusive = run_exclusively();
    let server = TestPostgres::start_with(&["max_connections=20"]);
    let stage = Stage::new(Some(server.url()), LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    block_on(database::create_orders(stage.database()));
    let ids = block_on(sell_at_once::<sqlx::Postgres>(stage.database(), 10));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut taken = Vec::new();
    while let Ok(connection) = runtime.block_on(PgConnection::connect(stage.database())) {
        taken.push(connection);
        assert!(taken.len() <= 20, "the server has no limit");
    }
    let mut relay = stage.relay();
    relay.start();
    assert!(
        wait_for(PATIENCE, || stage.logs().contains("reaching the database fails")),
        "{}",
        stage.logs()
    );
    sleep(Duration::from_secs(2));
    assert!(relay.is_running(), "it gave up: {}", stage.logs());
    // The log has one line, not one per try.
    assert_eq!(stage.logs().matches("reaching the database fails").count(), 1, "{}", stage.logs());

    let freed = SystemTime::now();
    drop(taken);

    let all = || {
        ids.iter().all(|id| stage.sink.first_since(freed, |delivery| delivery.id == *id).is_some())
    };
    assert!(wait_for(PATIENCE, all), "{}", stage.logs());
}

#[test]
fn a_relay_that_ran_out_of_file_descriptors_continues_when_it_has_some() {
    let _exclusive = run_exclusively();
    let stage = Stage::new(
        Some(TestPostgres::shared().database()),
        LeaseExpiryLimit::High,
        RESPONSE_TIME_MAX,
    );
    block_on(database::create_orders(stage.database()));
    let mut relay = stage.relay();
    relay.start();
    assert!(wait_for(PATIENCE, || stage.logs().contains(" serves ")), "{}", stage.logs());
    // The relay keeps its open descriptors, but needs another to reach the target.
    limit(relay.pid(), "--nofile=3:");
    let ids = block_on(sell_at_once::<sqlx::Postgres>(stage.database(), 40));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let noticed = || {
        let errors = runtime.block_on(database::last_errors(stage.database()));
        (stage.logs() + &errors).contains("Too many open files")
    };
    assert!(wait_for(PATIENCE, noticed), "{}", stage.logs());
    sleep(lease() * 2);
    assert!(relay.is_running(), "it ended: {}", stage.logs());

    let freed = SystemTime::now();
    limit(relay.pid(), "--nofile=1024:");

    let all = || {
        ids.iter().all(|id| stage.sink.first_since(freed, |delivery| delivery.id == *id).is_some())
    };
    assert!(wait_for(PATIENCE, all), "{}", stage.logs());
}

#[test]
fn nothing_is_lost_when_a_relay_gets_no_more_memory() {
    let _exclusive = run_exclusively();
    let stage = Stage::new(
        Some(TestPostgres::shared().database()),
        LeaseExpiryLimit::High,
        RESPONSE_TIME_MAX,
    );
    let seed = Seed::of_run();
    let producers = Producers::start(&stage, stage.database(), seed);
    let mut starved = stage.relay();
    let mut healthy = stage.relay();
    starved.start();
    healthy.start();
    let began = Instant::now();
    let mut died = 0;
    let mut refused = 0;
    for _ in 0..STARVATIONS {
        let before = SystemTime::now();
        let delivers = || {
            stage
                .sink
                .first_since(before, |delivery| delivery.incarnation == starved.incarnation())
                .is_some()
        };
        assert!(wait_for(PATIENCE, delivers), "it delivers nothing: {}", starved.log());

        let from = SystemTime::now();
        let log_start = starved.log().len();
        limit(starved.pid(), &format!("--data={}:", data_bytes(starved.pid())));
        // The messages need more memory than the relay can get.
        let large = block_on(sell_large(stage.database(), LARGE_COUNT, LARGE_BYTES));
        let all = || {
            large
                .iter()
                .all(|id| stage.sink.first_since(from, |delivery| delivery.id == *id).is_some())
        };
        wait_for(lease() * 2, || !starved.is_running() || all());
        if starved.is_running() {
            refused += usize::from(starved.log()[log_start..].to_lowercase().contains("memory"));
            limit(starved.pid(), "--data=unlimited:");
        } else {
            died += 1;
        }
        stage.faults.record(FaultKind::OutOfMemory, Some(starved.incarnation()), from);
        starved.restart_if_exited();
    }
    let round = producers.stop_and_check(&stage, seed, began.elapsed());

    println!("{round}  it died {died} times of {STARVATIONS}, and refused {refused} times");
    assert!(starved.is_running() && healthy.is_running(), "a relay ended: {}", stage.logs());
    assert!(died + refused > 0, "it always had enough memory: {}", stage.logs());
    assert!(round.verdict.is_clean(), "{:?}", round.verdict);
}

/// Sets a soft limit of a running process, in the form that prlimit takes; the process keeps what
/// it has.
fn limit(pid: u32, which: &str) {
    let limited = Command::new("prlimit").args([&format!("--pid={pid}"), which]).status();
    assert!(limited.expect("prlimit, of util-linux").success());
}

/// The memory of a process that RLIMIT_DATA counts.
fn data_bytes(pid: u32) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process that runs");
    let data =
        status.lines().find_map(|line| line.strip_prefix("VmData:")).expect("how much data it has");
    let kilobytes: u64 = data.trim().trim_end_matches(" kB").parse().expect("a number of kB");
    kilobytes * 1024
}
