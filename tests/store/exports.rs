//! Printed migrations mean the same after a migration tool has removed their comments, and leave
//! its session as it was.

use std::time::Duration;

use outboxd_store::{Printed, StoreOptions, TableName, Verdict, examine, print_migrations};
use sqlx::{AssertSqlSafe, Row};

use crate::backend::{TestStore, on_every_database};

on_every_database! {
    doctor_accepts_an_outbox_that_was_created_without_comments
}

/// Removes comments as Liquibase does, including MySQL's executable ones.
pub fn without_comments(mut sql: &str) -> String {
    let mut code = String::new();
    while let Some((at, (start, end))) = [("'", "'"), ("--", "\n"), ("/*", "*/")]
        .into_iter()
        .filter_map(|pair| Some((sql.find(pair.0)?, pair)))
        .min()
    {
        let (inside, rest) = sql[at + start.len()..].split_once(end).expect("an end");
        code += &sql[..at];
        code += &match start {
            "'" => format!("'{inside}'"),
            "--" => "\n".into(),
            _ => String::new(),
        };
        sql = rest;
    }
    code + sql
}

fn second_outbox(store: &TestStore) -> StoreOptions {
    StoreOptions { table: TableName::parse("printed").unwrap(), ..store.options.clone() }
}

async fn doctor_accepts_an_outbox_that_was_created_without_comments(store: TestStore) {
    let options = second_outbox(&store);

    store
        .execute(&without_comments(&print_migrations(&options, Printed::Statements).unwrap()))
        .await
        .unwrap();

    let findings = examine(&options, Duration::MAX).await.unwrap();
    let about_schema =
        Vec::from_iter(findings.iter().filter(|one| ["schema", "procedures"].contains(&one.check)));
    assert!(
        !about_schema.is_empty() && about_schema.iter().all(|one| one.verdict == Verdict::Ok),
        "{findings:#?}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_keeps_its_sessions_settings() {
    let store = TestStore::postgres().await;
    let mut session = store.postgres_connection().await;
    let settings = "select string_agg(setting, ' ' order by name) || coalesce(current_setting('outboxd.is_new', true), '') from pg_settings";
    let printed = print_migrations(&second_outbox(&store), Printed::Statements).unwrap();
    let mut run =
        async |sql: &str| sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(&mut session).await.unwrap();
    let before: String = run(&format!("load 'plpgsql'; {settings}")).await[0].get(0);

    run(&printed).await;

    assert_eq!(run(settings).await[0].get::<String, _>(0), before);
}

/// A backup holds such a lock, and producers would queue behind the migration.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_stops_waiting_for_a_reader_and_restores_the_tools_lock_timeout() {
    let store = TestStore::postgres().await;
    let printed = print_migrations(&store.options, Printed::Statements).unwrap();
    let migration = format!("set lock_timeout = '20s'; set statement_timeout = '15s'; {printed}");
    let mut reader = store.postgres_connection().await;
    let mut tool = store.postgres_connection().await;
    sqlx::raw_sql("begin; select from shop.outbox").execute(&mut reader).await.unwrap();

    let error = sqlx::raw_sql(AssertSqlSafe(&*migration)).execute(&mut tool).await.unwrap_err();
    assert!(error.to_string().contains("lock timeout"), "{error}");

    sqlx::raw_sql("commit").execute(&mut reader).await.unwrap();
    let retried = AssertSqlSafe(format!("{migration} show lock_timeout"));
    let rows = sqlx::raw_sql(retried).fetch_all(&mut tool).await.unwrap();
    assert_eq!(rows.last().unwrap().get::<String, _>(0), "20s");
}
