//! Limits that hold across relays, as docs/guides/rate-limits.md describes them.

use std::time::Duration;

use outboxd_test_support::docs::block;
use outboxd_test_support::http::wait_until;
use outboxd_test_support::process::SIGHUP;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::wait_for;

use crate::follow_ups::install_webhook;
use crate::on_every_database;

const GUIDE: &str = include_str!("../../docs/guides/rate-limits.md");

on_every_database! {
    three_relays_keep_one_rate_through_a_kill,
    three_relays_keep_one_concurrency_and_a_dead_relays_slots_return,
    an_unknown_limit_starts_nothing_and_sighup_adds_and_changes_it,
}

/// Installs the plugin `charges`, which joins the limit, and `other`, which doesn't.
fn install(stage: &Stage) -> Receiver {
    let receiver = Receiver::start();
    install_webhook(stage, "charges", block(GUIDE, "Join the limit"), &receiver);
    std::fs::write(stage.plugins().join("other.toml"), "component = 'builtin:print'").unwrap();
    receiver
}

fn publish(stage: &Stage, count: usize) -> Vec<String> {
    stage.publish_lines("charges", &vec!["1".to_owned(); count])
}

fn three_relays(stage: &Stage) -> [RelayProcess; 3] {
    let relays = [(); 3].map(|()| stage.relay());
    relays.iter().for_each(|relay| relay.wait_for_log("delivering from"));
    relays
}

fn wait_for_requests(receiver: &Receiver, count: usize) {
    assert!(
        wait_for(PATIENCE, || receiver.count() >= count),
        "{} of {count} requests",
        receiver.count()
    );
}

/// The most requests that arrived within any such time.
fn most_within(receiver: &Receiver, time: Duration) -> usize {
    let all = receiver.received();
    all.iter()
        .map(|first| {
            all.iter().filter(|sent| (first.at..first.at + time).contains(&sent.at)).count()
        })
        .max()
        .unwrap()
}

/// A busy machine delays some requests after their start. A second limit of the same size would
/// still exceed the margin.
fn assert_ten_a_second(receiver: &Receiver) {
    let most = most_within(receiver, Duration::from_secs(2));
    assert!(most <= 27, "{most} requests in two seconds");
}

fn three_relays_keep_one_rate_through_a_kill(stage: Stage) {
    let receiver = install(&stage);
    stage.configure(block(GUIDE, "Define the limit"));
    stage.lease("2s");
    let [first, _second, _third] = three_relays(&stage);

    publish(&stage, 40);
    wait_for_requests(&receiver, 15);
    first.kill();

    stage.wait_until_delivered(40);
    assert_ten_a_second(&receiver);
}

fn three_relays_keep_one_concurrency_and_a_dead_relays_slots_return(stage: Stage) {
    const CALL: Duration = Duration::from_millis(200);
    let receiver = install(&stage);
    receiver.answer(|_| Answer::status(200).after(CALL));
    stage.configure("[limits.stripe]\nconcurrency = 2");
    stage.lease("3s");
    publish(&stage, 20);
    let doomed = stage.relay();
    wait_for_requests(&receiver, 6);

    doomed.kill();
    let _relays = three_relays(&stage);

    stage.wait_until_delivered(20);
    assert_eq!(most_within(&receiver, CALL), 2);
}

fn an_unknown_limit_starts_nothing_and_sighup_adds_and_changes_it(stage: Stage) {
    let receiver = install(&stage);
    publish(&stage, 10);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    relay.wait_for_log("outboxd.toml has no [limits.stripe]");
    wait_until(
        &relay.admin(),
        "/",
        "Plugin charges starts nothing, because its shared limit stripe is unavailable.",
    );

    for (rate, before, after) in [("1/h", 0, 1), ("1000/s", 1, 10)] {
        stage.wait_until(&stage.publish("other", "1"), "delivered");
        assert_eq!(receiver.count(), before);
        stage.configure(&format!("[limits.stripe]\nrate = {rate:?}"));
        relay.signal(SIGHUP);
        wait_for_requests(&receiver, after);
    }

    assert_eq!(number(&stage.database, "select count(*) from outbox where attempts > 1"), 0);
    assert!(!relay.log().contains("restart"), "{}", relay.log());
}

