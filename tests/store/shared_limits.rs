//! The rows through which relays share a limit.

use futures::future::join_all;
use outboxd_store::migrate_explicitly;

use crate::backend::{TestStore, on_every_database, on_every_store};
use crate::upgrade::back_to_version_7;

on_every_store! { only_one_of_several_racing_relays_writes_a_revision }

async fn only_one_of_several_racing_relays_writes_a_revision(store: TestStore) {
    let limits = &store.admin;
    let states = ["ü '?1\\", "", "{}", &"x".repeat(70_000)];
    assert!(!limits.write_limit("mail", 1, "").await.unwrap(), "it has no row yet");

    for revision in 0..4 {
        let mut states = states;
        states.rotate_left(revision as usize);
        let written =
            join_all(states.map(|state| limits.write_limit("mail", revision, state))).await;

        let winners = states
            .iter()
            .zip(written)
            .filter_map(|(state, written)| written.unwrap().then_some(*state));
        let stored = limits.read_limit("mail").await.unwrap();
        assert_eq!(Vec::from_iter(winners), [&stored.state]);
        assert_eq!(stored.revision, revision + 1);
    }
    let other = limits.read_limit("Mail").await.unwrap();
    assert_eq!((other.revision, &*other.state), (0, ""));
    assert!(store.admin.schedules().await.unwrap().now_ms.abs_diff(other.now_us / 1000) < 60_000);
}

mod tables {
    use super::*;

    on_every_database! {
        an_older_schema_asks_for_the_migration
        somebody_elses_table_of_limits_is_refused
    }

    async fn an_older_schema_asks_for_the_migration(store: TestStore) {
        back_to_version_7(&store).await;
        let limits = &store.admin;

        let error = limits.read_limit("mail").await.unwrap_err().to_string();

        assert!(
            error.contains("outbox_limits") && error.ends_with("run \"outboxd migrate\""),
            "{error}"
        );
        migrate_explicitly(&store.options).await.unwrap();
        assert!(limits.write_limit("mail", 0, "").await.unwrap());
    }

    async fn somebody_elses_table_of_limits_is_refused(store: TestStore) {
        back_to_version_7(&store).await;
        store.execute("create table outbox_limits (id integer primary key)").await.unwrap();

        let error = migrate_explicitly(&store.options).await.unwrap_err().to_string();

        assert!(
            error.contains("outbox_limits") && error.contains("outboxd did not create it"),
            "{error}"
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_upgrade_grants_the_table_to_relays_and_not_to_browsers() {
    let server = outboxd_test_support::postgres::TestPostgres::start();
    let store = TestStore::postgres_on(&server).await;
    back_to_version_7(&store).await;
    store
        .execute("create role relay; create role anon; grant select, delete on outbox_control to relay, anon")
        .await
        .unwrap();
    store.execute("alter default privileges grant all on tables to anon").await.unwrap();

    migrate_explicitly(&store.options).await.unwrap();

    for (role, expected) in [("relay", 1), ("anon", 0)] {
        let may_update =
            format!("select where has_table_privilege('{role}', 'outbox_limits', 'update')");
        assert_eq!(store.execute(&may_update).await.unwrap(), expected, "{role}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_limit_does_not_wait_for_the_connections_of_operators() {
    let long = std::time::Duration::from_secs(60);
    let store = TestStore::postgres()
        .await
        .reconnect(|options| {
            options.lock_timeout = long;
            options.statement_timeout = long;
        })
        .await;
    let mut holder = store.postgres_connection().await;
    sqlx::raw_sql("begin; lock table shop.outbox_schedules").execute(&mut holder).await.unwrap();
    let operators = futures::future::select_all((0..20).map(|_| store.admin.schedules()));
    let limits = &store.admin;
    let renewal =
        async { limits.write_limit("mail", limits.read_limit("mail").await?.revision, "").await };

    tokio::select! {
        biased;
        _ = operators => panic!("the limit waited for an operator"),
        written = renewal => assert!(written.unwrap()),
    }
}
