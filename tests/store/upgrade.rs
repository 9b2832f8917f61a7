//! The upgrade of an existing outbox: who may run it, what it turns on, and what it must not block.

use std::time::Duration;

use outboxd_store::{
    Migrated, Printed, StoreOptions, Verdict, check_version, examine, migrate, migrate_explicitly,
    print_migrations, repair,
};
use sqlx::Connection as _;

use crate::backend::{TOPIC, TestStore, draft, on_every_database};
use crate::endpoints::{add, lines};
use crate::limits_race::wait_until_one_waits_for_a_lock;

on_every_database! {
    an_upgrade_turns_on_every_feature_and_shuts_out_older_binaries
    an_upgrade_from_schema_9_lets_its_relays_continue
    a_relay_leaves_an_older_outbox_as_it_is
    the_stamp_that_stops_running_relays_is_hidden_and_outlasts_others
    an_export_that_runs_twice_leaves_nothing_to_repair
    somebody_elses_table_of_endpoints_is_refused
}

/// Selects the stamps in the way that relays of 0.7.0 do before they claim.
const STAMPS: &str = "select 'stamp' from outbox_control as c
    where c.topic = '' and c.key like 'this outbox belongs to the environment \"%\"'";

/// Records an older version, as on an outbox whose features were never enabled.
pub async fn set_version(store: &TestStore, version: i64) {
    store.execute("delete from outbox_versions where version > 0").await.unwrap();
    let insert = format!("insert into outbox_versions (version, works_with) values ({version}, 1)");
    store.execute(&insert).await.unwrap();
}

pub async fn back_to_version_7(store: &TestStore) {
    store.execute("drop table outbox_limits").await.unwrap();
    set_version(store, 7).await;
}

pub async fn back_to_version_5(store: &TestStore) {
    for table in ["limits", "replacements", "schedules", "endpoints"] {
        store.execute(&format!("drop table outbox_{table}")).await.unwrap();
    }
    if !store.is_mysql() {
        store.execute("drop index outbox_by_endpoint").await.unwrap();
    }
    set_version(store, 5).await;
}

pub async fn upgrade(options: &StoreOptions) -> Migrated {
    migrate_explicitly(options).await.unwrap().0
}

/// The number of rows that a query selects.
async fn count(store: &TestStore, select: &str) -> usize {
    lines(&store.options.url, select).await.unwrap().len()
}

/// Checks that the last upgrade is complete.
pub async fn assert_upgraded(store: &TestStore) {
    assert_eq!(check_version(&store.options).await.unwrap(), Migrated { from: 10, to: 10 });
    assert_eq!(count(store, "select 'row' from outbox_versions where works_with = 9").await, 1);
    assert_eq!(count(store, STAMPS).await, 1);
    let mut findings = examine(&store.options, Duration::MAX).await.unwrap();
    findings.retain(|finding| ["schema", "indexes"].contains(&finding.check));
    let verdicts = Vec::from_iter(findings.iter().map(|finding| finding.verdict));
    assert_eq!(verdicts, [Verdict::Ok; 2], "{findings:#?}");
    assert_eq!(repair(&store.options).await.unwrap(), None);
}

/// Checks that an upgrade has changed nothing.
pub async fn assert_not_upgraded(store: &TestStore) {
    assert_eq!(count(store, "select 'row' from outbox_versions where version > 8").await, 0);
    assert_eq!(count(store, STAMPS).await, 0);
}

async fn an_upgrade_turns_on_every_feature_and_shuts_out_older_binaries(store: TestStore) {
    store.publish_one(draft(TOPIC).key("k")).await;
    back_to_version_5(&store).await;

    assert_eq!(upgrade(&store.options).await, Migrated { from: 5, to: 10 });
    repair(&store.options).await.unwrap();

    assert_upgraded(&store).await;
    assert_eq!(store.cancel(TOPIC, "k").await.unwrap(), [1, 0, 0]);
    store.replace("k", draft(TOPIC), None).await.unwrap();
    add(&store, "acme").await;
}

