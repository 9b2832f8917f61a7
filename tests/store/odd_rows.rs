//! Rows with unusual values must not block valid messages or make a query fail. A producer or an
//! operator could write such rows, and an adopted table could contain them.
//!
//! `OUTBOXD_ODD_ROWS=1000 cargo test -p outboxd-store --test store odd_rows` tries 1000 outboxes of
//! each kind. `OUTBOXD_SEED` repeats the one that a failure names.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use outboxd_core::{Claim, Lane, LeaseStatus, Order, Reason, Settlement, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{
    Finished, KeyFilter, MessageFilter, Notify, OnDelivered, Store, StoreOptions, TableName,
    migrate,
};

use crate::backend::{LAPSES_MAX, LEASE, TestStore, held, settlement};

/// The number of outboxes of each kind in a usual run.
const OUTBOXES: u64 = 6;

/// More rounds than any good message needs.
const ROUNDS: usize = 60;

/// Columns, each with its possible values as SQL text.
type Values = &'static [(&'static str, &'static [&'static str])];

const TOPICS: [(&str, Order); 3] = [
    ("plain", Order::None),
    ("ordered", Order::ByKey { on_dead: outboxd_core::OnDead::Skip }),
    ("limited", Order::Limited { per_key: 2 }),
];

const POSTGRES: Values = &[
    ("topic", &["'plain'", "'ordered'", "'limited'", "'odd'", "''", "repeat('t', 300)"]),
    ("key", &["null", "''", "'odd'", "'odd \u{1f600}'", "repeat('k', 2000)"]),
    ("payload", &["'{}'", "'null'", "'1e400'", "to_json(repeat('x', 3000))"]),
    ("headers", &["'{}'", "'[]'", "'null'", "'{\"a\": {\"b\": null}}'", "null"]),
    (
        "state",
        &[
            "'pending'",
            "'pending'",
            "'processing'",
            "'held'",
            "'dead'",
            "'delivered'",
            "'new'",
            "null",
        ],
    ),
    ("attempts", &["0", "-1", "2147483647", "null"]),
    ("lapses", &["0", "-1", "2147483647", "null"]),
    (
        "available_at",
        &["now()", "'-infinity'", "'infinity'", "'4713-01-01 BC'", "'294276-01-01'", "null"],
    ),
    ("expires_at", &["null", "'-infinity'", "'infinity'", "now()"]),
    ("created_at", &["now()", "'-infinity'", "'infinity'", "null"]),
    ("delivered_at", &["null", "'-infinity'", "'infinity'", "now()"]),
    ("dead_at", &["null", "'-infinity'", "'infinity'", "now()"]),
    ("lease_id", &["null", "gen_random_uuid()"]),
    ("last_error", &["null", "''", "repeat('e', 9000)"]),
    ("reason", &["null", "'lapsed'", "'no reason of ours'"]),
    (
        "history",
        &[
            "'[]'",
            "'{}'",
            "'[null, 1]'",
            "'[{\"at_ms\": \"x\"}]'",
            "'[{\"at_ms\": 1e300}]'",
            "null",
        ],
    ),
];

const SQLITE: Values = &[
    ("topic", &["'plain'", "'ordered'", "'limited'", "'odd'", "cast(x'ff' as text)", "x'6f'"]),
    ("key", &["null", "''", "'odd'", "cast(x'61ff' as text)", "7"]),
    ("payload", &["'{}'", "'null'", "'1e400'", "x'7b7d'", "7", "1.5"]),
    ("headers", &["'{}'", "'[]'", "x'7b7d'", "'{\"a\": {\"b\": null}}'"]),
    (
        "state",
        &["'pending'", "'pending'", "'processing'", "'held'", "'dead'", "'delivered'", "'new'"],
    ),
    ("attempts", &["0", "-1", "9223372036854775807", "1.5"]),
    ("lapses", &["0", "2147483647", "9223372036854775807", "'x'"]),
    ("available_at", &["0", "-9223372036854775808", "9223372036854775807", "1.5", "'x'"]),
    ("expires_at", &["null", "-9223372036854775808", "9223372036854775807", "0"]),
    ("created_at", &["0", "-9223372036854775808", "9223372036854775807"]),
    (
        "delivered_at",
        &["null", "-9223372036854775808", "9223372036854775807", "1.5", "'x'", "x'00'"],
    ),
    ("dead_at", &["null", "-9223372036854775808", "9223372036854775807", "1.5", "'x'", "x'00'"]),
    ("lease_id", &["null", "'x'", "7", "x'00'"]),
    ("last_error", &["null", "''", "7", "cast(x'ff' as text)", "x'ff'"]),
    ("reason", &["null", "'lapsed'", "7", "x'ff'"]),
    (
        "history",
        &["'[]'", "'[null, 1]'", "x'5b5d'", "'[{\"at_ms\": \"x\"}]'", "'[{\"at_ms\": 1e300}]'"],
    ),
];

