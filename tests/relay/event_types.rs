//! Event types within one topic: who gets which, in what order, and where the type is shown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use outboxd_client::NewMessage;
use outboxd_fakes::Unaudited as _;
use outboxd_store::{NewEndpoint, Notify, Store, StoreOptions, new_endpoint_secret};
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{sql, wait_for};
use serde_json::json;

const TYPED: &str = "event_type = '{header.type}'\n";
const LIFE: [&str; 3] = ["orders.created", "orders.paid", "orders.shipped"];

/// Replaces a file of the plugins folder in one step.
pub fn write(stage: &Stage, file: &str, text: &str) {
    let draft = stage.path().join("draft");
    std::fs::write(&draft, text).unwrap();
    std::fs::rename(draft, stage.plugins().join(file)).unwrap();
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

pub fn with_store<T>(stage: &Stage, work: impl AsyncFnOnce(&Store) -> T) -> T {
    let options = StoreOptions {
        url: stage.database.clone(),
        notify: Notify::PollOnly,
        ..StoreOptions::default()
    };
    block_on(async { work(&Store::connect(&options).await.unwrap()).await })
}

pub fn publish_all(stage: &Stage, messages: Vec<NewMessage>) -> Vec<String> {
    let published =
        block_on(outboxd_test_support::sql::publish(&stage.database, "outbox", u64::MAX, messages))
            .unwrap();
    published.iter().map(|message| message.id.to_string()).collect()
}

/// Adds an endpoint of the tenant `acme`, and returns its ID.
pub fn add_endpoint(stage: &Stage, url: &str, patterns: &[&str]) -> String {
    let topics = patterns.iter().map(|pattern| pattern.to_string()).collect();
    let new = NewEndpoint {
        tenant: "acme".into(),
        url: url.into(),
        topics,
        headers: BTreeMap::new(),
        secret: new_endpoint_secret(),
        config: None,
    };
    with_store(stage, async |store| store.admin.add_endpoint(&new).await.unwrap())
}

fn event(order: u32, event_type: &str) -> NewMessage {
    let message =
        NewMessage::new("orders", &json!({ "order": order })).key(format!("order-{order}"));
    message.header("type", event_type).header("tenant", "acme")
}

/// Installs an ordered subscriber of `orders`, which sends the standard body.
fn subscribe(stage: &Stage, name: &str, more: &str) {
    let webhook = "component = 'builtin:webhook'\ngrants.hosts = ['http://127.0.0.1:*']\nsettings.format = 'standard'";
    write(
        stage,
        &format!("{name}.toml"),
        &format!("{webhook}\nsubscribe = ['orders']\nordered = true\n{more}"),
    );
}

fn sends_to(receiver: &Receiver, path: &str) -> String {
    format!("settings.url = '{}'\n", receiver.url(path))
}

/// Returns the types that arrived at `path` for one order.
fn types_at(receiver: &Receiver, path: &str, order: u32) -> Vec<String> {
    let bodies = receiver
        .received()
        .into_iter()
        .filter(|request| request.path == path)
        .map(|request| request.json());
    bodies
        .filter(|body| body["data"]["order"] == order)
        .map(|body| body["type"].as_str().unwrap().to_owned())
        .collect()
}

fn rows_of(stage: &Stage, topic: &str) -> i64 {
    sql::number(&stage.database, &format!("select count(*) from outbox where topic = '{topic}'"))
}

#[test]
fn subscribers_and_endpoints_get_their_types_in_order() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let failed = Mutex::new(BTreeSet::new());
    receiver.answer(move |request| {
        let fails = request.json()["type"] == LIFE[0]
            && failed.lock().unwrap().insert((request.path.clone(), request.id().to_owned()));
        Answer::status(if fails { 500 } else { 200 })
    });
    subscribe(&stage, "lake", &format!("{TYPED}{}", sends_to(&receiver, "/lake")));
    let some = "subscribe_types = ['orders.paid', 'orders.s*']\n";
    subscribe(&stage, "crm", &format!("{TYPED}{some}{}", sends_to(&receiver, "/crm")));
    subscribe(&stage, "hooks", &format!("{TYPED}endpoints.tenant = '{{header.tenant}}'"));
    add_endpoint(&stage, &receiver.url("/all"), &["orders.*"]);
    add_endpoint(&stage, &receiver.url("/paid"), &["orders.paid"]);
    let by_topic = add_endpoint(&stage, &receiver.url("/topic"), &["orders"]);
    publish_all(
        &stage,
        LIFE.iter().flat_map(|event_type| [event(1, event_type), event(2, event_type)]).collect(),
    );
    with_store(&stage, async |store| store.admin.send_test_event(&by_topic).await.unwrap());

    let relay = stage.relay();
    let unfinished = "select count(*) from outbox where state <> 'delivered'";
    assert!(wait_for(PATIENCE, || sql::number(&stage.database, unfinished) == 0));

    let with_retry = [&LIFE[..1], &LIFE].concat();
    for (path, expected) in [
        ("/lake", &with_retry[..]),
        ("/crm", &LIFE[1..]),
        ("/all", &with_retry),
        ("/topic", &with_retry),
        ("/paid", &LIFE[1..2]),
    ] {
        assert_eq!(
            [types_at(&receiver, path, 1), types_at(&receiver, path, 2)],
            [expected; 2],
            "{path}"
        );
    }
    let is_test =
        |request: &_| Received::json(request)["type"] == outboxd_core::endpoint_rules::TEST_TOPIC;
    assert_eq!(
        Vec::from_iter(receiver.received().into_iter().filter(is_test).map(|request| request.path)),
        ["/topic"]
    );
    assert_eq!(rows_of(&stage, "crm/orders"), 4);
    assert!(!relay.log().contains("order holds only within a topic"));
}

