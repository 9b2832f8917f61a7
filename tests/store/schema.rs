//! Migrations, and the rows that the table's constraints reject.

use outboxd_store::{
    Migrated, Printed, Store, StoreOptions, check_version, migrate, print_migrations,
};
use sqlx::Connection as _;

use crate::backend::{TestStore, on_every_database};
use crate::limits_race::wait_until_one_waits_for_a_lock;
use crate::upgrade::{set_version, upgrade};

on_every_database! {
    a_second_migration_has_nothing_to_do
    ten_relays_may_migrate_an_empty_database_at_once
    a_schema_newer_than_the_binary_is_refused_with_both_versions
    a_newer_schema_that_works_with_this_binary_is_accepted
    invalid_rows_are_rejected_on_insert
    a_plain_insert_needs_only_topic_and_payload
    a_table_that_is_missing_says_what_to_do
}

async fn a_second_migration_has_nothing_to_do(store: TestStore) {
    assert_eq!(migrate(&store.options).await.unwrap(), Migrated { from: 10, to: 10 });
    assert_eq!(check_version(&store.options).await.unwrap(), Migrated { from: 10, to: 10 });
}

async fn ten_relays_may_migrate_an_empty_database_at_once(store: TestStore) {
    let table =
        outboxd_store::TableName::parse(if store.is_postgres() { "shop.fresh" } else { "fresh" })
            .unwrap();
    let options = StoreOptions { table, ..store.options.clone() };
    let relays: Vec<_> = (0..10)
        .map(|_| {
            let options = options.clone();
            tokio::spawn(async move { migrate(&options).await })
        })
        .collect();

    let mut from = Vec::new();
    for relay in relays {
        from.push(relay.await.unwrap().expect("migrate").from);
    }

    from.sort_unstable();
    assert_eq!(from, [0, 10, 10, 10, 10, 10, 10, 10, 10, 10]);
    assert_eq!(check_version(&options).await.unwrap().from, 10);
}

async fn a_schema_newer_than_the_binary_is_refused_with_both_versions(store: TestStore) {
    store
        .execute("insert into outbox_versions (version, works_with) values (42, 41)")
        .await
        .unwrap();

    for error in [
        migrate(&store.options).await.unwrap_err(),
        check_version(&store.options).await.unwrap_err(),
    ] {
        let text = error.to_string();
        assert!(error.is_broken(), "{text}");
        assert!(text.contains("version 42") && text.contains("supports schema 10:"), "{text}");
    }
}

async fn a_newer_schema_that_works_with_this_binary_is_accepted(store: TestStore) {
    store
        .execute("insert into outbox_versions (version, works_with) values (11, 10)")
        .await
        .unwrap();

    assert_eq!(migrate(&store.options).await.unwrap(), Migrated { from: 11, to: 11 });
    assert_eq!(check_version(&store.options).await.unwrap().from, 11);
}

async fn invalid_rows_are_rejected_on_insert(store: TestStore) {
    for row in [
        "(topic, payload) values ('', '{}')",
        "(topic, payload) values (null, '{}')",
        "(topic, payload) values ('a', '{')",
        "(topic, payload) values ('a', null)",
        "(topic, payload, state) values ('a', '{}', 'done')",
        "(topic, payload, headers) values ('a', '{}', '[1]')",
        "(topic, payload, headers) values ('a', '{}', 'x')",
        "(topic, payload, attempts) values ('a', '{}', -1)",
        "(topic, payload, available_at) values ('a', '{}', null)",
        "(topic, payload, available_at) values ('a', '{}', 'tomorrow-ish')",
        "(topic, payload, history) values ('a', '{}', '{}')",
    ] {
        let inserted = store.execute(&format!("insert into outbox {row}")).await;
        assert!(inserted.is_err(), "{row}");
    }
    let nul = if store.is_postgres() { "'a' || chr(0)" } else { "'a' || char(0)" };
    for row in [
        format!("(topic, payload) values ({nul}, '{{}}')"),
        format!("(topic, payload, \"key\") values ('a', '{{}}', {nul})"),
    ] {
        assert!(store.execute(&format!("insert into outbox {row}")).await.is_err(), "{row}");
    }
    assert!(store.outbox.due_topics().await.unwrap().topics.is_empty());
}

