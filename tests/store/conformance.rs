//! Runs `host/client/conformance/scenarios.json` on the Rust client: a message exists if and only
//! if its transaction committed.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use outboxd_client::{
    Insertion, NewMessage, Outbox, PublishError, Published, cancel, cancel_id, publish, replace,
};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection, Row, Transaction};

use crate::backend::TestStore;

/// The features that the client lacks, each with the reason.
const LACKS: [(&str, &str); 4] = [
    ("outside", "a connection without a transaction does not compile"),
    ("use_after_end", "commit and rollback consume the transaction"),
    (
        "concurrency",
        "a publish borrows the transaction, so it can only be dropped, which has its own test",
    ),
    ("pending_writes", "sqlx is no ORM"),
];

fn suite() -> Value {
    serde_json::from_str(include_str!("../../host/client/conformance/scenarios.json"))
        .expect("valid JSON")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no string"))
}

/// Why a scenario does not apply to a database.
fn exemption<'a>(scenario: &'a Value, database: &str) -> Option<&'a str> {
    let lacking = LACKS
        .iter()
        .find(|(feature, _)| list(&scenario["needs"]).iter().any(|needed| needed == feature));
    scenario["not_on"][database].as_str().or(lacking.map(|(_, reason)| *reason))
}

/// What the steps of one scenario share.
struct Run<'a> {
    store: &'a TestStore,
    topic: String,
    last_replacement: Cell<uuid::Uuid>,
}

impl<'a> Run<'a> {
    fn new(store: &'a TestStore, topic: String) -> Self {
        Run { store, topic, last_replacement: Cell::default() }
    }

    fn outbox(&self) -> Outbox {
        Outbox::of(self.store.options.table.clone())
    }

    fn sql(&self, statement: &str) -> String {
        statement
            .replace("{topic}", &self.topic)
            .replace("{outbox}", &self.store.options.table.to_string())
    }

    fn write(&self, order: impl std::fmt::Display) -> String {
        self.sql(&format!(
            "insert into conformance_orders (topic, n) values ('{{topic}}', {order})"
        ))
    }

    fn message(&self, step: &Value) -> NewMessage {
        let message = match step["content_type"].as_str() {
            Some(content_type) => NewMessage::binary(
                &self.topic,
                [0, 255, step["message"].as_u64().expect("a byte") as u8],
                content_type,
            ),
            None => NewMessage::new(&self.topic, &step["message"]),
        };
        match step["dedup_key"].as_str() {
            Some(dedup_key) => message.dedup_key(dedup_key),
            None => message,
        }
    }
}

/// The number in a column, or in a stored binary payload.
fn number(text: &str) -> u64 {
    match outboxd_core::binary::decode(text.into())[..] {
        [0, 255, number] => number.into(),
        _ => text.parse().expect("a number"),
    }
}

fn outcome(published: &Result<Published, PublishError>) -> &'static str {
    match published.as_ref().map(|published| published.insertion) {
        Ok(Insertion::Inserted) => "inserted",
        Ok(Insertion::Duplicate) => "duplicate",
        Err(_) => "refused",
    }
}

/// Drops a future after it has been polled this often. Returns whether it completed before that.
async fn cancel_after(polls: u32, future: impl Future) -> bool {
    let mut future = pin!(future);
    let mut left = polls;
    poll_fn(|context| {
        left -= 1;
        match future.as_mut().poll(context) {
            Poll::Pending if left > 0 => Poll::Pending,
            polled => Poll::Ready(polled.is_ready()),
        }
    })
    .await
}

