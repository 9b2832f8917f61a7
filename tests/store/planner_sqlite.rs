//! Checks that SQLite's statements search by index instead of scanning the table.

use outboxd_fakes::Shortcuts as _;
use sqlx::{AssertSqlSafe, SqliteConnection};

use crate::backend::{LAPSES_MAX, LEASE, TestStore, draft, ids, lane};

#[tokio::test]
async fn statements_search_by_index() {
    let store = TestStore::sqlite().await;
    let fill = "with recursive n (n) as (select 1 union all select n + 1 from n where n < 20000)
        insert into outbox (topic, payload, state, delivered_at) select 'busy', '{}', 'delivered', n from n;
        with recursive n (n) as (select 1 union all select n + 1 from n where n < 20000)
        insert into outbox (topic, payload, available_at) select 'busy', '{}', 9999999999999 + n from n;
        with recursive n (n) as (select 1 union all select n + 1 from n where n < 20000)
        insert into outbox (topic, payload) select 'other', '{}' from n;
        analyze;";
    store.execute(fill).await.unwrap();
    let mine = store.publish(vec![draft("busy"), draft("busy")]).await;
    let mut connection = store.sqlite_connection().await;

    for (name, text, binds) in [
        ("claim", include_str!("../../host/store/src/sqlite/sql/delivery/claim.sql"), 6),
        ("due_topics", include_str!("../../host/store/src/sqlite/sql/polling/due_topics.sql"), 0),
        ("renew", include_str!("../../host/store/src/sqlite/sql/delivery/renew.sql"), 2),
        (
            "still_leased",
            include_str!("../../host/store/src/sqlite/sql/delivery/still_leased.sql"),
            1,
        ),
        ("settle", include_str!("../../host/store/src/sqlite/sql/delivery/settle.sql"), 1),
        (
            "settle_delete_slotless",
            include_str!("../../host/store/src/sqlite/sql/delivery/settle_delete_slotless.sql"),
            1,
        ),
        (
            "settle_delete",
            include_str!("../../host/store/src/sqlite/sql/delivery/settle_delete.sql"),
            1,
        ),
        ("release", include_str!("../../host/store/src/sqlite/sql/delivery/release.sql"), 1),
        ("add_keys", include_str!("../../host/store/src/sqlite/sql/keys/add_keys.sql"), 1),
        ("lease", include_str!("../../host/store/src/sqlite/sql/delivery/lease.sql"), 4),
        ("read_keys", include_str!("../../host/store/src/sqlite/sql/keys/read_keys.sql"), 12),
        (
            "keys_of_messages",
            include_str!("../../host/store/src/sqlite/sql/keys/keys_of_messages.sql"),
            1,
        ),
        (
            "held_first_attempts",
            include_str!("../../host/store/src/sqlite/sql/keys/held_first_attempts.sql"),
            3,
        ),
        (
            "delayed_messages",
            include_str!("../../host/store/src/sqlite/sql/delivery/delayed_messages.sql"),
            6,
        ),
        (
            "make_delayed_due",
            include_str!("../../host/store/src/sqlite/sql/delivery/make_delayed_due.sql"),
            2,
        ),
        ("write_keys", include_str!("../../host/store/src/sqlite/sql/keys/write_keys.sql"), 1),
        ("delete_keys", include_str!("../../host/store/src/sqlite/sql/keys/delete_keys.sql"), 1),
        (
            "hold_messages",
            include_str!("../../host/store/src/sqlite/sql/keys/hold_messages.sql"),
            1,
        ),
        (
            "unhold_messages",
            include_str!("../../host/store/src/sqlite/sql/keys/unhold_messages.sql"),
            1,
        ),
        ("unhold_topic", include_str!("../../host/store/src/sqlite/sql/keys/unhold_topic.sql"), 2),
        (
            "delete_unused_keys",
            include_str!("../../host/store/src/sqlite/sql/keys/delete_unused_keys.sql"),
            2,
        ),
        ("purge_dead", include_str!("../../host/store/src/sqlite/sql/retention/purge_dead.sql"), 3),
        ("redrive", include_str!("../../host/store/src/sqlite/sql/messages/redrive.sql"), 4),
    ] {
        let plan = sqlite_plan(&mut connection, text, binds).await;
        for step in plan.iter().filter(|step| step.starts_with("SCAN")) {
            let bounded = [
                "soonest",
                "lane",
                "due",
                "held",
                "s",
                "clock",
                "oldest",
                "topics",
                "free_topics",
                "chosen",
                "head",
                "free",
                "asked",
                "named",
                "share",
                "n",
                "d",
                "e",
                "t",
                "w",
                "json_each",
                "CONSTANT",
            ];
            let table = step.split_whitespace().nth(1).unwrap_or_default();
            // The steps of a subquery are in the plan too, and are checked by themselves.
            let is_subquery = table.starts_with("(subquery-");
            assert!(
                bounded.contains(&table) || is_subquery,
                "{name} reads the whole table: {plan:#?}"
            );
        }
    }
    let claims =
        store.outbox.claim_oldest(&[lane("busy", 10)], LEASE, LAPSES_MAX).await.unwrap().claims;
    assert_eq!(ids(&claims), mine);
}

pub async fn sqlite_plan(
    connection: &mut SqliteConnection,
    text: &str,
    binds: usize,
) -> Vec<String> {
    let sql =
        format!("explain query plan {}", crate::planner::fill_template(text, "sqlite", "main"));
    let mut query = sqlx::query_as(AssertSqlSafe(sql));
    for _ in 0..binds {
        query = query.bind("[]");
    }
    let rows: Vec<(i64, i64, i64, String)> = query.fetch_all(connection).await.unwrap();
    rows.into_iter().map(|(_, _, _, detail)| detail).collect()
}