async fn an_upgrade_from_schema_9_lets_its_relays_continue(store: TestStore) {
    if !store.is_mysql() && !store.is_postgres() {
        store.execute("drop trigger outbox_on_endpoint_call").await.unwrap();
    }
    store.execute("alter table outbox_endpoints drop column older_secrets").await.unwrap();
    set_version(&store, 9).await;

    assert_eq!(upgrade(&store.options).await, Migrated { from: 9, to: 10 });

    assert_eq!(count(&store, "select 'row' from outbox_versions where works_with > 9").await, 0);
    assert_eq!(count(&store, STAMPS).await, 0);
    assert_eq!(repair(&store.options).await.unwrap(), None);
}

async fn a_relay_leaves_an_older_outbox_as_it_is(store: TestStore) {
    set_version(&store, 8).await;

    for started in [migrate(&store.options).await, check_version(&store.options).await] {
        let error = started.unwrap_err();
        assert!(error.needs_upgrade(), "{error}");
        assert!(error.to_string().contains("run \"outboxd migrate\""), "{error}");
    }

    assert_not_upgraded(&store).await;
}

async fn the_stamp_that_stops_running_relays_is_hidden_and_outlasts_others(store: TestStore) {
    store.admin.stamp(Some("production")).await.unwrap();
    set_version(&store, 8).await;

    upgrade(&store.options).await;

    assert_eq!(count(&store, STAMPS).await, 2);
    assert_eq!(store.admin.environments().await.unwrap(), ["production"]);
    store.admin.stamp(Some("staging")).await.unwrap();
    assert_eq!(store.admin.environments().await.unwrap(), ["staging"]);
    store.admin.stamp(None).await.unwrap();
    assert_eq!(count(&store, STAMPS).await, 1);
}

async fn an_export_that_runs_twice_leaves_nothing_to_repair(store: TestStore) {
    store.publish_one(draft(TOPIC)).await;
    set_version(&store, 8).await;
    let export = print_migrations(&store.options, Printed::Statements).unwrap();
    // SQLite can't add a column only if it is missing, so the upgrade guide skips to this line.
    let is_sqlite = !store.is_mysql() && !store.is_postgres();
    let start = if is_sqlite { export.find("-- Schema 9 begins here.").unwrap() } else { 0 };

    for _ in 0..2 {
        if is_sqlite {
            // Its export adds these columns, and so runs only once.
            store.execute("drop trigger outbox_on_endpoint_call").await.unwrap();
            let columns = "config notified_failing_since sealed sealed_key is_sealed older_secrets";
            for column in columns.split(' ') {
                let drop = format!("alter table outbox_endpoints drop column {column}");
                store.execute(&drop).await.unwrap();
            }
        }
        store.execute(&export[start..]).await.unwrap();

        assert_upgraded(&store).await;
    }
    store.claim_one().await;
}