const MYSQL_TIMES: &[&str] =
    &["null", "utc_timestamp()", "'0000-00-00'", "'2020-00-00'", "'0001-01-01'", "'9999-12-31'"];

const MYSQL: Values = &[
    ("topic", &["'plain'", "'ordered'", "'limited'", "'odd'", "x'ff'", "repeat('t', 1000)"]),
    ("`key`", &["null", "''", "'odd'", "x'61ff'", "repeat('k', 1000)"]),
    ("payload", &["'{}'", "'null'", "'1e400'", "7"]),
    ("headers", &["'{}'", "'[]'", "'{\"a\": {\"b\": null}}'"]),
    (
        "state",
        &["'pending'", "'pending '", "'processing'", "'held'", "'dead'", "'delivered'", "'DEAD'"],
    ),
    ("attempts", &["0", "-1", "2147483647"]),
    ("lapses", &["0", "-1", "2147483647"]),
    ("available_at", MYSQL_TIMES),
    ("expires_at", MYSQL_TIMES),
    ("created_at", MYSQL_TIMES),
    ("delivered_at", MYSQL_TIMES),
    ("dead_at", MYSQL_TIMES),
    ("lease_id", &["null", "'x'"]),
    ("last_error", &["null", "''", "repeat('e', 60000)"]),
    ("reason", &["null", "'lapsed'", "'no reason of ours'"]),
    ("history", &["'[]'", "'[null, 1]'", "'[{\"at_ms\": \"x\"}]'", "'[{\"at_ms\": 1e300}]'"]),
];

/// An outbox with a table of its own, and the odd values for its rows.
struct Fixture {
    store: TestStore,
    outbox: Store,
    table: &'static str,
    values: Values,
}

async fn sqlite(rng: &mut Rng) -> Fixture {
    let store = TestStore::sqlite().await;
    let on_delivered = kept_or_deleted(rng);
    let outbox =
        Store::connect(&StoreOptions { on_delivered, ..store.options.clone() }).await.unwrap();
    Fixture { store, outbox, table: "outbox", values: SQLITE }
}

async fn postgres(rng: &mut Rng) -> Fixture {
    let store = TestStore::postgres().await;
    let options = StoreOptions {
        notify: Notify::PollOnly,
        on_delivered: kept_or_deleted(rng),
        ..store.options.clone()
    };
    let outbox = Store::connect(&options).await.unwrap();
    Fixture { store, outbox, table: "outbox", values: POSTGRES }
}

async fn mysql(rng: &mut Rng) -> Fixture {
    let store = TestStore::mysql()
        .await
        .reconnect(|options| options.on_delivered = kept_or_deleted(rng))
        .await;
    store.execute("set sql_mode = 'ANSI_QUOTES'").await.unwrap();
    Fixture { outbox: store.another_relay().await, store, table: "outbox", values: MYSQL }
}

