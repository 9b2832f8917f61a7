//! Actions on messages and topics, in the admin UI and the API.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use outboxd_admin::operations::act::{Action, Plan};
use outboxd_admin::operations::bulk::{self, Change};
use outboxd_core::{MessageId, State};
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::{MessageFilter, OutboxAdmin as _, Selection};
use serde_json::{Value, json};

use crate::router::{admin, get, post_json, send, submit};

fn put(store: &MemoryStore, topic: &str) -> MessageId {
    let delay = Duration::from_secs(3600);
    store.put(MemoryMessage {
        topic: topic.into(),
        payload: b"{}".to_vec(),
        delay,
        ..MemoryMessage::default()
    })
}

async fn dead(store: &MemoryStore, topic: &str) -> MessageId {
    let id = put(store, topic);
    store.discard(&Selection::Ids(vec![id]), 1).await.expect("in memory");
    id
}

async fn state_of(store: &MemoryStore, id: MessageId) -> String {
    store.show(id).await.expect("in memory").expect("is there").summary.state
}

#[tokio::test]
async fn a_form_acts_on_the_chosen_messages_and_redirects_back() {
    let store = Arc::new(MemoryStore::default());
    let first = dead(&store, "orders").await;
    let second = dead(&store, "orders").await;
    let third = dead(&store, "orders").await;
    let admin = admin(store.clone(), vec![], vec![]);

    let fields = format!("back=%2Fmessages%3Fstate%3Ddead&id={first}&id={second}");
    let answer = submit(&admin, "/do/messages/redrive", &fields).await;

    assert_eq!(answer.status, StatusCode::SEE_OTHER, "{}", answer.text);
    assert!(answer.location.starts_with("/messages?state=dead&done=redrive&changed=2&more=false"));
    assert_eq!(state_of(&store, first).await, "pending");
    assert_eq!(state_of(&store, second).await, "pending");
    assert_eq!(state_of(&store, third).await, "dead");
    assert!(get(&admin, &answer.location).await.text.contains("Redriven: 2."));
}

#[tokio::test]
async fn repeating_a_limited_redrive_reaches_the_dead_letters_behind_those_that_died_again() {
    let store = MemoryStore::default();
    let ids =
        [dead(&store, "orders").await, dead(&store, "orders").await, dead(&store, "orders").await];
    let terms = [("reason", "discarded")].into_iter().collect();
    let plan = Plan::matching(Action::Redrive, &terms, 0, &[]).expect("a valid filter");

    let first = plan.select(&store, 2).await.expect("in memory");
    let redriven = Selection::Ids(first.ids.clone());
    bulk::change(&store, Change::Redrive { spacing: Duration::ZERO }, &redriven, 2, &|_| ())
        .await
        .expect("in memory");
    store.advance(Duration::from_secs(1));
    store.discard(&redriven, 2).await.expect("in memory");
    let second = plan.select(&store, 2).await.expect("in memory");

    assert_eq!((first.ids, first.more), (vec![ids[0], ids[1]], true));
    assert_eq!(second.ids, [ids[0], ids[2]]);
}

#[tokio::test]
async fn empty_filter_fields_are_ignored_beside_ids() {
    let store = Arc::new(MemoryStore::default());
    let id = dead(&store, "orders").await;
    let admin = admin(store.clone(), vec![], vec![]);

    let body = json!({ "ids": [id.to_string()], "topic": "", "reason": "" });
    let response = post_json(&admin, "/api/messages/actions/redrive", body).await;

    assert_eq!((response.status, state_of(&store, id).await), (StatusCode::OK, "pending".into()));
}

