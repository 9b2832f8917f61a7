//! Filters, formats and the catalog, in delivery and in everything that must agree with it.

use std::collections::BTreeSet;

use outboxd_store::EndpointChange;
use outboxd_test_support::docs::blocks;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::Stage;
use serde_json::{Map, Value, json};

use super::{BY_HEADER, COPIES, Customer, LOOPBACK, Shop};
use crate::on_every_database;

const GUIDE: &str = include_str!("../../../docs/guides/filters-and-formats.md");

on_every_database! {
    delivery_and_replays_filter_as_a_simple_model_does,
    an_event_costs_no_row_for_the_endpoints_that_filter_it_out,
    a_malformed_config_or_an_unlisted_format_sends_nothing_until_it_is_repaired,
}

impl Shop {
    /// Opens a shop with the guide's catalog and formats.
    fn with_catalog(stage: Stage, more: &str) -> Shop {
        let offer = "endpoints.catalog = 'events.json'\nendpoints.formats = ['standard', 'slack']";
        let shop = Shop::open(stage, &format!("{offer}\n{more}"));
        shop.write("events.json", blocks(GUIDE, "json")[0]);
        shop
    }

    fn add_configured(&self, path: &str, config: Value) -> Customer {
        let customer = self.add("acme", path, "*");
        self.configure(&customer, config);
        customer
    }

    fn configure(&self, customer: &Customer, config: Value) {
        let config = Some(config.to_string());
        self.change(
            customer,
            EndpointChange::Update { url: None, topics: None, headers: None, config },
        );
    }

    fn publish_orders(&self, payloads: &[Value]) -> Vec<String> {
        let lines = Vec::from_iter(payloads.iter().map(Value::to_string));
        let command = ["publish", "orders.paid", "--header", "tenant=acme", "--lines"];
        self.stage.publish_each(&command, &lines)
    }

    fn bodies(&self, path: &str) -> Vec<Value> {
        self.at(path).iter().map(|request| request.json()).collect()
    }

    /// How many messages a replay would send.
    fn replay_count(&self, options: &str) -> usize {
        let said = self.outboxd(&format!("replay {options} --dry-run"));
        said.split(' ').find_map(|word| word.parse().ok()).unwrap_or(0)
    }
}

/// Neighbors that a 64-bit float can't tell apart, and small numbers.
const NUMBERS: [i64; 5] = [-1, 0, 7, 9_007_199_254_740_992, 9_007_199_254_740_993];
const FIELDS: [&str; 3] = ["a", "b", "in.a"];

fn random_number(dice: &mut fastrand::Rng) -> Value {
    json!(NUMBERS[dice.usize(..NUMBERS.len())])
}

fn random_scalar(dice: &mut fastrand::Rng) -> Value {
    match dice.u8(..4) {
        0 => json!(["eu", "EU", "é"][dice.usize(..3)]),
        1 => json!(dice.bool()),
        _ => random_number(dice),
    }
}

fn random_payload(dice: &mut fastrand::Rng) -> Value {
    let mut value = || match dice.u8(..8) {
        0 => Value::Null,
        1 => json!({}),
        2 | 3 => json!([random_scalar(dice), random_scalar(dice)]),
        _ => random_scalar(dice),
    };
    json!({ "a": value(), "b": value(), "in": [{ "a": value() }, { "a": value() }, {}] })
}

fn random_filter(dice: &mut fastrand::Rng) -> Map<String, Value> {
    let field = |dice: &mut fastrand::Rng| {
        let condition = match dice.u8(..5) {
            0 => json!({ "min": random_number(dice) }),
            1 => json!({ "min": -0.5, "max": NUMBERS[dice.usize(1..NUMBERS.len())] }),
            2 => random_scalar(dice),
            _ => Value::from_iter((0..4).map(|_| random_scalar(dice))),
        };
        (format!("payload.{}", FIELDS[dice.usize(..FIELDS.len())]), condition)
    };
    (0..dice.u8(1..=2)).map(|_| field(dice)).collect()
}

