//! The API and the pages of a relay with several outboxes.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use outboxd_admin::{Admin, FleetAdmin, Outbox, Outboxes, fleet_router};
use outboxd_core::{AttemptRecord, Lane, MessageId, OnDead, Order, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{OutboxAdmin as _, OutboxError};
use serde_json::{Value, json};

use crate::outage::FaultyStore;
use crate::overview::OneParked;
use crate::router::{TestResponse, admin, send_to, with_nonce};

const MARKUP: &str = r#"<script href="/x">"#;

fn fleet() -> FleetAdmin {
    let Admin { token, read_only_token, metrics, plugins, brokers, .. } =
        admin(Arc::new(MemoryStore::default()), vec![], vec![]);
    let handlers = outboxd_fakes::plugins(Arc::new(OneParked));
    let outboxes = Outboxes::default();
    FleetAdmin {
        token,
        read_only_token,
        version: "0",
        environment: None,
        metrics,
        handlers,
        plugins,
        brokers,
        outboxes,
    }
}

fn add(fleet: &FleetAdmin, name: &str, admin: Result<Admin, String>) {
    let database = format!("database of {name}");
    let table = "outbox".into();
    let server = String::new();
    let admin = admin.map_err(|why| outboxd_admin::NotOpen { why, needs_upgrade: false });
    fleet.outboxes.set(Outbox { name: name.into(), database, table, server, admin });
}

/// Adds an outbox in which a dead letter blocks a key.
async fn add_with_dead_letter(fleet: &FleetAdmin, name: &str) -> (Arc<MemoryStore>, MessageId) {
    let store = Arc::new(MemoryStore::default());
    let id = Some(MessageId(uuid::Uuid::now_v7()));
    let id = store.put(MemoryMessage {
        id,
        topic: "orders".into(),
        key: Some(MARKUP.into()),
        payload: b"{}".into(),
        ..MemoryMessage::default()
    });
    let lanes = [Lane::new("orders", 1, Order::ByKey { on_dead: OnDead::Block })];
    let claim =
        store.claim_oldest(&lanes, Duration::from_secs(60), 3).await.unwrap().claims.remove(0);
    let dead = Transition::Dead { reason: Reason::Retry, error: MARKUP.into() };
    store
        .settle(&[Settlement {
            record: AttemptRecord::of(claim.attempt),
            ..Settlement::of(&claim, dead)
        }])
        .await
        .unwrap();
    add(fleet, name, Ok(admin(store.clone(), store.stats().await.unwrap(), vec![])));
    (store, id)
}

async fn get(fleet: &FleetAdmin, path: &str) -> TestResponse {
    send_to(
        fleet_router(fleet.clone()),
        Request::get(path).header("host", "127.0.0.1:8787").body(Body::empty()).unwrap(),
    )
    .await
}

async fn post(fleet: &FleetAdmin, path: &str, kind: &str, body: String) -> TestResponse {
    let request = Request::post(path)
        .header("host", "127.0.0.1:8787")
        .header("origin", "http://127.0.0.1:8787");
    send_to(
        fleet_router(fleet.clone()),
        request.header("content-type", kind).body(body.into()).unwrap(),
    )
    .await
}

fn names(items: &Value) -> Vec<&str> {
    let mut names: Vec<&str> =
        items.as_array().unwrap().iter().map(|item| item["outbox"].as_str().unwrap()).collect();
    names.sort_unstable();
    names
}

async fn state(store: &MemoryStore, id: MessageId) -> String {
    store.show(id).await.unwrap().unwrap().summary.state
}

#[tokio::test]
async fn lists_cover_all_outboxes_or_those_that_are_selected() {
    let fleet = fleet();
    add_with_dead_letter(&fleet, "eu").await;
    add_with_dead_letter(&fleet, "t/a").await;
    let (_, id) = add_with_dead_letter(&fleet, "t/b").await;

    for list in ["stats", "messages", "keys"] {
        assert_eq!(
            names(&get(&fleet, &format!("/api/{list}")).await.json()),
            ["eu", "t/a", "t/b"],
            "{list}"
        );
        assert_eq!(
            names(&get(&fleet, &format!("/api/{list}?outbox=t")).await.json()),
            ["t/a", "t/b"],
            "{list}"
        );
        assert_eq!(
            get(&fleet, &format!("/api/{list}?outbox=t%2Fa"))
                .await
                .json()
                .as_array()
                .unwrap()
                .len(),
            1,
            "{list}"
        );
    }
    let first = get(&fleet, "/api/search?limit=2").await.json();
    let second =
        get(&fleet, &format!("/api/search?limit=2&after={}", first["next"].as_str().unwrap()))
            .await
            .json();
    let mut found = [names(&first["messages"]), names(&second["messages"])].concat();
    found.sort_unstable();
    assert_eq!(
        (found, &first["count"], &second["next"]),
        (vec!["eu", "t/a", "t/b"], &json!(3), &Value::Null)
    );
    assert_eq!(
        get(&fleet, "/api/causes").await.json()["groups"][0]["outboxes"],
        json!({ "eu": 1, "t/a": 1, "t/b": 1 })
    );
    assert_eq!(get(&fleet, &format!("/api/messages/{id}")).await.json()["outbox"], "t/b");
    assert_eq!(
        get(&fleet, &format!("/messages/{id}")).await.location,
        format!("/messages/{id}?outbox=t%2Fb")
    );
    for (path, status) in [
        ("stats?outbox=us", 404),
        ("stats?outbox=eu&outbox=t", 400),
        ("stats?key=a", 400),
        ("stats?outbox=eu&key=a", 400),
    ] {
        assert_eq!(get(&fleet, &format!("/api/{path}")).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn every_documented_list_works_without_an_outbox_or_asks_for_one() {
    let fleet = fleet();
    add_with_dead_letter(&fleet, "eu").await;
    let document = get(&fleet, "/api/openapi.json").await.json();

    let mut covering = 0;
    for (path, _) in document["paths"]
        .as_object()
        .unwrap()
        .iter()
        .filter(|(path, item)| !path.contains('{') && item["get"].is_object())
    {
        let answer = get(&fleet, path).await;
        assert!(
            answer.status == StatusCode::OK || answer.text.contains("add ?outbox=NAME"),
            "{path}: {}",
            answer.text
        );
        covering += usize::from(answer.status == StatusCode::OK);
    }

    assert_eq!(covering, 15);
}

#[tokio::test]
async fn a_change_applies_only_to_the_outbox_that_it_names() {
    let fleet = fleet();
    let (eu, in_eu) = add_with_dead_letter(&fleet, "eu").await;
    let (acme, in_acme) = add_with_dead_letter(&fleet, "t/acme").await;
    let redrive = async |query: &str| {
        post(
            &fleet,
            &format!("/api/messages/actions/redrive{query}"),
            "application/json",
            json!({ "all": true }).to_string(),
        )
        .await
    };

    for query in ["", "?outbox=", "?outbox=t"] {
        let refused = redrive(query).await;
        assert!(
            refused.status == StatusCode::BAD_REQUEST && refused.text.contains("?outbox=NAME"),
            "{query}: {}",
            refused.text
        );
    }
    assert_eq!(redrive("?outbox=t/acme").await.json()["changed"], 1);

    assert_eq!([state(&eu, in_eu).await, state(&acme, in_acme).await], ["dead", "pending"]);
    assert_eq!(names(&get(&fleet, "/api/changes").await.json()), ["t/acme"]);
}

#[tokio::test]
async fn the_links_and_forms_of_an_outbox_stay_in_it() {
    let fleet = fleet();
    add_with_dead_letter(&fleet, "eu").await;
    let (store, id) = add_with_dead_letter(&fleet, "t/acme").await;

    for path in [
        "/",
        "/failures",
        "/messages",
        &format!("/messages/{id}"),
        "/keys",
        "/changes",
        "/try",
        "/confirm/redrive",
    ] {
        let page = get(&fleet, &format!("{path}?outbox=t/acme")).await;
        assert_eq!(page.status, StatusCode::OK, "{path}");
        let astray = "a[href^='/']:not([href*='outbox=t%2Facme']), [formaction]:not([formaction$='outbox=t%2Facme']), \
            form[action]:not([action$='outbox=t%2Facme']):not(:has(input[name=outbox]))";
        assert_eq!(page.texts(astray), ["All outboxes"], "{path}");
        assert!(page.texts("footer")[0].contains("database of t/acme"));
    }
    let form = "application/x-www-form-urlencoded";
    assert_eq!(
        post(&fleet, "/do/messages/redrive", form, format!("id={id}")).await.status,
        StatusCode::BAD_REQUEST
    );
    let done = post(
        &fleet,
        "/do/messages/redrive?outbox=t%2Facme",
        form,
        with_nonce(&format!("id={id}&back=/keys")),
    )
    .await;

    assert_eq!(state(&store, id).await, "pending");
    assert_eq!(get(&fleet, &done.location).await.texts("#outbox"), ["t/acme"]);
}

#[tokio::test]
async fn outboxes_that_fail_are_shown_as_such_beside_the_others() {
    let fleet = fleet();
    add(&fleet, "unmigrated", Err(MARKUP.into()));
    fleet.outboxes.set_problems("t", vec![format!("discovery of t: {MARKUP}")]);
    assert_eq!(get(&fleet, "/readyz").await.status, StatusCode::SERVICE_UNAVAILABLE);
    add(
        &fleet,
        "failing",
        Ok(admin(FaultyStore::after(0, OutboxError::unavailable), vec![], vec![])),
    );
    add_with_dead_letter(&fleet, "well").await;

    assert_eq!(get(&fleet, "/readyz").await.status, StatusCode::OK);
    assert_eq!(names(&get(&fleet, "/api/messages").await.json()), ["well"]);
    assert_eq!(
        get(&fleet, &format!("/api/messages/{}", uuid::Uuid::max())).await.status,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert_eq!(
        get(&fleet, "/").await.texts("#live-outboxes .title"),
        ["unmigrated", "well", "failing"]
    );
    for (path, status) in [
        ("/", 200),
        ("/messages", 200),
        ("/failures", 200),
        ("/keys", 200),
        ("/changes", 200),
        ("/?outbox=unmigrated", 503),
    ] {
        let page = get(&fleet, path).await;
        assert_eq!(page.status, status, "{path}");
        assert!(
            page.texts("main")[0].contains(MARKUP) && page.texts("main script").is_empty(),
            "{path}: {}",
            page.text
        );
    }
}

#[tokio::test]
async fn a_thousand_outboxes_come_in_pages() {
    let fleet = fleet();
    let idle = admin(Arc::new(MemoryStore::default()), vec![], vec![]);
    (0..999).for_each(|number| add(&fleet, &format!("t/{number:03}"), Ok(idle.clone())));
    add_with_dead_letter(&fleet, "t/999").await;

    let first = get(&fleet, "/").await;
    assert_eq!(
        (first.texts("#live-outboxes .title").len(), first.link("#live-outboxes .title")),
        (50, "/?outbox=t%2F999".to_owned())
    );
    assert_eq!(
        get(&fleet, &first.link("[rel=next]")).await.texts("#live-outboxes .title")[0],
        "t/049"
    );
    assert_eq!(get(&fleet, "/?name=042").await.texts("#live-outboxes .title"), ["t/042"]);
    assert_eq!(get(&fleet, "/api/outboxes?limit=600").await.json()["next"], "t/599");
    let rest = get(&fleet, "/api/outboxes?limit=600&after=t/599").await.json();
    assert_eq!((rest["outboxes"].as_array().unwrap().len(), &rest["next"]), (400, &Value::Null));
    assert_eq!(names(&get(&fleet, "/api/messages").await.json()), ["t/999"]);
}

#[tokio::test]
async fn the_token_guards_every_outbox() {
    let fleet = fleet();
    add_with_dead_letter(&fleet, "eu").await;
    fleet.token.store(Some(Arc::new("0123456789abcdef".into())));

    for path in ["/", "/?outbox=eu", "/?outbox=us", "/api/outboxes", "/api/stats?outbox=eu", "/try"]
    {
        assert_eq!(get(&fleet, path).await.status, StatusCode::UNAUTHORIZED, "{path}");
    }
    assert_eq!(get(&fleet, "/healthz").await.status, StatusCode::OK);
}
