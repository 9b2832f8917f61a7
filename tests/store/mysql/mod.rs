//! The ways in which MySQL and MariaDB differ from the other databases, and the helpers that those
//! tests share.

mod connecting;
mod dedup;
mod faults;
mod planner;
mod procedures;
mod publish;
mod read_only;
mod schema;

use std::process::Command;
use std::time::{Duration, Instant};

use outboxd_core::{LeaseStatus, Transition};
use outboxd_store::{Finding, StoreOptions, Verdict, examine};
use outboxd_test_support::mysql::TestMySql;
use sqlx::{AssertSqlSafe, MySqlConnection, Row};

use crate::backend::{TOPIC, TestStore, draft};
use crate::keys::BLOCK;

/// The name of a store's database.
pub fn database(store: &TestStore) -> &str {
    store.options.url.split(['/', '?']).nth(3).expect("a name")
}

/// Creates a user with the grants that docs/reference/sql.md lists for `name`, and returns options
/// that connect as that user.
async fn user_with_documented_grants(store: &TestStore, name: &str) -> StoreOptions {
    let page = include_str!("../../../docs/reference/sql.md");
    let database = database(store);
    let user = format!("{name}_{database}");
    store
        .execute(&format!("create user {user}@localhost identified by 'p@ss/word'"))
        .await
        .unwrap();
    let grants = page.lines().filter_map(|line| line.strip_suffix(&format!(" to '{name}'@'%';")));
    for grant in grants.map(|grant| grant.replace("shop.", &format!("{database}."))) {
        store.execute(&format!("{grant} to {user}@localhost")).await.unwrap();
    }
    let url = store.options.url.replace("root@", &format!("{user}:p%40ss%2Fword@"));
    StoreOptions { url, ..store.options.clone() }
}

/// Pipes statements into the command-line client, as `root` on the shared server.
fn run_in_client(store: &TestStore, statements: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, statements).unwrap();
    let mut client =
        Command::new(outboxd_test_support::tools::program("mariadb", "mariadb-client"));
    client
        .args(["--no-defaults", "--user=root", "--socket"])
        .arg(TestMySql::shared().socket())
        .arg(database(store));
    let output = client.stdin(file.reopen().unwrap()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

async fn run(connection: &mut MySqlConnection, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql))
        .execute(connection)
        .await
        .unwrap_or_else(|error| panic!("{sql}: {error}"));
}

/// The last column of each row, as text.
async fn texts(connection: &mut MySqlConnection, sql: &str) -> Vec<String> {
    let rows = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(connection).await.expect(sql);
    rows.iter().map(|row| row.get_unchecked(row.len() - 1)).collect()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        // The server refreshes its list of transactions only after a tenth of a second without a
        // reader.
        tokio::time::sleep(Duration::from_millis(150)).await;
    }
}

/// Publishes, claims and settles a message of an ordered key.
async fn assert_round_trip(store: &TestStore) {
    store.publish_one(draft(TOPIC).key("k")).await;
    let claims = store.claim_by_key(9, BLOCK).await;
    assert_eq!(store.settle_one(&claims[0], Transition::Delivered).await, LeaseStatus::Held);
}

/// The findings of doctor that are not ok.
async fn doctor_problems(options: &StoreOptions, snapshot_max: Duration) -> Vec<Finding> {
    let findings = examine(options, snapshot_max).await.expect("a valid URL");
    findings.into_iter().filter(|finding| finding.verdict != Verdict::Ok).collect()
}

/// The failures that doctor finds, each on a line.
async fn failures(options: &StoreOptions) -> String {
    let failures = doctor_problems(options, Duration::MAX)
        .await
        .into_iter()
        .filter(|one| one.verdict == Verdict::Fail);
    failures.map(|one| format!("{}: {}\n", one.check, one.found)).collect()
}
