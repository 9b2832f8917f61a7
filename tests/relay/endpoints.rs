//! Delivery to customer endpoints: who gets a copy, how it is signed, and what a change of the
//! endpoint does to it.

mod chaos;
mod choices;
mod customers_page;
mod erase;
mod health;
mod hostile;
mod repair;
mod sealing;

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    EndpointChange, NewEndpoint, Notify, Store, StoreOptions, new_endpoint_secret,
};
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::on_every_database;
use outboxd_test_support::stage::{PATIENCE, Stage};

const COPIES: &str = "hooks/@endpoints";
const WEBHOOK: &str = "component = \"builtin:webhook\"\nsubscribe = [\"orders.*\", \"users\"]\n";
const BY_HEADER: &str = "endpoints.tenant = \"{header.tenant}\"\n";
const LOOPBACK: &str = "grants.hosts = [\"http://127.0.0.1:*\"]\n";

on_every_database! {
    a_message_reaches_its_tenants_matching_endpoints_and_no_others,
}

/// An application with the plugin `hooks`, and one server for all of its customers.
struct Shop {
    store: Store,
    runtime: Runtime,
    receiver: Receiver,
    stage: Stage,
}

#[derive(Clone)]
struct Customer {
    id: String,
    secret: String,
}

impl Shop {
    /// `more` is added to the manifest.
    fn open(stage: Stage, more: &str) -> Shop {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let options = StoreOptions {
            url: stage.database.clone(),
            notify: Notify::PollOnly,
            ..StoreOptions::default()
        };
        let store = runtime.block_on(Store::connect(&options)).unwrap();
        let shop = Shop { store, runtime, receiver: Receiver::start(), stage };
        shop.write("hooks.toml", &format!("{WEBHOOK}{BY_HEADER}{LOOPBACK}{more}"));
        shop
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.stage.plugins().join(file), text).unwrap();
    }

    /// Runs a command whose arguments contain no spaces.
    fn outboxd(&self, command: &str) -> String {
        self.stage.outboxd(&Vec::from_iter(command.split(' '))).ok()
    }

    fn add(&self, tenant: &str, path: &str, topics: &str) -> Customer {
        self.add_with(tenant, &self.receiver.url(path), topics, &[])
    }

    fn add_with(
        &self,
        tenant: &str,
        url: &str,
        topics: &str,
        headers: &[(&str, &str)],
    ) -> Customer {
        let new = NewEndpoint {
            tenant: tenant.into(),
            url: url.into(),
            topics: topics.split(' ').map(str::to_owned).collect(),
            headers: headers
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            secret: new_endpoint_secret(),
            config: None,
        };
        Customer {
            id: self.runtime.block_on(self.store.admin.add_endpoint(&new)).unwrap(),
            secret: new.secret,
        }
    }

    fn change(&self, customer: &Customer, change: EndpointChange) {
        assert!(
            self.runtime.block_on(self.store.admin.change_endpoint(&customer.id, &change)).unwrap()
        );
    }

    fn move_to(&self, customer: &Customer, path: &str) {
        self.change(
            customer,
            EndpointChange::Update {
                url: Some(self.receiver.url(path)),
                topics: None,
                headers: None,
                config: None,
            },
        );
    }

    /// Returns the new secret.
    fn rotate(&self, customer: &Customer, grace: Duration) -> String {
        let secret = new_endpoint_secret();
        self.change(
            customer,
            EndpointChange::Rotate { secret: secret.clone(), grace, force: false },
        );
        secret
    }

    fn endpoint(&self, customer: &Customer) -> Value {
        json!(self.runtime.block_on(self.store.admin.endpoint(&customer.id)).unwrap())
    }

    fn publish(&self, topic: &str, tenant: &str, more: &[&str]) -> String {
        let header = format!("tenant={tenant}");
        let payload = json!({ "tenant": tenant }).to_string();
        let args = [&["publish", topic, "--header", &header, "--payload", &payload], more].concat();
        self.stage.outboxd(&args).ok().trim().to_owned()
    }

    /// Publishes `count` orders in one transaction, and returns their IDs.
    fn publish_many(&self, tenant: &str, count: usize) -> Vec<String> {
        let payloads: Vec<_> = (0..count)
            .map(|order| json!({ "tenant": tenant, "order": order }).to_string())
            .collect();
        let header = format!("tenant={tenant}");
        self.stage
            .publish_each(&["publish", "orders.paid", "--header", &header, "--lines"], &payloads)
    }

    /// Delivers what is due, and returns the relay's log.
    fn run_once(&self) -> String {
        let finished = self.stage.outboxd(&["run", "--once"]);
        assert!(finished.status.success(), "{}", finished.stderr);
        finished.stderr
    }

    /// The messages of a topic in full, oldest first.
    fn messages(&self, topic: &str) -> Vec<Value> {
        let listed = self.stage.outboxd(&["messages", "list", "--topic", topic, "--json"]).ok();
        let mut listed: Vec<Value> = serde_json::from_str(&listed).unwrap();
        listed.sort_by_key(|message| message["id"].to_string());
        listed.iter().map(|message| self.stage.show(message["id"].as_str().unwrap())).collect()
    }

    /// The copies' states and reasons, such as `dead no-endpoint`, sorted.
    fn copy_states(&self) -> Vec<String> {
        let end = |copy: &Value| match copy["state"].as_str().unwrap() {
            "dead" => format!("dead {}", copy["reason"].as_str().unwrap()),
            state => state.to_owned(),
        };
        let mut copy_states: Vec<_> = self.messages(COPIES).iter().map(end).collect();
        copy_states.sort();
        copy_states
    }

    #[track_caller]
    fn wait_for_copy_states(&self, expected: &[&str]) {
        wait_for(PATIENCE, || self.copy_states() == expected);
        assert_eq!(self.copy_states(), expected);
    }

    fn at(&self, path: &str) -> Vec<Received> {
        self.receiver.received().into_iter().filter(|request| request.path == path).collect()
    }
}