async fn somebody_elses_table_of_endpoints_is_refused(store: TestStore) {
    back_to_version_5(&store).await;
    store.execute("create table outbox_endpoints (id integer primary key)").await.unwrap();

    let error = migrate_explicitly(&store.options).await.unwrap_err().to_string();

    assert!(error.contains("outbox_endpoints") && error.contains("did not create it"), "{error}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn producers_continue_during_the_upgrade_and_an_interrupted_index_build_is_repeated() {
    let store = TestStore::postgres().await;
    store.publish_one(draft(TOPIC)).await;
    back_to_version_5(&store).await;
    let mut slow = store.postgres_connection().await;
    let mut slow = slow.begin().await.unwrap();
    let insert = "insert into shop.outbox (topic, payload) values ('a', '1')";
    sqlx::query(insert).execute(&mut *slow).await.unwrap();

    upgrade(&store.options).await;
    let options = store.options.clone();
    let building = tokio::spawn(async move { repair(&options).await });
    wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;
    store.publish_one(draft(TOPIC)).await;

    let cancel = "select pg_cancel_backend(pid) from pg_stat_activity
        where datname = current_database() and wait_event_type = 'Lock'";
    store.execute(cancel).await.unwrap();
    building.await.unwrap().unwrap_err();
    slow.commit().await.unwrap();

    // Two deploys may run the command at once.
    tokio::try_join!(repair(&store.options), repair(&store.options)).unwrap();
    assert_upgraded(&store).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_guides_statement_builds_the_index_that_an_export_leaves_out() {
    let store = TestStore::postgres().await;
    store.publish_one(draft(TOPIC)).await;
    back_to_version_5(&store).await;
    store.execute(&print_migrations(&store.options, Printed::Statements).unwrap()).await.unwrap();
    assert_eq!(count(&store, "select 'row' from pg_class where relname ~ 'by_endpoint'").await, 0);
    let guide = include_str!("../../docs/guides/upgrading.md");

    let statement = guide.lines().find(|line| line.starts_with("create index")).unwrap();
    store.execute(statement).await.unwrap();

    assert_upgraded(&store).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_role_that_may_only_write_the_tables_changes_nothing() {
    let store = TestStore::postgres().await;
    set_version(&store, 8).await;
    let grants = "create role upgrader login; grant all on schema shop to upgrader;
        grant all on all tables in schema shop to upgrader";
    store.execute(grants).await.unwrap();
    let url = store.options.url.replace("user=postgres", "user=upgrader");

    let refused = migrate_explicitly(&StoreOptions { url, ..store.options.clone() }).await;

    let error = refused.unwrap_err().to_string();
    assert!(error.contains("must be owner") && error.contains("migrate as a role"), "{error}");
    assert_not_upgraded(&store).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_upgrade_makes_the_sequence_of_idle_relays_logged() {
    let store = TestStore::postgres().await;
    store.execute("alter sequence outbox_asleep set unlogged").await.unwrap();
    back_to_version_5(&store).await;

    upgrade(&store.options).await;

    let logged = "select from pg_class where relname = 'outbox_asleep' and relpersistence = 'p'";
    assert_eq!(store.execute(logged).await.unwrap(), 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_cheaper_check_waits_for_no_producer_and_needs_no_new_grant() {
    let store = TestStore::postgres().await;
    let as_in_version_8 =
        "drop function outbox_is_valid, outbox_should_wake, outbox_is_first cascade;
        alter table outbox add constraint outboxd_row check (topic <> '');
        alter default privileges revoke execute on functions from public;
        create role only_inserts; grant usage on schema shop to only_inserts;
        grant insert on outbox to only_inserts";
    store.execute(as_in_version_8).await.unwrap();
    set_version(&store, 8).await;
    let insert = |values: &str| {
        format!(
            "insert into shop.outbox (topic, payload, state, attempts, lapses, headers, history) values ({values})"
        )
    };
    let valid = insert("'a', '1', 'pending', 0, 0, '{}', '[]'");
    let swapped =
        "select 'row' from pg_constraint where pg_get_constraintdef(oid) ~ 'outbox_is_valid'";
    let mut slow = store.postgres_connection().await;
    let mut slow = slow.begin().await.unwrap();
    sqlx::query(sqlx::AssertSqlSafe(valid.clone())).execute(&mut *slow).await.unwrap();

    upgrade(&store.options).await;
    assert_eq!(count(&store, swapped).await, 0);
    slow.commit().await.unwrap();
    upgrade(&store.options).await;

    assert_eq!(count(&store, swapped).await, 1);
    assert_upgraded(&store).await;
    store.execute(&format!("set local role only_inserts; {valid}")).await.unwrap();
    for invalid in [
        "'', '1', 'pending', 0, 0, '{}', '[]'",
        "'a', '1', 'sent', 0, 0, '{}', '[]'",
        "'a', '1', 'pending', -1, 0, '{}', '[]'",
        "'a', '1', 'pending', 0, -1, '{}', '[]'",
        "'a', '1', 'pending', 0, 0, '[]', '[]'",
        "'a', '1', 'pending', 0, 0, '{}', '{}'",
    ] {
        let error = store.execute(&insert(invalid)).await.unwrap_err().to_string();
        assert!(error.contains("outboxd_row"), "{invalid}: {error}");
    }
}
