//! The `outbox_publish` procedures, and values that the server could truncate or compare loosely.

use std::time::Duration;

use super::{run, texts};
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, ids, lane};
use crate::keys::BLOCK;
use outboxd_fakes::Shortcuts as _;

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_procedure_publishes_only_within_a_transaction() {
    let store = TestStore::mysql().await;
    let call = format!("call outbox_publish('{TOPIC}', '1')");
    let trigger = format!(
        "create table sales (n int); create trigger sold after insert on sales for each row {call}"
    );
    store.execute(&trigger).await.unwrap();

    let alone = store.execute(&call).await.unwrap_err().to_string();
    store.execute(&format!("begin; {call}; rollback")).await.unwrap();
    assert!(alone.contains("needs a transaction"), "{alone}");
    assert_eq!(store.claim(9).await, []);

    let within = format!(
        "insert into sales values (1); begin; {call}; commit; set autocommit = 0; {call}; commit"
    );
    store.execute(&within).await.unwrap();
    assert_eq!(store.claim(9).await.len(), 3);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_procedure_takes_every_option_in_any_time_zone_and_keeps_the_payloads_bytes() {
    let store = TestStore::mysql().await;
    let payload = r#"{"b": 12345678901234567890.10,  "a":"😀", "a":1}"#;
    let call = format!(
        r#"call outbox_publish_with('{TOPIC}', '{payload}', 'é', '{{"h":"v"}}', 'd', 60000, 600000)"#
    );
    let twice = format!(
        "set time_zone = '-08:00'; begin; {call}; select @outbox_id; {call}; select @outbox_id; commit"
    );

    let answered = texts(&mut store.mysql_connection().await, &twice).await;

    assert_eq!(store.claim(9).await, []);
    store.age(Duration::from_secs(60)).await;
    let [claim] = &store.claim(9).await[..] else { panic!("one message is due") };
    assert_eq!(answered, vec![claim.message.id.to_string(); 2]);
    assert_eq!(
        texts(&mut store.mysql_connection().await, "select id from outbox_readable").await,
        answered[..1]
    );
    assert_eq!(claim.message.payload.as_bytes(), payload.as_bytes());
    assert_eq!((claim.message.key.as_deref(), claim.expired), (Some("é"), false));
    assert_eq!(claim.message.headers, [("h".to_owned(), "v".to_owned())]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_procedure_finds_a_dedup_key_that_is_newer_than_its_snapshot() {
    let store = TestStore::mysql().await;
    let mut late = store.mysql_connection().await;
    run(&mut late, "start transaction with consistent snapshot").await;
    let first = store.publish_one(draft(TOPIC).dedup_key("d")).await;

    run(
        &mut late,
        &format!("call outbox_publish_with('{TOPIC}', '2', null, null, 'd', null, null); commit"),
    )
    .await;

    assert_eq!(texts(&mut late, "select @outbox_id").await, [first.to_string()]);
    assert_eq!(ids(&store.claim(9).await), [first]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_session_without_strict_mode_truncates_no_value() {
    let store = TestStore::mysql().await;
    store.execute("set sql_mode = ''; begin").await.unwrap();

    for statement in [
        "insert into outbox (payload) values ('1')",
        "insert into outbox (topic, payload) values (repeat('t', 2000), '1')",
        "insert into outbox (topic, payload, `key`) values ('t', '1', repeat('k', 2000))",
        "insert into outbox (topic, payload, dedup_key) values ('t', '1', repeat('d', 2000))",
        "call outbox_publish(repeat('t', 1001), '1')",
        "call outbox_publish('t', json_quote(repeat('x', 1048576)))",
    ] {
        assert!(store.execute(statement).await.is_err(), "{statement}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn topics_and_keys_are_compared_by_their_bytes() {
    let store = TestStore::mysql().await;
    let long = ["a", "b"].map(|end| "x".repeat(999) + end);
    let names = ["a", "A", "a ", "ä", "mail/a", "'; -- ?1", &long[0], &long[1]];
    let by_topic = store.publish(names.map(draft).into()).await;
    let by_key =
        store.publish(names.map(|name| draft(TOPIC).key(name).dedup_key(name)).into()).await;

    assert_eq!(store.admin.stats().await.unwrap().len(), names.len() + 1);
    assert_eq!(store.outbox.due_topics().await.unwrap().topics.len(), names.len() + 1);
    assert_eq!(ids(&store.claim_by_key(9, BLOCK).await), by_key);
    for (name, id) in names.iter().zip(by_topic) {
        assert_eq!(
            ids(&store
                .outbox
                .claim_oldest(&[lane(name, 9)], LEASE, LAPSES_MAX)
                .await
                .unwrap()
                .claims),
            [id]
        );
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_id_of_each_insert_contains_its_own_time() {
    let store = TestStore::mysql().await;
    for seconds in [1_000_000_000, 1_100_000_000] {
        let insert = format!("insert into outbox (topic, payload) values ('{TOPIC}', '1')");
        let call = format!("begin; call outbox_publish('{TOPIC}', '1'); commit");
        store.execute(&format!("set timestamp = {seconds}; {insert}; {call}")).await.unwrap();
    }

    let times: Vec<u64> = ids(&store.claim(9).await)
        .iter()
        .map(|id| id.0.get_timestamp().unwrap().to_unix().0)
        .collect();

    assert_eq!(times, [1_000_000_000, 1_000_000_000, 1_100_000_000, 1_100_000_000]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_procedure_keeps_the_callers_last_insert_id() {
    let store = TestStore::mysql().await;
    let with_key = format!("call outbox_publish_with('{TOPIC}', '1', null, null, 'd', null, null)");
    let calls = [format!("call outbox_publish('{TOPIC}', '1')"), with_key.clone(), with_key];
    let mut producer = store.mysql_connection().await;
    run(
        &mut producer,
        "create table orders (id serial) auto_increment = 500; begin; insert into orders values ()",
    )
    .await;

    for call in calls {
        assert_eq!(
            texts(&mut producer, &format!("{call}; select last_insert_id()")).await,
            ["500"],
            "{call}"
        );
    }
}
