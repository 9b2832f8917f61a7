//! The Rust client on MySQL and MariaDB: bytes, snapshots, locks and limits.

use outboxd_client::{Insertion, NewMessage, Outbox, Published, publish, publish_all};
use outboxd_test_support::mysql::TestMySql;
use sqlx::{MySql, MySqlPool, Transaction};
use uuid::Uuid;

use outboxd_test_support::stage::Stage;

type Open = Transaction<'static, MySql>;

fn stage() -> Stage {
    Stage::on(TestMySql::shared().database())
}

async fn begin(stage: &Stage) -> Open {
    MySqlPool::connect(&stage.database).await.expect("a pool").begin().await.expect("a transaction")
}

async fn deduplicated(transaction: &mut Open, dedup_key: &str) -> Published {
    let message = NewMessage::from_json("orders", "1").dedup_key(dedup_key);
    publish(transaction, &Outbox::default(), message).await.expect("published")
}

async fn ids(transaction: &mut Open) -> Vec<Uuid> {
    sqlx::query_scalar("select id from outbox order by seq")
        .fetch_all(&mut **transaction)
        .await
        .expect("ids")
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_character_set_of_the_connection_changes_no_byte() {
    let stage = stage();
    let mut mine = begin(&stage).await;
    sqlx::raw_sql("set names latin1").execute(&mut *mine).await.unwrap();
    let payload = r#"{"b": 12345678901234567890.10,  "a": "\u00e9 é 😀", "b": 1E2} "#;

    let message = NewMessage::from_json("orders", payload).key("😀 ").header("é", "😀");
    let published = publish(&mut mine, &Outbox::default(), message).await.unwrap();
    mine.commit().await.unwrap();

    let shown = stage.show(&published.id.to_string());
    assert_eq!([&shown["payload"], &shown["key"], &shown["headers"]["é"]], [payload, "😀 ", "😀"]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn many_messages_keep_their_order_beside_large_ones_and_dedup_keys() {
    let mut mine = begin(&stage()).await;
    let mut messages = vec![NewMessage::from_json("orders", "1"); 1203];
    messages[7] = messages[0].clone().dedup_key("k");
    messages[20..40].fill(NewMessage::new("orders", &"x".repeat(1_000_000).into()));

    let published = publish_all(&mut mine, &Outbox::default(), &messages).await.unwrap();

    assert_eq!(ids(&mut mine).await, published.iter().map(|each| each.id).collect::<Vec<_>>());
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_duplicate_of_a_message_newer_than_the_snapshot_is_found() {
    let stage = stage();
    let mut mine = begin(&stage).await;
    let mut other = begin(&stage).await;
    assert!(ids(&mut mine).await.is_empty());
    let first = deduplicated(&mut other, "k").await;
    other.commit().await.unwrap();

    assert_eq!(
        deduplicated(&mut mine, "k").await,
        Published { id: first.id, insertion: Insertion::Duplicate }
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_open_transaction_with_a_duplicate_blocks_no_other_publisher() {
    let stage = stage();
    stage.outboxd(&["publish", "orders", "--payload", "1", "--dedup-key", "b"]).ok();
    let mut mine = begin(&stage).await;
    let mut other = begin(&stage).await;

    assert_eq!(deduplicated(&mut mine, "b").await.insertion, Insertion::Duplicate);
    assert_eq!(deduplicated(&mut other, "a").await.insertion, Insertion::Inserted);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_message_beyond_a_limit_is_refused_before_any_is_written() {
    let server = TestMySql::start_with(&["max-allowed-packet=2M"]);
    let mut mine = begin(&Stage::on(server.database())).await;
    let outbox = Outbox::default().payload_max(8 << 20);
    let good = NewMessage::from_json("orders", "1");

    for (message, said) in [
        (
            good.clone().key("ä".repeat(501)),
            "the key has 1002 bytes; MySQL and MariaDB take at most 1000",
        ),
        (
            NewMessage::new("orders", &"x".repeat(2 << 20).into()),
            "the server's max_allowed_packet of 2097152",
        ),
    ] {
        let error = publish_all(&mut mine, &outbox, &[good.clone(), message])
            .await
            .unwrap_err()
            .to_string();

        assert!(error.contains(said), "{error}");
    }
    assert!(ids(&mut mine).await.is_empty());
}