#[tokio::test]
async fn a_filter_takes_every_match_and_nothing_else() {
    let store = Arc::new(MemoryStore::default());
    for _ in 0..1100 {
        dead(&store, "orders").await;
    }
    let other = dead(&store, "invoices").await;
    let admin = admin(store.clone(), vec![], vec![]);

    // An operator discarded these messages, so a redrive must name that reason.
    let put_away = json!({ "topic": "orders", "reason": "discarded" });
    let redriven = post_json(&admin, "/api/messages/actions/redrive", put_away).await;
    let discarded =
        post_json(&admin, "/api/messages/actions/discard", json!({ "topic": "orders" })).await;

    assert_eq!(redriven.text, r#"{"changed":1100,"more":false}"#);
    assert_eq!(discarded.text, r#"{"changed":1100,"more":false}"#);
    assert_eq!(state_of(&store, other).await, "dead");
}

#[tokio::test]
async fn a_request_that_names_no_message_changes_nothing() {
    let store = Arc::new(MemoryStore::default());
    let id = dead(&store, "orders").await;
    let admin = admin(store.clone(), vec![], vec![]);

    for (path, body) in [
        ("/api/messages/actions/redrive", json!({})),
        ("/api/messages/actions/redrive", json!({ "ids": ["7"] })),
        ("/api/messages/actions/redrive", json!({ "reason": "no such reason" })),
        ("/api/messages/actions/redrive", json!({ "ids": [id.to_string()], "all": true })),
        ("/api/messages/actions/redrive", json!({ "everything": true })),
    ] {
        let answer = post_json(&admin, path, body.clone()).await;
        assert_eq!(answer.status, StatusCode::BAD_REQUEST, "{body}: {}", answer.text);
        assert!(error_of(&answer.text).len() > 10, "{}", answer.text);
    }
    assert_eq!(
        submit(&admin, "/do/messages/redrive", "back=/&where.topic=").await.location,
        "/?done=nothing-ticked"
    );
    assert_eq!(state_of(&store, id).await, "dead");
}

#[tokio::test]
async fn unknown_paths_of_the_api_are_errors_as_json() {
    let admin = admin(Arc::new(MemoryStore::default()), vec![], vec![]);
    let all = json!({ "all": true });

    for answer in [
        get(&admin, "/api/none").await,
        get(&admin, "/api/messages/1/2").await,
        get(&admin, "/api/messages/%ff").await,
        get(&admin, &format!("/api/messages/{}", uuid::Uuid::nil())).await,
        post_json(&admin, "/api/messages/actions/explode", all.clone()).await,
        post_json(&admin, "/api/topics/actions/explode", json!({ "topic": "orders" })).await,
    ] {
        assert_eq!(answer.status, StatusCode::NOT_FOUND, "{}", answer.text);
        assert!(!error_of(&answer.text).is_empty());
    }
    assert_eq!(
        submit(&admin, "/do/messages/explode", "all=true").await.status,
        StatusCode::NOT_FOUND
    );
    let elsewhere = Request::get("/api/none")
        .header("host", "evil.example")
        .body(Body::empty())
        .expect("a request");
    assert_eq!(
        send(&admin, elsewhere).await.status,
        StatusCode::FORBIDDEN,
        "it is guarded as all the rest"
    );
}

/// The error text in a response of the API.
fn error_of(text: &str) -> String {
    let answer: Value =
        serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    answer["error"].as_str().unwrap_or_else(|| panic!("no error: {text}")).to_owned()
}

#[tokio::test(start_paused = true)]
async fn a_request_changes_ten_thousand_at_most_and_says_that_more_may_match() {
    let store = Arc::new(MemoryStore::default());
    let ids: Vec<MessageId> = (0..10_001).map(|_| put(&store, "orders")).collect();
    let admin = admin(store.clone(), vec![], vec![]);
    let due_at = async |id| {
        store.show(id).await.expect("in memory").expect("is there").summary.available_at_ms
    };

    for (action, reason, notice) in [
        ("retry-now", "", "Due now: 10000. More messages may match: repeat the action."),
        ("discard", "", "Discarded: 10000. More messages may match: repeat the action."),
        (
            "redrive",
            "discarded",
            "Redriven: 10000. They will be delivered again, 100 per second. More messages may match: repeat the action.",
        ),
    ] {
        let first = submit(
            &admin,
            &format!("/do/messages/{action}"),
            &format!("all=true&where.topic=orders&where.reason={reason}&back=/messages"),
        )
        .await;
        assert!(get(&admin, &first.location).await.text.contains(notice), "{}", first.location);
        if action == "redrive" {
            assert_eq!(
                due_at(ids[9_999]).await - due_at(ids[0]).await,
                99_990,
                "they are spread, 100 a second"
            );
        }
        let rest = match reason {
            "" => json!({ "topic": "orders" }),
            reason => json!({ "topic": "orders", "reason": reason }),
        };
        let second = post_json(&admin, &format!("/api/messages/actions/{action}"), rest).await;
        assert_eq!(
            [&second.json()["changed"], &second.json()["more"]],
            [&json!(1), &json!(false)],
            "{action}"
        );
    }
}

#[tokio::test]
async fn a_message_that_is_due_already_keeps_its_place() {
    let store = Arc::new(MemoryStore::default());
    let overdue = store.put(MemoryMessage {
        topic: "orders".into(),
        payload: b"{}".to_vec(),
        ..MemoryMessage::default()
    });
    store.advance(Duration::from_secs(600));
    let waiting = put(&store, "orders");
    let admin = admin(store.clone(), vec![], vec![]);

    let by_filter =
        post_json(&admin, "/api/messages/actions/retry-now", json!({ "all": true })).await;
    let ids = json!({ "ids": [overdue.to_string(), waiting.to_string()] });
    let by_id = post_json(&admin, "/api/messages/actions/retry-now", ids).await;

    assert_eq!(by_filter.text, r#"{"changed":1,"more":false,"scheduled":1}"#);
    assert_eq!(by_id.text, r#"{"changed":2,"more":false}"#);
    let waited = store.stats().await.expect("in memory")[0].oldest_due_ms;
    assert!(waited >= Some(600_000), "how late it is stays to be seen: {waited:?}");
}

#[tokio::test]
async fn a_message_can_be_retried_now_and_discarded() {
    let store = Arc::new(MemoryStore::default());
    let id = put(&store, "orders");
    let admin = admin(store.clone(), vec![], vec![]);
    let due_at =
        store.show(id).await.expect("in memory").expect("is there").summary.available_at_ms;

    submit(&admin, "/do/messages/retry-now", &format!("id={id}")).await;
    let message = store.show(id).await.expect("in memory").expect("is there").summary;
    assert!(message.available_at_ms < due_at - 3_000_000, "it was due in an hour");

    let answer =
        submit(&admin, "/do/messages/discard", &format!("id={id}&back=/messages/{id}")).await;
    assert_eq!(state_of(&store, id).await, "dead");
    assert!(get(&admin, &answer.location).await.text.contains("discarded by an operator"));
}

#[tokio::test]
async fn a_pause_is_shown_at_once_and_ends() {
    let store = Arc::new(MemoryStore::default());
    put(&store, "orders");
    let admin = admin(store.clone(), store.stats().await.expect("in memory"), vec![]);

    submit(&admin, "/do/topics/pause", "topic=orders&back=/").await;
    assert!(store.stats().await.expect("in memory")[0].paused);
    assert!(get(&admin, "/").await.text.contains("Paused: "));

    post_json(&admin, "/api/topics/actions/resume", json!({ "topic": "orders" })).await;
    assert!(!store.stats().await.expect("in memory")[0].paused);
    assert!(!get(&admin, "/").await.text.contains("Paused: "));
}

#[tokio::test]
async fn pages_of_a_list_show_each_message_once() {
    let store = Arc::new(MemoryStore::default());
    let ids: Vec<String> = (0..120).map(|_| put(&store, "orders").to_string()).collect();
    let admin = admin(store.clone(), vec![], vec![]);

    let mut next = Some("/messages?topic=orders".to_owned());
    let mut seen = Vec::new();
    let mut pages = 0;
    while let Some(path) = next.filter(|_| pages < 10) {
        let page = scraper::Html::parse_document(&get(&admin, &path).await.text);
        let attributes = |css: &str, name: &str| -> Vec<String> {
            let selector = scraper::Selector::parse(css).expect("a selector");
            page.select(&selector)
                .map(|element| element.attr(name).expect("it has one").to_owned())
                .collect()
        };
        seen.extend(attributes(".rows input[name=id]", "value"));
        next = attributes("a[rel=next]", "href").pop();
        pages += 1;
    }

    seen.reverse();
    assert_eq!((seen, pages), (ids, 3));
}

#[tokio::test]
async fn stats_mark_unrouted_and_parked_topics() {
    let store = Arc::new(MemoryStore::default());
    put(&store, "orders");
    let admin = admin(store.clone(), store.stats().await.expect("in memory"), vec![]);

    let stats: Value = serde_json::from_str(&get(&admin, "/api/stats").await.text).expect("JSON");

    assert_eq!(stats[0]["topic"], "orders");
    assert_eq!(stats[0]["pending"], 1);
    assert_eq!(stats[0]["unrouted"], true);
    assert_eq!(stats[0]["parked"], false);
}

#[tokio::test]
async fn the_api_lists_and_shows_as_the_command_line_does() {
    let store = Arc::new(MemoryStore::default());
    let id = dead(&store, "orders").await;
    put(&store, "orders");
    let admin = admin(store.clone(), vec![], vec![]);

    let list: Value =
        serde_json::from_str(&get(&admin, "/api/messages?state=dead").await.text).expect("JSON");
    let shown: Value =
        serde_json::from_str(&get(&admin, &format!("/api/messages/{id}")).await.text)
            .expect("JSON");

    let filter = MessageFilter { state: Some(State::Dead), ..MessageFilter::default() };
    assert_eq!(list, json!(store.list(&filter, None, 10).await.expect("in memory")));
    for (field, value) in
        json!(store.show(id).await.expect("in memory")).as_object().expect("an object")
    {
        assert_eq!(shown.get(field), Some(value), "{field}");
    }
    assert_eq!(get(&admin, "/api/messages?state=deaf").await.status, StatusCode::BAD_REQUEST);
    assert_eq!(
        get(&admin, &format!("/api/messages/{}", uuid::Uuid::nil())).await.status,
        StatusCode::NOT_FOUND
    );
}

#[tokio::test]
async fn a_listing_of_the_api_has_a_thousand_messages_at_most() {
    let store = Arc::new(MemoryStore::default());
    for _ in 0..1001 {
        put(&store, "orders");
    }
    let admin = admin(store, vec![], vec![]);

    for (query, expected) in [("", 100), ("?limit=7", 7), ("?limit=5000", 1000)] {
        let list: Value =
            serde_json::from_str(&get(&admin, &format!("/api/messages{query}")).await.text)
                .expect("JSON");
        assert_eq!(list.as_array().map(Vec::len), Some(expected), "{query}");
    }
}

#[tokio::test]
async fn a_cross_site_request_changes_nothing() {
    let store = Arc::new(MemoryStore::default());
    let id = dead(&store, "orders").await;
    let admin = admin(store.clone(), vec![], vec![]);
    let form = "application/x-www-form-urlencoded";
    let own = ("host", "127.0.0.1:8787");

    for headers in [
        vec![own, ("origin", "http://evil.example")],
        vec![own, ("origin", "null")],
        vec![
            own,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
            ("sec-fetch-dest", "document"),
        ],
        vec![own, ("sec-fetch-site", "same-site"), ("origin", "http://127.0.0.1:9000")],
        vec![
            ("host", "evil.example:8787"),
            ("origin", "http://evil.example:8787"),
            ("sec-fetch-site", "same-origin"),
        ],
    ] {
        let request = headers.iter().fold(
            Request::post("/do/messages/redrive").header("content-type", form),
            |request, (name, value)| request.header(*name, *value),
        );
        let answer =
            send(&admin, request.body(Body::from(format!("id={id}"))).expect("a request")).await;
        assert_eq!(answer.status, StatusCode::FORBIDDEN, "{headers:?}");
    }
    // The first form does not name its site, the second is sent to the API.
    let bare = |path: &str| Request::post(path).header("host", own.1).header("content-type", form);
    let fields = Body::from(format!("id={id}"));
    let hidden = send(&admin, bare("/do/messages/redrive").body(fields).expect("a request")).await;
    let simple = send(
        &admin,
        bare("/api/messages/actions/redrive").body(Body::from("{}")).expect("a request"),
    )
    .await;
    assert_eq!((hidden.status, simple.status), (StatusCode::BAD_REQUEST, StatusCode::BAD_REQUEST));
    assert_eq!(state_of(&store, id).await, "dead");
}

#[tokio::test]
async fn a_form_never_redirects_to_another_site() {
    let admin = admin(Arc::new(MemoryStore::default()), vec![], vec![]);

    for back in [
        "//evil.example",
        "https://evil.example/",
        "/%5Cevil.example",
        "%2F%2Fevil.example",
        "/a%0D%0Ax:+y",
        "",
    ] {
        let answer = submit(&admin, "/do/topics/pause", &format!("topic=a&back={back}")).await;
        assert!(
            answer.location.starts_with("/?done=pause"),
            "{back:?} leads to {:?}",
            answer.location
        );
    }
}

#[tokio::test]
async fn wrong_paths_and_methods_are_refused() {
    let admin = admin(Arc::new(MemoryStore::default()), vec![], vec![]);

    for path in
        ["/assets/../Cargo.toml", "/assets/%2e%2e%2fCargo.toml", "/api/none", "/messages/1/2"]
    {
        assert_eq!(get(&admin, path).await.status, StatusCode::NOT_FOUND, "{path}");
    }
    for path in ["/do/messages/redrive", "/do/topics/pause", "/api/messages/actions/redrive"] {
        assert_eq!(get(&admin, path).await.status, StatusCode::METHOD_NOT_ALLOWED, "{path}");
    }
    assert_eq!(submit(&admin, "/", "").await.status, StatusCode::METHOD_NOT_ALLOWED);
    let large = "a".repeat(300 << 10);
    assert_ne!(
        submit(&admin, "/do/topics/pause", &format!("topic={large}")).await.status,
        StatusCode::SEE_OTHER
    );
}
