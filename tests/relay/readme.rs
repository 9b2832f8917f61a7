//! Runs the commands and the code of the README.

use sqlx::Connection as _;

use outboxd_test_support::docs::blocks;
use outboxd_test_support::stage::Stage;

const README: &str = include_str!("../../README.md");

/// `first_minutes.rs` runs these lines and reads what they print.
#[test]
fn the_readme_has_the_three_quick_start_commands() {
    let first = blocks(README, "sh")
        .into_iter()
        .find(|block| block.starts_with("outboxd"))
        .expect("the first message");

    let commands: Vec<&str> =
        first.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).collect();
    let publish = r#"outboxd publish greet --payload '{"name": "world"}'"#;
    assert_eq!(commands, ["outboxd init shop && cd shop", publish, "outboxd run"]);
}

#[test]
fn the_readme_names_the_demo_and_test_scripts_and_both_are_executable() {
    let scripts: Vec<&str> = blocks(README, "sh")
        .into_iter()
        .map(str::trim)
        .filter(|block| block.starts_with("tests/"))
        .collect();

    assert_eq!(scripts, ["tests/demo", "tests/core"]);
    for script in scripts {
        use std::os::unix::fs::PermissionsExt as _;
        let path = outboxd_test_support::repository().join(script);
        let mode = std::fs::metadata(&path)
            .unwrap_or_else(|error| panic!("{script}: {error}"))
            .permissions()
            .mode();
        assert_eq!(mode & 0o100, 0o100, "{script} cannot be run");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_readmes_sql_publishes_in_a_transaction_and_publishing_outside_one_fails() {
    let stage = Stage::postgres();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let [sql] = blocks(README, "sql")[..] else { panic!("one block of SQL") };

    runtime.block_on(async {
        let mut connection = sqlx::PgConnection::connect(&stage.database).await.expect("connects");
        sqlx::raw_sql("create table orders (id bigint primary key)")
            .execute(&mut connection)
            .await
            .expect("made");
        for statement in
            sql.split_inclusive(';').map(str::trim).filter(|statement| !statement.is_empty())
        {
            sqlx::raw_sql(statement)
                .execute(&mut connection)
                .await
                .unwrap_or_else(|error| panic!("{statement}: {error}"));
        }
        let alone = sqlx::raw_sql("select outbox_publish('orders.created', '{}')")
            .execute(&mut connection)
            .await;
        let refusal = alone.expect_err("publishing alone is refused").to_string();
        assert!(refusal.contains("transaction"), "{refusal}");
    });

    let listed: serde_json::Value =
        serde_json::from_str(&stage.outboxd(&["messages", "list", "--json"]).ok()).expect("JSON");
    assert_eq!(listed.as_array().map(Vec::len), Some(1), "{listed:#}");
    assert_eq!(listed[0]["topic"], "orders.created");
}
