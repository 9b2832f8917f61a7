//! Relays are killed, frozen and stopped, and PostgreSQL crashes, while batches are in flight. One
//! message makes every call that contains it throw. `OUTBOXD_CHAOS_MINUTES` makes the test longer.

use std::collections::BTreeSet;
use std::fs;
use std::thread::sleep;
use std::time::Duration;

use outboxd_test_support::chaos_run::ChaosRun;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGCONT, SIGSTOP};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;

use super::{install, listed, publish, rows, sizes};
use outboxd_test_support::stage::{PATIENCE, Stage};

/// The messages that each fault meets.
const MESSAGES: usize = 300;
const KILLS_MIN: usize = 4;

#[test]
#[ignore = "needs PostgreSQL"]
fn nothing_is_lost_and_the_bad_message_dies_alone() {
    let mut run = ChaosRun::begin("batches on postgres");
    let server = TestPostgres::start();
    let receiver = Receiver::start();
    let stage = Stage::on(server.database());
    receiver.answer(|_| Answer::status(200).after(Duration::from_millis(100)));
    let config = fs::read_to_string(stage.config()).unwrap();
    fs::write(stage.config(), config.replace("[relay]", "[relay]\nmax_lapses = 100")).unwrap();
    stage.lease("2s");
    // A lease expiry uses an attempt, and this test causes many.
    install(&stage, &receiver, "batch.count = 50\nretry.max_attempts = 20");
    let mut relays = [stage.relay(), stage.relay()];
    let mut published = BTreeSet::new();
    let bad = publish(&stage, MESSAGES, &[(77, "throw")]);
    published.extend(bad.iter().filter(|id| **id != bad[77]).cloned());

    while run.sums.kills < KILLS_MIN || run.continues() {
        relays[0].wait_for_log("delivering from");
        let amid = receiver.count() + 2;
        published.extend(publish(&stage, MESSAGES, &[]));
        assert!(wait_for(PATIENCE, || receiver.count() >= amid), "the relays stand still");
        relays[0] = stage.relay();
        relays.reverse();
        run.sums.kills += 1;
        match run.sums.kills % 6 {
            1 => {
                relays[0].signal(SIGSTOP);
                sleep(Duration::from_millis(2500));
                relays[0].signal(SIGCONT);
            }
            2 => {
                relays[1].wait_for_log("delivering from");
                run.sums.database_crashes += 1;
                server.kill();
                server.restart();
            }
            3 => drop(std::mem::replace(&mut relays[0], stage.relay()).terminate()),
            _ => {}
        }
    }

    stage.wait_until_delivered(published.len());
    let dead = stage.wait_until(&bad[77], "dead");
    let arrived: Vec<String> = receiver
        .received()
        .iter()
        .flat_map(rows)
        .map(|row| row["id"].as_str().unwrap().to_owned())
        .collect();
    let distinct = BTreeSet::from_iter(arrived.iter().cloned());
    run.sums.messages = published.len() + 1;
    run.sums.lost = published.difference(&distinct).count();
    run.sums.duplicates = arrived.len() - distinct.len();
    assert_eq!(distinct, published);
    assert!(dead["history"].to_string().contains("a bad row"), "{dead:#}");
    assert_eq!(listed(&stage, "dead").len(), 1);
    assert!(sizes(&receiver).contains(&50), "no batch was full");
    assert!(
        listed(&stage, "delivered").iter().any(|message| message["attempts"] != 1),
        "no fault met a batch"
    );
}
