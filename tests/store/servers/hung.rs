//! Databases that hang must not delay the working ones.

use std::time::Duration;

use futures::future::join_all;
use outboxd_store::{Pooler, Prepare, Servers, StoreOptions};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::{Behavior, Proxy};
use tokio::time::{sleep, timeout};

use super::pausing::{Hang, Pausing};
use super::{PATIENCE, POLL, Session, Tenant, on_both_servers, options, postgres, servers};

on_both_servers! {
    an_outbox_opens_behind_more_hung_databases_than_there_are_connections
    databases_that_start_to_hang_leave_the_connections_to_others_and_can_return
}

fn name(url: &str) -> String {
    url.split(['/', '?']).nth(3).expect("a database").to_owned()
}

fn pausing(url: &str) -> Pausing {
    let socket = if url.starts_with("mysql") {
        TestMySql::shared().socket()
    } else {
        TestPostgres::shared().socket()
    };
    Pausing::before(socket, Hang::AtLogin)
}

/// No timeout ends a hang during the test.
fn with_long_timeouts(url: &str, table: &str) -> StoreOptions {
    StoreOptions {
        statement_timeout: 10 * PATIENCE,
        lock_timeout: 10 * PATIENCE,
        ..options(url, table)
    }
}

/// Starts to open the `stuck` outboxes, and then opens the `healthy` one.
async fn assert_opens_behind(servers: &Servers, stuck: &[StoreOptions], healthy: StoreOptions) {
    let open = async |options: &StoreOptions| {
        servers
            .open(&format!("{} {}", options.url, options.table), options, Prepare::Migrate)
            .await
            .map(drop)
    };
    let behind = async {
        // This lets the others queue first.
        sleep(POLL).await;
        timeout(PATIENCE / 3, open(&healthy)).await.expect("it does not wait for the others")
    };
    tokio::select! {
        ended = join_all(stuck.iter().map(open)) => panic!("they are not stuck: {ended:?}"),
        opened = behind => opened.unwrap(),
    }
}

async fn an_outbox_opens_behind_more_hung_databases_than_there_are_connections(
    database: fn() -> String,
) {
    let url = database();
    let pooler = pausing(&url);
    let hung = Vec::from_iter((0..21).map(|number| format!("east{number}")));
    pooler.pause(&hung);
    let hung: Vec<StoreOptions> =
        hung.iter().map(|name| with_long_timeouts(&pooler.url(&url, name), "outbox")).collect();

    assert_opens_behind(
        &servers(20),
        &hung,
        with_long_timeouts(&pooler.url(&url, &name(&url)), "outbox"),
    )
    .await;
}

async fn databases_that_start_to_hang_leave_the_connections_to_others_and_can_return(
    database: fn() -> String,
) {
    let urls: Vec<String> = (0..5).map(|_| database()).collect();
    let servers = servers(6);
    let pooler = pausing(&urls[0]);
    let names: Vec<String> = urls.iter().map(|url| name(url)).collect();
    let all = names.iter().map(|name| {
        Tenant::open(&servers, with_long_timeouts(&pooler.url(&urls[0], name), "outbox"))
    });
    let mut all = join_all(all).await;
    let healthy = all.remove(0);
    let others: Vec<_> = all.into_iter().map(|tenant| tenant.store).collect();
    healthy.publish().await;
    pooler.pause(&names[1..]);
    // A database that has only just responded is not checked.
    sleep(6 * POLL).await;

    let hung = join_all(
        others
            .iter()
            .map(|store| async { tokio::join!(store.outbox.due_topics(), store.admin.ping()) }),
    );
    let work = async {
        healthy.store.admin.ping().await.unwrap();
        healthy.claim().await.len()
    };
    tokio::select! {
        biased;
        _ = hung => panic!("they do not hang"),
        claimed = timeout(PATIENCE, work) => assert_eq!(claimed.expect("it does not wait for the others"), 1),
    }

    pooler.pause(&[]);
    timeout(PATIENCE, others[0].admin.ping()).await.expect("it returns").unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_outbox_opens_behind_databases_that_hang_after_the_login() {
    let pooler = Pausing::before(TestPostgres::shared().socket(), Hang::AfterLogin);
    let url = postgres();
    let paused = postgres();
    pooler.pause(&[name(&paused)]);
    // Each URL counts as a database of its own.
    let hung = |number| {
        with_long_timeouts(
            &format!("{}&application_name={number}", pooler.url(&url, &name(&paused))),
            "outbox",
        )
    };
    let hung: Vec<StoreOptions> = (0..21).map(hung).collect();

    assert_opens_behind(
        &servers(20),
        &hung,
        with_long_timeouts(&pooler.url(&url, &name(&url)), "outbox"),
    )
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn databases_that_are_only_slow_all_respond() {
    let proxy = Proxy::for_socket(TestPostgres::shared().socket());
    let url = postgres();
    let servers = servers(20);
    proxy.behave(Behavior::Delay(2 * POLL));
    // Each URL counts as a database of its own.
    let url = |number| format!("{}&application_name={number}", proxy.postgres_url(&name(&url)));
    let each = (0..8).map(|number| StoreOptions {
        pooler: Pooler::Transaction,
        ..options(&url(number), "outbox")
    });
    let each: Vec<StoreOptions> = each.collect();

    let results =
        join_all(each.iter().map(|options| servers.responds(options, Duration::from_secs(5))))
            .await;

    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_outbox_opens_behind_locked_tables() {
    for pooler in [Pooler::None, Pooler::Transaction] {
        let servers = servers(20);
        let url = postgres();
        let of = |table: &str| StoreOptions { pooler, ..with_long_timeouts(&url, table) };
        let mut session = Session::open(&url).await;
        session.execute("create table a_versions (version integer, works_with integer)").await;
        let tables = ["b", "c", "d"]
            .map(|table| format!("create table {table}_versions (like a_versions);"));
        session.execute(&tables.concat()).await;
        session.execute("begin; lock table a_versions, b_versions, c_versions, d_versions").await;

        assert_opens_behind(&servers, &["a", "b", "c", "d"].map(of), of("outbox")).await;
    }
}

#[tokio::test]
async fn an_outbox_opens_behind_locked_files() {
    let folder = tempfile::tempdir().unwrap();
    let url = |name: &str| format!("sqlite:{}/{name}.db", folder.path().display());
    let mut locks = Vec::new();
    for name in ["a", "b", "c", "d"] {
        let mut session = Session::open(&format!("{}?mode=rwc", url(name))).await;
        session.execute("create table orders (id); begin exclusive").await;
        locks.push(session);
    }

    let of = |name| with_long_timeouts(&url(name), "outbox");
    assert_opens_behind(&servers(20), &["a", "b", "c", "d"].map(of), of("healthy")).await;
}
