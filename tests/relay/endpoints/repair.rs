//! How a customer recovers from a failing endpoint: what its page shows, and what each repair does
//! to its waiting copies.

use outboxd_store::EndpointChange;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::{BY_HEADER, COPIES, Customer, Shop, WEBHOOK};
use crate::on_every_database;

on_every_database! {
    a_new_url_or_enabling_ends_the_pause_of_the_old_server_whoever_makes_the_change,
    what_an_endpoint_missed_includes_its_waiting_retries,
}

const SLOW_RETRIES: &str = "retry = { base = \"1h\", max = \"1h\", jitter = 0.0 }\n";

fn wait_for_failures(shop: &Shop, count: usize) {
    let has_failed = |copy: &&Value| copy["attempts"] == 1 && copy["state"] != "processing";
    assert!(wait_for(PATIENCE, || shop.messages(COPIES).iter().filter(has_failed).count() == count));
}

fn listed(shop: &Shop, args: &[&str]) -> Value {
    serde_json::from_str(&shop.stage.outboxd(&[&["endpoints"], args, &["--json"]].concat()).ok())
        .unwrap()
}

fn last_response(shop: &Shop, customer: &Customer) -> (Value, Value) {
    let delivery = &listed(shop, &["show", &customer.id])["deliveries"][0];
    (delivery["http_status"].clone(), delivery["response"].clone())
}

fn a_new_url_or_enabling_ends_the_pause_of_the_old_server_whoever_makes_the_change(stage: Stage) {
    let shop = Shop::open(stage, SLOW_RETRIES);
    shop.receiver.answer(|_| Answer::status(503).header("retry-after", "3600"));
    let customers = ["/a", "/b", "/c", "/d", "/unchanged"].map(|path| shop.add("acme", path, "*"));
    shop.publish("users", "acme", &[]);
    let _relay = shop.stage.relay();
    wait_for_failures(&shop, 5);
    shop.receiver.answer(|_| Answer::status(204));

    // The store's changes write only the endpoint's row, as the SQL routines do.
    shop.move_to(&customers[0], "/new-a");
    shop.change(&customers[1], EndpointChange::Enable);
    shop.stage
        .outboxd(&["endpoints", "update", &customers[2].id, "--url", &shop.receiver.url("/new-c")])
        .ok();
    shop.stage.outboxd(&["endpoints", "enable", &customers[3].id]).ok();
    shop.stage
        .outboxd(&[
            "endpoints",
            "update",
            &customers[4].id,
            "--url",
            &shop.receiver.url("/unchanged"),
        ])
        .ok();

    shop.wait_for_copy_states(&["delivered", "delivered", "delivered", "delivered", "pending"]);
    assert_eq!(shop.at("/unchanged").len(), 1);
}

fn what_an_endpoint_missed_includes_its_waiting_retries(stage: Stage) {
    let shop = Shop::open(stage, SLOW_RETRIES);
    shop.receiver.answer(|_| Answer::status(404));
    let [enabled, replayed] = ["/a", "/b"].map(|path| shop.add("acme", path, "*"));
    shop.publish_many("acme", 3);
    let _relay = shop.stage.relay();
    wait_for_failures(&shop, 6);
    shop.receiver.answer(|_| Answer::status(204));

    let resent = shop.stage.outboxd(&["endpoints", "enable", &enabled.id, "--resend"]).ok();
    shop.stage.outboxd(&["replay", "--endpoint", &replayed.id, "--missed", "--yes"]).ok();

    shop.wait_for_copy_states(&["delivered"; 6]);
    assert!(resent.contains("resending 3 messages"), "{resent}");
    assert_eq!(shop.receiver.count(), 12);
}

#[test]
fn a_failing_endpoint_is_listed_with_its_latest_error_and_named_in_the_dead_letter_event() {
    let shop =
        Shop::open(Stage::sqlite(), "retry = { max_attempts = 1, dead_letter_topic = \"dead\" }");
    let failing = shop.add("acme", "/failing", "*");
    shop.add("acme", "/fine", "*");

    let ids = [500, 404].map(|status| {
        shop.receiver.answer(move |request| {
            Answer::status(if request.path == "/fine" { 204 } else { status })
        });
        let id = shop.publish("users", "acme", &[]);
        shop.run_once();
        id
    });

    let found = listed(&shop, &["list", "--state", "failing"]);
    assert_eq!((found.as_array().unwrap().len(), &found[0]["id"]), (1, &json!(failing.id)));
    assert!(found[0]["last_error"].as_str().unwrap().contains("404"), "{found}");
    let event = shop.messages("dead")[0]["payload"].to_string().replace('\\', "");
    for (name, value) in [("tenant", "acme"), ("endpoint_id", &failing.id), ("message_id", &ids[0])]
    {
        assert!(event.contains(&format!("{name:?}:{value:?}")), "{event}");
    }
}