/// Makes a table by hand that allows everything its types allow, fills it, and adopts it.
async fn adopted(rng: &mut Rng) -> Fixture {
    let store = TestStore::postgres().await;
    store
        .execute(
            "create table by_hand (id uuid primary key default gen_random_uuid(), topic text, key text, payload jsonb, headers jsonb,
                state text default 'pending', attempts int, lapses int, available_at timestamptz, expires_at timestamptz,
                created_at timestamptz, delivered_at timestamptz, dead_at timestamptz, lease_id uuid, last_error varchar(200), reason varchar(20),
                history jsonb)",
        )
        .await
        .unwrap();
    for _ in 0..20 {
        let _ = store.execute(&odd_row("by_hand", POSTGRES, rng)).await;
    }
    // A table with such rows is refused.
    let unfit = "delete from by_hand where topic = '' or attempts < 0 or lapses < 0
        or coalesce(state, '') not in ('pending', 'processing', 'held', 'delivered', 'dead')
        or jsonb_typeof(headers) <> 'object' or jsonb_typeof(history) <> 'array'";
    store.execute(unfit).await.unwrap();
    let table = TableName::parse("shop.by_hand").unwrap();
    let on_delivered = kept_or_deleted(rng);
    let options =
        StoreOptions { table, notify: Notify::PollOnly, on_delivered, ..store.options.clone() };
    migrate(&options).await.unwrap();
    let outbox = Store::connect(&options).await.unwrap();
    Fixture { store, outbox, table: "by_hand", values: POSTGRES }
}

fn kept_or_deleted(rng: &mut Rng) -> OnDelivered {
    if rng.bool() { OnDelivered::Keep } else { OnDelivered::Delete }
}

/// Writes an INSERT with a few odd values.
fn odd_row(table: &str, values: Values, rng: &mut Rng) -> String {
    let mut columns =
        vec![("topic", values[0].1[rng.usize(..values[0].1.len())]), ("payload", "'{}'")];
    for (column, values) in &values[1..] {
        if rng.u8(..4) == 0 {
            columns.retain(|(name, _)| name != column);
            columns.push((column, values[rng.usize(..values.len())]));
        }
    }
    let (names, values): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
    format!("insert into {table} ({}) values ({})", names.join(", "), values.join(", "))
}

impl Fixture {
    /// Writes valid rows among odd ones, delivers like a relay until all valid ones have arrived,
    /// and runs the operators' queries.
    async fn assert_valid_messages_are_delivered(&self, rng: &mut Rng) {
        let mut good = BTreeSet::new();
        let id = if self.store.options.url.starts_with("sqlite") {
            "text"
        } else if self.store.is_mysql() {
            "binary(16)"
        } else {
            "uuid"
        };
        let invoices = format!(
            "create table invoices (message {id}, foreign key (message) references {} (id))",
            self.table
        );
        self.store.execute(&invoices).await.unwrap();
        for number in 0..30 {
            // A row that the table refuses fails at its producer, which is fine.
            let _ = self.store.execute(&odd_row(self.table, self.values, rng)).await;
            let (topic, _) = TOPICS[number % TOPICS.len()];
            let name = format!("good {number}");
            let insert = format!(
                "insert into {} (topic, \"key\", payload) values ('{topic}', 'good {}', '\"{name}\"')",
                self.table,
                number % 5
            );
            self.store.execute(&insert).await.unwrap();
            good.insert(format!("\"{name}\""));
            if rng.u8(..4) == 0 {
                // The database then refuses to delete that row.
                let refer = format!(
                    "insert into invoices select id from {} order by id limit 1 offset {}",
                    self.table,
                    rng.u8(..9)
                );
                self.store.execute(&refer).await.unwrap();
            }
        }
        for _ in 0..ROUNDS {
            self.run_operator_queries().await;
            for claim in self.claim().await {
                let is_good =
                    good.contains(&*String::from_utf8_lossy(claim.message.payload.as_bytes()));
                let transition =
                    if is_good { Transition::Delivered } else { random_transition(rng) };
                let status =
                    self.outbox.outbox.settle(&[settled(&claim, transition)]).await.unwrap();
                assert_eq!(status, [LeaseStatus::Held]);
                if is_good {
                    good.remove(&*String::from_utf8_lossy(claim.message.payload.as_bytes()));
                }
            }
            if good.is_empty() {
                break;
            }
        }
        assert!(good.is_empty(), "these have not come: {good:?}");
        for state in [Finished::Delivered, Finished::Dead] {
            self.outbox.admin.purge(state, Duration::ZERO, 1000).await.unwrap();
        }
        self.run_operator_queries().await;
    }

