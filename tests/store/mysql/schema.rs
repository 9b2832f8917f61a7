//! Migrations, which MySQL can't run in a transaction.

use outboxd_store::{
    Printed, StoreOptions, TableName, check_version, migrate, migrate_explicitly, print_migrations,
};

use super::{assert_round_trip, database, run_in_client, texts, user_with_documented_grants};
use crate::backend::{TOPIC, TestStore, draft};
use crate::upgrade::{
    assert_not_upgraded, assert_upgraded, back_to_version_5, set_version, upgrade,
};

/// Opens a store on a table that was not migrated yet.
async fn of_table(store: TestStore, table: &str) -> TestStore {
    store.reconnect(|options| options.table = TableName::parse(table).unwrap()).await
}

async fn assert_outbox_works(store: &TestStore) {
    check_version(&store.options).await.unwrap();
    assert_round_trip(store).await;
    store
        .execute(&format!("begin; call {}_publish('{TOPIC}', '1'); commit", store.options.table))
        .await
        .unwrap();
    store.claim_one().await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_migration_that_was_interrupted_after_any_statement_can_be_run_again() {
    let mut store = TestStore::mysql().await;
    let printed =
        |store: &TestStore| print_migrations(&store.options, Printed::Statements).unwrap();
    let steps = printed(&store).split(";\n\n").count();
    assert!(steps > 5);

    for done in 1..=steps {
        store = of_table(store, &format!("half{done}")).await;
        let begun = printed(&store).split(";\n\n").take(done).collect::<Vec<_>>().join(";\n");
        store.execute(&begun).await.unwrap();

        assert_eq!(migrate(&store.options).await.unwrap().from == 0, done < steps);

        assert_outbox_works(&store).await;
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_upgrade_that_was_interrupted_after_any_statement_can_be_run_again() {
    let store = TestStore::mysql().await;
    let printed = print_migrations(&store.options, Printed::Statements).unwrap();
    let steps = Vec::from_iter(printed.split(";\n\n"));

    for done in 1..=steps.len() {
        store.clear().await;
        back_to_version_5(&store).await;
        store.execute(&steps[..done].join(";\n")).await.unwrap();

        upgrade(&store.options).await;

        assert_upgraded(&store).await;
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_documented_owner_upgrades_and_the_documented_relay_delivers() {
    let store = TestStore::mysql().await;
    let owner = user_with_documented_grants(&store, "owner").await;
    let relay = user_with_documented_grants(&store, "relay").await;
    set_version(&store, 8).await;

    upgrade(&owner).await;

    assert_upgraded(&store).await;
    store.publish_one(draft(TOPIC)).await;
    let relay = store.reconnect(|options| *options = relay).await;
    assert_eq!(relay.admin.schema_error().await.unwrap(), None);
    relay.claim_one().await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_upgrade_changes_nothing_if_any_privilege_is_missing() {
    let store = TestStore::mysql().await;
    let owner = user_with_documented_grants(&store, "owner").await;
    back_to_version_5(&store).await;
    let database = database(&store);
    let account = format!("owner_{database}@localhost");

    for privilege in ["insert", "create", "drop", "create view"] {
        let on = format!("{privilege} on {database}.*");
        store.execute(&format!("revoke {on} from {account}")).await.unwrap();

        let error = migrate_explicitly(&owner).await.unwrap_err().to_string();

        assert!(error.contains(&format!("{} command denied", privilege.to_uppercase())), "{error}");
        assert_not_upgraded(&store).await;
        assert!(store.execute("select 1 from outbox_replacements").await.is_err(), "{privilege}");
        store.execute(&format!("grant {on} to {account}")).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_printed_migration_runs_in_the_command_line_client() {
    let store = of_table(TestStore::mysql().await, "by_hand").await;

    run_in_client(&store, &print_migrations(&store.options, Printed::Transaction).unwrap());

    assert_outbox_works(&store).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn somebody_elses_table_is_refused_and_nothing_is_created() {
    let store = TestStore::mysql().await;
    store
        .execute("create table events (id int primary key, topic text, payload text)")
        .await
        .unwrap();
    let options =
        StoreOptions { table: TableName::parse("events").unwrap(), ..store.options.clone() };

    let error = migrate(&options).await.unwrap_err().to_string();

    assert!(error.contains("outboxd did not create it"), "{error}");
    assert_eq!(
        texts(&mut store.mysql_connection().await, "show tables like 'events%'").await,
        ["events"]
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_table_may_be_in_a_database_that_the_url_does_not_name() {
    let other = TestStore::mysql().await;
    let store = of_table(TestStore::mysql().await, &format!("{}.second", database(&other))).await;

    migrate(&store.options).await.unwrap();

    assert_outbox_works(&store).await;
    assert_eq!(
        texts(&mut other.mysql_connection().await, "select count(*) from second").await,
        ["2"]
    );
}
