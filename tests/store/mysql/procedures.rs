//! Upgrades of the stored procedures, and the grants on them.

use std::time::Duration;

use outboxd_store::{
    Printed, StoreOptions, TableName, check_version, migrate, migrate_explicitly, print_migrations,
};
use outboxd_test_support::mysql::TestMySql;
use sqlx::{Connection, MySqlConnection};

use super::{database, doctor_problems, run, run_in_client, texts, user_with_documented_grants};
use crate::backend::TestStore;

const ALL: &[&str] = &[
    "outbox_cancel",
    "outbox_cancel_id",
    "outbox_endpoint_add",
    "outbox_endpoint_configure",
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

/// An outbox as version 5 of the schema first created it, and a producer with the documented
/// privileges.
struct OldOutbox {
    store: TestStore,
    owner: StoreOptions,
    relay: StoreOptions,
    producer: String,
}

impl OldOutbox {
    async fn new() -> Self {
        let store = TestStore::mysql().await;
        let owner = user_with_documented_grants(&store, "owner").await;
        let relay = user_with_documented_grants(&store, "relay").await;
        let file = include_str!("../../../migrations/mysql/0005_outbox.sql");
        let procedures = file[file.find("drop procedure").unwrap()..].replace("{table}", "outbox");
        let procedures = procedures
            .replace("{publish_with}", "outbox_publish_with")
            .replace("{publish}", "outbox_publish");
        store
            .execute("drop procedure outbox_publish; drop procedure outbox_publish_with")
            .await
            .unwrap();
        run(&mut MySqlConnection::connect(&owner.url).await.unwrap(), &procedures).await;
        let producer = format!("producer_{}", database(&store));
        let user = format!("{producer}@localhost");
        let odd = format!("`{producer}'s`@`%`");
        let grants = format!(
            "delete from outbox_versions where version in (-29, -18); create user {user}, {odd}; grant select, insert on outbox to {user};
             grant execute on procedure outbox_publish to {user}; grant execute on procedure outbox_publish_with to {user};
             grant alter routine on procedure outbox_publish_with to {odd} with grant option"
        );
        store.execute(&grants).await.unwrap();
        OldOutbox { store, owner, relay, producer }
    }

    /// Publishes as the producer, and returns whether the procedures have the fix that keeps
    /// `LAST_INSERT_ID()`.
    async fn is_upgraded(&self) -> bool {
        let url = self.store.options.url.replace("root@", &format!("{}@", self.producer));
        let publish = "do last_insert_id(777); begin; call outbox_publish('t', '1'); commit; select last_insert_id()";
        texts(&mut MySqlConnection::connect(&url).await.unwrap(), publish).await == ["777"]
    }

    async fn grants(&self) -> Vec<String> {
        let select = "select concat_ws(' ', user, host, routine_name, proc_priv) from mysql.procs_priv where db = database()";
        texts(&mut self.store.mysql_connection().await, &format!("{select} order by 1")).await
    }

    async fn procedures(&self) -> Vec<String> {
        let select = "select routine_name from information_schema.routines where routine_schema = database() order by 1";
        texts(&mut self.store.mysql_connection().await, select).await
    }
}

/// Doctor's warning about the procedures, or an empty string.
async fn warning(options: &StoreOptions) -> String {
    let doctor_problems = doctor_problems(options, Duration::MAX).await;
    doctor_problems
        .into_iter()
        .filter(|one| one.check == "procedures")
        .map(|one| one.found)
        .collect()
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_starting_relay_replaces_procedures_only_where_that_needs_no_drop() {
    let old = OldOutbox::new().await;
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
    let old = OldOutbox::new().await;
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
    let old = OldOutbox::new().await;
    let grants = old.grants().await;
    // On MariaDB the owner can replace them.
    let account = if TestMySql::is_mariadb() { &old.relay } else { &old.owner };

    let pending =
        migrate_explicitly(account).await.unwrap().1.pending.expect("nothing was replaced");

    assert!(
        !old.is_upgraded().await && pending.reason.contains("outbox_publish_with"),
        "{pending:?}"
    );
    assert_eq!(old.procedures().await, ALL);
    run_in_client(&old.store, &pending.statements);
    assert!(old.is_upgraded().await);
    assert_eq!(old.grants().await, grants);
    assert_eq!(warning(&old.relay).await, "");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_account_that_can_read_grants_but_not_restore_them_revokes_none() {
    let old = OldOutbox::new().await;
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
    let old = OldOutbox::new().await;
    let grants = old.grants().await;
    let statements =
        migrate_explicitly(&old.relay).await.unwrap().1.pending.expect("statements").statements;
    // Each part ends before a statement that changes a procedure or its grants.
    let ends = statements.match_indices('\n').map(|(end, _)| end);
    let is_change = |end: &usize| {
        ["drop ", "delimiter //", "execute "]
            .iter()
            .any(|word| statements[end + 1..].starts_with(word))
    };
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
    let old = OldOutbox::new().await;
    let grants = old.grants().await;

    run_in_client(&old.store, &print_migrations(&old.store.options, Printed::Transaction).unwrap());

    assert_eq!(old.grants().await, grants);
    assert_eq!(old.is_upgraded().await, TestMySql::is_mariadb());
    assert_eq!(warning(&old.relay).await.is_empty(), TestMySql::is_mariadb());
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn missing_procedures_are_reported_and_created_again() {
    let old = OldOutbox::new().await;
    old.store
        .execute("drop procedure outbox_publish; drop procedure outbox_publish_with")
        .await
        .unwrap();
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
    store
        .execute("alter procedure outbox_publish_with comment 'outboxd revision 1000'")
        .await
        .unwrap();

    assert_eq!(migrate_explicitly(&store.options).await.unwrap().1, Default::default());
    assert_eq!(warning(&store.options).await, "");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn procedures_with_odd_names_in_another_database_are_replaced_with_their_grants() {
    let old = OldOutbox::new().await;
    let elsewhere = TestStore::mysql().await;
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

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_changed_body_is_reported_and_only_the_command_restores_it() {
    let old = OldOutbox::new().await;
    migrate_explicitly(&old.store.options).await.unwrap();
    let printed = print_migrations(&old.store.options, Printed::Statements).unwrap();
    // The export starts with a temporary procedure.
    let printed = printed.rsplit_once("outbox_upgrade").unwrap().1;
    let first = &printed
        [printed.find("create /*M! or replace */").unwrap()..printed.find("\nend;").unwrap()];
    let edit = format!(
        "drop procedure outbox_publish_with; {}\nend; grant execute on procedure outbox_publish_with to {}@localhost",
        first.replace("lock in share mode", ""),
        old.producer
    );
    old.store.execute(&edit).await.unwrap();
    let grants = old.grants().await;

    migrate(&old.store.options).await.unwrap();
    assert_eq!(warning(&old.store.options).await, "procedure outbox_publish_with was changed");
    let (_, procedures) = migrate_explicitly(&old.store.options).await.unwrap();

    assert_eq!(
        (procedures.installed, procedures.pending),
        (vec!["outbox_publish_with".to_owned()], None)
    );
    assert_eq!(warning(&old.store.options).await, "");
    assert_eq!(old.grants().await, grants);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_account_that_may_only_run_procedures_is_told_that_their_bodies_were_not_checked() {
    let store = TestStore::mysql().await;
    let relay = user_with_documented_grants(&store, "relay").await;
    let name = database(&store);
    store.execute(&format!("grant execute on {name}.* to relay_{name}@localhost")).await.unwrap();

    let findings = outboxd_store::examine(&relay, Duration::MAX).await.unwrap();

    assert!(
        findings.iter().any(|one| one.found.contains("cannot see whether their bodies")),
        "{findings:#?}"
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_export_without_its_comments_stops_before_it_changes_an_existing_outbox() {
    let store = TestStore::mysql().await;
    let printed = print_migrations(&store.options, Printed::Statements).unwrap();

    let error =
        store.execute(&crate::exports::without_comments(&printed)).await.unwrap_err().to_string();

    assert!(error.contains("stripComments:false"), "{error}");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_export_creates_strict_procedures_and_restores_its_session() {
    let store = TestStore::mysql().await;
    let session = "json_array(@@sql_mode, @@character_set_client, @@character_set_results, @@collation_connection, @outboxd_mode is null)";
    for (table, printed) in [("by_tool", Printed::Statements), ("by_client", Printed::Transaction)]
    {
        let options =
            StoreOptions { table: TableName::parse(table).unwrap(), ..store.options.clone() };
        let export = print_migrations(&options, printed).unwrap();
        let script = format!(
            "set names latin1, sql_mode = 'ANSI_QUOTES'; set @before = hex({session});\n{export}
             create table {table}_session as select @before = hex({session}) as is_same;"
        );

        match printed {
            Printed::Statements => run(&mut store.mysql_connection().await, &script).await,
            Printed::Transaction => run_in_client(&store, &script),
        }

        let modes = format!(
            "select distinct concat(sql_mode, ' ', is_same) from information_schema.routines, {table}_session
             where routine_schema = database() and routine_name like '{table}%'"
        );
        let modes = texts(&mut store.mysql_connection().await, &modes).await;
        assert_eq!(modes, ["STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION 1"]);
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn procedures_without_their_comments_reuse_a_deleted_dedup_key_and_generate_secrets() {
    let store = TestStore::mysql().await;
    let options =
        StoreOptions { table: TableName::parse("bare").unwrap(), ..store.options.clone() };
    let printed = print_migrations(&options, Printed::Statements).unwrap();
    store.execute(&crate::exports::without_comments(&printed)).await.unwrap();
    let publish = "call bare_publish_with('orders', '{}', null, null, 'order-7', null, null)";
    let mut producer = store.mysql_connection().await;
    run(&mut producer, &format!("begin; {publish}; commit; begin; select count(*) from bare"))
        .await;
    run(&mut store.mysql_connection().await, "delete from bare").await;

    run(
        &mut producer,
        &format!("{publish}; call bare_endpoint_add('shop', 'https://shop.example/', null, null, null); commit"),
    )
    .await;

    let found = "select concat(count(*), ' ', left(@outbox_endpoint_secret, 6)) from bare";
    assert_eq!(texts(&mut producer, found).await, ["1 whsec_"]);
}
