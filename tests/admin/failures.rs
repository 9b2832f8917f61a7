//! The pages for failures: from a cause to its messages, and then to a redrive that is counted,
//! spread over time, stopped and audited.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use outboxd_admin::Admin;
use outboxd_core::{AttemptRecord, Clues, Lane, Order, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_relay::metrics::{Metered, Recent};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{Period, Tally};
use serde_json::json;

use crate::router::{admin, get, post_json, send, submit};

/// Publishes `count` messages, and settles them through a separate relay as if their target had
/// responded with `status`.
async fn settle_with_status(store: &Arc<MemoryStore>, count: u32, status: u16) {
    let recent = Arc::new(Recent::default());
    let relay = Metered::new(store.clone(), recent.clone());
    for _ in 0..count {
        store.put(MemoryMessage {
            topic: "orders".into(),
            payload: b"{}".into(),
            ..MemoryMessage::default()
        });
    }
    let claimed = relay
        .claim_oldest(&[Lane::new("orders", count, Order::None)], Duration::from_secs(30), 3)
        .await
        .unwrap();
    for claim in claimed.claims {
        let clues =
            Clues { request: Some("POST https://hooks.example.com/in".into()), ..Clues::default() };
        let record = AttemptRecord {
            http_status: Some(status),
            clues: Some(clues.into()),
            ..AttemptRecord::of(claim.attempt)
        };
        let dead = Transition::Dead { reason: Reason::Retry, error: claim.message.id.to_string() };
        let transition = if status == 200 { Transition::Delivered } else { dead };
        relay.settle(&[Settlement { record, ..Settlement::of(&claim, transition) }]).await.unwrap();
    }
    recent.tallying.share(&**store).await;
}

async fn admin_with_failures() -> Admin {
    let store = Arc::new(MemoryStore::default());
    for (count, status) in [(4, 200), (30, 503), (6, 503), (2, 400), (1, 200)] {
        store.advance(Duration::from_secs(120));
        settle_with_status(&store, count, status).await;
    }
    admin(store, vec![], vec![])
}

#[tokio::test(start_paused = true)]
async fn failures_of_all_relays_lead_from_their_cause_to_a_message_and_its_request() {
    let admin = admin_with_failures().await;

    let groups = get(&admin, "/failures").await;
    let messages = get(&admin, &groups.link(".group .title")).await;
    let message = get(&admin, &messages.link(".rows .title")).await;

    assert_eq!(
        groups.texts(".group .title"),
        ["503 from hooks.example.com", "400 from hooks.example.com"]
    );
    assert_eq!(groups.texts(".group .hint")[0], "36 times since 2026-01-01 00:04 UTC · orders");
    assert_eq!(messages.texts("h2"), ["36 messages"]);
    assert_eq!(message.texts("#live-state"), ["dead Gave up after 1 attempt."]);
    assert_eq!(message.texts("#live-attempts dd")[0], "POST https://hooks.example.com/in");
    assert_eq!(get(&admin, "/api/causes?topic=mail").await.json()["groups"], json!([]));
    assert_eq!(get(&admin, "/api/activity?period=day").await.json()["total"]["failed"][47], 38);
}

#[tokio::test(start_paused = true)]
async fn a_bar_of_the_chart_leads_to_its_own_messages() {
    let admin = admin_with_failures().await;

    let overview = get(&admin, "/").await;

    assert_eq!(overview.texts(".legend b"), ["5 delivered messages", "38 failed attempts"]);
    assert_eq!(get(&admin, &overview.link(".bars.good a")).await.texts("h2"), ["4 messages"]);
    assert_eq!(
        get(&admin, &overview.link(".bars.bad a:last-child")).await.texts("h2"),
        ["400 from hooks.example.com"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_redrive_of_one_cause_is_counted_spread_stopped_and_audited() {
    let admin = admin_with_failures().await;
    let question = get(&admin, &get(&admin, "/failures").await.link(".group .primary")).await;
    let dry =
        post_json(&admin, "/api/messages/actions/redrive", json!({ "all": true, "dry_run": true }))
            .await;
    assert_eq!(question.texts("h1"), ["Redrive 36 dead letters?"]);
    assert_eq!(dry.json(), json!({ "count": 38, "more": false }));

    let done = submit(
        &admin,
        "/do/messages/redrive",
        "all=true&where.cause=503+from+hooks.example.com&rate=1/s",
    )
    .await;

    let waiting = get(&admin, "/api/messages?state=pending").await.json();
    let due = |index: usize| waiting[index]["available_at_ms"].as_i64().expect("a time");
    assert_eq!(due(0) - due(35), 35_000);
    let stop = get(&admin, &get(&admin, &done.location).await.link(".notice a")).await;
    assert_eq!(stop.texts("h1"), ["Stop the redrive of 36 messages?"]);
    post_json(&admin, "/api/messages/actions/stop-redrive", json!({ "all": true })).await;
    assert_eq!(get(&admin, "/api/causes").await.json()["groups"][0]["dead"], 36);
    assert_eq!(
        get(&admin, "/changes").await.texts(".rows b, .rows p"),
        [
            "stop-redrive",
            "by somebody from 0.0.0.0 (api), 36 changed",
            "redrive",
            "by somebody from 0.0.0.0 (admin UI), 36 changed"
        ]
    );
}

#[tokio::test]
async fn the_audit_log_records_the_user_name_and_never_the_token() {
    let admin = admin(Arc::new(MemoryStore::default()), vec![], vec![]);
    admin.token.store(Some(Arc::new("s3cret".into())));

    // The Basic logins are "ada:s3cret" and "s3cret:s3cret".
    for (login, who) in [
        ("Basic YWRhOnMzY3JldA==", "ada"),
        ("Basic czNjcmV0OnMzY3JldA==", "the admin token"),
        ("Bearer s3cret", "the admin token"),
    ] {
        let request = Request::post("/api/topics/actions/pause")
            .header("host", "relay")
            .header("authorization", login);
        let request = request
            .header("content-type", "application/json")
            .body(r#"{"topic": "orders"}"#.into());
        assert_eq!(send(&admin, request.expect("a request")).await.status, 200);

        assert_eq!(
            admin.store.interventions(1).await.expect("in memory")[0].who,
            format!("{who} from 0.0.0.0")
        );
    }
}

#[tokio::test]
async fn thousands_of_topics_and_causes_make_few_rollup_rows_and_lose_no_attempt() {
    let store = MemoryStore::default();
    let recent = Recent::default();
    for n in 0..5000 {
        recent.tallying.note(Tally {
            topic: (n % 1000).to_string(),
            cause: n.to_string(),
            failed: 1,
            ..Tally::default()
        });
    }

    recent.tallying.share(&store).await;

    let rows = recent.tallying.of_fleet(&store, Period::Hour).await.expect("in memory").rows;
    assert!(rows.len() < 500, "{}", rows.len());
    assert_eq!(rows.iter().map(|(_, tally)| tally.failed).sum::<i64>(), 5000);
}
