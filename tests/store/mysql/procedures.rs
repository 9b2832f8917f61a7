use std::time::Duration;

use outboxd_store::{Printed, StoreOptions, TableName, check_version, migrate, migrate_explicitly, print_migrations};
use outboxd_test_support::mysql::TestMySql;
use sqlx::{Connection, MySqlConnection};

use super::{complaints, database, run, run_in_client, texts, user_of_the_docs};
use crate::backend::TestStore;

const ALL: &[&str] = &[
    "outbox_cancel",
    "outbox_cancel_id",
    "outbox_endpoint_add",
    "outbox_endpoint_delete",
    "outbox_endpoint_disable",
    "outbox_endpoint_enable",
    "outbox_endpoint_rotate",
    "outbox_endpoint_test",
    "outbox_endpoint_update",
    "outbox_publish",
    "outbox_publish_binary",
    "outbox_publish_with",
    "outbox_replace",
];

/// An outbox as version 5 of the schema first created it, and a producer with the documented privileges.
struct Released {
    store: TestStore,
    owner: StoreOptions,
    relay: StoreOptions,
    producer: String,
}

impl Released {
    async fn new() -> Self {
        let store = TestStore::mysql().await;
        let (owner, relay) = (user_of_the_docs(&store, "owner").await, user_of_the_docs(&store, "relay").await);
        let file = include_str!("../../../migrations/mysql/0005_outbox.sql");
        let procedures = file[file.find("drop procedure").unwrap()..].replace("{table}", "outbox");
        let procedures =
            procedures.replace("{publish_with}", "outbox_publish_with").replace("{publish}", "outbox_publish");
        store.execute("drop procedure outbox_publish; drop procedure outbox_publish_with").await.unwrap();
        run(&mut MySqlConnection::connect(&owner.url).await.unwrap(), &procedures).await;
        let producer = format!("producer_{}", database(&store));
        let (user, odd) = (format!("{producer}@localhost"), format!("`{producer}'s`@`%`"));
        let grants = format!(
            "delete from outbox_versions where version in (-17, -18); create user {user}, {odd}; grant select, insert on outbox to {user};
             grant execute on procedure outbox_publish to {user}; grant execute on procedure outbox_publish_with to {user};
             grant alter routine on procedure outbox_publish_with to {odd} with grant option"
        );
        store.execute(&grants).await.unwrap();
        Released { store, owner, relay, producer }
    }

    /// Publishes as the producer, and returns whether the procedures have the fix that keeps `LAST_INSERT_ID()`.
    async fn is_upgraded(&self) -> bool {
        let url = self.store.options.url.replace("root@", &format!("{}@", self.producer));
        let publish = "do last_insert_id(777); begin; call outbox_publish('t', '1'); commit; select last_insert_id()";
        texts(&mut MySqlConnection::connect(&url).await.unwrap(), publish).await == ["777"]
    }

    async fn grants(&self) -> Vec<String> {
        let select =
            "select concat_ws(' ', user, host, routine_name, proc_priv) from mysql.procs_priv where db = database()";
        texts(&mut self.store.mysql_connection().await, &format!("{select} order by 1")).await
    }

    async fn procedures(&self) -> Vec<String> {
        let select =
            "select routine_name from information_schema.routines where routine_schema = database() order by 1";
        texts(&mut self.store.mysql_connection().await, select).await
    }
}

