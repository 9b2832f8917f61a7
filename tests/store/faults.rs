//! A database that is down, frozen, locked, full or read-only gives an error in bounded time, and
//! work resumes soon after.

use std::cell::Cell;
use std::time::{Duration, Instant};

use outboxd_core::{LeaseStatus, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::ErrorClass;
use outboxd_store::delivery::DeliveryStore;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{Listening, Notify, OutboxError, Pooler, Store, StoreOptions, migrate};
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use crate::backend::reason_of;
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, held, lane, settlement};

const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the store waits for a server that doesn't respond: the timeout plus two seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(7);

/// The longest wait for an event that should come soon, on a busy machine. `tests/chaos` measures
/// the real delay.
const SOON: Duration = Duration::from_secs(60);

/// Starts a server for one test, with an outbox in it.
async fn own_server(settings: &[&str]) -> (TestPostgres, StoreOptions, Store) {
    let settings: Vec<String> = settings.iter().map(|setting| setting.to_string()).collect();
    let server = tokio::task::spawn_blocking(move || {
        TestPostgres::start_with(&settings.iter().map(String::as_str).collect::<Vec<_>>())
    })
    .await
    .unwrap();
    let options = StoreOptions {
        url: server.url(),
        statement_timeout: TIMEOUT,
        lock_timeout: TIMEOUT / 2,
        ..StoreOptions::default()
    };
    migrate(&options).await.unwrap();
    let store = Store::connect(&options).await.unwrap();
    (server, options, store)
}

async fn publish(options: &StoreOptions) {
    let message = outboxd_client::NewMessage::from_json(TOPIC, "{}");
    outboxd_test_support::sql::publish(
        &options.url,
        &options.table.to_string(),
        1 << 20,
        vec![message],
    )
    .await
    .unwrap();
}

async fn claim(store: &Store) -> Result<Vec<outboxd_core::Claim>, OutboxError> {
    Ok(store.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await?.claims)
}

fn unavailable<T: std::fmt::Debug>(result: Result<T, OutboxError>) -> String {
    match result {
        Err(error) if error.is_temporary() => error.reason(),
        other => panic!("not unavailable: {other:?}"),
    }
}

/// Claims until a claim fails because the server is down or read-only, and returns the error. The
/// first claims may succeed, since backends outlive their postmaster by a moment.
async fn until_it_fails(store: &Store) -> String {
    let started = Instant::now();
    loop {
        let claimed = claim(store).await;
        if claimed.is_err() {
            return unavailable(claimed);
        }
        assert!(started.elapsed() < SOON, "it works still");
    }
}

