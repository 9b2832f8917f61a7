//! The OpenAPI document is current, and describes what the API really returns.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use outboxd_admin::{Admin, router};
use outboxd_core::{AttemptRecord, Clues, Lane, OnDead, Order, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_plugin::{CanaryInfo, LimitsInfo, PluginInfo};
use outboxd_relay::metrics::{Metered, Recent};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{OutboxAdmin as _, OutboxError, Store, StoreOptions};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::repository;
use outboxd_test_support::stage::Stage;
use outboxd_test_support::tools::tool;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::outage::FaultyStore;
use crate::router::{admin, get};

const FILE: &str = "docs/reference/openapi.json";

#[tokio::test]
async fn the_committed_document_is_current() {
    let served = get(&admin(Arc::new(MemoryStore::default()), vec![], vec![]), "/api/openapi.json")
        .await
        .json();
    assert_committed(FILE, &served);
}

pub fn assert_committed(file: &str, served: &Value) {
    let path = repository().join(file);
    if std::env::var_os("OUTBOXD_UPDATE_DOCS").is_some() {
        std::fs::write(&path, format!("{served:#}\n")).unwrap();
    }

    let committed: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();

    assert!(committed == *served, "{file} is stale; run this test with OUTBOXD_UPDATE_DOCS=1");
}

fn plugin() -> PluginInfo {
    PluginInfo {
        name: "orders".into(),
        file: "orders.wasm".into(),
        digest: Some("5c1e09af".into()),
        previous: None,
        topics: vec!["orders".into()],
        hosts: vec![],
        private_networks: vec![],
        tcp: vec![],
        brokers: vec![],
        secrets: vec![],
        credentials: vec![],
        limits: Some(LimitsInfo { memory_bytes: 1, cpu_ms: 1, deadline_ms: 1, concurrency: 1 }),
        state: "canary",
        canary: Some(CanaryInfo { digest: "456789ab".into(), calls: 1, faults: 0 }),
        error: None,
        loaded_at_ms: Some(0),
        calls: 0,
        faults: 0,
        last_error: None,
    }
}

/// An outbox in which an expired dead letter blocks a key, and another message is scheduled.
async fn populated() -> (Admin, String) {
    let store = Arc::new(MemoryStore::default());
    let hour = Duration::from_secs(3600);
    let message =
        MemoryMessage { topic: "orders".into(), payload: b"{}".into(), ..MemoryMessage::default() };
    let headers = [("tenant".into(), "acme".into())].into();
    let id = store.put(MemoryMessage {
        key: Some("a".into()),
        headers,
        expires: Some(hour / 60),
        ..message.clone()
    });
    store.put(MemoryMessage { delay: hour, ..message });
    let recent = Arc::new(Recent::default());
    let relay = Metered::new(store.clone(), recent.clone());
    let lanes = [Lane::new("orders", 1, Order::ByKey { on_dead: OnDead::Block })];
    let claim = relay.claim_oldest(&lanes, hour, 3).await.unwrap().claims.remove(0);
    let clues = Clues {
        request: Some("POST https://a.example/".into()),
        unanswered: true,
        trace_id: Some("4bf9".into()),
    };
    let record = AttemptRecord {
        http_status: Some(503),
        clues: Some(clues.into()),
        ..AttemptRecord::of(claim.attempt)
    };
    let dead = Transition::Dead { reason: Reason::Retry, error: "busy".into() };
    relay.settle(&[Settlement { record, ..Settlement::of(&claim, dead) }]).await.unwrap();
    recent.tallying.share(&*store).await;
    store.advance(hour / 30);
    let admin = admin(store.clone(), store.stats().await.unwrap(), vec![plugin()]);
    (Admin { recent, ..admin }, id.to_string())
}

/// Sends a request, and describes the exchange for validate.py.
async fn exchange(
    admin: &Admin,
    path: &str,
    body: Option<Value>,
    header: Option<(&str, &str)>,
) -> Value {
    let mut request = if body.is_some() { Request::post(path) } else { Request::get(path) };
    for (name, value) in
        [("host", "127.0.0.1:8787"), ("content-type", "application/json")].into_iter().chain(header)
    {
        request = request.header(name, value);
    }
    let request =
        request.body(body.as_ref().map_or(Body::empty(), |body| body.to_string().into())).unwrap();
    let method = request.method().as_str().to_lowercase();
    let (head, response) = router(admin.clone()).oneshot(request).await.unwrap().into_parts();
    let text = String::from_utf8(to_bytes(response, usize::MAX).await.unwrap().into()).unwrap();
    let media_type = head.headers["content-type"].to_str().unwrap().split(';').next();
    json!({ "method": method, "url": path, "request": body, "status": head.status.as_u16(), "type": media_type, "body": text })
}

/// Calls the routes that the store in memory does not serve, with a recorded attempt and a
/// recipient.
async fn on_a_database() -> Vec<Value> {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    target.answer(|_| Answer::status(410).body("gone"));
    let manifest = "component = 'builtin:webhook'\nsubscribe = ['orders']\nrecord = 'full'\ngrants.hosts = ['http://127.0.0.1:*']";
    std::fs::write(
        stage.plugins().join("crm.toml"),
        format!("{manifest}\nsettings.url = '{}'", target.url("/")),
    )
    .unwrap();
    let original = stage.publish("orders", "{}");
    stage.outboxd(&["run", "--once"]).ok();
    stage.outboxd(&["pause", "--plugin", "crm"]).ok();
    let id = stage.show(&original)["copies"][0]["id"].as_str().unwrap().to_owned();
    let store =
        Store::connect(&StoreOptions { url: stage.database.clone(), ..StoreOptions::default() })
            .await
            .unwrap();
    let admin = admin(store.admin, vec![], vec![]);
    vec![
        exchange(&admin, "/api/messages", None, None).await,
        exchange(&admin, &format!("/api/messages/{id}"), None, None).await,
        exchange(&admin, "/api/plugins/actions/resume", Some(json!({ "plugin": "crm" })), None)
            .await,
        exchange(&admin, "/api/repair", Some(json!({ "id": id, "payload": "7" })), None).await,
        exchange(&admin, "/api/erase", Some(json!({ "topic": "orders" })), None).await,
    ]
}

#[tokio::test]
#[ignore = "needs another language; tests/all clients runs it"]
async fn real_responses_of_every_route_validate() {
    let (admin, id) = populated().await;
    let message = format!("messages/{id}");
    let missing = format!("messages/{}", uuid::Uuid::nil());
    let posts = [
        (
            "messages/actions/redrive",
            json!({ "topic": "orders", "dry_run": true, "with_selection": true }),
        ),
        ("keys/actions/skip", json!({ "topic": "orders", "key": "b" })),
        (
            "messages/actions/retry-now",
            json!({ "where": { "topic": ["orders"], "state": "pending" } }),
        ),
        ("messages/actions/stop-redrive", json!({ "where": { "failed": true } })),
        ("messages/actions/redrive", json!({ "ids": [id], "rate": "1/s" })),
        ("topics/actions/pause", json!({ "topic": "orders" })),
        ("topics/actions/explode", json!({ "topic": "orders" })),
        ("messages/actions/discard", json!({})),
        ("messages/actions/discard", json!({ "topic": "a".repeat(1 << 20) })),
    ];
    let lists = "stats problems outboxes relay plugins brokers schedules failures messages search?limit=1 causes activity keys openapi.json stats?key=a";
    let gets = |paths: Vec<&str>| {
        Vec::from_iter(paths.into_iter().map(|path| (format!("/api/{path}"), None)))
    };
    let mut requests = gets(lists.split(' ').chain([&*message, &*missing, "messages/7"]).collect());
    requests.extend(posts.map(|(path, body)| (format!("/api/{path}"), Some(body))));
    requests.extend(crate::endpoints::requests(&admin).await);
    requests.extend(gets(vec!["changes", &message]));
    let broken = |error| crate::router::admin(FaultyStore::after(0, error), vec![], vec![]);
    let locked = Admin { token: Arc::default(), ..admin.clone() };
    locked.token.store(Some(Arc::new("0123456789abcdef".into())));

    let mut exchanges = Vec::new();
    for admin in
        [admin.clone(), broken(OutboxError::unavailable), broken(OutboxError::broken), locked]
    {
        for (path, body) in &requests {
            exchanges.push(exchange(&admin, path, body.clone(), None).await);
        }
    }
    exchanges.extend(on_a_database().await);
    let foreign = Some(("origin", "http://elsewhere.example"));
    exchanges.push(
        exchange(&admin, "/api/topics/actions/pause", Some(json!({ "topic": "a" })), foreign).await,
    );

    let statuses =
        BTreeSet::from_iter(exchanges.iter().filter_map(|exchange| exchange["status"].as_u64()));
    assert_eq!(Vec::from_iter(statuses), [200, 400, 401, 403, 404, 413, 500, 503]);
    assert_valid(get(&admin, "/api/openapi.json").await.json(), exchanges);
}

/// Validates a document, and that it describes these exchanges, which must cover its routes.
pub fn assert_valid(document: Value, exchanges: Vec<Value>) {
    let input = json!({ "document": document, "exchanges": exchanges });
    let mut python = Command::new(tool("openapi").join("bin/python"));
    let mut validator = python
        .arg(repository().join("tests/admin/openapi/validate.py"))
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    validator.stdin.take().unwrap().write_all(input.to_string().as_bytes()).unwrap();
    assert!(validator.wait().unwrap().success());
}
