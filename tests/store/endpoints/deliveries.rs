//! The list of an endpoint's deliveries, from the store and from the SQL view.

use std::time::Duration;

use outboxd_core::{AttemptRecord, MessageId, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Deliveries, EndpointDelivery};

use super::{block_after, is_memory, lines};
use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane, on_every_store, retry, settlement,
};

const COPIES: &str = "hooks/@endpoints";

on_every_store! {
    an_endpoints_deliveries_show_their_last_attempts
    the_failed_ones_are_dead_or_wait_for_a_retry
}

async fn copy(store: &TestStore, endpoint: &str, original: &str) -> MessageId {
    let headers =
        [("outboxd-tenant", "acme"), ("outboxd-topic", "ü.paid"), ("outboxd-original", original)];
    store.publish_one(draft(COPIES).key(endpoint).headers(&headers)).await
}

async fn attempt(store: &TestStore, transition: Transition, status: u16, response: &str) {
    let claim = store
        .outbox
        .claim_oldest(&[lane(COPIES, 1)], LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims
        .remove(0);
    let http_status = Some(status);
    let response_excerpt = Some(response.into());
    let record =
        AttemptRecord { http_status, response_excerpt, ..AttemptRecord::of(claim.attempt) };
    store.outbox.settle(&[Settlement { record, ..settlement(&claim, transition) }]).await.unwrap();
}

/// The columns that the test selects from the view.
fn line(one: &EndpointDelivery) -> String {
    let [original, topic, response, reason] =
        [&one.message_id, &one.topic, &one.response, &one.reason]
            .map(|text| text.clone().unwrap_or_default());
    let status = one.http_status.map(|status| status.to_string()).unwrap_or_default();
    let [last, next] =
        [one.last_attempt_at_ms, one.next_attempt_at_ms].map(|at_ms| u8::from(at_ms.is_some()));
    format!(
        "{original}|{topic}|{}|{}|{status}|{response}|{reason}|{last}|{next}",
        one.status, one.attempts
    )
}

async fn an_endpoints_deliveries_show_their_last_attempts(store: TestStore) {
    let delivered = copy(&store, "ep_1", "first").await;
    attempt(&store, retry(Duration::ZERO), 503, "busy").await;
    attempt(&store, Transition::Delivered, 200, "ök").await;
    let failed = copy(&store, "ep_1", "second").await;
    attempt(&store, retry(Duration::from_secs(3600)), 500, "<b>\"no\"").await;
    let waiting = copy(&store, "ep_1", "third").await;
    copy(&store, "ep_2", "third").await;
    store.publish_one(draft(TOPIC).key("ep_1")).await;
    store.publish_one(draft(COPIES).key("ep_1").headers(&[("outboxd-tenant", "ACME")])).await;

    let all =
        store.admin.endpoint_deliveries("ep_1", "acme", Deliveries::All, None, 9).await.unwrap();

    let expected = [
        "third|ü.paid|pending|0||||0|1",
        "second|ü.paid|pending|1|500|<b>\"no\"|retry|1|1",
        "first|ü.paid|delivered|2|200|ök||1|0",
    ];
    assert_eq!(Vec::from_iter(all.iter().map(line)), expected);
    assert_eq!(
        Vec::from_iter(all.iter().map(|one| one.id.clone())),
        [waiting, failed, delivered].map(|id| id.to_string())
    );
    assert_eq!(
        (all[1].next_attempt_at_ms.unwrap() - all[1].last_attempt_at_ms.unwrap() + 500) / 1000,
        3600
    );
    assert_eq!(
        store
            .admin
            .endpoint_deliveries("ep_1", "acme", Deliveries::All, Some(waiting), 1)
            .await
            .unwrap(),
        all[1..2]
    );

    let url = &store.options.url;
    // Memory has no view.
    if !is_memory(&store) {
        if url.starts_with("sqlite") {
            store.execute(block_after("### On SQLite")).await.unwrap();
        }
        let select = "select message_id, topic, status, attempts, http_status, response, reason,
                case when last_attempt_at is null then 0 else 1 end, case when next_attempt_at is null then 0 else 1 end
            from outbox_endpoint_deliveries where endpoint_id = 'ep_1' and tenant = 'acme' order by id desc";
        assert_eq!(lines(url, select).await.unwrap(), expected);
        assert_eq!(
            lines(url, &block_after("## The view of deliveries").replace('…', "1"))
                .await
                .unwrap()
                .len(),
            3
        );
    }
}

async fn the_failed_ones_are_dead_or_wait_for_a_retry(store: TestStore) {
    let dead = |reason| Transition::Dead { reason, error: "no".into() };
    for (original, transition) in [
        ("delivered", Transition::Delivered),
        ("dead", dead(Reason::Cancelled)),
        ("discarded", dead(Reason::Discarded)),
        ("retried", retry(Duration::from_secs(3600))),
    ] {
        copy(&store, "ep_1", original).await;
        attempt(&store, transition, 500, "").await;
    }
    copy(&store, "ep_1", "new").await;

    let failed = store.admin.endpoint_deliveries("ep_1", "acme", Deliveries::Failed, None, 9);

    let originals = Vec::from_iter(failed.await.unwrap().into_iter().flat_map(|it| it.message_id));
    assert_eq!(originals, ["retried", "dead"]);
}
