//! Changes of subscribers' manifests, and the fixes that `doctor` and the admin UI print for the
//! copies left behind.

use std::path::Path;
use std::process::Command;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;
use serde_json::Value;

use super::{assert_says, install_publisher, install_webhook, messages, write_manifest};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{PATIENCE, Stage};

const ORDERS: &str = "subscribe = [\"orders\"]";

fn run_once(stage: &Stage) {
    stage.outboxd(&["run", "--once"]).ok();
}

/// The advice of each of `doctor`'s findings about copies.
fn advice(stage: &Stage) -> Vec<String> {
    let findings: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&["doctor", "--json"]).stdout).unwrap();
    let about_copies = findings.iter().filter(|finding| finding["check"] == "copies");
    about_copies.map(|finding| finding["advice"].as_str().unwrap().to_owned()).collect()
}

fn overview(address: &str) -> String {
    outboxd_test_support::http::get(address, "/")
}

#[test]
fn a_misspelt_subscriber_gets_its_events_after_the_fix_and_the_printed_command_discards_the_surplus()
 {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install_webhook(&stage, "lake", "subscribe = [\"*\"]", &receiver);
    install_webhook(&stage, "crm", "subscribes = [\"orders\"]", &receiver);
    stage.publish("orders", "1");
    stage.publish("it's users", "2");
    run_once(&stage);
    assert_eq!(receiver.count(), 2);
    assert_says(&advice(&stage)[0], "fix the plugin \"crm\"");

    install_webhook(&stage, "crm", ORDERS, &receiver);
    run_once(&stage);
    let [surplus] = &advice(&stage)[..] else { panic!("one topic has surplus copies") };
    let programs = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", surplus.split_once("run: ").unwrap().1]).current_dir(stage.path());
    let discarded = shell.env("PATH", programs).output().unwrap();

    assert!(discarded.status.success(), "{discarded:?}");
    assert_eq!(messages(&stage, "crm/orders")[0]["state"], "delivered");
    assert_eq!(messages(&stage, "crm/it's users")[0]["reason"], "discarded");
    assert!(advice(&stage).is_empty());
    assert!(
        !stage
            .outboxd(&["stats"])
            .ok()
            .lines()
            .any(|line| line.starts_with("lake/") && line.contains("unrouted"))
    );
}

#[test]
fn doctor_reports_a_subscribe_key_that_is_inside_the_settings_table() {
    let stage = Stage::sqlite();
    write_manifest(&stage, "crm", &format!("component = \"builtin:print\"\n[settings]\n{ORDERS}"));

    let doctor = stage.outboxd(&["doctor", "--all"]);

    assert_eq!(doctor.status.code(), Some(1));
    assert_says(&doctor.stdout, "crm.toml:2: settings: \"subscribe\" is");
    assert_says(&doctor.stdout, "move it above the first table");
}

#[test]
fn copies_of_a_former_name_are_shown_and_reach_the_plugin_that_takes_them_over_with_their_original_topic()
 {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    install_webhook(&stage, "crm", ORDERS, &receiver);
    stage.outboxd(&["pause", "crm/orders"]).ok();
    stage.publish("orders", r#"{"do": "echo"}"#);
    run_once(&stage);
    stage.outboxd(&["resume", "crm/orders"]).ok();
    std::fs::remove_file(stage.plugins().join("crm.toml")).unwrap();
    install_publisher(&stage, ORDERS);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();

    assert_says(&advice(&stage)[0], "add \"crm/orders\" to topics");
    assert!(
        wait_for(PATIENCE, || overview(&admin).contains("add &quot;crm/orders&quot; to topics"))
    );
    install_publisher(&stage, &format!("{ORDERS}\ntopics = [\"crm/orders\"]"));

    assert!(wait_for(PATIENCE, || messages(&stage, "crm/orders")[0]["last_error"].is_string()));
    assert_says(messages(&stage, "crm/orders")[0]["last_error"].as_str().unwrap(), "\"orders\"");
    assert!(advice(&stage).is_empty());
    assert!(!overview(&admin).contains("Copies without a plugin"));
}

#[test]
fn a_message_that_its_owner_has_tried_often_survives_the_switch_to_subscribers_and_back() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200));
    let id = stage.publish("orders", "7");
    execute(&stage.database, "update outbox set attempts = 500, lapses = 2");
    install_webhook(&stage, "crm", ORDERS, &receiver);
    stage.outboxd(&["pause", "crm/orders"]).ok();

    run_once(&stage);
    assert_eq!(stage.show(&id)["state"], "delivered");
    install_webhook(&stage, "crm", "topics = [\"orders\", \"crm/orders\"]", &receiver);
    stage.outboxd(&["resume", "crm/orders"]).ok();
    run_once(&stage);

    let [copy] = &messages(&stage, "crm/orders")[..] else { panic!("one copy") };
    assert_eq!((copy["state"].as_str(), copy["attempts"].as_u64()), (Some("delivered"), Some(1)));
    assert_eq!(receiver.count(), 1);
}
