//! A subscriber's files go missing, and it then returns under another name, or not at all. The time
//! while they are missing is called the gap.

use std::fs;
use std::ops::RangeInclusive;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{RelayProcess, Stage};

use super::{numbers, use_defaults, wait_for_rows, webhook, write};

crate::on_every_database! {
    a_missing_subscriber_gets_copies_until_it_is_disabled_and_they_wait,
    a_relay_that_starts_during_a_deploy_copies_for_the_missing_subscriber_until_it_is_disabled,
}

fn subscribe(stage: &Stage, name: &str, url: &str) {
    let rename = if name == "sales" { "renamed_from = 'crm'" } else { "" };
    let manifest = webhook(
        &format!("component = 'builtin:webhook'\nsubscribe = ['orders']\nordered = true\n{rename}"),
        url,
    );
    write(&stage.plugins().join(format!("{name}.toml")), manifest);
}

fn publish(stage: &Stage, key: &str, numbers: RangeInclusive<u64>) {
    stage.publish_lines_of_key(
        "orders",
        key,
        &Vec::from_iter(numbers.map(|number| number.to_string())),
    );
}

/// Starts relays with the subscribers `crm` and `lake`.
fn start<const N: usize>(stage: &Stage, receiver: &Receiver) -> [RelayProcess; N] {
    use_defaults(stage, "");
    subscribe(stage, "crm", &receiver.url("/crm"));
    subscribe(stage, "lake", &receiver.url("/lake"));
    let relays = [(); N].map(|()| stage.relay());
    wait_for_all_logs(&relays, "serves crm/orders");
    relays
}

fn wait_for_all_logs(relays: &[RelayProcess], text: &str) {
    relays.iter().for_each(|relay| relay.wait_for_log(text));
}

#[test]
fn a_renamed_subscriber_gets_each_event_once_and_in_order_and_a_dead_letter_blocks_only_its_key() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.answer(|request| {
        Answer::status(if request.path == "/crm" && request.json() == 101 { 410 } else { 200 })
    });
    let relays: [_; 3] = start(&stage, &receiver);
    fs::remove_file(stage.plugins().join("crm.toml")).unwrap();
    wait_for_all_logs(&relays, "plugin crm was removed");
    publish(&stage, "healthy", 1..=20);
    publish(&stage, "blocked", 101..=102);
    wait_for_rows(&stage, "topic = 'lake/orders' and state = 'delivered'", 22);
    stage.outboxd(&["pause", "crm/orders"]).ok();

    subscribe(&stage, "sales", &receiver.url("/crm"));
    wait_for_all_logs(&relays, "serves sales/orders");
    publish(&stage, "healthy", 21..=25);
    publish(&stage, "blocked", 103..=103);
    wait_for_rows(&stage, "last_error like '%earlier copies in \"crm/orders\"%'", 2);
    stage.outboxd(&["resume", "crm/orders"]).ok();

    wait_for_rows(&stage, "topic = 'sales/orders' and state = 'delivered'", 5);
    receiver.answer(|_| Answer::status(200));
    stage.outboxd(&["redrive", "--topic", "crm/orders"]).ok();
    wait_for_rows(&stage, "state <> 'delivered'", 0);
    let (healthy, blocked): (Vec<_>, Vec<_>) =
        numbers(&receiver, "/crm").into_iter().partition(|number| *number < 100);
    assert_eq!(healthy, Vec::from_iter(1..=25));
    assert_eq!(blocked, [101, 101, 102, 103]);
}

#[test]
fn a_rename_with_a_restart_that_is_rolled_back_keeps_the_order() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let [mut relay] = start(&stage, &receiver);
    stage.outboxd(&["pause", "crm/orders", "sales/orders"]).ok();
    for (number, from, to) in [(1, "crm", "sales"), (2, "sales", "crm")] {
        publish(&stage, "k", number..=number);
        wait_for_rows(&stage, &format!("topic = '{from}/orders'"), 1);
        relay.terminate();
        fs::remove_file(stage.plugins().join(format!("{from}.toml"))).unwrap();
        subscribe(&stage, to, &receiver.url("/crm"));
        relay = stage.relay();
    }
    publish(&stage, "k", 3..=3);

    stage.outboxd(&["resume", "sales/orders"]).ok();
    wait_for_rows(&stage, "last_error like '%earlier copies%'", 1);
    stage.outboxd(&["resume", "crm/orders"]).ok();

    wait_for_rows(&stage, "state <> 'delivered'", 0);
    assert_eq!(numbers(&receiver, "/crm"), [1, 2, 3]);
}

