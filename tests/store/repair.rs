//! Outboxes that were damaged, renamed or copied. Either the outbox still works, or doctor names
//! the damage and a repair fixes it.

use std::time::Duration;

use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    Migrated, NewEndpoint, Store, StoreOptions, TableName, Verdict, check_version, examine,
    migrate, migrate_explicitly, new_endpoint_secret, repair,
};
use outboxd_test_support::postgres::TestPostgres;

use crate::backend::{TOPIC, TestStore, draft, on_every_database};

on_every_database! {
    each_missing_object_is_named_and_recreated_without_losing_a_message
    duplicates_that_prevent_a_repair_are_explained
    a_relay_creates_an_outbox_only_if_all_its_core_tables_are_missing
    an_outbox_whose_tables_were_emptied_keeps_every_feature
    a_newer_versions_damage_is_left_to_the_newer_binary
}

/// What doctor says about the schema and its indexes.
async fn doctor_problems(options: &StoreOptions) -> String {
    let findings = examine(options, Duration::MAX).await.unwrap().into_iter();
    let about_schema = findings.filter(|one| {
        ["schema", "schema details", "indexes"].contains(&one.check) && one.verdict != Verdict::Ok
    });
    about_schema.map(|one| one.found).collect()
}

/// Does what `outboxd migrate` does.
async fn repaired(options: &StoreOptions) -> String {
    let damage = repair(options).await.unwrap().unwrap_or_default();
    migrate_explicitly(options).await.unwrap();
    assert_eq!(
        (doctor_problems(options).await, repair(options).await.unwrap()),
        (String::new(), None),
        "after {damage}"
    );
    damage
}

async fn each_missing_object_is_named_and_recreated_without_losing_a_message(store: TestStore) {
    let own: &[_] = match store.options.url.split(':').next() {
        Some("sqlite") => &[
            ("drop index outbox_due", "index outbox_due"),
            ("drop index outbox_by_endpoint", "index outbox_by_endpoint"),
            ("drop index outbox_dead; create table old (a); create index outbox_dead on old (a)", "index outbox_dead"),
            ("drop table outbox_cancel", "table outbox_cancel"),
            ("drop trigger outbox_ids", "trigger outbox_ids"),
            (
                "drop trigger outbox_names; create trigger outbox_names after insert on outbox begin select 1; end",
                "was changed",
            ),
        ],
        Some("mysql") => &[
            ("alter table outbox drop index waiting", "index waiting"),
            ("alter table outbox_endpoints drop primary key", "primary key of outbox_endpoints"),
            ("drop view outbox_readable", "view outbox_readable"),
        ],
        _ => &[
            ("drop index outbox_due, outbox_by_endpoint", "index outbox_due, index outbox_by_endpoint"),
            ("update pg_index set indisvalid = false where indexrelid = 'outbox_free'::regclass", "index outbox_free"),
            ("alter table outbox_endpoints drop constraint outbox_endpoints_pkey", "primary key of outbox_endpoints"),
            ("drop function outbox_new_id cascade", "function outbox_new_id"),
            ("drop function outbox_alone cascade", "trigger outboxd_alone"),
            ("drop function outbox_is_valid, outbox_should_wake cascade", "function outbox_is_valid"),
            (
                "revoke all on function outbox_is_first from public; grant insert on outbox to pg_monitor",
                "pg_monitor may not execute function",
            ),
            ("alter table outbox disable trigger user", "trigger outboxd_alone is disabled"),
            ("alter table outbox drop constraint outbox_pkey", "has no primary key (id)"),
            ("alter table outbox drop constraint outboxd_row", "constraint outboxd_row"),
            ("alter table outbox_endpoints drop constraint outbox_endpoints_tenant_slot_key", "(tenant, slot)"),
            ("update pg_class set relacl = null where oid = 'outbox_seq'::regclass", "public may not use sequence"),
            (
                "revoke all on outbox_asleep from public; grant insert on outbox to pg_monitor",
                "pg_monitor may not use sequence",
            ),
            (
                "create function public.outbox_new_id() returns uuid language sql as 'select gen_random_uuid()';
                 alter table outbox alter id set default public.outbox_new_id()",
                "column id uses the outbox of another schema",
            ),
            (
                "create sequence public.outbox_seq; alter table outbox alter seq set default nextval('public.outbox_seq')",
                "column seq uses the outbox of another schema",
            ),
            ("drop sequence outbox_seq cascade", "sequence outbox_seq"),
            ("drop sequence outbox_asleep cascade", "sequence outbox_asleep"),
            (
                "create or replace function outbox_endpoint_new_secret() returns text language sql as 'select null'",
                "was changed",
            ),
        ],
    };
    let shared = [
        ("alter table outbox drop column checkpoint", "column outbox.checkpoint"),
        (
            "alter table outbox_schedules drop column last_tick_ms",
            "column outbox_schedules.last_tick_ms",
        ),
        ("drop table outbox_versions", "table outbox_versions is missing"),
        ("drop table outbox_keys", "table outbox_keys is missing"),
        ("drop table outbox_control", "table outbox_control is missing"),
        ("drop table outbox_endpoints", "table outbox_endpoints is missing"),
    ];
    store.execute("create index mine on outbox (attempts)").await.unwrap();
    let mut ids = Vec::new();

    for (damage, named) in own.iter().chain(&shared) {
        ids.push(store.publish_one(draft(TOPIC).key("a")).await);
        store.execute(damage).await.unwrap();

        assert!(
            doctor_problems(&store.options).await.contains(named),
            "{damage}: {}",
            doctor_problems(&store.options).await
        );
        assert!(repaired(&store.options).await.contains(named), "{damage}");
    }

    assert_eq!(store.claim(100).await.len(), ids.len());
    assert!(store.execute("create index mine on outbox (attempts)").await.is_err());
    assert_eq!(store.cancel(TOPIC, "b").await.unwrap(), [0; 3]);
}

