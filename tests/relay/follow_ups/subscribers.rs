//! Several plugins for one message.

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;

use super::{assert_says, install_publisher, install_webhook, messages, write_manifest};
use crate::on_every_database;
use outboxd_test_support::stage::{PATIENCE, Stage};

const ORDERS: &str = "subscribe = [\"orders.*\"]";

on_every_database! {
    each_subscriber_has_its_own_copy_and_its_own_dead_letter,
}

fn bodies(receiver: &Receiver, path: &str) -> Vec<String> {
    receiver
        .received()
        .iter()
        .filter(|sent| sent.path == path)
        .map(|sent| sent.json().to_string())
        .collect()
}

fn each_subscriber_has_its_own_copy_and_its_own_dead_letter(stage: Stage) {
    let receiver = Receiver::start();
    receiver.answer(|sent| Answer::status(if sent.path == "/mail" { 410 } else { 200 }));
    for (name, head) in
        [("mail", ORDERS), ("lake", "subscribe = [\"*\"]"), ("other", "subscribe = [\"users\"]")]
    {
        install_webhook(&stage, name, head, &receiver);
    }
    let id = stage.publish("orders.paid", "7");

    stage.outboxd(&["run", "--once"]).ok();
    let [mail] = &messages(&stage, "mail/orders.paid")[..] else { panic!("one copy") };
    stage.outboxd(&["redrive", mail["id"].as_str().unwrap()]).ok();
    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(mail["state"], "dead");
    assert_eq!(mail["headers"]["outboxd-original"], *id);
    assert_eq!(stage.show(&id)["state"], "delivered");
    assert_eq!(
        ["/mail", "/lake", "/other"].map(|path| bodies(&receiver, path).join(" ")),
        ["7 7", "7", ""]
    );
}

#[test]
fn an_ordered_subscriber_gets_a_keys_messages_in_order() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    install_webhook(&stage, "lake", "subscribe = [\"*\"]", &receiver);
    install_webhook(
        &stage,
        "stock",
        &format!("{ORDERS}\nordered = true\norder_per_topic = true"),
        &receiver,
    );
    let numbers: Vec<String> = (0..30).map(|number| number.to_string()).collect();
    stage.publish_lines("users", &numbers);
    // Without order the others would be copied before the first.
    stage
        .outboxd(&["publish", "orders.paid", "--key", "k", "--payload", "0", "--delay", "2s"])
        .ok();
    stage.publish_lines_of_key("orders.paid", "k", &numbers[1..]);

    let _relays = [stage.relay(), stage.relay()];

    assert!(wait_for(PATIENCE, || receiver.count() == 90));
    assert_eq!(bodies(&receiver, "/stock"), numbers);
}

#[test]
fn a_subscriber_sees_the_original_topic_and_owns_nothing_else() {
    let stage = Stage::sqlite();
    install_publisher(&stage, ORDERS);
    stage.publish("orders.paid", r#"{"do": "echo"}"#);
    let unowned = stage.publish("verbs", "{}");

    stage.outboxd(&["run", "--once"]).ok();

    assert_says(
        messages(&stage, "verbs/orders.paid")[0]["last_error"].as_str().unwrap(),
        "\"orders.paid\"",
    );
    assert_eq!(stage.show(&unowned)["state"], "pending");
}

#[test]
fn the_copies_of_a_subscriber_that_does_not_load_wait_for_it() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install_webhook(&stage, "lake", ORDERS, &receiver);
    let broken = [
        ("lone", format!("\u{feff}{ORDERS}\r\n")),
        ("wrong", format!("component = \"builtin:print\"\n{ORDERS}\nlimits.cpu = 3")),
        ("slip", "component = \"builtin:print\"\nsubscribe = [\"orders.*".to_owned()),
    ];
    broken.iter().for_each(|(name, manifest)| write_manifest(&stage, name, manifest));
    write_manifest(&stage, "_off", ORDERS);
    stage.publish("orders.paid", "7");

    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(receiver.count(), 1);
    broken.iter().for_each(|(name, _)| install_webhook(&stage, name, ORDERS, &receiver));
    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(
        ["/lake", "/lone", "/wrong", "/slip"].map(|path| bodies(&receiver, path).len()),
        [1; 4]
    );
    assert!(messages(&stage, "_off/orders.paid").is_empty());
}

#[test]
fn a_subscriber_waits_until_the_owner_subscribes_too() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install_webhook(&stage, "mail", "topics = [\"orders.paid\"]", &receiver);
    let relay = stage.relay();
    relay.wait_for_log("serves orders.paid");

    install_webhook(&stage, "lake", ORDERS, &receiver);
    relay.wait_for_log("so let both subscribe");
    stage.wait_until(&stage.publish("orders.paid", "1"), "delivered");
    install_webhook(&stage, "mail", &format!("{ORDERS}\nrollout.canary = 0.1"), &receiver);
    relay.wait_for_log("serves mail/orders.*");
    stage.publish("orders.paid", "2");

    assert!(wait_for(PATIENCE, || receiver.count() == 3));
    assert_eq!(["/mail", "/lake"].map(|path| bodies(&receiver, path).join(" ")), ["1 2", "2"]);
}

#[test]
fn no_subscriber_misses_a_copy_while_last_good_versions_replace_invalid_manifests() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let run_with = |manifests: &[(&str, &str)]| {
        manifests.iter().for_each(|(name, head)| install_webhook(&stage, name, head, &receiver));
        stage.outboxd(&["run", "--once"]).ok();
        ["/mail", "/lake", "/crm"].map(|path| bodies(&receiver, path).len())
    };
    run_with(&[("mail", "topics = [\"orders.paid\"]"), ("crm", "")]);
    stage.publish("orders.paid", "7");

    assert_eq!(
        run_with(&[("mail", &format!("{ORDERS}\nlimits.cpu = 3")), ("lake", ORDERS)]),
        [0, 0, 0]
    );
    assert_eq!(run_with(&[("mail", ORDERS), ("crm", "subscribe = \"orders.*\"")]), [1, 1, 0]);
    assert_eq!(run_with(&[("crm", ORDERS)]), [1, 1, 1]);
}

#[test]
fn a_manifest_that_owns_what_it_subscribes_to_is_refused() {
    let stage = Stage::sqlite();
    install_publisher(&stage, &format!("{ORDERS}\ntopics = [\"orders.paid\"]"));

    assert_says(stage.outboxd(&["plugin", "check", "plugins/verbs.wasm"]).stderr, "never both");
}