    async fn claim(&self) -> Vec<Claim> {
        let due = self.outbox.outbox.due_topics().await.unwrap().topics;
        let order = |topic: &str| {
            TOPICS.iter().find(|(name, _)| *name == topic).map_or(Order::None, |(_, order)| *order)
        };
        let lanes: Vec<Lane> =
            due.iter().map(|due| Lane::new(&due.topic, 5, order(&due.topic))).collect();
        let claims =
            self.outbox.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;
        let leases: Vec<_> = claims.iter().map(held).collect();
        assert_eq!(
            self.outbox.outbox.renew(&leases, LEASE).await.unwrap(),
            vec![LeaseStatus::Held; leases.len()]
        );
        claims
    }

    /// Runs the queries of the admin UI and the CLI.
    async fn run_operator_queries(&self) {
        let admin = &self.outbox.admin;
        let messages = admin.list(&MessageFilter::default(), None, 1000).await.unwrap();
        for message in &messages {
            if let Ok(id) = message.id.parse() {
                admin.show(outboxd_core::MessageId(id)).await.unwrap();
            }
        }
        admin.stats().await.unwrap();
        admin.keys(&KeyFilter::default(), 1000).await.unwrap();
        admin.spaced().await.unwrap();
        admin.ordered_topics().await.unwrap();
    }
}

fn settled(claim: &Claim, transition: Transition) -> Settlement {
    settlement(claim, transition)
}

fn random_transition(rng: &mut Rng) -> Transition {
    let error = ["", "no", "\u{20ac}\0\u{1b}"][rng.usize(..3)].repeat(rng.usize(..400));
    match rng.u8(..3) {
        0 => Transition::Delivered,
        1 => Transition::Pending { after: Duration::from_secs(3600), reason: Reason::Retry, error },
        _ => Transition::Dead { reason: Reason::Cancelled, error },
    }
}

/// The seeds to try: a number of them, or the one that was asked for.
fn seeds() -> Vec<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    match number("OUTBOXD_SEED") {
        Some(seed) => vec![seed],
        None => (0..number("OUTBOXD_ODD_ROWS").unwrap_or(OUTBOXES)).collect(),
    }
}

/// Makes one test for each kind of outbox.
macro_rules! odd_row_tests {
    ($($(#[$ignore:meta])? $kind:ident: |$rng:ident| $outbox:expr),*) => {
        $(#[tokio::test]
        $(#[$ignore])?
        async fn $kind() {
            for seed in seeds() {
                println!("OUTBOXD_SEED={seed}");
                let mut rng = Rng::with_seed(seed);
                let $rng = &mut rng;
                let fixture = $outbox.await;
                fixture.assert_valid_messages_are_delivered(&mut rng).await;
            }
        })*
    };
}

odd_row_tests! {
    odd_rows_do_not_block_valid_messages_on_sqlite: |rng| sqlite(rng),
    #[ignore = "needs PostgreSQL"]
    odd_rows_do_not_block_valid_messages_on_postgres: |rng| postgres(rng),
    #[ignore = "needs MariaDB"]
    odd_rows_do_not_block_valid_messages_on_mysql: |rng| mysql(rng),
    #[ignore = "needs PostgreSQL"]
    odd_rows_do_not_block_valid_messages_in_an_adopted_table: |rng| adopted(rng)
}

async fn a_topic_in_latin1_is_dead_lettered(store: TestStore) {
    let topic = if store.is_mysql() { "x'6372e9e9'" } else { "cast(x'6372e9e9' as text)" };
    store
        .execute(&format!(
            "insert into outbox (topic, payload) values ({topic}, '1'), ('cr\u{fffd}', '2')"
        ))
        .await
        .unwrap();

    let due = store.outbox.due_topics().await.unwrap().topics;

    assert_eq!(due.iter().map(|due| due.topic.as_str()).collect::<Vec<_>>(), ["cr\u{fffd}"]);
    let dead = "delete from outbox where state = 'dead' and payload = '1' and last_error like '%not valid UTF-8%'";
    assert_eq!(store.execute(dead).await.unwrap(), 1);
}

#[tokio::test]
async fn a_topic_in_latin1_is_dead_lettered_on_sqlite() {
    a_topic_in_latin1_is_dead_lettered(TestStore::sqlite().await).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_topic_in_latin1_is_dead_lettered_on_mysql() {
    a_topic_in_latin1_is_dead_lettered(TestStore::mysql().await).await;
}
