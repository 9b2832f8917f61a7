//! The switch for features that older relays would mishandle (`outboxd migrate --enable-features`).

use outboxd_store::{
    Migrated, Printed, Schema, StoreOptions, TableName, enable_features, examine, has_stable_ids,
    migrate, print_migrations, schema,
};

use crate::backend::{TOPIC, TestStore, draft, on_every_database};

const COMMAND: &str = "outboxd migrate --enable-features";
const OFF: Schema = Schema { has_features: false, has_endpoints: false, ..Schema::NEW };

on_every_database! {
    an_upgraded_outbox_needs_the_command_and_a_new_one_does_not
    the_statement_of_schema_7_still_enables_its_features
    printed_migrations_enable_the_features_only_for_a_new_outbox
}

async fn back_to_version_5(store: &TestStore) {
    back_to_version_7(store).await;
    store
        .execute("drop table outbox_replacements; drop table outbox_schedules; drop table outbox_endpoints")
        .await
        .unwrap();
    store.execute("delete from outbox_versions where version > 5").await.unwrap();
    if !store.is_mysql() {
        store.execute("drop index outbox_by_endpoint").await.unwrap();
    }
}

pub async fn back_to_version_7(store: &TestStore) {
    store
        .execute("drop table outbox_limits; delete from outbox_versions where version > 7")
        .await
        .unwrap();
    store.execute("delete from outbox_control where topic = ''").await.unwrap();
}

/// Turns a new outbox into one that was upgraded from schema 5, so its features are off.
pub async fn upgrade(store: &TestStore) {
    back_to_version_5(store).await;
    assert_eq!(migrate(&store.options).await.unwrap(), Migrated { from: 5, to: 8 });
}

async fn doctor_says(store: &TestStore) -> String {
    let findings = examine(&store.options, std::time::Duration::MAX).await.unwrap();
    findings
        .into_iter()
        .filter(|finding| finding.check == "features")
        .map(|finding| finding.found)
        .collect()
}

async fn an_upgraded_outbox_needs_the_command_and_a_new_one_does_not(store: TestStore) {
    assert_eq!(store.admin.schema().await.unwrap(), Schema::NEW);
    let id = store.publish_one(draft(TOPIC).key("k")).await;

    upgrade(&store).await;

    assert_eq!(store.admin.schema().await.unwrap(), OFF);
    assert!(doctor_says(&store).await.contains(COMMAND));
    let replaced = store.replace("k", draft(TOPIC), None).await.map(drop);
    for refused in
        [store.cancel(TOPIC, "k").await.map(drop), store.cancel_id(id).await.map(drop), replaced]
    {
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(COMMAND) && !error.contains('\n'), "{error}");
    }

    enable_features(&store.options).await.unwrap();

    assert_eq!(store.admin.schema().await.unwrap(), Schema::NEW);
    assert_eq!(doctor_says(&store).await, "cancel, replace and binary payloads are on");
    assert_eq!(store.cancel(TOPIC, "k").await.unwrap(), [1, 0, 0]);
}

async fn the_statement_of_schema_7_still_enables_its_features(store: TestStore) {
    upgrade(&store).await;

    store.execute("update outbox_versions set works_with = 7 where version = 7").await.unwrap();

    assert_eq!(store.admin.schema().await.unwrap(), Schema::NEW);
}

async fn printed_migrations_enable_the_features_only_for_a_new_outbox(store: TestStore) {
    let printed = |options| print_migrations(options, Printed::Statements).unwrap();
    let new = StoreOptions { table: TableName::parse("printed").unwrap(), ..store.options.clone() };
    store.execute(&printed(&new)).await.unwrap();
    assert_eq!(schema(&new).await.unwrap(), Schema::NEW);
    assert!(has_stable_ids(&new).await.unwrap());

    // SQLite cannot run earlier migrations again.
    if !store.options.url.starts_with("sqlite") {
        back_to_version_5(&store).await;
        store.execute(&printed(&store.options)).await.unwrap();
        assert_eq!(schema(&store.options).await.unwrap(), OFF);
        assert!(!has_stable_ids(&store.options).await.unwrap());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_upgrade_makes_the_sequence_of_idle_relays_logged() {
    let store = TestStore::postgres().await;
    store.execute("alter sequence outbox_asleep set unlogged").await.unwrap();

    upgrade(&store).await;

    let logged = "select from pg_class where relname = 'outbox_asleep' and relpersistence = 'p'";
    assert_eq!(store.execute(logged).await.unwrap(), 1);
}