async fn a_plain_insert_needs_only_topic_and_payload(store: TestStore) {
    for n in 0..3 {
        store
            .execute(&format!(
                "insert into outbox (topic, payload) values ('order.created', '{{\"n\": {n}}}')"
            ))
            .await
            .unwrap();
    }

    let claims = store.claim(10).await;

    assert_eq!(claims.len(), 3);
    for claim in claims {
        assert_eq!(claim.message.id.0.get_version_num(), 7);
        assert_eq!(claim.message.id.0.get_variant(), uuid::Variant::RFC4122);
        let (seconds, _) = claim.message.id.0.get_timestamp().unwrap().to_unix();
        assert!(seconds.abs_diff(claim.message.created_at_ms / 1000) <= 1);
    }
}

async fn a_table_that_is_missing_says_what_to_do(store: TestStore) {
    let table = outboxd_store::TableName::parse("nowhere").unwrap();
    let options = StoreOptions { table, ..store.options.clone() };
    let missing = Store::connect(&options).await.unwrap();

    let error = missing.outbox.due_topics().await.unwrap_err();

    assert!(error.is_broken());
    assert!(error.to_string().contains("run \"outboxd migrate\""), "{error}");
    assert!(
        check_version(&options).await.unwrap_err().to_string().contains("run \"outboxd migrate\"")
    );
}

async fn back_to_version_2(store: &TestStore) {
    if store.is_postgres() {
        // The index goes with the column.
        store.execute("alter table outbox_keys drop column is_free").await.unwrap();
        let index =
            "create index outbox_free on outbox_keys (topic, free_at, key) where head is null";
        store.execute(index).await.unwrap();
    }
    for undo in [
        "alter table outbox drop column checkpoint",
        "drop index outbox_held",
        "alter table outbox_keys drop column turns",
        "alter table outbox_keys drop column failures",
        "alter table outbox_keys drop column cause",
    ] {
        store.execute(undo).await.unwrap();
    }
    set_version(store, 2).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_of_version_2_works_after_the_upgrade_and_its_keys_may_be_limited() {
    assert_works_after_upgrade_from_2(TestStore::sqlite().await).await;
    assert_works_after_upgrade_from_2(TestStore::postgres().await).await;
}

async fn assert_works_after_upgrade_from_2(store: TestStore) {
    let published = store.publish_keyed(&["a", "a", "a"]).await;
    let before = store.claim_by_key(9, crate::keys::BLOCK).await;
    back_to_version_2(&store).await;

    assert_eq!(upgrade(&store.options).await, Migrated { from: 2, to: 10 });

    store.settle_one(&before[0], outboxd_core::Transition::Delivered).await;
    let claims = store.claim_by_key(9, outboxd_core::Order::Limited { per_key: 2 }).await;
    assert_eq!(crate::backend::ids(&claims), published[1..]);
}

/// A claim may lock the keys before the messages, a settle the messages before the keys.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_migration_does_not_deadlock_with_relays_that_hold_locks() {
    let store = TestStore::postgres().await;
    store.publish_keyed(&["a"]).await;
    store.claim_by_key(9, crate::keys::BLOCK).await;
    back_to_version_2(&store).await;
    let one = "update shop.outbox set lapses = lapses";
    let another = "update shop.outbox_keys set free_at = free_at where key = 'a'";
    for (first, then) in [(one, another), (another, one)] {
        let mut relay = store.postgres_connection().await;
        let mut relay = relay.begin().await.unwrap();
        // A session that waits for longer than deadlock_timeout looks for a deadlock, and would end
        // itself; this one must not.
        sqlx::query("set local deadlock_timeout = '1min'").execute(&mut *relay).await.unwrap();
        sqlx::query(first).execute(&mut *relay).await.unwrap();
        let options = store.options.clone();
        let migrating = tokio::spawn(async move { upgrade(&options).await });
        wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;

        sqlx::query(then).execute(&mut *relay).await.expect("the migration lets go");

        relay.commit().await.unwrap();
        assert_eq!(migrating.await.expect("it goes on"), Migrated { from: 2, to: 10 });
        back_to_version_2(&store).await;
    }
}