/// sqlx's executors are hard to name generically, so each database gets its own copy of the runner.
macro_rules! runner {
    ($(#[$ignore:meta])? $name:ident, $database:ty) => {
        mod $name {
            use super::*;

            type Client = <$database as sqlx::Database>::Connection;
            const NAME: &str = stringify!($name);

            async fn connect(store: &TestStore) -> Client {
                Client::connect(&store.options.url).await.expect("connect")
            }

            /// Returns the first column of each row, as text.
            async fn query(connection: &mut Client, sql: &str) -> sqlx::Result<Vec<String>> {
                let rows = sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(connection).await?;
                Ok(rows.iter().map(|row| row.get_unchecked(0)).collect())
            }

            async fn prepared_store() -> TestStore {
                let store = TestStore::$name().await;
                query(&mut connect(&store).await, text(&suite()["setup"][NAME])).await.expect("set up");
                store
            }

            /// The committed orders and messages.
            async fn committed(run: &Run<'_>) -> [Vec<u64>; 2] {
                let mut connection = connect(run.store).await;
                let mut numbers = async |select: &str| {
                    let found = query(&mut connection, &run.sql(&format!("{select} where topic = '{{topic}}'"))).await;
                    let mut numbers: Vec<u64> = found.unwrap().iter().map(|text| number(text)).collect();
                    numbers.sort_unstable();
                    numbers
                };
                [numbers("select n from conformance_orders").await, numbers("select payload from {outbox}").await]
            }

            async fn transact(run: &Run<'_>, connection: &mut Client, step: &Value) {
                assert_eq!(step["do"], "transaction", "{}", run.topic);
                let mut transaction = connection.begin().await.expect("begin");
                perform(run, &mut transaction, &step["steps"]).await;
                let ended = match text(&step["end"]) {
                    "commit" => transaction.commit().await,
                    _ => transaction.rollback().await,
                };
                assert!(ended.is_ok() || step["may_fail"] == true, "{}: {ended:?}", run.topic);
            }

            async fn perform(run: &Run<'_>, open: &mut Transaction<'_, $database>, steps: &Value) {
                for step in list(steps) {
                    let place = format!("{}: {step}", run.topic);
                    match text(&step["do"]) {
                        "transaction" => Box::pin(transact(run, open, step)).await,
                        "write" => drop(query(open, &run.write(&step["order"])).await.expect(&place)),
                        "publish" => {
                            let published = publish(open, &run.outbox(), run.message(step)).await;
                            let is_expected = ["any", outcome(&published)].contains(&text(&step["expect"]));
                            assert!(is_expected, "{place}: {published:?}");
                        }
                        "replace" => {
                            let replaced = replace(open, &run.outbox(), text(&step["replace_key"]), run.message(step)).await;
                            assert_eq!(replaced.is_err(), step["expect"] == "refused", "{place}: {replaced:?}");
                            run.last_replacement.set(replaced.map(|published| published.id).unwrap_or_default());
                        }
                        "cancel" => {
                            let found = match step["key"].as_str() {
                                Some(key) => cancel(open, &run.outbox(), &run.topic, key).await,
                                None => cancel_id(open, &run.outbox(), run.last_replacement.get()).await,
                            };
                            let counts = found.map(|found| vec![found.cancelled, found.attempted, found.in_flight]);
                            assert_eq!(counts.map_or(Value::from("refused"), Value::from), step["expect"], "{place}");
                        }
                        "sql" => {
                            let rows = query(open, &run.sql(text(&step["sql"]))).await;
                            assert_eq!(rows.is_err(), step["fails"] == true, "{place}: {rows:?}");
                            if let Some(number) = step["returns"].as_i64() {
                                assert_eq!(rows.unwrap(), [number.to_string()], "{place}");
                            }
                        }
                        "other_connection" => {
                            query(&mut connect(run.store).await, &run.sql(text(&step["sql"]))).await.expect(&place);
                        }
                        "unchanged" => {
                            let read = text(&step["query"][NAME]);
                            let before = query(open, read).await.expect(&place);
                            Box::pin(perform(run, open, &step["steps"])).await;
                            assert_eq!(query(open, read).await.expect(&place), before, "{place}");
                        }
                        "deadlock" => lose_a_deadlock(run, open).await,
                        _ => panic!("unknown step in {place}"),
                    }
                }
            }

            async fn lose_a_deadlock(run: &Run<'_>, victim: &mut Client) {
                let mut rival = connect(run.store).await;
                let writes: Vec<String> = (100..150).map(|order| run.write(order)).collect();
                query(&mut rival, &format!("begin; {}", writes.join("; "))).await.unwrap();
                let first = run.write(1) + "; rollback";
                let second = run.write(100);

                let (won, lost) = tokio::join!(query(&mut rival, &first), query(victim, &second));

                assert!(won.is_ok() && lost.is_err_and(|error| error.to_string().contains("Deadlock")), "{won:?}");
            }

            #[tokio::test]
            $(#[$ignore])?
            async fn a_message_exists_if_and_only_if_its_transaction_committed() {
                let store = prepared_store().await;
                for scenario in list(&suite()["scenarios"]) {
                    let name = text(&scenario["name"]);
                    if let Some(reason) = exemption(scenario, NAME) {
                        println!("{name}: does not apply: {reason}");
                        continue;
                    }
                    let run = Run::new(&store, name.replace(|c: char| !c.is_alphanumeric(), "_"));
                    let mut connection = connect(&store).await;

                    for step in list(&scenario["steps"]) {
                        if step["do"] == "other_connection" {
                            query(&mut connection, &run.sql(text(&step["sql"]))).await.expect(name);
                        } else {
                            transact(&run, &mut connection, step).await;
                        }
                    }

                    let expected = serde_json::json!([scenario["orders"], scenario["messages"]]);
                    assert_eq!(serde_json::json!(committed(&run).await), expected, "{name}");
                }
            }

            #[tokio::test]
            $(#[$ignore])?
            async fn a_publish_that_is_dropped_at_any_point_is_undone_by_the_rollback() {
                let store = prepared_store().await;
                let mut connection = connect(&store).await;
                // sqlx does not recover a MySQL connection from a query that was dropped while it
                // was being prepared. The first round therefore completes, and fills the statement
                // cache.
                for polls in [u32::MAX].into_iter().chain(1..) {
                    let run = Run::new(&store, format!("dropped_after_{polls}"));
                    let mut transaction = connection.begin().await.unwrap();
                    query(&mut transaction, &run.write(1)).await.unwrap();
                    let message = NewMessage::from_json(&run.topic, "1").dedup_key("k");

                    let completed = cancel_after(polls, publish(&mut transaction, &run.outbox(), message)).await;
                    transaction.rollback().await.unwrap();

                    assert_eq!(committed(&run).await, [[0; 0]; 2], "after {polls} polls");
                    if completed && polls < u32::MAX {
                        break;
                    }
                }
            }

            #[tokio::test]
            $(#[$ignore])?
            async fn a_transaction_that_the_database_has_ended_is_refused_with_the_reason() {
                let store = prepared_store().await;
                let run = Run::new(&store, "ended".into());
                let mut connection = connect(&store).await;
                let mut outer = connection.begin().await.unwrap();
                let mut nested = outer.begin().await.unwrap();
                query(&mut nested, "rollback").await.unwrap();

                let refused = publish(&mut nested, &run.outbox(), NewMessage::from_json("ended", "1")).await;

                let is_explained = |text: &str| text.starts_with("no transaction is open");
                assert!(matches!(&refused, Err(PublishError::Invalid(text)) if is_explained(text)), "{refused:?}");
                assert_eq!(committed(&run).await, [[0; 0]; 2]);
            }
        }
    };
}

runner!(
    #[ignore = "needs PostgreSQL"]
    postgres,
    sqlx::Postgres
);
runner!(
    #[ignore = "needs MariaDB"]
    mysql,
    sqlx::MySql
);
runner!(sqlite, sqlx::Sqlite);