/// Whether any value at `path` meets the condition.
fn model(value: &Value, path: &[&str], condition: &Value) -> bool {
    match (value, path, condition) {
        (Value::Array(items), ..) => items.iter().any(|item| model(item, path, condition)),
        (_, [name, rest @ ..], _) => value.get(name).is_some_and(|it| model(it, rest, condition)),
        (_, [], Value::Array(wanted)) => wanted.contains(value),
        (_, [], Value::Object(range)) => value.as_i64().is_some_and(|number| {
            // The only bound that is no integer is -0.5.
            number >= range["min"].as_i64().unwrap_or(0)
                && range.get("max").is_none_or(|max| number <= max.as_i64().unwrap())
        }),
        _ => value == condition,
    }
}

fn delivery_and_replays_filter_as_a_simple_model_does(stage: Stage) {
    let seed = std::env::var("OUTBOXD_SEED").map_or(1, |seed| seed.parse().unwrap());
    let dice = &mut fastrand::Rng::with_seed(seed);
    let shop = Shop::open(stage, "");
    let filters = Vec::from_iter((0..12).map(|_| random_filter(dice)));
    let payloads = Vec::from_iter((0..30).map(|_| random_payload(dice)));
    let add = |path: String, filter| shop.add_configured(&path, json!({ "filter": filter }));
    for (at, filter) in filters.iter().enumerate() {
        add(format!("/{at}"), filter);
    }
    let ids = shop.publish_orders(&payloads);

    shop.run_once();

    for (at, filter) in filters.iter().enumerate() {
        let matches = |payload| {
            let path = |name| Vec::from_iter(str::split(name, '.').skip(1));
            filter.iter().all(|(name, condition)| model(payload, &path(name), condition))
        };
        let wanted = ids.iter().zip(&payloads).filter(|(_, payload)| matches(payload));
        let expected = BTreeSet::from_iter(wanted.map(|(id, _)| id.clone()));
        let sent = shop.at(&format!("/{at}")).into_iter().map(|request| request.id().to_owned());
        assert_eq!(BTreeSet::from_iter(sent), expected, "seed {seed}: {filter:?}");
        // This endpoint has no copies, so its replay has to filter the originals.
        let late = add("/late".into(), filter);
        let count = shop.replay_count(&format!("--endpoint {} --topic orders.paid", late.id));
        assert_eq!(count, expected.len(), "seed {seed}: {filter:?}");
    }
    assert!((1..filters.len() * payloads.len()).contains(&shop.receiver.count()));
}