fn a_message_reaches_its_tenants_matching_endpoints_and_no_others(stage: Stage) {
    let shop = Shop::open(stage, "");
    let customers = BTreeMap::from([
        ("/acme/orders", shop.add("acme", "/acme/orders", "orders.*")),
        ("/acme/all", shop.add("acme", "/acme/all", "users orders.paid orders.*")),
        ("/globex", shop.add("globex", "/globex", "*")),
        ("/capitals", shop.add("ACME", "/capitals", "*")),
        ("/padded", shop.add("acme ", "/padded", "*")),
    ]);
    let [order, user, other] = [("orders.paid", "acme"), ("users", "acme"), ("users", "globex")]
        .map(|(topic, tenant)| shop.publish(topic, tenant, &[]));
    let test =
        shop.runtime.block_on(shop.store.admin.send_test_event(&customers["/acme/orders"].id));

    let log = shop.run_once();

    let received = shop.receiver.received();
    let mut sent: Vec<_> =
        received.iter().map(|request| (request.path.as_str(), request.id().to_owned())).collect();
    let mut expected = [
        ("/acme/all", order.clone()),
        ("/acme/all", user),
        ("/acme/orders", order),
        ("/acme/orders", test.unwrap().unwrap().to_string()),
        ("/globex", other),
    ];
    sent.sort();
    expected.sort();
    assert_eq!(sent, expected);
    let shown = format!("{log}{}", json!(shop.messages(COPIES)));
    for (path, customer) in &customers {
        assert!(
            received
                .iter()
                .all(|request| request.verify(&customer.secret).is_ok() == (request.path == *path))
        );
        assert!(!shown.contains(&customer.secret["whsec_".len()..]));
    }
}

#[test]
fn a_waiting_copy_follows_a_new_url_and_secret_and_ends_with_its_endpoint() {
    let shop = Shop::open(Stage::any(), "retry = { base = \"1h\", max = \"1h\", jitter = 0.0 }");
    shop.receiver.answer(|request| Answer::status(if request.path == "/new" { 200 } else { 500 }));
    let moved = shop.add("acme", "/old", "*");
    let deleted = shop.add("acme", "/deleted", "*");
    let id = shop.publish("orders.paid", "acme", &[]);
    shop.run_once();

    shop.move_to(&moved, "/new");
    let second = shop.rotate(&moved, Duration::from_secs(3600));
    shop.change(&deleted, EndpointChange::Delete);
    for copy in shop.messages(COPIES) {
        shop.stage.outboxd(&["messages", "retry-now", copy["id"].as_str().unwrap()]).ok();
    }
    shop.run_once();
    let third = shop.rotate(&moved, Duration::ZERO);
    shop.publish("orders.paid", "acme", &[]);
    shop.run_once();

    let [waited, later] = &shop.at("/new")[..] else { panic!("{:?}", shop.receiver.received()) };
    let signs = |request: &Received| {
        [&moved.secret, &second, &third].map(|secret| request.verify(secret).is_ok())
    };
    assert_eq!(
        (waited.id(), signs(waited), signs(later)),
        (&*id, [true, true, false], [false, false, true])
    );
    assert_eq!((shop.at("/old").len(), shop.at("/deleted").len()), (1, 1));
    assert_eq!(shop.copy_states(), ["dead no-endpoint", "delivered", "delivered"]);
}

