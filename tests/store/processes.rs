//! Several processes on one SQLite file, and files that cannot be used.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use outboxd_client::{NewMessage, Outbox, publish};
use outboxd_core::Transition;
use outboxd_fakes::Shortcuts as _;
use outboxd_store::ErrorClass;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{Migrated, Notify, Store, StoreOptions, migrate};
use outboxd_test_support::disk::SmallDisk;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection};

use crate::backend::reason_of;
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane, settlement};

const EACH: usize = 60;

/// Starts this test program again, so that it runs `child_process` in the role `part`.
fn child(part: &str, url: &str) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "processes::child_process", "--ignored", "--nocapture"])
        .env("OUTBOXD_TEST_PART", part)
        .env("OUTBOXD_TEST_URL", url)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The entry point of the child processes. It isn't a test by itself.
#[tokio::test]
#[ignore = "started by other tests"]
async fn child_process() {
    let Ok(url) = std::env::var("OUTBOXD_TEST_URL") else { return };
    match std::env::var("OUTBOXD_TEST_PART").unwrap().as_str() {
        "produce" => produce(&url, EACH, Duration::ZERO).await,
        "produce slowly" => produce(&url, 12, Duration::from_millis(250)).await,
        "relay" => relay(&url).await,
        "migrate for ever" => loop {
            migrate(&StoreOptions { url: url.clone(), ..StoreOptions::default() }).await.unwrap();
            println!("migrated");
            let undo =
                "begin; drop table outbox; drop table outbox_versions; drop table outbox_control;
                drop table outbox_keys; commit";
            sqlx::raw_sql(undo)
                .execute(&mut sqlx::SqliteConnection::connect(&url).await.unwrap())
                .await
                .unwrap();
        },
        other => panic!("{other}"),
    }
}

/// Publishes as an application does, and prints the time of each commit. Microseconds since the
/// epoch.
async fn produce(url: &str, count: usize, pause: Duration) {
    let options: SqliteConnectOptions = url.parse().unwrap();
    let mut connection = options.busy_timeout(Duration::from_secs(30)).connect().await.unwrap();
    for n in 0..count {
        tokio::time::sleep(pause).await;
        let mut transaction = connection.begin_with("begin immediate").await.unwrap();
        publish(&mut transaction, &Outbox::default(), NewMessage::from_json(TOPIC, n.to_string()))
            .await
            .unwrap();
        if n % 5 == 4 && pause.is_zero() {
            transaction.rollback().await.unwrap();
            continue;
        }
        transaction.commit().await.unwrap();
        println!("committed {}", now_us());
    }
}

/// Delivers until no message came for a while.
async fn relay(url: &str) {
    let store =
        Store::connect(&StoreOptions { url: url.into(), ..StoreOptions::default() }).await.unwrap();
    let mut idle = 0;
    while idle < 8 {
        let claims = store
            .outbox
            .claim_oldest(&[lane(TOPIC, 7)], LEASE, LAPSES_MAX)
            .await
            .expect("claim")
            .claims;
        if claims.is_empty() {
            idle += 1;
            store.outbox.wait_for_work(Duration::from_millis(500)).await;
            continue;
        }
        idle = 0;
        let held: Vec<_> = claims.iter().map(crate::backend::held).collect();
        store.outbox.renew(&held, LEASE).await.expect("renew");
        let settled: Vec<_> =
            claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
        for status in store.outbox.settle(&settled).await.expect("settle") {
            println!("settled {status:?}");
        }
    }
}

fn now_us() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros()
}