/// A backup locks a table like this, and so does a transaction that someone forgot to close.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_migration_that_waits_for_a_reader_lets_producers_pass() {
    let store = TestStore::postgres().await;
    store
        .execute("create table by_hand (id uuid primary key, topic text not null, payload json)")
        .await
        .unwrap();
    let mut reader = store.postgres_connection().await;
    let mut reader = reader.begin().await.unwrap();
    sqlx::query("select from shop.by_hand").execute(&mut *reader).await.unwrap();
    let table = outboxd_store::TableName::parse("shop.by_hand").unwrap();
    let options = StoreOptions { table, ..store.options.clone() };
    let migrating = tokio::spawn(async move { migrate(&options).await });
    let mut producer = store.postgres_connection().await;
    wait_until_one_waits_for_a_lock(&mut producer).await;

    sqlx::raw_sql("set lock_timeout = '20s'").execute(&mut producer).await.unwrap();
    sqlx::query("select from shop.by_hand for share")
        .execute(&mut producer)
        .await
        .expect("it passes");

    assert!(!migrating.is_finished());
    reader.commit().await.unwrap();
    assert_eq!(migrating.await.unwrap().expect("it goes on"), Migrated { from: 0, to: 10 });
}

/// An index on `head` would be written every time that a key moves to its next message.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_index_of_the_keys_table_uses_the_head_column() {
    let store = TestStore::postgres().await;
    back_to_version_2(&store).await;
    let count = "select count(*) from pg_indexes where tablename = 'outbox_keys' and indexdef like '%head%'";
    let mut connection = store.postgres_connection().await;
    assert_eq!(sqlx::query_scalar::<_, i64>(count).fetch_one(&mut connection).await.unwrap(), 1);

    upgrade(&store.options).await;

    assert_eq!(sqlx::query_scalar::<_, i64>(count).fetch_one(&mut connection).await.unwrap(), 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_migration_reuses_an_index_that_was_created_beforehand() {
    let store = TestStore::postgres().await;
    back_to_version_2(&store).await;
    let index = "create index concurrently outbox_held on outbox (topic, key, seq, id) where state = 'held'";
    store.execute(index).await.unwrap();
    let made = "select oid::bigint from pg_class where relname = 'outbox_held'";
    let mut connection = store.postgres_connection().await;
    let before: i64 = sqlx::query_scalar(made).fetch_one(&mut connection).await.unwrap();

    assert_eq!(upgrade(&store.options).await, Migrated { from: 2, to: 10 });

    let after: i64 = sqlx::query_scalar(made).fetch_one(&mut connection).await.unwrap();
    assert_eq!(after, before);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_printed_migrations_create_the_table() {
    let store = TestStore::postgres().await;
    let table = outboxd_store::TableName::parse("\"Odd \"\" one\"").unwrap();
    let options = StoreOptions { table, ..store.options.clone() };

    let printed = print_migrations(&options, Printed::Transaction).unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(printed))
        .execute(&mut store.postgres_connection().await)
        .await
        .unwrap();

    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 10, to: 10 });
    let store = TestStore::sqlite().await;
    let table = outboxd_store::TableName::parse("printed").unwrap();
    let options = StoreOptions { table, ..store.options.clone() };
    let printed = print_migrations(&options, Printed::Transaction).unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(printed))
        .execute(&mut store.sqlite_connection().await)
        .await
        .unwrap();
    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 10, to: 10 });
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_of_version_1_is_ordered_by_id_and_its_relays_may_use_the_new_tables() {
    let store = TestStore::postgres().await;
    let keyed = || crate::backend::draft(crate::backend::TOPIC).key("a");
    let old = store.publish(vec![keyed(), keyed()]).await;
    store
        .execute(
            "alter table outbox drop column seq;
             drop sequence outbox_seq;
             drop table outbox_keys;
             update outbox_versions set version = 1, works_with = 1;
             create role relay_of_version_1;
             grant select, insert, update, delete on outbox_control to relay_of_version_1",
        )
        .await
        .unwrap();

    assert_eq!(upgrade(&store.options).await, Migrated { from: 1, to: 10 });

    let new = store.publish_one(keyed()).await;
    for id in [old[0], old[1], new] {
        let claims =
            store.claim_by_key(9, outboxd_core::Order::ByKey { on_dead: Default::default() }).await;
        assert_eq!(crate::backend::ids(&claims), [id]);
        store.settle_one(&claims[0], outboxd_core::Transition::Delivered).await;
    }
    let allowed: bool = sqlx::query_scalar(
        "select bool_and(has_table_privilege('relay_of_version_1', 'shop.outbox_keys', privilege))
         from unnest(array['select', 'insert', 'update', 'delete']) as privilege",
    )
    .fetch_one(&mut store.postgres_connection().await)
    .await
    .unwrap();
    assert!(allowed);
    store.execute("drop owned by relay_of_version_1; drop role relay_of_version_1").await.unwrap();
}