/// Claims until a claim succeeds.
async fn until_it_works(store: &Store) {
    let started = Instant::now();
    while let Err(error) = claim(store).await {
        assert!(started.elapsed() < SOON, "still: {error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits as a relay does, and returns whether a notification ended the wait.
async fn woken(outbox: &dyn DeliveryStore, at_most: Duration) -> bool {
    let deadline = Instant::now() + at_most;
    while Instant::now() < deadline {
        if outbox.wait_for_work(Duration::from_millis(200)).await != WakeCause::Poll {
            return true;
        }
    }
    false
}

/// Publishes until the relay is woken. The first publish may come before the new listener has
/// registered the relay as idle, and then sends no notification.
async fn until_a_publish_wakes(store: &Store, options: &StoreOptions) {
    let started = Instant::now();
    while store.admin.listening() != Listening::Yes {
        assert!(started.elapsed() < SOON, "nobody listens");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    while woken(&*store.outbox, Duration::from_millis(400)).await {}
    publish(options).await;
    while !woken(&*store.outbox, Duration::from_secs(2)).await {
        assert!(started.elapsed() < SOON, "no publish wakes the relay");
        publish(options).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_frozen_server_is_an_error_in_bounded_time_and_work_resumes_when_it_thaws() {
    let (server, options, store) = own_server(&[]).await;
    publish(&options).await;
    let claims = claim(&store).await.unwrap();
    server.freeze();

    let delivered = settlement(&claims[0], Transition::Delivered);
    let (claimed, settled, pinged) = tokio::join!(
        async { (unavailable(claim(&store).await), Instant::now()) },
        async {
            (
                unavailable(store.outbox.settle(std::slice::from_ref(&delivered)).await),
                Instant::now(),
            )
        },
        async { (unavailable(store.admin.ping().await), Instant::now()) },
    );

    for (text, failed_at) in [&claimed, &settled, &pinged] {
        assert!(text.contains("no response within"), "{text}");
        let apart = claimed.1.max(*failed_at) - claimed.1.min(*failed_at);
        assert!(apart < RESPONSE_TIMEOUT, "one waited for the other's timeout: {apart:?}");
    }
    server.thaw();
    until_it_works(&store).await;
    // The first settle may have been written before the connection closed. If so, the second one
    // finds its lease lost.
    let again = store.outbox.settle(&[delivered]).await.unwrap();
    let state = store.admin.show(claims[0].message.id).await.unwrap().unwrap().summary.state;
    assert!(
        state == "delivered" && (again == [LeaseStatus::Held] || again == [LeaseStatus::Lost]),
        "{state} {again:?}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn after_a_claim_finds_its_connection_dead_a_settle_uses_a_new_one() {
    let (server, options, _) = own_server(&[]).await;
    let proxy = Proxy::for_postgres(server.socket_folder());
    let store =
        Store::connect(&StoreOptions { url: proxy.postgres_url("postgres"), ..options.clone() })
            .await
            .unwrap();
    publish(&options).await;
    let claims = claim(&store).await.unwrap();
    assert_eq!(store.outbox.renew(&[held(&claims[0])], LEASE).await.unwrap(), [LeaseStatus::Held]);

    proxy.half_open();
    unavailable(claim(&store).await);

    let delivered = settlement(&claims[0], Transition::Delivered);
    assert_eq!(store.outbox.settle(&[delivered]).await.unwrap(), [LeaseStatus::Held]);
    claim(&store).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_killed_server_is_an_error_and_work_resumes_when_it_is_back() {
    let (server, options, store) = own_server(&[]).await;
    publish(&options).await;
    claim(&store).await.unwrap();

    for _ in 0..3 {
        server.kill();
        until_it_fails(&store).await;
        unavailable(store.admin.stats().await);
        server.restart();

        until_it_works(&store).await;
        until_a_publish_wakes(&store, &options).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn terminated_connections_are_opened_again() {
    let (_server, options, store) = own_server(&[]).await;
    publish(&options).await;
    let claims = claim(&store).await.unwrap();
    let mut connection = PgConnection::connect(&options.url).await.unwrap();
    for _ in 0..5 {
        let sql = "select count(pg_terminate_backend(pid)) from pg_stat_activity where application_name like 'outboxd%'";
        let (ended,): (i64,) = sqlx::query_as(sql).fetch_one(&mut connection).await.unwrap();
        assert!(ended > 0);

        until_it_works(&store).await;
        let renewed = match store.outbox.renew(&[held(&claims[0])], LEASE).await {
            Ok(statuses) => statuses,
            Err(_) => store.outbox.renew(&[held(&claims[0])], LEASE).await.unwrap(),
        };
        assert_eq!(renewed, [LeaseStatus::Held]);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn slow_claims_do_not_keep_a_result_from_being_settled() {
    let (_server, options, _) = own_server(&[]).await;
    let patient = Duration::from_secs(20);
    let options = StoreOptions { statement_timeout: patient, lock_timeout: patient, ..options };
    let store = Store::connect(&options).await.unwrap();
    publish(&options).await;
    let claims = claim(&store).await.unwrap();
    let mut connection = PgConnection::connect(&options.url).await.unwrap();
    let mut lock = connection.begin().await.unwrap();
    // Claims read this table, settles do not.
    sqlx::query("lock table outbox_control in access exclusive mode")
        .execute(&mut *lock)
        .await
        .unwrap();
    let slow: Vec<_> = (0..8)
        .map(|_| {
            let store = store.clone();
            tokio::spawn(async move { claim(&store).await })
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(100)).await;

    let renewed = store.outbox.renew(&[held(&claims[0])], LEASE).await.unwrap();
    let settled =
        store.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await.unwrap();

    assert_eq!([renewed, settled].concat(), [LeaseStatus::Held; 2]);
    assert!(slow.iter().all(|claim| !claim.is_finished()), "the claims were not slow");
    lock.rollback().await.unwrap();
    for claim in slow {
        claim.await.unwrap().unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_locked_table_is_an_error_after_the_lock_timeout() {
    let (_server, options, store) = own_server(&[]).await;
    let mut connection = PgConnection::connect(&options.url).await.unwrap();
    let mut lock = connection.begin().await.unwrap();
    sqlx::query("lock table outbox in access exclusive mode").execute(&mut *lock).await.unwrap();

    let text = unavailable(claim(&store).await);

    assert!(text.contains("55P03"), "{text}");
    lock.rollback().await.unwrap();
    claim(&store).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_without_a_free_connection_is_unavailable() {
    let (server, options, store) =
        own_server(&["max_connections=8", "superuser_reserved_connections=0"]).await;
    let mut taken = Vec::new();
    while let Ok(connection) = PgConnection::connect(&server.url()).await {
        taken.push(connection);
    }
    let other =
        Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await.unwrap();

    let text = unavailable(claim(&other).await);

    assert!(text.contains("53300"), "{text}");
    drop(taken);
    until_it_works(&other).await;
    drop(store);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_read_only_server_is_waited_for() {
    let (server, _options, store) = own_server(&[]).await;
    let mut connection = PgConnection::connect(&server.url()).await.unwrap();
    let mut set = async |value: &str| {
        let sql = format!("alter system set default_transaction_read_only = {value}");
        sqlx::query("set transaction_read_only = off").execute(&mut connection).await.unwrap();
        sqlx::query("set default_transaction_read_only = off")
            .execute(&mut connection)
            .await
            .unwrap();
        sqlx::query(AssertSqlSafe(sql)).execute(&mut connection).await.unwrap();
        sqlx::query("select pg_reload_conf()").execute(&mut connection).await.unwrap();
    };
    set("on").await;
    let text = until_it_fails(&store).await;

    assert!(text.contains("25006"), "{text}");
    set("off").await;
    until_it_works(&store).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_revoked_privilege_is_named_and_a_grant_fixes_it() {
    let (server, options, _) = own_server(&[]).await;
    let mut connection = PgConnection::connect(&server.url()).await.unwrap();
    let mut run =
        async |sql: &'static str| sqlx::raw_sql(sql).execute(&mut connection).await.unwrap();
    run("create role relay login; grant usage on schema public to relay;
        grant select, update, delete on outbox to relay;
        grant select, insert, update, delete on outbox_control, outbox_keys, outbox_sleepers, outbox_versions to relay;
        grant select, update on sequence outbox_asleep to relay")
    .await;
    let url = options.url.replace("user=postgres", "user=relay");
    let options = StoreOptions { url, ..options };
    let store = Store::connect(&options).await.unwrap();
    // These privileges are enough for a relay.
    outboxd_store::check_version(&options).await.unwrap();
    assert_eq!(migrate(&options).await.unwrap().from, 10);
    claim(&store).await.unwrap();

    run("revoke update on outbox from relay").await;
    let text = reason_of(ErrorClass::Broken, claim(&store).await);
    run("grant update on outbox to relay").await;

    assert!(text.contains("permission denied") && text.contains("42501"), "{text}");
    claim(&store).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_half_open_listener_is_found_and_replaced() {
    let (server, options, store) = own_server(&[]).await;
    publish(&options).await;
    store.outbox.wait_for_work(Duration::from_secs(5)).await;
    let mut connection = PgConnection::connect(&options.url).await.unwrap();
    let sql = "select pid from pg_stat_activity where application_name = 'outboxd listener'";
    let (pid,): (i32,) = sqlx::query_as(sql).fetch_one(&mut connection).await.unwrap();
    while woken(&*store.outbox, Duration::from_millis(400)).await {}
    server.signal(pid as u32, outboxd_test_support::postgres::SIGSTOP);

    // The listener writes after five seconds and gives up two seconds later; the new connection
    // raises the signal.
    assert!(woken(&*store.outbox, SOON).await);
    until_a_publish_wakes(&store, &options).await;
    server.signal(pid as u32, outboxd_test_support::postgres::SIGCONT);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_long_outage_is_logged_once_and_so_is_its_end() {
    let (server, options, store) = own_server(&[]).await;
    // The subscriber is for the whole program and counts by thread: all tasks of this test run on
    // its own thread.
    let _ = tracing::subscriber::set_global_default(CountLines);
    LINES.set(0);
    store.outbox.wait_for_work(Duration::from_secs(1)).await;

    server.kill();
    until_it_fails(&store).await;
    let until = Instant::now() + Duration::from_secs(3);
    while Instant::now() < until {
        unavailable(claim(&store).await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let lost = LINES.get();
    server.restart();
    until_it_works(&store).await;
    until_a_publish_wakes(&store, &options).await;

    assert_eq!((lost, LINES.get()), (1, 2));
}

thread_local! {
    static LINES: Cell<u32> = const { Cell::new(0) };
}

/// Counts the log lines of our own crates at info and above.
struct CountLines;

impl tracing::Subscriber for CountLines {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::INFO && metadata.target().starts_with("outboxd")
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, _: &tracing::Event<'_>) {
        LINES.set(LINES.get() + 1);
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_dropped_claim_leaves_no_transaction_open() {
    for pooler in [Pooler::None, Pooler::Transaction] {
        let store = TestStore::postgres().await.reconnect(|options| options.pooler = pooler).await;
        store.publish(vec![draft(TOPIC); 50]).await;
        for micros in (0..3_000).step_by(100) {
            let lanes = [lane(TOPIC, 1)];
            let claim = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX);
            // The timeout drops the claim at a random point.
            let _ = tokio::time::timeout(Duration::from_micros(micros), claim).await;
        }

        store.claim(1).await;

        let sql = "select count(*) from pg_stat_activity
            where datname = current_database() and application_name like 'outboxd%' and state like 'idle in transaction%'";
        let mut connection = store.postgres_connection().await;
        let started = Instant::now();
        // The claim that was dropped last may still be between its begin and its commit.
        while sqlx::query_scalar::<_, i64>(sql).fetch_one(&mut connection).await.unwrap() > 0 {
            assert!(started.elapsed() < SOON, "a transaction stays open");
        }
    }
}

#[tokio::test]
async fn a_store_can_be_created_while_the_server_is_down() {
    let options = StoreOptions {
        url: "postgres:///nowhere?host=/nonexistent".into(),
        ..StoreOptions::default()
    };

    let store = Store::connect(&options).await.unwrap();

    unavailable(claim(&store).await);
    unavailable(migrate(&options).await);
    assert_eq!(store.outbox.wait_for_work(Duration::from_millis(10)).await, WakeCause::Poll);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_commit_that_waits_for_a_lost_standby_is_unknown_and_leaves_no_session() {
    let (server, options, _) =
        own_server(&["synchronous_standby_names=lost", "synchronous_commit=local"]).await;
    publish(&options).await;
    publish(&options).await;
    let mut watcher = PgConnection::connect(&options.url).await.unwrap();
    // Like Vault's credentials, the login sets a role, which can't see the login's sessions.
    server.execute(
        "create role shop in role pg_read_all_data, pg_write_all_data;
         alter role current_user set synchronous_commit = on;
         alter role current_user set role shop",
    );
    let waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'";
    let mut count_waiting =
        async || sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut watcher).await.unwrap();
    for pooler in [Pooler::None, Pooler::Transaction] {
        let options =
            StoreOptions { pooler, statement_timeout: Duration::from_secs(2), ..options.clone() };
        let store = Store::connect(&options).await.unwrap();
        let claims = claim(&store).await.unwrap();

        unavailable(store.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await);
        assert_eq!(count_waiting().await, 1);
        store.outbox.due_topics().await.unwrap();

        let started = Instant::now();
        while count_waiting().await > 0 {
            assert!(started.elapsed() < SOON, "{pooler:?}");
        }
    }
}
