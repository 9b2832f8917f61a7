//! Relays are killed and frozen while orders go to two subscribers. One is ordered; the other works
//! in two steps and publishes a follow-up. `OUTBOXD_CHAOS_MINUTES` makes the test longer.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::Duration;

use outboxd_test_support::chaos_run::{ChaosRun, Sums};
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGCONT, SIGSTOP};
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::{install_publisher, install_webhook};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

/// The orders before each kill. They share a key.
const ORDERS: usize = 10;
const HOPS: usize = 3;
const KILLS_MIN: usize = 6;

#[test]
fn killed_relays_create_each_copy_and_each_follow_up_exactly_once() {
    let stage = Stage::any();
    run_chaos(&stage, |relay, _| {
        relay.signal(SIGSTOP);
        sleep(Duration::from_millis(2500));
        relay.signal(SIGCONT);
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_crashes_neither_lose_nor_repeat_a_copy_or_a_follow_up() {
    let server = TestPostgres::start();
    run_chaos(&Stage::on(server.database()), |_, sums| {
        sums.database_crashes += 1;
        server.kill();
        server.restart();
    });
}

/// Kills relays amid their work. `extra_fault` happens after every tenth kill, and gets the other
/// relay.
fn run_chaos(stage: &Stage, extra_fault: impl Fn(&RelayProcess, &mut Sums)) {
    let mut run =
        ChaosRun::begin(&format!("follow-ups on {}", stage.database.split(':').next().unwrap()));
    let receiver = Receiver::start();
    install(stage, &receiver);
    let mut dice = fastrand::Rng::with_seed(KILLS_MIN as u64);
    let mut relays = [stage.relay(), stage.relay()];

    while run.sums.kills < KILLS_MIN || run.continues() {
        let kill = run.sums.kills;
        relays[0].wait_for_log("delivering from");
        stage.publish("verbs", r#"{"do": "loop"}"#);
        let order = |number| {
            json!({ "do": "steps", "url": receiver.url(""), "order": kill * ORDERS + number })
                .to_string()
        };
        let amid = receiver.count() + dice.usize(..2 * ORDERS);
        stage.publish_lines_of_key(
            "orders",
            &kill.to_string(),
            &(0..ORDERS).map(order).collect::<Vec<_>>(),
        );
        assert!(wait_for(PATIENCE, || receiver.count() >= amid), "the relays stand still");
        relays[0] = stage.relay();
        relays.reverse();
        run.sums.kills += 1;
        if kill % 10 == 3 {
            extra_fault(&relays[0], &mut run.sums);
        }
    }

    let kills = run.sums.kills;
    let orders = kills * ORDERS;
    let mut ends = ["orders", "lake/orders", "verbs/orders", "next"]
        .map(|topic| (topic.to_owned(), json!([orders, 0, 0])))
        .to_vec();
    ends.push(("verbs".into(), json!([kills * HOPS, kills, 0])));
    let ends = BTreeMap::from_iter(ends);
    wait_for(PATIENCE * 2, || counts(stage) == ends);
    assert_eq!(counts(stage), ends);
    assert_each_came_under_one_id(&receiver.received(), orders);
    run.sums.messages = 4 * orders;
    run.sums.duplicates = receiver.count() - 4 * orders;
}

fn install(stage: &Stage, receiver: &Receiver) {
    receiver.answer(|_| Answer::status(200).after(Duration::from_millis(15)));
    let config = std::fs::read_to_string(stage.config()).unwrap();
    let config = config
        .replace("max_attempts = 3", "max_attempts = 999")
        .replace("[relay]", "[relay]\nmax_lapses = 100");
    std::fs::write(stage.config(), config).unwrap();
    stage.lease("2s");
    install_publisher(
        stage,
        &format!("topics = [\"verbs\"]\nsubscribe = [\"orders\"]\nlimits.hops = {HOPS}"),
    );
    install_webhook(stage, "lake", "subscribe = [\"orders\"]\nordered = true", receiver);
    install_webhook(stage, "next", "", receiver);
}

/// The numbers of delivered, dead and other messages of each topic.
fn counts(stage: &Stage) -> BTreeMap<String, Value> {
    let stats: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).unwrap();
    let counted = stats.iter().map(|topic| {
        let live: u64 = ["pending", "processing", "held"]
            .iter()
            .filter_map(|state| topic[state].as_u64())
            .sum();
        (
            topic["topic"].as_str().unwrap().to_owned(),
            json!([topic["delivered"], topic["dead"], live]),
        )
    });
    counted.collect()
}

fn assert_each_came_under_one_id(received: &[Received], orders: usize) {
    let mut ids = BTreeMap::new();
    for sent in received {
        let path = &*sent.path;
        let order = sent.json()["order"].as_u64().unwrap() as usize;
        let before = match path {
            "/lake" if !order.is_multiple_of(ORDERS) => Some(("/lake", order - 1)),
            "/2" => Some(("/1", order)),
            "/next" => Some(("/2", order)),
            _ => None,
        };
        assert!(
            before.is_none_or(|before| ids.contains_key(&before)),
            "{path} of order {order} came before {before:?}"
        );
        let id = sent.header("idempotency-key").unwrap_or_else(|| sent.id());
        assert_eq!(
            *ids.entry((path, order)).or_insert(id),
            id,
            "{path} of order {order} came under two ids"
        );
    }
    assert_eq!(
        ids.values().collect::<BTreeSet<_>>().len(),
        4 * orders,
        "each order makes four different requests"
    );
}
