//! The Rust client's test helpers, and its error for a missing table.

use std::time::Duration;

use outboxd_client::testing::{
    Expected, TestConnection, assert_not_published, assert_published, clear_outbox, create_outbox,
    published,
};
use outboxd_client::{NewMessage, Outbox, OutboxDatabase, PublishError, publish};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Store, StoreOptions, migrate};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use serde_json::json;
use sqlx::sqlite::SqliteError;
use sqlx::{Connection, MySqlConnection, PgConnection, SqliteConnection};

async fn helpers_work<C>(url: String)
where
    C: TestConnection,
    C::Database: OutboxDatabase,
{
    let mut connection = C::connect(&url).await.unwrap();
    // Long enough that the names derived from it are hashed.
    let outbox = Outbox::new(&format!("\"it's {{{{name:}}}} {}\"", "é".repeat(23))).unwrap();
    let message = NewMessage::new("tëa", &json!({ "é😀": null }));

    let mut transaction = connection.begin().await.unwrap();
    let error = publish(&mut transaction, &outbox, message.clone()).await.unwrap_err();
    transaction.rollback().await.unwrap();
    assert!(error.to_string().ends_with("run \"outboxd migrate\" to create the outbox"), "{error}");
    let error = published(&mut connection, &outbox, Expected::any()).await.unwrap_err();
    assert!(error.to_string().contains("outboxd migrate"), "{error}");

    create_outbox(&mut connection, &outbox).await.unwrap();
    let mut transaction = connection.begin().await.unwrap();
    publish(&mut transaction, &outbox, message.clone()).await.unwrap();
    create_outbox(&mut *transaction, &outbox).await.unwrap();
    assert_published(&mut *transaction, &outbox, Expected::topic("tëa")).await;
    transaction.rollback().await.unwrap();
    assert_not_published(&mut connection, &outbox, Expected::any()).await;

    let hour = Duration::from_secs(3600);
    let mut transaction = connection.begin().await.unwrap();
    let full = message.clone().key("ü").header("a", "ß").dedup_key("d").delay(hour);
    let id = publish(&mut transaction, &outbox, full).await.unwrap().id;
    publish(&mut transaction, &outbox, message).await.unwrap();
    transaction.commit().await.unwrap();
    let first = assert_published(&mut connection, &outbox, Expected::topic("tëa").count(2)).await;
    assert_eq!((first.id, first.dedup_key.as_deref(), first.delay), (id, Some("d"), hour));
    let expected = Expected::any().payload(json!({ "é😀": null })).key("ü").header("a", "ß");
    assert_eq!(published(&mut connection, &outbox, expected).await.unwrap(), [first]);

    let options = StoreOptions { url, table: outbox.table().clone(), ..StoreOptions::default() };
    let migrated = migrate(&options).await.unwrap();
    assert_eq!(migrated.from, migrated.to);
    let store = Store::connect(&options).await.unwrap();
    let lanes = [crate::backend::lane("tëa", 10)];
    let claimed = store
        .outbox
        .claim_oldest(&lanes, crate::backend::LEASE, crate::backend::LAPSES_MAX)
        .await
        .unwrap();
    assert_eq!(claimed.claims.len(), 1);

    let mut transaction = connection.begin().await.unwrap();
    publish(&mut transaction, &outbox, NewMessage::binary("bytes", b"\0\xff", "a/b"))
        .await
        .unwrap();
    let binary =
        assert_published(&mut *transaction, &outbox, Expected::any().binary(b"\0\xff", "a/b"))
            .await;
    assert_eq!((binary.bytes, binary.content_type.as_deref()), (Some(vec![0, 255]), Some("a/b")));
    assert_not_published(&mut *transaction, &outbox, Expected::any().binary(b"\0", "a/b")).await;
    transaction.commit().await.unwrap();

    clear_outbox(&mut connection, &outbox).await.unwrap();
    assert_not_published(&mut connection, &outbox, Expected::any()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_helpers_work_on_postgres() {
    helpers_work::<PgConnection>(TestPostgres::shared().database()).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_helpers_work_on_mysql() {
    helpers_work::<MySqlConnection>(TestMySql::shared().database()).await;
}

#[tokio::test]
async fn the_helpers_work_on_sqlite() {
    let directory = tempfile::tempdir().unwrap();
    helpers_work::<SqliteConnection>(format!(
        "sqlite:{}?mode=rwc",
        directory.path().join("test.db").display()
    ))
    .await;
}

async fn in_memory() -> (SqliteConnection, Outbox) {
    (SqliteConnection::connect("sqlite::memory:").await.unwrap(), Outbox::default())
}

async fn with_an_order() -> (SqliteConnection, Outbox) {
    let (mut connection, outbox) = in_memory().await;
    create_outbox(&mut connection, &outbox).await.unwrap();
    let mut transaction = connection.begin().await.unwrap();
    let message = NewMessage::from_json(
        "orders.created",
        r#"{"lines": [{"n": 1, "sku": "tea"}], "note": null}"#,
    );
    publish(&mut transaction, &outbox, message.key("k")).await.unwrap();
    transaction.commit().await.unwrap();
    (connection, outbox)
}

#[tokio::test]
async fn objects_match_by_the_given_keys() {
    let (mut connection, outbox) = with_an_order().await;

    for (payload, matches) in [
        (json!({}), 1),
        (json!({ "lines": [{ "n": 1.0 }], "note": null }), 1),
        (json!({ "lines": [{ "n": 1 }, { "n": 1 }] }), 0),
        (json!({ "lines": [] }), 0),
        (json!({ "missing": null }), 0),
        (json!(null), 0),
    ] {
        let found = published(&mut connection, &outbox, Expected::any().payload(payload.clone()))
            .await
            .unwrap();
        assert_eq!(found.len(), matches, "{payload}");
    }
}

#[tokio::test]
#[should_panic(
    expected = "expected 1 message with key \"x\", found 0; the outbox contains:\n  topic \"orders.created\", key \"k\""
)]
async fn a_failure_lists_the_messages() {
    let (mut connection, outbox) = with_an_order().await;

    assert_published(&mut connection, &outbox, Expected::any().key("x")).await;
}

#[tokio::test]
#[should_panic(expected = "expected no messages, found 1")]
async fn an_unexpected_message_fails() {
    let (mut connection, outbox) = with_an_order().await;

    assert_not_published(&mut connection, &outbox, Expected::any()).await;
}

#[tokio::test]
async fn a_missing_table_is_still_the_drivers_error() {
    let (mut connection, outbox) = in_memory().await;

    let error = clear_outbox(&mut connection, &outbox).await.unwrap_err();

    let PublishError::Database(sqlx::Error::Database(error)) = error else { panic!("{error}") };
    assert!(error.try_downcast_ref::<SqliteError>().is_some());
}

#[tokio::test]
async fn another_missing_table_gets_no_advice() {
    let (mut connection, outbox) = with_an_order().await;
    let trigger = "create trigger log after delete on outbox begin delete from outbox_log; end";
    sqlx::raw_sql(trigger).execute(&mut connection).await.unwrap();

    let error = clear_outbox(&mut connection, &outbox).await.unwrap_err();

    assert!(error.to_string().ends_with("no such table: main.outbox_log"), "{error}");
}

#[tokio::test]
async fn a_table_of_the_application_is_left_alone() {
    let (mut connection, outbox) = in_memory().await;
    sqlx::raw_sql("create table outbox (id integer)").execute(&mut connection).await.unwrap();

    let error = create_outbox(&mut connection, &outbox).await.unwrap_err();

    assert!(
        error.to_string().starts_with("table \"outbox\" exists without \"outbox_versions\""),
        "{error}"
    );
    let error = clear_outbox(&mut connection, &outbox).await.unwrap_err();
    assert!(error.to_string().contains("nothing was deleted"), "{error}");
}