/// Runs a relay whose role has no privilege on the limits, and then the statement that it logs.
fn follow_the_advice(stage: &Stage, url: &str) {
    let receiver = install(stage);
    stage.configure(block(GUIDE, "Define the limit"));
    let relay = stage.relay_with(&["--database", url]);
    stage.wait_until(&stage.publish("other", "1"), "delivered");
    assert!(
        !relay.log().contains("outbox_limits"),
        "without work, the limit is not read: {}",
        relay.log()
    );
    let id = publish(stage, 1).remove(0);
    relay.wait_for_log("plugin charges starts nothing");
    assert_eq!(receiver.count(), 0);

    let log = relay.log();
    let (_, grant) = log.split_once("run: ").unwrap();
    execute(&stage.database, grant.split_once(';').unwrap().0);

    assert_eq!(stage.wait_until(&id, "delivered")["attempts"], 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_missing_privilege_on_postgres_stops_only_the_limits_plugins_until_it_is_granted() {
    let stage = Stage::postgres();
    execute(
        &stage.database,
        "create role unlimited login; grant all on all tables in schema public to unlimited",
    );
    execute(
        &stage.database,
        "grant all on outbox_asleep to unlimited; revoke all on outbox_limits from unlimited",
    );

    follow_the_advice(&stage, &stage.database.replace("user=postgres", "user=unlimited"));
}

#[test]
#[ignore = "needs MariaDB"]
fn a_missing_privilege_on_mysql_stops_only_the_limits_plugins_until_it_is_granted() {
    let stage = Stage::mysql();
    execute(&stage.database, "create user unlimited@localhost");
    for table in ["", "_keys", "_control", "_versions", "_tallies", "_replacements"] {
        execute(
            &stage.database,
            &format!(
                "grant select, insert, update, delete on outbox{table} to unlimited@localhost"
            ),
        );
    }

    follow_the_advice(&stage, &stage.database.replace("//root", "//unlimited"));
}

#[test]
fn run_once_waits_for_the_limit_and_gives_up_its_share() {
    let stage = Stage::any();
    let receiver = install(&stage);
    stage.configure("[limits.stripe]\nrate = '10/s'\nconcurrency = 1");
    stage.lease("10m");
    publish(&stage, 5);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(receiver.count(), 5);
    publish(&stage, 1);
    let _next = stage.relay();
    stage.wait_until_delivered(6);
}

#[test]
fn run_once_exits_and_says_why_if_the_table_is_missing() {
    let stage = Stage::any();
    let receiver = install(&stage);
    stage.configure(block(GUIDE, "Define the limit"));
    execute(&stage.database, "drop table outbox_limits");
    publish(&stage, 1);
    let other = stage.publish("other", "1");

    let log = stage.outboxd(&["run", "--once"]).fails(1);

    assert!(
        log.lines().any(|line| line.contains("starts nothing") && line.contains("outboxd migrate")),
        "{log}"
    );
    assert_eq!(stage.show(&other)["state"], "delivered");
    assert_eq!(receiver.count(), 0);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn relays_for_different_outboxes_share_the_limit_that_one_of_them_stores() {
    let eu = Stage::postgres();
    let us = Stage::sqlite();
    let receiver = install(&eu);
    publish(&eu, 20);
    publish(&us, 20);
    let limit = block(GUIDE, "With several outboxes");
    eu.configure(&format!(
        "{limit}\n[outboxes]\neu.database = {:?}\nus.database = {:?}",
        eu.database, us.database
    ));
    let config = std::fs::read_to_string(eu.config()).unwrap();
    std::fs::write(eu.config(), config.split_once('\n').unwrap().1).unwrap();

    let _relay = eu.relay_with(&["--outbox", "eu"]);
    eu.outboxd(&["run", "--once", "--outbox", "us"]).ok();

    wait_for_requests(&receiver, 40);
    assert_ten_a_second(&receiver);
    assert_eq!(
        [&eu, &us].map(|stage| number(&stage.database, "select count(*) from outbox_limits")),
        [1, 0]
    );
    assert!(eu.outboxd(&["run", "--check"]).ok().contains(limit.trim()));
}
