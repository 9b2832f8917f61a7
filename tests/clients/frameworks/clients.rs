//! The guides of the Python, TypeScript and Rust clients: their timeouts, and their hooks behind a
//! pooler.

use std::process::Command;

use outboxd_client::{NewMessage, Outbox, OutboxDatabase, publish};
use outboxd_test_support::repository;
use sqlx::Connection;

use super::Project;

include!("rust/within.rs");

/// Installs the drivers of a client's own tests, and returns the path that its script prints.
fn install(client: &str) -> String {
    let output = Command::new(repository().join(format!("host/client/{client}/tests/install")))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn python(project: &Project, drivers: &[&str]) {
    let client = repository().join("host/client/python");
    let script = repository().join("tests/clients/frameworks/python/shop.py");
    let program = format!("PYTHONPATH={client:?} {:?} -B {script:?}", install("python"));
    each_driver(project, &program, drivers);
}

fn node(project: &Project, drivers: &[&str]) {
    let root = repository();
    let modules = install("js");
    project.sh(&format!(
        "cp -r {root:?}/host/client/js {root:?}/host/client/python .
         ln -s {modules:?} node_modules
         (cd js; PATH={modules:?}/.bin:$PATH npm run prepack)
         mkdir -p shop/node_modules
         mv js shop/node_modules/outboxd-client
         cp {root:?}/tests/clients/frameworks/node/shop.mjs shop
         cat {root:?}/docs/guides/publishing-typescript.md > guides.md
         cat {root:?}/tests/clients/examples/publishing-typescript.md >> guides.md"
    ));
    each_driver(project, "node shop/shop.mjs", drivers);
}

fn each_driver(project: &Project, program: &str, drivers: &[&str]) {
    let command = |driver| format!("{program} {driver} '{}' {}", project.url(), project.table);
    project.assert_each_places_an_order(&Vec::from_iter(drivers.iter().map(command)));
}

fn rust<DB: OutboxDatabase>(project: &Project) {
    let guide = include_str!("../../../docs/guides/publishing-rust.md");
    assert!(guide.contains(include_str!("rust/within.rs")), "the guide shows other code");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // With one connection, the second order needs the pool to have given up the first one's.
    let pool = sqlx::pool::PoolOptions::<DB>::new().max_connections(1);
    let pool = runtime.block_on(pool.connect(&project.stage.database)).unwrap();
    let place_order = || {
        runtime.block_on(within(Duration::from_secs(5), &pool, async |connection| {
            let mut transaction = connection.begin().await?;
            let message = NewMessage::new("orders.created", &serde_json::json!({ "order": 7 }));
            publish(&mut transaction, &Outbox::default(), message).await?;
            Ok(transaction.commit().await?)
        }))
    };

    project.assert_gives_up(|| place_order().is_ok());

    place_order().unwrap();
    project.assert_published_once(&[7]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn python_gives_up_on_a_frozen_postgres() {
    python(
        &Project::freezable_postgres("public.outbox").migrated(),
        &["sqlalchemy", "django", "asyncpg"],
    );
}

#[test]
#[ignore = "tests/long frameworks"]
fn python_gives_up_on_a_frozen_mysql() {
    python(&Project::freezable_mysql().migrated(), &["pymysql", "mysqlclient"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn python_with_a_pooler_and_another_schema() {
    python(&Project::pooled().migrated(), &["sqlalchemy", "django", "django-signal", "asyncpg"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn typescript_gives_up_on_a_frozen_postgres() {
    node(&Project::freezable_postgres("public.outbox").migrated(), &["pg", "drizzle", "kysely"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn typescript_gives_up_on_a_frozen_mysql() {
    node(&Project::freezable_mysql().migrated(), &["mysql2"]);
}

#[test]
#[ignore = "tests/long frameworks"]
fn typescript_with_a_pooler_and_another_schema() {
    let drivers =
        "pg drizzle kysely knex postgres.js sequelize sequelize-hook typeorm typeorm-subscriber";
    node(&Project::pooled().migrated(), &Vec::from_iter(drivers.split(' ')));
}

#[test]
#[ignore = "tests/long frameworks"]
fn rust_gives_up_on_a_frozen_postgres() {
    rust::<sqlx::Postgres>(&Project::freezable_postgres("public.outbox").migrated());
}

#[test]
#[ignore = "tests/long frameworks"]
fn rust_gives_up_on_a_frozen_mysql() {
    rust::<sqlx::MySql>(&Project::freezable_mysql().migrated());
}