fn an_event_costs_no_row_for_the_endpoints_that_filter_it_out(stage: Stage) {
    let shop = Shop::open(stage, "");
    for store in 0..100 {
        shop.add_configured(&format!("/{store}"), json!({ "filter": { "payload.store": store } }));
    }
    shop.publish_orders(&[json!({ "store": 7 }), json!({ "store": 100 }), json!({})]);
    let file = shop.stage.path().join("binary");
    std::fs::write(&file, r#"{"store": 7}"#).unwrap();
    shop.outboxd(&format!(
        "publish orders.paid --header tenant=acme --content-type application/octet-stream --file {}",
        file.display()
    ));

    shop.run_once();

    // Each event also has a copy for the plugin, which subscribes.
    assert_eq!(number(&shop.stage.database, "select count(*) from outbox"), 2 * 4 + 1);
    assert_eq!(shop.bodies("/7"), [json!({ "store": 7 })]);
}

fn a_malformed_config_or_an_unlisted_format_sends_nothing_until_it_is_repaired(stage: Stage) {
    let shop = Shop::open(stage, "endpoints.disable_after = '1ms'");
    let malformed = shop.add("acme", "/malformed", "*");
    execute(&shop.stage.database, r#"update outbox_endpoints set config = '{"filtre": {}}'"#);
    let chat = shop.add_configured("/chat", json!({ "format": "slack" }));
    shop.publish("users", "acme", &[]);

    shop.run_once();

    assert_eq!(shop.copy_states(), ["dead endpoint-invalid"; 2]);
    assert_eq!(shop.receiver.count(), 0);
    assert_eq!(shop.endpoint(&chat)["failing_since_ms"], Value::Null);
    let update = ["endpoints", "update", &malformed.id, "--format", ""];
    assert!(shop.stage.outboxd(&update).fails(2).contains("invalid endpoint filter"));

    shop.stage.outboxd(&["endpoints", "update", &malformed.id, "--filter", ""]).ok();
    shop.stage.outboxd(&["endpoints", "update", &chat.id, "--format", ""]).ok();
    shop.outboxd(&format!("redrive --topic {COPIES}"));
    shop.run_once();
    assert_eq!(shop.copy_states(), ["delivered"; 2]);
}

#[test]
fn a_waiting_webhook_that_no_longer_matches_is_discarded_and_blocks_nothing() {
    let ordered = "ordered = true\norder_per_topic = true\non_dead = 'block'\n";
    let shop = Shop::open(Stage::any(), &format!("{ordered}retry = {{ base = '1h', max = '1h' }}"));
    shop.receiver.script([Answer::status(500)]);
    let acme = shop.add("acme", "/", "*");
    let mut ids = shop.publish_orders(&[json!({ "region": "us" })]);
    shop.run_once();
    ids.extend(shop.publish_orders(&[json!({ "region": "eu" })]));

    shop.outboxd(&format!(r#"endpoints update {} --filter {{"payload.region":"eu"}}"#, acme.id));
    let copy = shop.messages(COPIES)[0]["id"].as_str().unwrap().to_owned();
    shop.outboxd(&format!("messages retry-now {copy}"));
    let log = shop.run_once();

    assert_eq!(shop.copy_states(), ["dead discarded", "delivered"]);
    assert!(log.contains("because its filter has changed"), "{log}");
    let dry_run = shop.stage.outboxd(&["plugin", "try", "plugins/hooks.toml", &copy]);
    assert!(dry_run.stdout.contains("a relay would discard it"), "{}", dry_run.stdout);
    let resend = format!("--endpoint {} --reason discarded", acme.id);
    assert_eq!(shop.replay_count(&resend), 0);

    shop.configure(&acme, json!({}));
    shop.outboxd(&format!("replay {resend} --yes"));
    shop.run_once();
    let sent = Vec::from_iter(shop.at("/").iter().map(|request| request.id().to_owned()));
    assert_eq!(sent, [&*ids[0], &ids[1], &ids[0]]);
}

#[test]
fn each_endpoint_gets_its_format_and_no_producer_can_choose_it() {
    let shop = Shop::with_catalog(Stage::any(), "");
    shop.add("acme", "/default", "*");
    shop.add_configured("/standard", json!({ "format": "standard" }));
    let chat = shop.add_configured("/chat", json!({ "format": "slack" }));
    let order = json!({ "order": 7, "buyer": { "name": "<!channel>" }, "card": "4242" });
    let forged = "--header outboxd-format=slack --header outboxd-summary=x --header outboxd-test=x";
    shop.outboxd(&format!("publish orders.paid --header tenant=acme {forged} --payload {order}"));

    shop.run_once();

    assert_eq!(shop.bodies("/default"), std::slice::from_ref(&order));
    assert_eq!(shop.bodies("/standard")[0]["data"], order);
    assert_eq!(shop.bodies("/chat"), [json!({ "text": "&lt;!channel&gt; paid order 7" })]);
    assert_eq!(shop.at("/chat")[0].verify(&chat.secret), Ok(()));
    assert!(shop.receiver.received().iter().all(|it| it.header("webhook-test").is_none()));
    let unlisted = shop.stage.outboxd(&["endpoints", "update", &chat.id, "--format", "payload"]);
    assert!(unlisted.fails(2).contains("use one of slack, standard"));
}

#[test]
fn a_test_event_is_the_catalogs_example_marked_as_a_test_and_passes_any_filter() {
    let shop = Shop::with_catalog(Stage::any(), "");
    let catalog: Value = shop.outboxd("endpoints catalog --json").parse().unwrap();
    let [standard, chat] = ["standard", "slack"].map(|format| {
        let config = json!({ "format": format, "filter": { "payload.region": "none" } });
        shop.add_configured(&format!("/{format}"), config).id
    });
    shop.outboxd(&format!("endpoints update {standard} --topic users"));

    for id in [&standard, &chat] {
        shop.outboxd(&format!("endpoints test {id} --type orders.paid"));
    }
    shop.run_once();

    let body = &shop.bodies("/standard")[0];
    assert_eq!((&body["type"], &body["test"]), (&json!("orders.paid"), &json!(true)));
    assert_eq!(body["data"], catalog["event_types"][0]["example"]);
    assert_eq!(shop.bodies("/slack"), [json!({ "text": "[Test] Ann paid order 7" })]);
    assert!(shop.receiver.received().iter().all(|it| it.header("webhook-test") == Some("true")));
    let unknown = shop.stage.outboxd(&["endpoints", "test", &chat, "--type", "orders.lost"]);
    assert!(unknown.fails(2).contains("the catalog has no event type"));
}

#[test]
fn the_guides_handler_gets_the_format_in_delivery_and_in_a_comparison() {
    let shop = Shop::with_catalog(Stage::any(), "");
    let manifest = format!(
        "subscribe = ['orders.*']\n{BY_HEADER}endpoints.catalog = 'events.json'\n\
         endpoints.formats = ['discord']\n{}",
        LOOPBACK.replace("grants", "grants.endpoints")
    );
    let handler = blocks(GUIDE, "ts")[0];
    shop.write("hooks.toml", &manifest);
    shop.write("hooks.ts", handler);
    shop.add("acme", "/default", "*");
    shop.add_configured("/chat", json!({ "format": "discord" }));
    shop.publish_orders(&[json!({ "order": 7, "buyer": { "name": "Ann" } })]);

    shop.run_once();

    assert_eq!(shop.bodies("/chat")[0]["content"], "Ann paid order 7");
    assert_eq!(shop.bodies("/default")[0]["data"]["order"], 7);
    let next = shop.stage.path().join("next");
    std::fs::create_dir(&next).unwrap();
    let catalog = blocks(GUIDE, "json")[0].replace("paid order", "has paid");
    for (file, text) in
        [("hooks.toml", &*manifest), ("hooks.ts", handler), ("events.json", &catalog)]
    {
        std::fs::write(next.join(file), text).unwrap();
    }
    let compared = ["plugin", "try", "next/hooks.ts", "--against", "plugins/hooks.ts"];
    let said = shop.stage.outboxd(&compared).stdout;
    assert!(said.contains("1 same, 1 different"), "{said}");
}

#[test]
fn a_broken_catalog_is_named_and_a_running_relay_loads_a_changed_one() {
    let shop = Shop::with_catalog(Stage::any(), "");
    shop.add_configured("/", json!({ "format": "slack" }));
    let catalog = blocks(GUIDE, "json")[0];
    let relay = shop.stage.relay();
    relay.wait_for_log("hooks");

    shop.write("events.json", &catalog.replace("{payload.order}", "{payload.ordr}"));
    relay.wait_for_log("{payload.ordr}");
    assert!(shop.stage.outboxd(&["endpoints", "catalog"]).fails(2).contains("{payload.ordr}"));

    shop.write("events.json", &catalog.replace("paid order", "has paid"));
    assert!(outboxd_test_support::wait_for(outboxd_test_support::stage::PATIENCE, || {
        shop.publish_orders(&[json!({ "order": 7 })]);
        shop.bodies("/").contains(&json!({ "text": "? has paid 7" }))
    }));
}

#[test]
fn an_imported_format_may_be_in_capitals_and_doctor_finds_a_misspelled_field() {
    let shop = Shop::with_catalog(Stage::any(), "");
    shop.add_configured(
        "/chat",
        json!({ "format": "SLACK", "filter": { "payload.region": "eu" } }),
    );
    let typo = shop.add_configured("/typo", json!({ "filter": { "payload.regoin": "eu" } }));
    shop.publish_orders(&[json!({ "order": 7, "region": "eu", "buyer": { "name": "Ann" } })]);

    shop.run_once();

    assert_eq!(shop.bodies("/chat"), [json!({ "text": "Ann paid order 7" })]);
    let report = shop.stage.outboxd(&["doctor"]).stdout;
    let lines = Vec::from_iter(report.lines().filter(|line| line.contains("payload.")));
    assert!(
        matches!(lines[..], [it] if it.contains("regoin") && it.contains(&typo.id)),
        "{report}"
    );
}