#[test]
fn a_customer_sees_why_there_was_no_response() {
    let shop = Shop::open(Stage::sqlite(), "");
    shop.write(
        "hooks.toml",
        &format!(
            "{WEBHOOK}{BY_HEADER}{SLOW_RETRIES}limits.deadline = '3s'\ngrants.hosts = ['http://127.0.0.1:*', 'https://127.0.0.1:*']"
        ),
    );
    shop.receiver.answer(|_| Answer::status(204).after(PATIENCE));
    let causes = [
        (shop.receiver.url("/"), "the request timed out"),
        (shop.receiver.url("/").replace("http", "https"), "the TLS handshake failed"),
        ("http://127.0.0.2:1/".into(), "the host does not exist or is not allowed"),
    ];
    let customers = causes.map(|(url, cause)| (shop.add_with("acme", &url, "*", &[]), cause));
    shop.publish("users", "acme", &[]);

    shop.run_once();

    for (customer, cause) in customers {
        assert_eq!(
            last_response(&shop, &customer),
            (Value::Null, json!(format!("No response: {cause}")))
        );
    }
}

#[test]
fn a_handlers_own_api_is_neither_shown_to_customers_nor_reachable_by_their_urls() {
    let shop = Shop::open(Stage::sqlite(), "");
    let api = outboxd_test_support::receiver::Receiver::start();
    api.answer(|_| Answer::status(201).body("internal"));
    shop.receiver.answer(|_| Answer::status(202).body("thanks"));
    let own = api.url("").replace("127.0.0.1", "localhost");
    let customers = shop.receiver.url("");
    shop.write(
        "hooks.ts",
        &format!(
            "import {{ post, setting }} from 'outboxd';
             export function handle() {{ post('{own}/before', {{}}); post(setting('url'), {{}}); post('{own}/after', {{}}); }}"
        ),
    );
    shop.write(
        "hooks.toml",
        &format!(
            "topics = ['users']\n{BY_HEADER}{SLOW_RETRIES}[grants]\nhosts = ['{own}']\nprivate_networks = ['127.0.0.0/8']\n\
             endpoints.hosts = ['{customers}', 'http://localhost:*']"
        ),
    );
    let fine = shop.add("acme", "/", "*");
    let prying = shop.add_with("acme", &format!("{own}/pried"), "*", &[]);
    shop.publish("users", "acme", &[]);

    shop.run_once();

    assert_eq!(last_response(&shop, &fine), (json!(202), json!("thanks")));
    assert_eq!(last_response(&shop, &prying).0, Value::Null);
    assert!(api.count() >= 3 && api.received().iter().all(|request| request.path != "/pried"));
}

#[test]
fn topics_may_be_separated_by_commas() {
    let shop = Shop::open(Stage::sqlite(), "");

    let added = listed(
        &shop,
        &["add", "acme", "https://acme.example", "--topic", "users, orders.*", "--topic", "a"],
    );

    assert_eq!(
        listed(&shop, &["show", added["id"].as_str().unwrap()])["topics"],
        json!(["users", "orders.*", "a"])
    );
}

#[test]
fn the_dead_letters_of_a_disabled_endpoint_do_not_hide_other_causes() {
    let shop = Shop::open(Stage::sqlite(), "");
    for (count, reason) in [(1, "trap"), (10_500, "endpoint-disabled")] {
        let insert = format!(
            "with recursive n (i) as (select 1 union all select i + 1 from n where i < {count})
             insert into outbox (id, topic, payload, state, reason, last_error, dead_at)
             select printf('%08x-0000-7000-8000-%012x', {count}, i), 't', '1', 'dead', '{reason}', 'failed', 1 from n"
        );
        outboxd_test_support::sql::execute(&shop.stage.database, &insert);
    }

    let failures = shop.stage.outboxd(&["failures"]).ok();

    assert!(failures.contains("trap") && failures.contains("endpoint-disabled"), "{failures}");
}

#[test]
fn a_dry_run_and_a_recording_see_a_waiting_copy_as_its_handler_does() {
    let shop = Shop::open(Stage::sqlite(), "");
    shop.write(
        "hooks.ts",
        "import { retry } from 'outboxd'; export function handle(m) { throw retry(`${m.topic} ${m.key}`, 1e6); }",
    );
    shop.write("hooks.toml", &format!("topics = ['users']\n{BY_HEADER}{SLOW_RETRIES}"));
    shop.add("acme", "/", "*");
    let id = shop.publish("users", "acme", &["--key", "ann"]);
    shop.run_once();

    let tried =
        shop.stage.outboxd(&["plugin", "try", "plugins/hooks.ts", "--failed", "--json"]).stdout;
    let recorded = shop
        .stage
        .outboxd(&["messages", "record", shop.messages(COPIES)[0]["id"].as_str().unwrap()])
        .ok();

    let [tried, recorded] =
        [tried, recorded].map(|json| serde_json::from_str::<Value>(&json).unwrap());
    assert!(tried[0]["error"].as_str().unwrap().contains("users ann"), "{tried}");
    assert_eq!([&recorded["message"]["id"], &recorded["message"]["topic"]], [&*id, "users"]);
}
