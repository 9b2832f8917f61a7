//! Connecting to a server: URLs, poolers and privileges. Also covers doctor's warnings about
//! conditions that stop deliveries without an error.

mod reconnecting;
mod tls;

use std::time::Duration;

use outboxd_core::{LeaseStatus, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::ErrorClass;
use outboxd_store::{
    Finding, Notify, Pooler, Store, StoreOptions, Verdict, check_version, examine, migrate,
};
use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;

use crate::backend::reason_of;
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane, settlement};

async fn finding(options: &StoreOptions, check: &str) -> Finding {
    let findings = examine(options, Duration::from_secs(60)).await.unwrap();
    let found = findings.iter().find(|finding| finding.check == check);
    found.unwrap_or_else(|| panic!("nothing was said of {check}: {findings:#?}")).clone()
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_pooler_in_session_mode_needs_no_configuration() {
    let store = TestStore::postgres().await;
    let pooler = tokio::task::spawn_blocking(TestPgBouncer::session_mode).await.unwrap();
    let options = StoreOptions { url: pooler.url_of(&store.options.url), ..store.options.clone() };
    let relay = Store::connect(&StoreOptions {
        lock_timeout: Duration::from_millis(200),
        ..options.clone()
    })
    .await
    .unwrap();
    store.publish(vec![draft(TOPIC); 2]).await;

    let claims =
        relay.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap().claims;
    let settled =
        relay.outbox.settle(&[settlement(&claims[0], Transition::Delivered)]).await.unwrap();

    assert_eq!(settled, [LeaseStatus::Held]);
    assert_eq!(finding(&options, "pooler").await.verdict, Verdict::Ok);
    // The timeouts still apply.
    store.execute("begin; lock table outbox in access exclusive mode").await.unwrap();
    let error = relay.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap_err();
    assert!(error.is_locked(), "{error}");
    store.execute("rollback").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_permanent_refusal_by_a_pooler_is_reported_instead_of_retried() {
    let store = TestStore::postgres().await;
    let poolers = || (TestPgBouncer::statement_mode(), TestPgBouncer::session_mode());
    let (statements, sessions) = tokio::task::spawn_blocking(poolers).await.unwrap();
    let pooled = StoreOptions {
        url: statements.url_of(&store.options.url),
        pooler: Pooler::Transaction,
        notify: Notify::PollOnly,
        ..store.options.clone()
    };
    let nowhere = StoreOptions {
        url: sessions.url_of(&store.options.url).replace("/test", "/nowhere"),
        ..pooled.clone()
    };

    for (options, said) in [(&pooled, "statement pooling mode"), (&nowhere, "does not exist")] {
        // A pooler closes the connection after its refusal. On a busy machine a relay sees only the
        // closed connection, and tries again.
        let refusal = async || match migrate(options).await {
            Err(error) if error.is_broken() => error.reason(),
            other => format!("{other:?}"),
        };
        let mut error = refusal().await;
        if !error.contains(said) {
            println!("tried again after {error}");
            error = refusal().await;
        }
        assert!(error.contains(said), "{error}");
    }
    let found = finding(&pooled, "pooler").await;
    assert!(found.verdict == Verdict::Fail && found.found.contains("statement mode"), "{found:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn libpq_urls_are_accepted_or_refused_with_advice() {
    let store = TestStore::postgres().await;
    // The URL has a user, no host, and the folder of a socket.
    let socket = TestPostgres::shared().socket_folder().display().to_string();
    let database =
        store.options.url.split(['/', '?']).find(|part| part.starts_with("test")).unwrap();
    let options = StoreOptions {
        url: format!("postgres://postgres@/{database}?host={socket}"),
        ..store.options.clone()
    };
    check_version(&options).await.unwrap();

    let wrong = StoreOptions {
        url: "postgres://a:canary@/shop?host=/one,/two&port=1,2,3".into(),
        ..options
    };
    let error = reason_of(ErrorClass::Broken, migrate(&wrong).await);

    assert!(error.contains("3 ports for 2 hosts") && !error.contains("canary"), "{error}");
}

#[tokio::test]
async fn an_sqlite_url_without_a_file_is_refused() {
    for url in ["sqlite:", "sqlite://"] {
        let options = StoreOptions { url: url.into(), ..StoreOptions::default() };

        let error = reason_of(ErrorClass::Broken, migrate(&options).await);

        assert!(error.contains("names no file"), "{error}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn row_level_security_that_hides_messages_from_a_role_is_found() {
    let store = TestStore::postgres().await;
    let role = format!(
        "hidden_{}",
        store.options.url.split(['/', '?']).find(|part| part.starts_with("test")).unwrap()
    );
    store
        .execute(&format!(
            "create role {role} login; grant usage on schema shop to {role};
             grant all on all tables in schema shop to {role}; grant all on all sequences in schema shop to {role};
             alter table outbox enable row level security"
        ))
        .await
        .unwrap();
    let url = store.options.url.replace("user=postgres", &format!("user={role}"));
    let options = StoreOptions { url, ..store.options.clone() };

    let hidden = finding(&options, "row security").await;
    store
        .execute(&format!("create policy outboxd on outbox to {role} using (true)"))
        .await
        .unwrap();
    let shown = finding(&options, "row security").await;

    assert_eq!((hidden.verdict, shown.verdict), (Verdict::Fail, Verdict::Warn));
    assert!(
        hidden.advice.is_some_and(|advice| advice.contains("create policy outboxd on shop.outbox"))
    );
    assert_eq!(
        finding(&store.options, "row security").await.verdict,
        Verdict::Ok,
        "its owner sees all"
    );
    // With its bookkeeping hidden, an outbox would look as if it were missing.
    store.execute("alter table outbox_versions enable row level security").await.unwrap();
    let error = reason_of(ErrorClass::Broken, check_version(&options).await);
    assert!(error.contains("hides all rows of shop.outbox_versions"), "{error}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn doctor_finds_a_sequence_behind_its_table_and_gives_the_fix() {
    let store = TestStore::postgres().await;
    store.publish(vec![draft(TOPIC); 20]).await;
    assert_eq!(finding(&store.options, "sequence").await.verdict, Verdict::Ok);

    store.execute("alter sequence outbox_seq restart").await.unwrap();
    let behind = finding(&store.options, "sequence").await;

    assert_eq!(behind.verdict, Verdict::Fail);
    store.execute(behind.advice.unwrap().trim_start_matches("run: ")).await.unwrap();
    assert_eq!(finding(&store.options, "sequence").await.verdict, Verdict::Ok);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn doctor_finds_a_standby_and_its_errors_are_retryable() {
    let server = tokio::task::spawn_blocking(TestPostgres::start).await.unwrap();
    let store = TestStore::postgres_on(&server).await;
    store.publish_one(draft(TOPIC)).await;
    let options = store.options.clone();
    let server = tokio::task::spawn_blocking(|| {
        server.demote();
        server
    })
    .await
    .unwrap();

    let database = finding(&options, "database").await;
    let relay =
        Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await.unwrap();
    let refused =
        relay.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap_err();

    assert_eq!(database.verdict, Verdict::Fail);
    assert!(
        database.found.contains("a standby")
            && database.advice.is_some_and(|advice| advice.contains("primary"))
    );
    assert!(refused.is_unavailable(), "{refused}");
    for idle in [relay.outbox.due_topics().await.map(drop), relay.admin.ping().await] {
        assert!(
            idle.as_ref()
                .is_err_and(|error| error.is_unavailable() && error.reason().contains("read-only")),
            "{idle:?}"
        );
    }
    drop(tokio::task::spawn_blocking(|| drop(server)).await);
}

/// Citus is not installed for the tests. The table has the columns of its catalog
/// `pg_dist_partition` that tell a table's kind.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn doctor_warns_about_a_local_outbox_beside_distributed_citus_tables() {
    let store = TestStore::postgres().await;
    let catalog = r#"create table orders (id bigint); create table public.pg_dist_partition
        (logicalrelid regclass, partmethod "char", colocationid integer, repmodel "char")"#;
    store.execute(catalog).await.unwrap();

    for (kind, row, verdict) in [
        ("a reference table", "'orders', 'n', 1, 't'", Verdict::Ok),
        ("a local table in the metadata", "'orders', 'n', 0, 's'", Verdict::Ok),
        ("a table distributed by hash", "'orders', 'h', 1, 's'", Verdict::Warn),
        ("a table of a distributed schema", "'orders', 'n', 2, 's'", Verdict::Warn),
        ("an outbox in the metadata", "'outbox', 'n', 0, 's'", Verdict::Fail),
    ] {
        let only_row = format!(
            "truncate public.pg_dist_partition; insert into public.pg_dist_partition values ({row})"
        );
        store.execute(&only_row).await.unwrap();

        assert_eq!(finding(&store.options, "citus").await.verdict, verdict, "{kind}");
    }
}