async fn duplicates_that_prevent_a_repair_are_explained(store: TestStore) {
    let is_mysql = store.options.url.starts_with("mysql");
    store.publish_one(draft(TOPIC)).await;
    store.publish_one(draft(TOPIC)).await;
    store
        .execute(if is_mysql {
            "alter table outbox drop index dedup"
        } else {
            "drop index outbox_dedup"
        })
        .await
        .unwrap();
    store.execute("update outbox set dedup_key = 'same'").await.unwrap();

    assert!(
        repair(&store.options)
            .await
            .unwrap_err()
            .to_string()
            .contains("set their dedup_key to null")
    );

    store.execute("update outbox set dedup_key = null").await.unwrap();
    assert!(repaired(&store.options).await.contains("dedup"));
}

async fn a_relay_creates_an_outbox_only_if_all_its_core_tables_are_missing(store: TestStore) {
    for table in ["outbox", "outbox_versions", "outbox_control"] {
        store.execute(&format!("drop table {table}")).await.unwrap();

        for started in [migrate(&store.options).await, check_version(&store.options).await] {
            assert!(started.unwrap_err().to_string().contains("table outbox"), "without {table}");
        }
    }
    store.execute("drop table outbox_keys").await.unwrap();
    assert_eq!(migrate(&store.options).await.unwrap().from, 0);

    store.execute("drop table outbox_endpoints").await.unwrap();
    migrate(&store.options).await.unwrap();
    assert_eq!(doctor_problems(&store.options).await, "table outbox_endpoints is missing");
}

async fn an_outbox_whose_tables_were_emptied_keeps_every_feature(store: TestStore) {
    store.execute("delete from outbox_versions").await.unwrap();

    store.replace("a", draft(TOPIC), None).await.unwrap();
    assert_eq!(store.cancel(TOPIC, "a").await.unwrap(), [1, 0, 0]);
    store.admin.add_endpoint(&endpoint()).await.unwrap();
    assert_eq!(check_version(&store.options).await.unwrap(), Migrated { from: 10, to: 10 });
    assert_eq!(repaired(&store.options).await, "");
    assert_eq!(store.execute("delete from outbox_versions where works_with = 9").await.unwrap(), 1);
}

async fn a_newer_versions_damage_is_left_to_the_newer_binary(store: TestStore) {
    store
        .execute("insert into outbox_versions (version, works_with) values (11, 10)")
        .await
        .unwrap();
    assert_eq!(repair(&store.options).await.unwrap(), None);

    store.execute("drop table outbox_tallies").await.unwrap();

    assert!(repair(&store.options).await.unwrap_err().to_string().contains("newer outboxd"));
}

fn endpoint() -> NewEndpoint {
    let tenant = "1".into();
    let url = "https://example.com".into();
    let topics = vec!["*".into()];
    NewEndpoint {
        tenant,
        url,
        topics,
        headers: Default::default(),
        secret: new_endpoint_secret(),
        config: None,
    }
}

async fn tenant(store: &TestStore, schema: &str) -> StoreOptions {
    store.execute(&format!("create schema if not exists {schema}")).await.unwrap();
    StoreOptions {
        table: TableName::parse(&format!("{schema}.outbox")).unwrap(),
        ..store.options.clone()
    }
}

