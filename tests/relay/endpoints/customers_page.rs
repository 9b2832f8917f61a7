//! What a customer is told about their webhooks, and that each listed one can be resent.

use outboxd_test_support::docs::block;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::Stage;
use serde_json::{Value, json};

use super::{COPIES, Shop};
use crate::on_every_database;

on_every_database! {
    a_paused_endpoints_webhooks_show_no_attempt_in_the_past,
    a_dead_webhook_is_found_by_its_event_after_that_was_deleted,
}

fn a_paused_endpoints_webhooks_show_no_attempt_in_the_past(stage: Stage) {
    let shop = Shop::open(stage, "retry.max = '6h'");
    shop.receiver.answer(|_| Answer::status(429).header("retry-after", "3600"));
    let acme = shop.add("acme", "/", "*");
    for count in [1, 2] {
        shop.publish_many("acme", count);
        shop.run_once();
    }
    if shop.stage.database.starts_with("sqlite") {
        let reference = include_str!("../../../docs/reference/endpoints-sql.md");
        execute(&shop.stage.database, block(reference, "On SQLite"));
    }

    let shown = shop.outboxd(&format!("endpoints show {} --json", acme.id));

    let shown: Value = serde_json::from_str(&shown).unwrap();
    let rows = shown["deliveries"].as_array().unwrap().iter();
    let has_time = Vec::from_iter(rows.map(|row| !row["next_attempt_at_ms"].is_null()));
    assert_eq!(has_time, [false, false, true], "{shown}");
    let in_view = "select count(next_attempt_at) from outbox_endpoint_deliveries";
    assert_eq!(number(&shop.stage.database, in_view), 1);
}

fn a_dead_webhook_is_found_by_its_event_after_that_was_deleted(stage: Stage) {
    let shop = Shop::open(stage, "retry.max_attempts = 1");
    let to_crm = format!("settings.url = {:?}\nretry.max_attempts = 1", shop.receiver.url("/crm"));
    shop.write("crm.toml", &format!("{}{}{to_crm}", super::WEBHOOK, super::LOOPBACK));
    shop.receiver.answer(|_| Answer::status(500));
    let [acme, _other] = ["/a", "/b"].map(|path| shop.add("acme", path, "*"));
    let id = shop.publish("orders.paid", "acme", &["--key", "order-7"]);
    shop.publish("users", "acme", &["--key", "ann"]);
    shop.run_once();
    execute(&shop.stage.database, "delete from outbox where state = 'delivered'");
    assert_eq!(shop.messages(COPIES).len(), 4);

    for recipient in [&format!("--endpoint {}", acme.id), "--subscriber crm"] {
        for filter in [&id, "--key order-7", "--topic orders.paid", "--key ann --state dead"] {
            let said = shop.outboxd(&format!("replay {recipient} {filter} --dry-run"));
            assert!(said.contains(" 1 message "), "{recipient} {filter}: {said}");
        }
    }
}

#[test]
fn a_replay_of_a_period_looks_for_a_newly_added_topic_only_if_asked() {
    let shop = Shop::open(Stage::sqlite(), "");
    let acme = shop.add("acme", "/", "orders.*");
    let count = |more: &str| {
        let said =
            shop.outboxd(&format!("replay --endpoint {} --since 1d --dry-run{more}", acme.id));
        said.split(' ').find_map(|word| word.parse::<u32>().ok()).unwrap()
    };
    shop.publish("orders.paid", "acme", &[]);
    shop.run_once();
    execute(&shop.stage.database, "update outbox set delivered_at = delivered_at - 2 * 86400000");
    shop.publish("orders.paid", "acme", &[]);
    shop.publish("users", "acme", &[]);
    shop.run_once();
    shop.outboxd(&format!("endpoints update {} --topic *", acme.id));

    assert_eq!(["", " --missed", " --topic users"].map(count), [1, 1, 1]);
    // Retention may have deleted later copies too.
    execute(&shop.stage.database, &format!("delete from outbox where topic = '{COPIES}'"));
    assert_eq!(count(""), 2);
}

#[test]
fn a_test_event_in_the_standard_format_is_wrapped_once() {
    let shop = Shop::open(Stage::any(), "settings.format = 'standard'");
    let acme = shop.add("acme", "/", "orders.*");

    shop.outboxd(&format!("endpoints test {}", acme.id));
    shop.run_once();

    let body = shop.at("/")[0].json();
    assert_eq!(body["type"], "outboxd.endpoint.test");
    assert_eq!(body["data"], json!({ "endpoint_id": acme.id }));
}

#[test]
fn a_webhook_that_was_never_sent_says_so_without_the_plugins_error() {
    let shop = Shop::open(Stage::any(), "settings.'header.x-plan' = '{header.internal}'");
    let acme = shop.add("acme", "/", "*");
    shop.publish("users", "acme", &[]);

    shop.run_once();

    let shown = shop.outboxd(&format!("endpoints show {} --failed --json", acme.id));
    assert!(shown.contains("Not sent: the sender could not prepare the request"), "{shown}");
}
