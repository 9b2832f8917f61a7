//! Opening outboxes: their names, migrations and poolers.

use crate::backend::reason_of;
use outboxd_store::ErrorClass;
use outboxd_store::{Pooler, Prepare, StoreOptions};
use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;

use super::{Session, Tenant, mysql, on_both_servers, options, postgres, servers};

on_both_servers! {
    a_check_refuses_an_unmigrated_outbox_and_accepts_it_after_a_migration
}

async fn a_check_refuses_an_unmigrated_outbox_and_accepts_it_after_a_migration(
    database: fn() -> String,
) {
    let servers = servers(4);
    let options = options(&database(), "outbox");

    let error = reason_of(ErrorClass::Broken, servers.open("a", &options, Prepare::Check).await);
    let (_, created) = servers.open("a", &options, Prepare::Migrate).await.unwrap();
    let (_, checked) = servers.open("a", &options, Prepare::Check).await.unwrap();

    assert!(error.contains("run \"outboxd migrate\""), "{error}");
    assert_eq!((created.from, checked.from), (0, created.to));
}

/// `same` leads to the same table as `first` by a different URL or name. `other` leads to another
/// table.
async fn assert_one_name_per_table(first: StoreOptions, same: StoreOptions, other: StoreOptions) {
    let servers = servers(20);
    let store = servers.connect_as("first", &first).await.unwrap();

    let error = reason_of(ErrorClass::Broken, servers.connect_as("same", &same).await);

    assert!(error.contains("the same table as that of outbox \"first\""), "{error}");
    assert!(servers.connect_as("other", &other).await.is_ok());
    drop(store);
    assert!(servers.connect_as("same", &same).await.is_ok());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_detects_that_two_urls_lead_to_one_table() {
    let url = postgres();
    let proxy = Proxy::for_socket(TestPostgres::shared().socket());
    let same = options(&proxy.postgres_url(url.split(['/', '?']).nth(3).unwrap()), "public.outbox");

    assert_one_name_per_table(options(&url, "outbox"), same, options(&postgres(), "outbox")).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_second_name_stays_rejected_after_the_server_restarts() {
    let server = TestPostgres::start();
    let servers = servers(20);
    let options = options(&server.url(), "outbox");
    let _first = servers.connect_as("first", &options).await.unwrap();
    assert!(servers.connect_as("second", &options).await.is_err());

    server.stop_with(libc::SIGINT);
    server.restart();

    // The first try finds the old connection closed.
    assert!(servers.connect_as("second", &options).await.is_err());
    let Err(error) = servers.connect_as("second", &options).await else {
        panic!("it has two names")
    };
    assert!(error.to_string().contains("outbox \"first\""), "{error}");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_detects_that_two_urls_lead_to_one_table() {
    let url = mysql();
    let other = mysql();
    let same = options(&other, &format!("{}.outbox", url.split(['/', '?']).nth(3).unwrap()));

    assert_one_name_per_table(options(&url, "outbox"), same, options(&other, "outbox")).await;
}

#[tokio::test]
async fn a_link_to_an_sqlite_file_is_the_same_table() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(folder.path(), folder.path().join("link")).unwrap();
    let url = |path| format!("sqlite:{}/{path}", folder.path().display());
    let first = options(&url("a.db"), "outbox");
    let same = options(&url("link/a.db"), "main.OUTBOX");

    assert_one_name_per_table(first, same, options(&url("b.db"), "outbox")).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_foreign_table_leaves_the_shared_connection_usable() {
    let servers = servers(4);
    let url = postgres();
    let tenant = Tenant::open(&servers, options(&url, "outbox")).await;
    let mut session = Session::open(&url).await;
    session.execute("create table other_versions (name text)").await;

    assert!(servers.open("other", &options(&url, "other"), Prepare::Check).await.is_err());

    let open = "select count(*) from pg_stat_activity where datname = current_database() and state like 'idle in%'";
    assert_eq!(session.numbers(open).await, [0]);
    tenant.publish().await;
    tenant.deliver_when_woken().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn outboxes_deliver_behind_a_pooler_whether_or_not_it_is_declared() {
    let pooler = tokio::task::spawn_blocking(TestPgBouncer::shared).await.unwrap();
    let servers = servers(20);
    let direct = postgres();
    let url = pooler.url_of(&direct);

    for (table, pooler, listen_url) in [
        ("undeclared", Pooler::None, None),
        ("polled", Pooler::Transaction, None),
        ("notified", Pooler::Transaction, Some(direct.clone())),
    ] {
        let mut tenant =
            Tenant::open(&servers, StoreOptions { pooler, listen_url, ..options(&url, table) })
                .await;
        tenant.options.url.clone_from(&direct);
        tenant.fall_asleep().await;
        tenant.publish().await;
        tenant.deliver_when_woken().await;
    }
}
