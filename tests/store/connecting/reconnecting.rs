//! New connections follow a changed address, password or certificate, and old ones are replaced and
//! closed properly.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outboxd_fakes::Shortcuts as _;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{
    Notify, Primary, Store, StoreOptions, Verdict, examine, find_primary, migrate,
};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::{Behavior, Proxy};
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane};

const SHORT_AGE: Duration = Duration::from_millis(200);

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn database(store: &TestStore) -> &str {
    store.options.url.split(['/', '?']).nth(3).expect("a name")
}

/// Options with a short maximum age, whose URL a test can replace as if it were in a file.
fn with_url_file(options: &StoreOptions, url: String) -> (StoreOptions, Arc<Mutex<String>>) {
    let file = Arc::new(Mutex::new(url.clone()));
    let read = file.clone();
    let mut options = StoreOptions { url, connection_age_max: SHORT_AGE, ..options.clone() };
    options.url_reader = Some(Arc::new(move || read.lock().unwrap().clone()));
    (options, file)
}

async fn count(connection: &mut PgConnection, query: &str) -> i64 {
    sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(connection).await.unwrap()
}

async fn a_relay_leaves_a_server_that_still_works(old: TestStore, new: TestStore) -> Store {
    let (options, file) = with_url_file(&old.options, old.options.url.clone());
    let relay = Store::connect(&options).await.unwrap();
    relay.outbox.due_topics().await.unwrap();
    new.publish_one(draft(TOPIC)).await;

    file.lock().unwrap().clone_from(&new.options.url);

    let claim = async || {
        relay.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap().claims
    };
    until("the new server's message is claimed", async || !claim().await.is_empty()).await;
    relay
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_connections_are_replaced_at_their_maximum_age() {
    a_relay_leaves_a_server_that_still_works(TestStore::mysql().await, TestStore::mysql().await)
        .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_connections_and_the_listener_are_replaced_at_their_maximum_age() {
    let new =
        TestStore::postgres().await.reconnect(|options| options.notify = Notify::PollOnly).await;
    let old =
        TestStore::postgres().await.reconnect(|options| options.notify = Notify::Listen).await;
    let mut observer = new.postgres_connection().await;
    let notify = format!("notify \"{}\"", new.options.table.channel());

    let relay = a_relay_leaves_a_server_that_still_works(old, new).await;

    let listeners = "select count(*) from pg_stat_activity \
                     where application_name = 'outboxd listener' and datname = current_database()";
    until("the listener has moved", async || count(&mut observer, listeners).await == 1).await;
    sqlx::raw_sql(AssertSqlSafe(notify)).execute(&mut observer).await.unwrap();
    assert_ne!(relay.outbox.wait_for_work(Duration::from_secs(60)).await, WakeCause::Poll);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_connections_stay_in_use_while_no_new_one_can_be_opened() {
    let store = TestStore::postgres().await;
    let proxy = Proxy::for_postgres(TestPostgres::shared().socket_folder());
    let options = StoreOptions { notify: Notify::PollOnly, ..store.options.clone() };
    let (options, file) = with_url_file(&options, store.options.url.clone());
    let relay = Store::connect(&options).await.unwrap();
    relay.outbox.due_topics().await.unwrap();

    *file.lock().unwrap() = proxy.postgres_url("missing");

    let renewals_failed = async || {
        relay.outbox.due_topics().await.expect("the old connection works");
        proxy.opened() >= 3
    };
    until("several renewals have failed", renewals_failed).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_hosts_in_a_list_are_skipped_if_silent_down_or_read_only() {
    let read_only = TestPostgres::start_with(&["default_transaction_read_only=on"]);
    let primary = TestPostgres::shared();
    let [silent, to_read_only, to_primary] =
        [primary, &read_only, primary].map(|server| Proxy::for_postgres(server.socket_folder()));
    silent.behave(Behavior::Blackhole);
    let down = Proxy::for_socket(read_only.socket_folder().join("missing"));
    let options = |proxies: &[&Proxy]| {
        let hosts: Vec<_> =
            proxies.iter().map(|proxy| format!("127.0.0.1:{}", proxy.port())).collect();
        let url = format!(
            "postgresql://postgres@{}/postgres?target_session_attrs=read-write",
            hosts.join(",")
        );
        StoreOptions { url, ..StoreOptions::default() }
    };

    let chosen =
        find_primary(&options(&[&silent, &down, &to_read_only, &to_primary])).await.unwrap();
    let findings = examine(&options(&[&down, &to_read_only]), Duration::MAX).await.unwrap();
    let no_primary = find_primary(&options(&[&down, &to_read_only])).await.err().unwrap();
    let error = find_primary(&options(&[&down, &down])).await.err().unwrap();

    assert!(matches!(chosen, Primary::Postgres(server) if server.get_port() == to_primary.port()));
    assert!(
        findings[0].verdict == Verdict::Fail && findings[0].found.contains("read-only"),
        "{findings:?}"
    );
    assert!(no_primary.to_string().contains("the server is read-only"), "{no_primary}");
    assert!(error.is_unavailable() && error.reason().contains("no server"), "{error}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_connections_are_not_replaced_by_read_only_ones() {
    let store = TestStore::postgres().await;
    let proxy = Proxy::for_postgres(TestPostgres::shared().socket_folder());
    let options = StoreOptions { notify: Notify::PollOnly, ..store.options.clone() };
    let (options, file) = with_url_file(&options, store.options.url.clone());
    let relay = Store::connect(&options).await.unwrap();
    relay.outbox.due_topics().await.unwrap();

    let url = proxy.postgres_url(database(&store));
    *file.lock().unwrap() = format!("{url}&options[default_transaction_read_only]=on");

    let renewals_failed = async || {
        relay.outbox.due_topics().await.expect("the old connection works");
        proxy.opened() >= 3
    };
    until("several renewals have failed", renewals_failed).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_standby_serves_reads_while_the_primary_is_silent() {
    let store = TestStore::postgres().await;
    let [silent, standby] =
        [(); 2].map(|()| Proxy::for_postgres(TestPostgres::shared().socket_folder()));
    silent.behave(Behavior::Blackhole);
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", silent.port(), standby.port());
    let url = format!(
        "postgres://postgres@{hosts}/{}?options[default_transaction_read_only]=on",
        database(&store)
    );
    let options = StoreOptions {
        url,
        notify: Notify::PollOnly,
        statement_timeout: LEASE,
        ..store.options.clone()
    };

    assert!(Store::connect(&options).await.unwrap().admin.stats().await.unwrap().is_empty());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_reports_that_a_schema_in_the_url_has_no_effect() {
    let url = format!("{}&schema=app&connection_limit=5", TestPostgres::shared().database());
    let options = StoreOptions {
        url: url.replace("postgres:", "postgresql+psycopg:"),
        ..StoreOptions::default()
    };
    migrate(&options).await.unwrap();

    let findings = examine(&options, Duration::MAX).await.unwrap();

    let found = |check| &findings.iter().find(|finding| finding.check == check).expect(check).found;
    assert!(found("search path").contains("\"app\""), "{findings:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_counts_no_abandoned_session() {
    let store = TestStore::postgres().await;
    let mut observer = store.postgres_connection().await;
    let sessions = |column| {
        format!("select {column} from pg_stat_database where datname = '{}'", database(&store))
    };
    let before = count(&mut observer, &sessions("sessions")).await;
    let abandoned = count(&mut observer, &sessions("sessions_abandoned")).await;
    let options = StoreOptions {
        connection_age_max: SHORT_AGE,
        notify: Notify::Listen,
        ..store.options.clone()
    };
    let relay = Store::connect(&options).await.unwrap();

    let were_replaced = async || {
        relay.outbox.due_topics().await.unwrap();
        count(&mut observer, &sessions("sessions")).await > before + 20
    };
    until("connections and listener were replaced several times", were_replaced).await;

    assert_eq!(count(&mut observer, &sessions("sessions_abandoned")).await, abandoned);
    observer.close().await.unwrap();
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_counts_no_aborted_client() {
    let server = TestMySql::start();
    let store = TestStore::mysql_on(&server).await;
    let mut observer = store.mysql_connection().await;
    let mut status = async |name: &str| {
        let query = sqlx::raw_sql(AssertSqlSafe(format!("show global status like '{name}'")));
        sqlx::Row::get_unchecked::<String, _>(&query.fetch_one(&mut observer).await.unwrap(), 1)
    };
    store.admin.stats().await.unwrap();
    store.outbox.due_topics().await.unwrap();

    drop(store);

    until("the connections are closed", async || status("Threads_connected").await == "1").await;
    assert_eq!(status("Aborted_clients").await, "0");
}