const CALLS: [&str; 14] = [
    "outbox_publish('t', '1')",
    "outbox_publish_binary('t', '', 'a/b')",
    "outbox_replace('t', 'k', '1')",
    "outbox_cancel('t', 'k')",
    "outbox_cancel_id(gen_random_uuid())",
    "outbox_endpoint_add('1', 'https://example.com')",
    "outbox_endpoint_update('1', 'e')",
    "outbox_endpoint_configure('1', 'e', '{}')",
    "outbox_endpoint_rotate('1', 'e')",
    "outbox_endpoint_test('1', 'e')",
    "outbox_endpoint_disable('1', 'e')",
    "outbox_endpoint_enable('1', 'e')",
    "outbox_endpoint_delete('1', 'e')",
    "outbox_endpoint_deliveries",
];

/// Makes each call on a new connection, and returns the errors.
async fn errors(store: &TestStore, search_path: &str, prefix: &str) -> Vec<String> {
    let mut connection = store.postgres_connection().await;
    let mut errors = Vec::new();
    for call in CALLS {
        let statements = format!(
            "set search_path = {search_path}; select pg_current_xact_id(); select * from {prefix}{call}"
        );
        let error =
            sqlx::raw_sql(sqlx::AssertSqlSafe(statements)).execute(&mut connection).await.err();
        errors.extend(
            error
                .map(|error| error.to_string())
                .filter(|error| !error.contains("endpoint not found")),
        );
    }
    errors
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_routines_of_a_renamed_schema_fail_until_they_are_repaired_even_if_its_name_is_used_again()
 {
    for (old, new) in [("acme", "x_acme"), ("\"user\"", "\"It's a.b\"")] {
        let store = TestStore::postgres().await;
        migrate(&tenant(&store, old).await).await.unwrap();
        store.execute(&format!("alter schema {old} rename to {new}")).await.unwrap();
        migrate(&tenant(&store, old).await).await.unwrap();
        let renamed = tenant(&store, new).await;
        let qualified = format!("{new}.");

        for (search_path, prefix) in
            [("public", &*qualified), (old, &qualified), (new, &qualified), (new, "")]
        {
            let errors = errors(&store, search_path, prefix).await;
            assert!(
                errors.len() == CALLS.len()
                    && errors.iter().all(|error| error.contains("is a copy of")),
                "{errors:?}"
            );
        }
        assert_eq!(errors(&store, new, &format!("{old}.")).await, [""; 0]);
        assert!(doctor_problems(&renamed).await.contains("use the outbox of another schema"));

        repaired(&renamed).await;
        assert_eq!(errors(&store, "public", &qualified).await, [""; 0]);
        assert_eq!(errors(&store, new, "").await, [""; 0]);
        assert_eq!(store.execute(&format!("delete from {new}.outbox_endpoints")).await.unwrap(), 2);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_copy_also_fails_after_its_connection_has_changed_to_the_search_path_of_the_source() {
    let store = TestStore::postgres().await;
    migrate(&tenant(&store, "acme").await).await.unwrap();
    // The server keeps the name that a routine had when a connection first called it.
    let mut earlier = store.postgres_connection().await;
    let call = "select pg_current_xact_id(), acme.outbox_publish('t', '1')";
    sqlx::raw_sql(call).execute(&mut earlier).await.unwrap();
    store.execute("alter schema acme rename to x_acme").await.unwrap();
    migrate(&tenant(&store, "acme").await).await.unwrap();

    for mut connection in [store.postgres_connection().await, earlier] {
        for path in ["x_acme", "acme", "public"] {
            let call = format!(
                "set search_path = {path}; select pg_current_xact_id(), x_acme.outbox_publish('t', '1')"
            );
            let result = sqlx::raw_sql(sqlx::AssertSqlSafe(call)).execute(&mut connection).await;

            let error = result.unwrap_err().to_string();
            assert!(error.contains("is a copy of"), "{path}: {error}");
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_connection_may_change_its_search_path_between_two_tenants() {
    let store = TestStore::postgres().await;
    migrate(&tenant(&store, "acme").await).await.unwrap();

    let calls =
        "select pg_current_xact_id(); set search_path = acme; select outbox_publish('t', '1');
        set search_path = shop; select acme.outbox_publish('t', '2'), outbox_publish('t', '3')";
    store.execute(calls).await.unwrap();

    assert_eq!(store.execute("delete from acme.outbox").await.unwrap(), 2);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_schema_that_is_cloned_by_replacing_its_name_works_at_once() {
    let store = TestStore::postgres().await;
    let printed = outboxd_store::print_migrations(
        &tenant(&store, "acme").await,
        outboxd_store::Printed::Statements,
    )
    .unwrap();
    let copy = tenant(&store, "globex").await;

    store.execute(&printed.replace("acme.", "globex.")).await.unwrap();

    assert_eq!(
        (errors(&store, "public", "globex.").await, doctor_problems(&copy).await),
        (vec![], String::new())
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_repair_keeps_the_grants_and_settings_of_a_routine() {
    let store = TestStore::postgres().await;
    let changes = "revoke execute on function outbox_publish from public;
        alter function outbox_publish security definer set search_path = '' set lock_timeout = '1s'";
    store.execute(changes).await.unwrap();
    let describe =
        "select concat(proacl, prosecdef, proconfig) from pg_proc where proname = 'outbox_publish'";
    let described = async || {
        sqlx::query_scalar::<_, String>(describe)
            .fetch_one(&mut store.postgres_connection().await)
            .await
            .unwrap()
    };
    let before = described().await;
    store.execute("drop function outbox_cancel").await.unwrap();

    repaired(&store.options).await;

    assert_eq!(described().await, before);
    store.execute("select pg_current_xact_id(); select outbox_publish('t', '1')").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn endpoints_that_row_security_or_a_restore_may_hide_are_an_error_instead_of_none() {
    let server = TestPostgres::start();
    let store = TestStore::postgres_on(&server).await;
    let setup = "create role relay login; grant usage on schema shop to relay; grant all on all tables in schema shop to relay;
        alter table outbox_endpoints enable row level security; create policy own on outbox_endpoints using (tenant = '2')";
    store.execute(setup).await.unwrap();
    let url = store.options.url.replace("user=postgres", "user=relay");
    let relay = Store::connect(&StoreOptions { url, ..store.options.clone() }).await.unwrap();
    let found = async || {
        relay
            .admin
            .endpoints_of(&["3".into()])
            .await
            .map(|found| found.len())
            .map_err(|error| error.to_string())
    };
    assert_eq!(found().await, Ok(0));
    store.admin.add_endpoint(&endpoint()).await.unwrap();

    for (change, error) in [
        ("select", Some("row level security")),
        ("create policy outboxd on outbox_endpoints to relay using (true)", None),
        (
            "create policy only_own on outbox_endpoints as restrictive using (false)",
            Some("row level security"),
        ),
        ("drop policy only_own on outbox_endpoints; delete from outbox_endpoints", None),
        ("alter table outbox_endpoints drop constraint outbox_endpoints_pkey", Some("restore")),
    ] {
        store.execute(change).await.unwrap();

        let found = found().await;

        assert!(
            error.map_or(found == Ok(0), |text| found
                .as_ref()
                .is_err_and(|error| error.contains(text))),
            "{change}: {found:?}"
        );
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_procedures_that_are_copied_to_another_database_use_its_outbox() {
    let source = TestStore::mysql().await;
    let copy = TestStore::mysql().await;
    let table = TableName::parse(&format!("{}.outbox", crate::mysql::database(&source))).unwrap();
    let options = StoreOptions { table: table.clone(), ..source.options.clone() };
    let printed =
        outboxd_store::print_migrations(&options, outboxd_store::Printed::Statements).unwrap();
    let qualifier = table.in_mysql("").replace("``", "");

    // A dump leaves the database out of each name that it creates, but not out of a body.
    let start = printed.find("create /*M! or replace */").unwrap();
    let end = printed.rfind("\nend;").unwrap();
    copy.execute("drop procedure outbox_publish; drop procedure outbox_publish_with")
        .await
        .unwrap();
    copy.execute(&format!(
        "{}\nend",
        printed[start..end].replace(&format!("*/ {qualifier}"), "*/ ")
    ))
    .await
    .unwrap();
    copy.execute(&format!("begin; call outbox_publish('{TOPIC}', '1'); commit")).await.unwrap();

    assert_eq!((source.claim(9).await.len(), copy.claim(9).await.len()), (0, 1));
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysqls_views_can_be_filtered_in_any_collation() {
    let store = TestStore::mysql().await;
    for collation in ["utf8mb4_general_ci", "utf8mb4_unicode_ci", "utf8mb4_bin"] {
        let queries = format!(
            "set names utf8mb4 collate {collation}; select 1 from outbox_readable where id = 'a';
             select 1 from outbox_endpoint_deliveries where id < 'a' and message_id = 'a' and tenant = '😀' and topic = 'a' and status = 'a'"
        );
        store.execute(&queries).await.unwrap();
    }
}