#[test]
fn an_event_without_a_type_is_a_dead_letter_of_only_the_plugins_that_need_one() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    subscribe(&stage, "lake", &sends_to(&receiver, "/lake"));
    subscribe(
        &stage,
        "crm",
        &format!("{TYPED}subscribe_types = ['orders.paid']\n{}", sends_to(&receiver, "/crm")),
    );
    stage.publish("orders", r#"{"order": 1}"#);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!((types_at(&receiver, "/lake", 1), receiver.count()), (vec!["orders".to_owned()], 1));
    let dead = "select count(*) from outbox where state = 'dead'";
    let explained = format!(
        "{dead} and topic = 'crm/orders' and last_error like '%no event type%header \"type\"%'"
    );
    assert_eq!([dead, &explained].map(|count| sql::number(&stage.database, count)), [1, 1]);
}

#[test]
fn a_copy_that_was_made_while_the_manifest_was_invalid_is_not_sent() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let crm = format!("{TYPED}subscribe_types = ['orders.paid']\n{}", sends_to(&receiver, "/crm"));
    subscribe(&stage, "lake", &sends_to(&receiver, "/lake"));
    subscribe(&stage, "crm", &format!("{crm}no_such_key = true"));
    publish_all(&stage, LIFE.map(|event_type| event(1, event_type)).into());
    let relay = stage.relay();
    assert!(wait_for(PATIENCE, || rows_of(&stage, "crm/orders") == 3));
    relay.terminate();

    subscribe(&stage, "crm", &crm);
    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(types_at(&receiver, "/crm", 1), ["orders.paid"]);
    assert_eq!(
        sql::number(&stage.database, "select count(*) from outbox where state <> 'delivered'"),
        0
    );
}

#[test]
fn a_cloud_event_has_the_type() {
    let stage = Stage::any();
    let settings = "settings = { broker = 'events', format = 'cloudevents-binary' }";
    let manifest = format!(
        "component = 'builtin:broker'\ntopics = ['orders']\ngrants.brokers.events = ['orders']\n{settings}"
    );
    let message = json!({ "topic": "orders", "headers": { "type": "orders.paid" }, "payload": {} });
    let sends = json!([{ "broker": "events", "destination": "orders", "headers": { "ce_type": "orders.paid" } }]);
    std::fs::create_dir(stage.plugins().join("events.tests")).unwrap();
    let case = json!({ "message": message, "expect": { "outcome": "success", "sends": sends } });
    write(&stage, "events.tests/paid.json", &case.to_string());
    let passes = |more: &str| {
        write(&stage, "events.toml", &format!("{more}{manifest}"));
        stage.outboxd(&["plugin", "test", "plugins/events.toml"])
    };

    passes(TYPED).ok();
    assert!(!passes("").status.success());
}

#[test]
fn plugin_check_reports_what_each_manifest_must_choose_at_once() {
    let stage = Stage::any();
    let manifests = [
        ("owner", "topics = ['orders.*']\nordered = true", Some("order_per_topic")),
        ("two", "subscribe = ['a', 'b']\nordered = true", Some("order_per_topic")),
        ("misplaced", "[settings]\nordered = true", Some("under [settings]")),
        ("variable", "settings.url = '${URL}'", Some("not expanded")),
        ("step", "schedule.cron = '*/90 * * * *'", Some("every 90 minutes")),
        ("chosen", "topics = ['c', 'd']\nordered = true\norder_per_topic = true", None),
        ("single", "subscribe = ['e']\nordered = true", None),
        ("meant", "settings.ordered = true\nwarnings.settings = false", None),
    ];
    for (name, manifest, _) in manifests {
        write(&stage, &format!("{name}.toml"), manifest);
        write(&stage, &format!("{name}.js"), "export function handle() {}");
    }

    let checked = stage.outboxd(&["plugin", "check", "plugins", "--json"]).stdout;

    let plugins = &serde_json::from_str::<serde_json::Value>(&checked).unwrap()["plugins"];
    for (name, _, advice) in manifests {
        let plugin =
            plugins.as_array().unwrap().iter().find(|it| it["name"] == name).expect(&checked);
        let error = plugin["error"].as_str();
        assert!(
            advice.map_or(error.is_none(), |advice| error.unwrap().contains(advice)),
            "{plugin}"
        );
    }
}

#[test]
fn a_mistake_in_the_manifest_names_its_fix() {
    let stage = Stage::any();
    for (keys, expected) in [
        ("subscribe = ['orders']\nevent_type = 'type'", "event_type: must name the header"),
        ("subscribe = ['orders']\nevent_type = '{key}'", "event_type: must name the header"),
        (
            "subscribe = ['orders']\nsubscribe_types = ['a']",
            "subscribe_types: requires a key such as event_type",
        ),
        (
            "topics = ['orders']\nevent_type = '{header.type}'\nsubscribe_types = ['a']",
            "subscribe_types: requires `subscribe`",
        ),
        (
            "subscribe = ['orders']\nevent_type = '{header.type}'\nsubscribe_types = []",
            "subscribe_types: must not be empty",
        ),
        (
            "subscribe = ['orders']\nevent_type = '{header.type}'\nsubscribe_types = ['*.paid']",
            "subscribe_types: ",
        ),
    ] {
        write(&stage, "crm.toml", &format!("component = 'builtin:print'\n{keys}"));

        let checked = stage.outboxd(&["plugin", "check", "plugins"]);

        let said = checked.stdout + &checked.stderr;
        assert!(!checked.status.success() && said.contains(expected), "{keys}: {said}");
    }
}