/// Doctor's warning about the procedures, or an empty string.
async fn warning(options: &StoreOptions) -> String {
    let complaints = complaints(options, Duration::MAX).await;
    complaints.into_iter().filter(|one| one.check == "procedures").map(|one| one.found).collect()
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_starting_relay_replaces_procedures_only_where_that_needs_no_drop() {
    let old = Released::new().await;
    let grants = old.grants().await;
    check_version(&old.store.options).await.unwrap();
    migrate(&old.relay).await.unwrap();
    assert_eq!(
        warning(&old.store.options).await,
        "procedure outbox_publish_with is outdated, procedure outbox_publish is outdated"
    );
    assert!(warning(&old.relay).await.contains("outbox_publish_with may be outdated"));

    migrate(&old.store.options).await.unwrap();

    assert_eq!(old.is_upgraded().await, TestMySql::is_mariadb());
    assert_eq!(warning(&old.relay).await.is_empty(), TestMySql::is_mariadb());
    assert_eq!(old.grants().await, grants);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_administrators_migration_replaces_procedures_and_keeps_every_grant() {
    let old = Released::new().await;
    let grants = old.grants().await;

    let (_, procedures) = migrate_explicitly(&old.store.options).await.unwrap();

    assert_eq!(
        (procedures.installed, procedures.pending),
        (vec!["outbox_publish_with".to_owned(), "outbox_publish".into()], None)
    );
    assert!(old.is_upgraded().await);
    assert_eq!(old.grants().await, grants);
    assert_eq!(old.procedures().await, ALL);
    assert_eq!([warning(&old.store.options).await, warning(&old.relay).await], ["", ""]);
    assert_eq!(migrate_explicitly(&old.store.options).await.unwrap().1, Default::default());
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_account_that_cannot_replace_procedures_gets_statements_for_an_administrator() {
    let old = Released::new().await;
    let grants = old.grants().await;
    // On MariaDB the owner can replace them.
    let account = if TestMySql::is_mariadb() { &old.relay } else { &old.owner };

    let pending = migrate_explicitly(account).await.unwrap().1.pending.expect("nothing was replaced");

    assert!(!old.is_upgraded().await && pending.reason.contains("outbox_publish_with"), "{pending:?}");
    assert_eq!(old.procedures().await, ALL);
    run_in_client(&old.store, &pending.statements);
    assert!(old.is_upgraded().await);
    assert_eq!(old.grants().await, grants);
    assert_eq!(warning(&old.relay).await, "");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_account_that_can_read_grants_but_not_restore_them_revokes_none() {
    let old = Released::new().await;
    let owner = format!("owner_{}@localhost", database(&old.store));
    // A grant option on the procedure itself would be gone after the drop.
    let more = format!(
        "grant select on mysql.procs_priv to {owner};
         grant execute on procedure outbox_publish_with to {owner} with grant option"
    );
    old.store.execute(&more).await.unwrap();
    let grants = old.grants().await;

    let (_, procedures) = migrate_explicitly(&old.owner).await.unwrap();

    assert_eq!(procedures.pending.is_none(), TestMySql::is_mariadb(), "{procedures:?}");
    assert_eq!(old.is_upgraded().await, TestMySql::is_mariadb());
    assert_eq!(old.grants().await, grants);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_replacement_that_stopped_after_any_statement_is_completed_with_its_grants() {
    let old = Released::new().await;
    let grants = old.grants().await;
    let statements = migrate_explicitly(&old.relay).await.unwrap().1.pending.expect("statements").statements;
    // Each part ends before a statement that changes a procedure or its grants.
    let ends = statements.match_indices('\n').map(|(end, _)| end);
    let is_change =
        |end: &usize| ["drop ", "delimiter //", "execute "].iter().any(|word| statements[end + 1..].starts_with(word));
    let outdate = "alter procedure outbox_publish_with comment 'old'";

    for end in ends.filter(is_change) {
        run_in_client(&old.store, &statements[..end]);

        assert_eq!(migrate_explicitly(&old.store.options).await.unwrap().1.pending, None);

        assert!(old.is_upgraded().await);
        assert_eq!(old.grants().await, grants, "after {}", &statements[..end]);
        old.store.execute(outdate).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_printed_migration_keeps_grants_when_it_runs_again() {
    let old = Released::new().await;
    let grants = old.grants().await;

    run_in_client(&old.store, &print_migrations(&old.store.options, Printed::Transaction).unwrap());

    assert_eq!(old.grants().await, grants);
    assert_eq!(old.is_upgraded().await, TestMySql::is_mariadb());
    assert_eq!(warning(&old.relay).await.is_empty(), TestMySql::is_mariadb());
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn missing_procedures_are_reported_and_created_again() {
    let old = Released::new().await;
    old.store.execute("drop procedure outbox_publish; drop procedure outbox_publish_with").await.unwrap();
    let missing = "procedure outbox_publish_with is missing, procedure outbox_publish is missing";
    assert_eq!(warning(&old.store.options).await, missing);

    migrate(&old.owner).await.unwrap();

    assert_eq!(warning(&old.store.options).await, "");
    old.store.execute("begin; call outbox_publish('t', '1'); commit").await.unwrap();
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_newer_procedure_is_left_alone() {
    let store = TestStore::mysql().await;
    store.execute("alter procedure outbox_publish_with comment 'outboxd revision 1000'").await.unwrap();

    assert_eq!(migrate_explicitly(&store.options).await.unwrap().1, Default::default());
    assert_eq!(warning(&store.options).await, "");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn procedures_with_odd_names_in_another_database_are_replaced_with_their_grants() {
    let (old, elsewhere) = (Released::new().await, TestStore::mysql().await);
    let table = TableName::parse(&format!("{}.\"it's -- ?1 `é\\\"", database(&old.store))).unwrap();
    let procedure = table.in_mysql(&table.derived("publish_with"));
    let options = StoreOptions { table, ..elsewhere.options.clone() };
    migrate(&options).await.unwrap();
    let outdate = format!(
        "grant execute on procedure {procedure} to {}@localhost; alter procedure {procedure} comment 'old'",
        old.producer
    );
    old.store.execute(&outdate).await.unwrap();
    let grants = old.grants().await;

    let (_, procedures) = migrate_explicitly(&options).await.unwrap();

    assert_eq!((procedures.installed.len(), procedures.pending), (1, None));
    assert_eq!(old.grants().await, grants);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_relay_starts_while_a_frozen_one_holds_the_migration_lock() {
    let store = TestStore::mysql().await;
    let mut frozen = MySqlConnection::connect(&store.options.url).await.unwrap();
    let lock = "select cast(get_lock(concat('outboxd:', sha2(concat(database(), '.outbox'), 224)), 20) as char)";
    assert_eq!(texts(&mut frozen, lock).await, ["1"]);

    let started = tokio::time::timeout(Duration::from_secs(30), migrate(&store.options)).await;

    started.expect("it does not wait for the lock").unwrap();
}