fn a_missing_subscriber_gets_copies_until_it_is_disabled_and_they_wait(stage: Stage) {
    let receiver = Receiver::start();
    let [relay] = start(&stage, &receiver);
    stage.outboxd(&["pause", "crm/orders"]).ok();
    publish(&stage, "gap", 1..=1);
    wait_for_rows(&stage, "topic = 'crm/orders'", 1);
    fs::remove_file(stage.plugins().join("crm.toml")).unwrap();
    relay.wait_for_log("plugin crm was removed");
    publish(&stage, "gap", 2..=6);
    wait_for_rows(&stage, "topic = 'crm/orders'", 6);

    write(&stage.plugins().join("_crm.toml"), "");
    wait_for_rows(
        &stage,
        "topic = 'crm/orders' and not exists (select 1 from outbox_control c where c.key like '%\"crm\"%seen_ms%')",
        6,
    );
    publish(&stage, "after", 7..=7);
    wait_for_rows(&stage, "topic = 'lake/orders'", 7);

    subscribe(&stage, "crm", &receiver.url("/crm"));
    stage.outboxd(&["resume", "crm/orders"]).ok();
    wait_for_rows(&stage, "state <> 'delivered'", 0);
    assert_eq!(numbers(&receiver, "/crm"), [1, 2, 3, 4, 5, 6]);
}

fn a_relay_that_starts_during_a_deploy_copies_for_the_missing_subscriber_until_it_is_disabled(
    stage: Stage,
) {
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    subscribe(&stage, "crm", &receiver.url("/crm"));
    subscribe(&stage, "lake", &receiver.url("/lake"));
    let run = |numbers| {
        publish(&stage, "k", numbers);
        stage.outboxd(&["run", "--once"]).ok();
    };
    stage.outboxd(&["run", "--once"]).ok();

    fs::remove_file(stage.plugins().join("crm.toml")).unwrap();
    run(1..=5);
    write(&stage.plugins().join("_crm.toml"), "");
    run(6..=6);
    fs::remove_file(stage.plugins().join("_crm.toml")).unwrap();
    run(7..=7);
    subscribe(&stage, "crm", &receiver.url("/crm"));
    run(8..=8);

    assert_eq!(numbers(&receiver, "/crm"), [1, 2, 3, 4, 5, 8]);
    assert_eq!(numbers(&receiver, "/lake"), Vec::from_iter(1..=8));
}

#[test]
fn relays_with_different_folders_copy_for_each_other_in_order_and_discard_nothing() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    subscribe(&stage, "crm", &receiver.url("/crm"));
    let unordered =
        webhook("component = 'builtin:webhook'\nsubscribe = ['orders']", &receiver.url("/lake"));
    write(&stage.path().join("elsewhere/lake.toml"), unordered);
    stage.outboxd(&["pause", "crm/orders"]).ok();
    stage.outboxd(&["run", "--once"]).ok();
    let elsewhere = stage.relay_with(&["--plugins", "elsewhere"]);
    publish(&stage, "k", 1..=20);
    wait_for_rows(&stage, "topic = 'lake/orders' and state = 'delivered'", 20);

    let here = stage.relay();
    here.wait_for_log("serves crm/orders");
    elsewhere.terminate();
    publish(&stage, "k", 21..=30);
    stage.outboxd(&["resume", "crm/orders"]).ok();

    wait_for_rows(&stage, "topic = 'crm/orders' and state = 'delivered'", 30);
    wait_for_rows(&stage, "topic = 'lake/orders' and state in ('pending', 'held')", 10);
    assert_eq!(numbers(&receiver, "/crm"), Vec::from_iter(1..=30));
}
