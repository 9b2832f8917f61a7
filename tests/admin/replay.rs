//! Which messages a replay selects, in the API and the admin UI.

use std::time::Duration;

use outboxd_core::Transition::Delivered;
use outboxd_core::{MessageId, Reason};
use outboxd_fakes::MemoryMessage;
use outboxd_store::{OutboxAdmin as _, Selection};
use serde_json::{Value, json};

use crate::fan_out::{FanOutFixture, ORDERS, TO_ENDPOINTS, dead, message};
use crate::router::{get, post_json, submit};

const MINUTE: Duration = Duration::from_secs(60);

fn fields(result: &Value, names: &str) -> Vec<u64> {
    names
        .split(' ')
        .map(|name| result[name].as_u64().unwrap_or_else(|| panic!("{name} in {result}")))
        .collect()
}

async fn original_of(outbox: &FanOutFixture, copy: MessageId) -> String {
    outbox.store.show(copy).await.unwrap().unwrap().headers["outboxd-original"]
        .as_str()
        .unwrap()
        .into()
}

#[tokio::test]
async fn a_dry_run_counts_what_the_replay_then_spreads_at_its_rate_and_audits() {
    let outbox = FanOutFixture::new();
    let ids = [(); 3].map(|()| outbox.store.put(message("mail", &[])));
    outbox.finish("mail", Delivered).await;
    outbox.finished(message("mail", &[]), dead(Reason::Cancelled)).await;

    let counted = outbox.post("replay", json!({ "topic": "mail", "dry_run": true })).await;
    assert_eq!((fields(&counted, "count changed"), outbox.pending().await), (vec![3, 0], vec![]));
    assert!(counted["oldest_delivery_ms"].is_i64());
    let done = outbox.post("replay", json!({ "topic": "mail", "rate": "1/m" })).await;

    assert_eq!(
        (fields(&done, "count changed delivered"), outbox.pending().await),
        (vec![3; 3], ids.into())
    );
    let due = async |id| outbox.store.show(id).await.unwrap().unwrap().summary.available_at_ms;
    assert_eq!(due(ids[2]).await - due(ids[0]).await, 120_000);
    assert_eq!(outbox.audit_log().await, [r#"replay topic "mail" Some(3)"#]);
    outbox.finish("mail", Delivered).await;
    let story = get(&outbox.admin, &format!("/api/messages/{}", ids[0])).await.json();
    assert_eq!(fields(&story, "replays redrives attempts"), [1, 0, 1]);
}

#[tokio::test]
async fn an_expired_message_is_replayed_only_on_request() {
    let outbox = FanOutFixture::new();
    let id = outbox
        .finished(MemoryMessage { expires: Some(MINUTE), ..message("mail", &[]) }, Delivered)
        .await;
    outbox.store.advance(MINUTE * 2);

    for (mut request, expected) in [
        (json!({ "all": true }), [0, 0, 1]),
        (json!({ "all": true, "include_expired": true }), [1, 1, 0]),
        (json!({ "ids": [id.to_string()] }), [1, 1, 0]),
    ] {
        request["dry_run"] = true.into();
        assert_eq!(
            fields(&outbox.post("replay", request).await, "count expired expired_skipped"),
            expected
        );
    }
}

#[tokio::test]
async fn without_a_recipient_no_filter_reaches_all_subscribers_or_all_endpoints() {
    let outbox = FanOutFixture::new();
    let endpoint = outbox.add_endpoint("acme").await;
    let order = outbox.order("acme").await;
    let copy = outbox.copy("crm", order, Delivered).await;
    let source = outbox.copy("hooks", order, Delivered).await;
    outbox.endpoint_copy(&endpoint, "acme", order, Delivered).await;
    // No plugin of this relay knows the topic, but its history shows that it was fanned out.
    outbox.finished(message("elsewhere", &[]), Delivered).await;

    for (request, skipped) in [
        (json!({ "all": true }), 5),
        (json!({ "topic": TO_ENDPOINTS }), 1),
        (json!({ "ids": [order.to_string(), source.to_string()] }), 2),
    ] {
        assert_eq!(
            fields(&outbox.post("replay", request).await, "changed fanned_out"),
            [0, skipped]
        );
    }
    outbox.post("replay", json!({ "topic": "crm/orders.created" })).await;
    assert_eq!(outbox.pending().await, [copy]);
}

#[tokio::test]
async fn a_subscriber_gets_its_own_copies_again_and_new_ones_for_the_rest() {
    let outbox = FanOutFixture::new();
    let mut orders = Vec::new();
    for _ in 0..5 {
        orders.push(outbox.order("acme").await);
        outbox.copy("lake", orders[orders.len() - 1], Delivered).await;
    }
    let delivered = outbox.copy("crm", orders[0], Delivered).await;
    let failed = outbox.copy("crm", orders[1], dead(Reason::Cancelled)).await;
    let copy = |original: MessageId| {
        outbox
            .store
            .put(message("crm/orders.created", &[("outboxd-original", &original.to_string())]))
    };
    outbox.store.discard(&Selection::Ids(vec![copy(orders[2])]), 1).await.unwrap();
    let waiting = copy(orders[3]);
    let missed = json!({ "subscriber": "crm", "missed": true });

    assert_eq!(
        fields(&outbox.post("replay", missed.clone()).await, "changed delivered dead new"),
        [2, 0, 1, 1]
    );

    let pending = outbox.pending().await;
    assert_eq!((pending.len(), &pending[..2]), (3, &[failed, waiting][..]));
    assert_eq!(original_of(&outbox, pending[2]).await, orders[4].to_string());
    assert_eq!(outbox.post("replay", missed).await["changed"], 0);
    let everything = outbox.post("replay", json!({ "subscriber": "crm", "topic": ORDERS })).await;
    assert_eq!(fields(&everything, "changed delivered"), [1, 1]);
    assert_eq!(outbox.pending().await, [&[delivered][..], &pending[..]].concat());
}

#[tokio::test]
async fn an_endpoint_gets_only_its_own_tenants_messages_and_topics() {
    let outbox = FanOutFixture::new();
    let ours = outbox.add_endpoint("acme").await;
    let sibling = outbox.add_endpoint("acme").await;
    outbox.post(&format!("endpoints/{ours}/update"), json!({ "topics": [ORDERS] })).await;
    let seen = outbox.order("acme").await;
    let unseen = outbox.order("acme").await;
    let foreign =
        [outbox.order("globex").await, outbox.order("ACME").await, outbox.order("").await];
    outbox.finished(message("orders.paid", &[("tenant", "acme")]), Delivered).await;
    outbox.finished(message("mail", &[("tenant", "acme")]), Delivered).await;
    outbox
        .finished(message(ORDERS, &[("tenant", "acme"), ("outboxd-endpoint", &sibling)]), Delivered)
        .await;
    let copy = outbox.endpoint_copy(&ours, "acme", seen, Delivered).await;
    outbox.endpoint_copy(&sibling, "acme", unseen, Delivered).await;
    let forged = outbox.endpoint_copy(&ours, "globex", foreign[0], dead(Reason::Cancelled)).await;

    let ids = Vec::from_iter(foreign.iter().chain([&forged]).map(MessageId::to_string));
    for request in [
        json!({ "endpoint": ours, "ids": ids }),
        json!({ "endpoint": ours, "where": { "header": "tenant=globex" } }),
    ] {
        assert_eq!(outbox.post("replay", request).await["changed"], 0);
    }
    let done =
        outbox.post("replay", json!({ "endpoint": ours, "tenant": "acme", "all": true })).await;

    assert_eq!(fields(&done, "changed delivered new"), [2, 1, 1]);
    let pending = outbox.pending().await;
    assert_eq!(
        (pending.len(), pending[0], original_of(&outbox, pending[1]).await),
        (2, copy, unseen.to_string())
    );
    let new = outbox.store.show(pending[1]).await.unwrap().unwrap().summary;
    assert_eq!((&*new.topic, new.key), (TO_ENDPOINTS, Some(ours)));
}

#[tokio::test]
async fn an_endpoint_has_not_missed_what_the_relay_is_still_going_to_copy() {
    let outbox = FanOutFixture::new();
    let endpoint = outbox.add_endpoint("acme").await;
    let missed = outbox.order("acme").await;
    let queued = outbox.order("acme").await;
    outbox.copy("hooks", missed, Delivered).await;
    let waiting = outbox
        .store
        .put(message("hooks/orders.created", &[("outboxd-original", &queued.to_string())]));

    outbox.post("replay", json!({ "endpoint": endpoint, "missed": true })).await;

    let pending = outbox.pending().await;
    assert_eq!(
        (pending.len(), pending[0], original_of(&outbox, pending[1]).await),
        (2, waiting, missed.to_string())
    );
}

#[tokio::test]
async fn an_invalid_request_says_what_to_do_and_changes_nothing() {
    let outbox = FanOutFixture::new();
    let enabled = outbox.add_endpoint("acme").await;
    let disabled = outbox.add_endpoint("acme").await;
    outbox.post(&format!("endpoints/{disabled}/disable"), json!({})).await;
    outbox.order("acme").await;
    outbox.finished(message("mail", &[]), Delivered).await;

    for (request, status, words) in [
        (json!({}), 400, "no messages are selected"),
        (json!({ "topic": "" }), 400, "topic is empty"),
        (json!({ "missed": true }), 400, "requires a subscriber or an endpoint"),
        (json!({ "where": { "state": "dead" } }), 400, "use redrive"),
        (json!({ "all": true, "rate": "fast" }), 400, "20/s"),
        (json!({ "all": true, "tenant": "acme" }), 400, "requires an endpoint"),
        (json!({ "all": true, "subscriber": "" }), 400, "the subscribers are crm, lake, hooks"),
        (json!({ "all": true, "subscriber": "crm", "endpoint": enabled }), 400, "not both"),
        (json!({ "all": true, "subscriber": "hooks" }), 400, "name one endpoint"),
        (json!({ "all": true, "endpoint": "" }), 400, "1 to 255 bytes"),
        (json!({ "all": true, "endpoint": disabled }), 400, "enable it"),
        (json!({ "all": true, "endpoint": enabled, "tenant": "globex" }), 404, "no endpoint"),
    ] {
        let response = post_json(&outbox.admin, "/api/replay", request.clone()).await;
        assert!(
            response.status == status && response.text.contains(words),
            "{request}: {}",
            response.text
        );
    }
    assert_eq!(outbox.pending().await, []);
}

#[tokio::test]
async fn a_request_above_the_limit_is_refused_unless_repeating_it_makes_progress() {
    let outbox = FanOutFixture::new();
    for _ in 0..=10_000 {
        outbox.store.put(message(ORDERS, &[]));
    }
    outbox.finish(ORDERS, Delivered).await;

    let refused =
        post_json(&outbox.admin, "/api/replay", json!({ "subscriber": "crm", "all": true })).await;
    assert!(refused.status == 400 && refused.text.contains("more than 10,000"), "{}", refused.text);

    for (changed, more) in [(10_000, true), (1, false)] {
        let done = outbox.post("replay", json!({ "subscriber": "crm", "missed": true })).await;
        assert_eq!((&done["changed"], &done["more"]), (&json!(changed), &json!(more)));
    }
}

#[tokio::test]
async fn the_ui_replays_only_the_messages_that_it_counted() {
    let outbox = FanOutFixture::new();
    let order = outbox.order("acme").await;
    let preview =
        get(&outbox.admin, &format!("/messages/{order}")).await.link("a[href*='confirm/replay']");
    assert!(get(&outbox.admin, &preview).await.texts(".caveat")[0].contains("Choose a subscriber"));
    let page =
        get(&outbox.admin, "/confirm/replay?subscriber=crm&topic=orders.created&since=").await;
    assert_eq!(page.texts("h1"), [r#"Replay 1 message to subscriber "crm"?"#]);
    assert!(page.text.contains("the oldest delivery that retention has kept"));
    let selection =
        page.text.split(r#"name="selection" value=""#).nth(1).unwrap().split('"').next().unwrap();
    outbox.order("acme").await;

    let form = format!(
        "subscriber=crm&topic=orders.created&rate=1%2Fs&back=%2Fmessages&selection={selection}"
    );
    let done = submit(&outbox.admin, "/do/replay", &form).await;

    assert!(
        get(&outbox.admin, &done.location).await.texts(".notice")[0].starts_with("Replayed: 1.")
    );
    let [copy] = outbox.pending().await[..] else { panic!("one copy") };
    assert_eq!(original_of(&outbox, copy).await, order.to_string());
}
