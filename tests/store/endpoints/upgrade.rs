//! Enabling endpoints on an upgraded outbox.

use std::time::Duration;

use outboxd_core::endpoint_rules::NOT_ENABLED;
use outboxd_store::{Migrated, Schema, enable_features, examine, migrate};
use sqlx::Connection as _;

use super::{By, add, lines, new_endpoint};
use crate::backend::{TOPIC, TestStore, draft, on_every_database};
use crate::limits_race::wait_until_one_waits_for_a_lock;

on_every_database! {
    endpoints_are_off_until_the_command_builds_their_index
    features_of_schema_6_stay_enabled
    somebody_elses_table_of_endpoints_is_refused
}

/// The number of valid indexes of endpoint copies. MySQL needs none.
async fn indexes(store: &TestStore) -> Option<usize> {
    let select = match store.options.url.split(':').next() {
        Some("sqlite") => "select name from sqlite_schema where name = 'outbox_by_endpoint'",
        Some("postgres") => {
            "select 1 from pg_index where indexrelid = to_regclass('outbox_by_endpoint') and indisvalid"
        }
        _ => return None,
    };
    Some(lines(&store.options.url, select).await.unwrap().len())
}

async fn doctor_says(store: &TestStore) -> String {
    let findings = examine(&store.options, Duration::MAX).await.unwrap();
    findings
        .into_iter()
        .filter(|finding| finding.check == "endpoints")
        .map(|finding| finding.found)
        .collect()
}

async fn endpoints_are_off_until_the_command_builds_their_index(store: TestStore) {
    assert_ne!(indexes(&store).await, Some(0));
    store.publish_one(draft(TOPIC)).await;

    crate::features::upgrade(&store).await;

    assert_ne!(indexes(&store).await, Some(1));
    assert!(doctor_says(&store).await.contains("--enable-features"));
    for by in By::all(&store) {
        assert_eq!(by.add(&store, &new_endpoint("acme")).await, Err(NOT_ENABLED.into()));
    }

    enable_features(&store.options).await.unwrap();

    assert_ne!(indexes(&store).await, Some(0));
    assert!(doctor_says(&store).await.starts_with("on"));
    By::Application.add(&store, &new_endpoint("acme")).await.unwrap();
}

async fn features_of_schema_6_stay_enabled(store: TestStore) {
    store
        .execute("drop table outbox_endpoints; delete from outbox_versions where version >= 7")
        .await
        .unwrap();

    assert_eq!(migrate(&store.options).await.unwrap(), Migrated { from: 6, to: 8 });

    assert_eq!(store.admin.schema().await.unwrap(), Schema { has_endpoints: false, ..Schema::NEW });
}

async fn somebody_elses_table_of_endpoints_is_refused(store: TestStore) {
    let theirs =
        "drop table outbox_endpoints; create table outbox_endpoints (id integer primary key)";
    store
        .execute(&format!("{theirs}; delete from outbox_versions where version >= 7"))
        .await
        .unwrap();

    let error = migrate(&store.options).await.unwrap_err().to_string();

    assert!(
        error.contains("outbox_endpoints") && error.contains("outboxd did not create it"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn producers_continue_during_the_upgrade_and_an_interrupted_index_build_is_repeated() {
    let store = TestStore::postgres().await;
    store.execute("drop table outbox_endpoints; drop index outbox_by_endpoint").await.unwrap();
    store.execute("delete from outbox_versions where version >= 7").await.unwrap();
    let mut slow = store.postgres_connection().await;
    let mut watcher = store.postgres_connection().await;
    let mut slow = slow.begin().await.unwrap();
    sqlx::query("insert into shop.outbox (topic, payload) values ('a', '1')")
        .execute(&mut *slow)
        .await
        .unwrap();

    migrate(&store.options).await.unwrap();
    let options = store.options.clone();
    let enabling = tokio::spawn(async move { enable_features(&options).await });
    wait_until_one_waits_for_a_lock(&mut watcher).await;
    store.publish_one(draft(TOPIC)).await;

    let cancel = "select pg_cancel_backend(pid) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    store.execute(cancel).await.unwrap();
    enabling.await.unwrap().unwrap_err();
    slow.commit().await.unwrap();
    assert!(!store.admin.schema().await.unwrap().has_endpoints);

    enable_features(&store.options).await.unwrap();

    assert_eq!(indexes(&store).await, Some(1));
    add(&store, "acme").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn outdated_routines_are_replaced_and_newer_ones_are_not() {
    let store = TestStore::postgres().await;
    for (revision, count) in [(99, 0), (0, 1)] {
        let comment =
            format!("comment on view outbox_endpoint_deliveries is 'outboxd revision {revision}'");
        store
            .execute(&format!("drop function if exists outbox_endpoint_test; {comment}"))
            .await
            .unwrap();

        migrate(&store.options).await.unwrap();

        assert_eq!(
            store
                .execute("select from pg_proc where proname = 'outbox_endpoint_test'")
                .await
                .unwrap(),
            count
        );
    }

    let store = TestStore::sqlite().await;
    for (revision, count) in [(99, 0), (0, 1)] {
        let other = format!(
            "drop trigger outbox_on_endpoint_call; create trigger outbox_on_endpoint_call after insert on outbox_endpoint_call
             begin /* outboxd revision {revision} */ delete from outbox_endpoint_call; end"
        );
        store.execute(&other).await.unwrap();

        migrate(&store.options).await.unwrap();

        By::Application.add(&store, &new_endpoint("acme")).await.unwrap();
        assert_eq!(store.admin.endpoints_of(&["acme".into()]).await.unwrap().len(), count);
    }
}
