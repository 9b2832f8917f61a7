//! Operators' queries stay fast on large tables.

use outboxd_core::{Reason, State, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{MessageFilter, TopicStats};

use crate::backend::{LAPSES_MAX, LEASE, TestStore, dead, draft, lane, on_every_database};
use crate::planner::{Cost, prepare, set};
use crate::planner_sqlite::sqlite_plan;

on_every_database! {
    delivered_messages_are_counted_by_a_sample_and_all_others_are_counted_and_listed_exactly
    a_large_backlog_is_estimated_beside_exact_small_ones
    many_dead_letters_are_estimated_beside_a_failing_topic
}

const DELIVERED: u64 = 140_000;

/// A table of the numbers `n` below `count`, a multiple of 1,000. MySQL ends a recursion after
/// 1,000 steps.
pub fn numbers(count: u64) -> String {
    format!(
        "(with recursive d (n) as (select 0 union all select n + 1 from d where n < 999)
          select a.n * 1000 + b.n as n from d as a cross join d as b where a.n < {count} / 1000) as numbers"
    )
}

/// Fills the table with delivered messages of seven topics in turn, half a kilobyte each.
async fn insert_delivered_messages(store: &TestStore) {
    let payload = format!(r#"{{"text":"{}"}}"#, "x".repeat(500));
    let fill = format!(
        "insert into outbox (topic, payload, state) select 'topic.' || (n % 7), '{payload}', 'delivered' from {}",
        numbers(DELIVERED)
    );
    store.execute(&fill).await.unwrap();
}

async fn delivered_messages_are_counted_by_a_sample_and_all_others_are_counted_and_listed_exactly(
    store: TestStore,
) {
    store.publish(vec![draft("topic.0"); 3]).await;
    let claims =
        store.outbox.claim_oldest(&[lane("topic.0", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;
    store.settle_one(&claims[0], dead()).await;
    let before = store.admin.stats().await.unwrap();
    assert!(!before[0].delivered_is_estimate);

    insert_delivered_messages(&store).await;
    let stats = store.admin.stats().await.unwrap();

    assert_eq!((stats.len(), stats[0].pending, stats[0].dead), (7, 2, 1));
    for topic in &stats {
        let about = DELIVERED / 7;
        assert!(
            topic.delivered_is_estimate && topic.delivered.abs_diff(about) < about / 5,
            "{topic:?}"
        );
        assert_eq!(topic.delivered_told(), format!("~{}", topic.delivered));
    }

    let count = async |filter| store.admin.list(&filter, None, 10).await.unwrap().len();

    let of_state = |state| MessageFilter { state: Some(state), ..MessageFilter::default() };
    assert_eq!(count(of_state(State::Dead)).await, 1);
    assert_eq!(count(of_state(State::Pending)).await, 2);
    assert_eq!(count(of_state(State::Held)).await, 0);
    assert_eq!(count(of_state(State::Delivered)).await, 10);
    let reason = Some(Reason::Cancelled.as_str().to_owned());
    assert_eq!(count(MessageFilter { reason, ..MessageFilter::default() }).await, 1);
    assert_eq!(count(MessageFilter::default()).await, 10);
}

/// A query that counts all delivered messages would read 9,000 pages.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn operator_queries_on_postgres_do_not_read_delivered_messages() {
    let store = TestStore::postgres().await;
    store.publish(vec![draft("topic.0"); 3]).await;
    insert_delivered_messages(&store).await;
    store.execute("vacuum analyze outbox").await.unwrap();
    let mut connection = store.postgres_connection().await;
    prepare(
        &mut connection,
        "stats (bigint)",
        include_str!("../../host/store/src/postgres/sql/stats/stats.sql"),
    )
    .await;
    let list = include_str!("../../host/store/src/postgres/sql/messages/list_messages.sql");
    prepare(&mut connection, "list (text, text, text, uuid, bigint)", list).await;
    set(&mut connection, "plan_cache_mode", "force_custom_plan").await;

    for (execute, pages) in [
        ("execute stats (110000)", 4_500.0),
        ("execute list ('dead', null, null, null, 50)", 50.0),
        ("execute list (null, null, 'trap', null, 50)", 50.0),
    ] {
        let (cost, plan) = Cost::of(&mut connection, execute).await;
        assert!(cost.pages < pages, "{execute} looked at {} pages:\n{plan:#}", cost.pages);
    }
}

#[tokio::test]
async fn operator_queries_on_sqlite_do_not_read_delivered_messages() {
    let store = TestStore::sqlite().await;
    store.publish(vec![draft("topic.0"); 3]).await;
    insert_delivered_messages(&store).await;
    let mut connection = store.sqlite_connection().await;

    for analyze in ["", "analyze"] {
        store.execute(analyze).await.unwrap();
        for (text, binds) in [
            (include_str!("../../host/store/src/sqlite/sql/stats/stats.sql"), 1),
            (include_str!("../../host/store/src/sqlite/sql/messages/list_undelivered.sql"), 5),
        ] {
            let plan = sqlite_plan(&mut connection, text, binds).await;
            // SQLite's plans name the table by one letter. Scans of the small partial indexes are
            // allowed.
            let mut scans = plan.iter().filter(|step| {
                matches!(
                    step.split(' ').collect::<Vec<_>>()[..],
                    ["SCAN", "m" | "o" | "main.outbox", ..]
                )
            });
            let whole = scans.find(|step| !step.contains("INDEX outbox_"));
            assert_eq!(whole, None, "{plan:#?}");
            assert!(plan.iter().any(|step| step.contains("outbox_dead")), "{plan:#?}");
        }
    }
}

async fn a_large_backlog_is_estimated_beside_exact_small_ones(store: TestStore) {
    const WAITING: u64 = 150_000;
    let oldest = store.publish_one(draft("large")).await;
    store.age(std::time::Duration::from_secs(3600)).await;
    store
        .execute(&format!(
            "insert into outbox (topic, payload) select 'large', '1' from {}",
            numbers(WAITING)
        ))
        .await
        .unwrap();
    store.publish(vec![draft("small"); 3]).await;

    let bounded = store.admin.bounded_stats().await.unwrap();
    let exact = store.admin.stats().await.unwrap();

    assert_eq!(exact[0].pending, WAITING + 1);
    assert!(
        bounded[0].is_estimate() && bounded[0].pending.abs_diff(WAITING) < WAITING / 5,
        "{bounded:?}"
    );
    assert!(bounded[0].oldest_due_ms >= Some(3_600_000), "{oldest} is the oldest: {bounded:?}");
    assert_eq!((bounded[1].pending, bounded[1].is_estimate()), (3, false));
}

async fn many_dead_letters_are_estimated_beside_a_failing_topic(store: TestStore) {
    const DEAD: u64 = 120_000;
    let fill = format!(
        r#"insert into outbox (topic, payload, state, reason, last_error, history)
           select 'dead.' || (n % 2), '1', 'dead', case when n % 6 < 2 then 'discarded' else 'retry' end, 'old', '[{{"at_ms": 1}}]' from {}"#,
        numbers(DEAD)
    );
    store.execute(&fill).await.unwrap();
    store.publish(vec![draft("failing"); 2]).await;
    let claims =
        store.outbox.claim_oldest(&[lane("failing", 1)], LEASE, LAPSES_MAX).await.unwrap().claims;
    let retry = Transition::Pending { after: LEASE, reason: Reason::Retry, error: "busy".into() };
    store.settle_one(&claims[0], retry).await;

    let stats = store.admin.bounded_stats().await.unwrap();
    let waits = store.admin.waits().await.unwrap();

    assert!(TopicStats::are_dead_estimated(&stats));
    for topic in &stats[..2] {
        assert!(
            topic.dead.abs_diff(DEAD / 2) < DEAD / 10
                && topic.discarded.abs_diff(DEAD / 6) < DEAD / 30,
            "{topic:?}"
        );
        assert_eq!(topic.last_error.as_deref(), Some("old"));
    }
    assert_eq!((stats[2].pending, stats[2].last_error.as_deref()), (2, Some("busy")));
    assert!(
        waits.iter().any(|waits| waits.topic == "failing" && waits.failed.is_some()),
        "{waits:?}"
    );
}

mod after_an_outage {
    use super::*;

    /// Ten topics each have 100,000 dead letters and a backlog of 150,000. The newest dead letters
    /// have a history of 20 attempts.
    async fn counting_ends_within_the_timeout(store: TestStore) {
        let entry = format!(r#"{{"at_ms":1,"result":"retry","error":"{}"}}"#, "x".repeat(250));
        let history = format!("[{}]", vec![entry; 20].join(","));
        for (state, count, history) in [
            ("dead", 900_000, "[]"),
            ("dead", 100_000, &history),
            ("pending", 750_000, "[]"),
            ("pending", 750_000, "[]"),
        ] {
            let columns = "topic, payload, state, attempts, reason, last_error, history";
            let values =
                format!("'topic.' || (n % 10), '1', '{state}', 20, 'retry', 'busy', '{history}'");
            store
                .execute(&format!(
                    "insert into outbox ({columns}) select {values} from {}",
                    numbers(count)
                ))
                .await
                .unwrap();
        }

        let stats = store.admin.bounded_stats().await.unwrap();
        store.admin.waits().await.unwrap();

        assert!(stats.len() == 10 && TopicStats::are_estimated(&stats));
        for topic in &stats {
            assert!(
                topic.dead.abs_diff(100_000) < 25_000 && topic.pending.abs_diff(150_000) < 35_000,
                "{topic:?}"
            );
        }
    }

    #[tokio::test]
    #[ignore = "takes minutes; tests/long outage runs it"]
    async fn on_every_database() {
        counting_ends_within_the_timeout(TestStore::sqlite().await).await;
        counting_ends_within_the_timeout(TestStore::postgres().await).await;
        let mysql = TestStore::mysql().await;
        // With the default of 128 MB, inserting the rows takes several times as long.
        mysql.execute("set global innodb_buffer_pool_size = 4294967296").await.unwrap();
        counting_ends_within_the_timeout(mysql).await;
    }
}