#[tokio::test(flavor = "multi_thread")]
async fn eight_producers_and_two_relays_share_a_file_without_an_error() {
    let store = TestStore::sqlite().await;
    let url = store.options.url.clone();
    let children: Vec<_> = std::iter::repeat_n("produce", 8)
        .chain(["relay"; 2])
        .map(|part| child(part, &url))
        .collect();

    let mut lines = Vec::new();
    for child in children {
        let output =
            tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}");
        lines.extend(text.lines().map(str::to_string));
    }

    let count = |what: &str| lines.iter().filter(|line| line.contains(what)).count();
    let committed = 8 * (EACH - EACH / 5);
    assert_eq!(count("committed "), committed);
    assert_eq!((count("settled Held"), count("settled Lost")), (committed, 0));
    assert_eq!(store.admin.stats().await.unwrap()[0].delivered, committed as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_process_s_commit_is_claimed_at_once_by_an_idle_relay() {
    let store = TestStore::sqlite().await;
    while store.outbox.wait_for_work(Duration::from_millis(300)).await != WakeCause::Poll {}
    let mut producer = child("produce slowly", &store.options.url);
    let output = BufReader::new(producer.stdout.take().unwrap());
    let committed = tokio::task::spawn_blocking(move || {
        let lines = output.lines().map_while(Result::ok);
        let times = lines.filter_map(|line| {
            line.split_once("committed ").and_then(|(_, time)| time.parse::<u128>().ok())
        });
        times.collect::<Vec<_>>()
    });

    // The loop waits as a relay does; its poll is too slow to be the reason for a wake.
    let deadline = Instant::now() + Duration::from_secs(30);
    let mut claimed = Vec::new();
    while claimed.len() < 12 {
        assert!(Instant::now() < deadline, "{} of 12 were claimed", claimed.len());
        store.outbox.wait_for_work(Duration::from_secs(600)).await;
        claimed.extend(store.claim(5).await.iter().map(|_| now_us()));
    }

    let committed = committed.await.unwrap();
    producer.wait().unwrap();
    // The producer prints after its commit has returned, so the claim may even come first.
    let mut waits: Vec<_> = committed
        .iter()
        .zip(&claimed)
        .map(|(committed, claimed)| claimed.saturating_sub(*committed))
        .collect();
    waits.sort_unstable();
    println!("from commit to claim, microseconds: {waits:?}");
    // A busy machine may delay some of the messages, but not all. A poll would take ten minutes.
    assert!(waits[0] <= 20_000 && waits[6] <= 900_000, "{waits:?}");
}

#[tokio::test]
async fn a_migration_that_is_killed_halfway_can_be_run_again() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("outbox.db").display());
    let options =
        StoreOptions { url: url.clone(), notify: Notify::PollOnly, ..StoreOptions::default() };
    for round in 0..10u64 {
        let mut migrating = child("migrate for ever", &url);
        // The kill hits a random point after the first migration.
        let mut line = String::new();
        let mut output = BufReader::new(migrating.stdout.take().unwrap());
        while !line.contains("migrated") {
            line.clear();
            assert!(output.read_line(&mut line).unwrap() > 0);
        }
        std::thread::sleep(Duration::from_micros(700 * round));
        migrating.kill().unwrap();
        migrating.wait().unwrap();

        migrate(&options).await.unwrap();

        Store::connect(&options).await.unwrap().outbox.due_topics().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_terminated_migration_on_postgres_leaves_nothing_behind() {
    let store = TestStore::postgres().await;
    let options = StoreOptions {
        table: outboxd_store::TableName::parse("shop.other").unwrap(),
        ..store.options.clone()
    };
    let mut connection = store.postgres_connection().await;
    // The lock stops the migration at its last statement but one.
    let mut lock = connection.begin().await.unwrap();
    sqlx::raw_sql("create table shop.other_control (topic text)")
        .execute(&mut *lock)
        .await
        .unwrap();
    let migrating = tokio::spawn({
        let options = options.clone();
        async move { migrate(&options).await }
    });
    let mut other = store.postgres_connection().await;
    let sql = "select count(pg_terminate_backend(pid)) from pg_stat_activity
        where datname = current_database() and application_name = 'outboxd' and wait_event_type = 'Lock'";
    for _ in 0..500 {
        let (ended,): (i64,) = sqlx::query_as(sql).fetch_one(&mut other).await.unwrap();
        if ended > 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(migrating.await.unwrap().as_ref().is_err_and(|error| error.is_unavailable()));
    lock.rollback().await.unwrap();

    assert_eq!(migrate(&options).await.unwrap(), Migrated { from: 0, to: 10 });
}

#[tokio::test]
async fn a_file_that_cannot_be_used_says_why() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    std::fs::write(
        path("text.db"),
        "this is no database, but long enough to be read as a header of one.........................",
    )
    .unwrap();
    std::fs::create_dir(path("folder.db")).unwrap();
    let file = |name: &str| format!("sqlite:{}", path(name).display());
    for (url, why) in [
        (file("missing.db"), "cannot be opened"),
        (file("text.db"), "not a database"),
        (file("folder.db"), "cannot be opened"),
        (file("none/outbox.db"), "check its folder"),
    ] {
        let store = Store::connect(&StoreOptions { url: url.clone(), ..StoreOptions::default() })
            .await
            .unwrap();
        let text = reason_of(ErrorClass::Broken, store.admin.ping().await);
        assert!(text.contains(why), "{url}: {text}");
    }
    for url in ["sqlite::memory:", "sqlite:x?mode=memory"] {
        assert!(
            Store::connect(&StoreOptions { url: url.into(), ..StoreOptions::default() })
                .await
                .is_err()
        );
    }
    let options = StoreOptions { url: file("good.db"), ..StoreOptions::default() };
    migrate(&options).await.unwrap();
    let read_only = StoreOptions { url: format!("{}?mode=ro", options.url), ..options };
    let store = Store::connect(&read_only).await.unwrap();
    let text = reason_of(
        ErrorClass::Broken,
        store.outbox.claim_oldest(&[lane("a", 1)], LEASE, LAPSES_MAX).await,
    );
    assert!(text.contains("read-only"), "{text}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_full_disk_is_reported_and_claims_resume_afterwards() {
    let disk = SmallDisk::mount(2);
    let url = format!("sqlite:{}", disk.folder().join("outbox.db").display());
    let options = StoreOptions { url, notify: Notify::PollOnly, ..StoreOptions::default() };
    migrate(&options).await.unwrap();
    let store = Store::connect(&options).await.unwrap();
    outboxd_test_support::sql::publish(
        &options.url,
        "outbox",
        1 << 20,
        vec![NewMessage::from_json(TOPIC, "{}")],
    )
    .await
    .unwrap();
    disk.fill();

    let text = reason_of(
        ErrorClass::Unavailable,
        store.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await,
    );
    disk.clear();

    assert!(text.contains("disk is full") || text.contains("disk may be full"), "{text}");
    assert_eq!(
        store.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap().claims.len(),
        1
    );
}

#[tokio::test]
async fn a_file_that_is_replaced_or_removed_while_open_is_noticed() {
    let store = TestStore::sqlite().await;
    store.publish_one(draft(TOPIC)).await;
    store.claim_one().await;
    let path = store.options.url.strip_prefix("sqlite:").unwrap().to_string();
    let claim = async || store.outbox.claim_oldest(&[lane(TOPIC, 5)], LEASE, LAPSES_MAX).await;
    let other = TestStore::sqlite().await;
    let mine = other.publish_one(draft(TOPIC)).await;
    drop(other.another_relay().await);
    sqlx::raw_sql("pragma wal_checkpoint(truncate)")
        .execute(&mut other.sqlite_connection().await)
        .await
        .unwrap();

    remove(&path);
    std::fs::copy(other.options.url.strip_prefix("sqlite:").unwrap(), &path).unwrap();
    let text = reason_of(ErrorClass::Unavailable, claim().await);
    assert!(text.contains("was replaced"), "{text}");
    assert_eq!(claim().await.unwrap().claims[0].message.id, mine);

    remove(&path);
    let text = reason_of(ErrorClass::Unavailable, claim().await);
    assert!(text.contains("was removed"), "{text}");
    let text = reason_of(ErrorClass::Broken, claim().await);
    assert!(text.contains("cannot be opened"), "{text}");
}

fn remove(path: &str) {
    for end in ["", "-wal", "-shm"] {
        let _ = std::fs::remove_file(Path::new(&format!("{path}{end}")));
    }
}

#[tokio::test]
async fn a_claim_waits_for_a_producers_transaction_and_reports_the_lock_after_its_timeout() {
    let store = TestStore::sqlite().await;
    let patient = store.outbox.clone();
    let store = store.reconnect(|options| options.statement_timeout = Duration::from_secs(1)).await;
    store.publish_one(draft(TOPIC)).await;
    let mut connection = store.sqlite_connection().await;
    let long = connection.begin_with("begin immediate").await.unwrap();

    let mut said = Vec::new();
    // On a stalled machine SQLite doesn't respond in time, and the store reports that instead.
    while said.len() < 3 && !said.iter().any(|text: &String| text.contains("stayed locked")) {
        let text = reason_of(
            ErrorClass::Unavailable,
            store.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await,
        );
        said.push(text);
    }
    assert!(said.last().is_some_and(|text| text.contains("stayed locked")), "{said:?}");
    let waiting =
        tokio::spawn(
            async move { patient.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await },
        );
    tokio::time::sleep(Duration::from_millis(200)).await;
    long.rollback().await.unwrap();

    assert_eq!(waiting.await.unwrap().unwrap().claims.len(), 1);
}