#[test]
fn a_dedup_key_applies_per_endpoint_and_topic() {
    let shop = Shop::open(Stage::any(), "");
    shop.stage.outboxd(&["pause", COPIES]).ok();
    shop.add("acme", "/a", "*");
    shop.add("acme", "/b", "*");
    shop.publish("orders.paid", "acme", &["--dedup-key", "7"]);
    shop.publish("users", "acme", &["--dedup-key", "7"]);
    shop.run_once();
    outboxd_test_support::sql::execute(
        &shop.stage.database,
        "delete from outbox where state = 'delivered'",
    );

    shop.publish("users", "acme", &["--dedup-key", "7"]);
    shop.run_once();

    assert_eq!(shop.copy_states(), ["pending"; 4]);
}

#[test]
fn a_plugin_that_owns_its_topic_takes_the_tenant_from_the_key_and_keeps_the_order() {
    let shop = Shop::open(Stage::sqlite(), "");
    let head = "component = \"builtin:webhook\"\ntopics = [\"orders\"]\nordered = true\nendpoints.tenant = \"{key}\"\n";
    shop.write(
        "hooks.toml",
        &format!("{head}{LOOPBACK}settings.\"header.x-event\" = \"{{topic}} {{key}}\""),
    );
    shop.receiver.script([Answer::status(500)]);
    shop.add("acme", "/acme", "*");
    let mut ids = shop.stage.publish_lines_of_key("orders", "acme", &vec!["{}".to_owned(); 10]);

    let _relay = shop.stage.relay();

    assert!(wait_for(PATIENCE, || shop.receiver.count() == 11));
    ids.insert(0, ids[0].clone());
    assert_eq!(shop.at("/acme").iter().map(Received::id).collect::<Vec<_>>(), ids);
    assert_eq!(shop.at("/acme")[0].header("x-event"), Some("orders acme"));
}

#[test]
fn a_custom_plugin_gets_its_own_body_signed_for_the_current_endpoint_only() {
    let shop = Shop::open(Stage::sqlite(), "");
    let elsewhere = shop.receiver.url("/elsewhere");
    shop.write(
        "hooks.toml",
        &format!("subscribe = [\"orders.*\"]\ninstances.reuse = 9\nlimits.concurrency = 1\n{BY_HEADER}{LOOPBACK}{}", LOOPBACK.replace("grants", "grants.endpoints")),
    );
    shop.write(
        "hooks.js",
        &format!(
            "import {{ post, setting }} from 'outboxd';
            export async function handle(message) {{
              const forged = {{ 'webhook-signature': 'v1,forged', 'webhook-id': 'forged' }};
              await fetch(setting('url'), {{ method: 'POST', headers: forged, body: JSON.stringify({{ type: message.topic }}) }});
              post({elsewhere:?}, {{}});
            }}"
        ),
    );
    let customers = ["acme", "globex"].map(|tenant| {
        let url = shop.receiver.url(&format!("/{tenant}"));
        (
            tenant,
            shop.add_with(tenant, &url, "*", &[("x-customer", tenant)]),
            shop.publish("orders.paid", tenant, &[]),
        )
    });

    let _relay = shop.stage.relay();

    shop.wait_for_copy_states(&["delivered"; 2]);
    for (tenant, customer, id) in customers {
        let [request] = &shop.at(&format!("/{tenant}"))[..] else { panic!("one request") };
        assert_eq!((request.id(), request.json()), (&*id, json!({ "type": "orders.paid" })));
        assert_eq!(
            (request.verify(&customer.secret), request.header("x-customer")),
            (Ok(()), Some(tenant))
        );
    }
    let others = shop.at("/elsewhere");
    assert_eq!(others.len(), 2);
    assert!(
        others.iter().all(|other| other
            .header("webhook-signature")
            .or(other.header("x-customer"))
            .is_none())
    );
}

#[test]
fn a_rotation_works_without_an_audit_log() {
    let stage = Stage::any();
    let added = stage.outboxd(&["endpoints", "add", "acme", "https://a.example/", "--json"]).ok();
    let added: serde_json::Value = serde_json::from_str(&added).unwrap();
    let command = ["endpoints", "rotate", added["id"].as_str().unwrap()];
    outboxd_test_support::sql::execute(&stage.database, "drop table outbox_interventions");

    let rotated = stage.outboxd(&command);

    assert!(rotated.stderr.contains("missing from the audit log"), "{}", rotated.stderr);
    assert!(rotated.ok().contains("whsec_"));
}
