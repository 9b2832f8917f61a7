//! Checks how many rows each operation reads. The server counts all reads, so the test uses a
//! server of its own.

use std::time::Duration;

use outboxd_core::{Lane, Order, State, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Finished, MessageFilter};
use outboxd_test_support::mysql::TestMySql;

use super::texts;
use crate::backend::{LAPSES_MAX, LEASE, TestStore, held, settlement};
use crate::keys::BLOCK;
use crate::large::numbers;

/// The rows of each kind. An operation that reads a whole kind exceeds every bound here.
const MANY: u64 = 10_000;

/// Runs an operation, and fails if the server reads more than `rows_max` rows for it.
async fn assert_reads_at_most<T>(
    store: &TestStore,
    rows_max: u64,
    what: &str,
    operation: impl Future<Output = T>,
) -> T {
    let mut connection = store.mysql_connection().await;
    let mut read = async || -> u64 {
        let sql = "show global status where variable_name like 'Handler_read%' or variable_name = 'Handler_icp_attempts'";
        texts(&mut connection, sql).await.iter().map(|count| count.parse::<u64>().unwrap()).sum()
    };
    // Reading the counters also reads rows, so measure that first and subtract it.
    let first = read().await;
    let before = read().await;
    let done = operation.await;
    let rows = (read().await - before).saturating_sub(before - first);
    println!("{what}: {rows} rows");
    assert!(rows <= rows_max, "{what} read {rows} rows");
    done
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn no_operation_of_a_relay_grows_with_the_table_whatever_its_statistics_say() {
    let server =
        TestMySql::start_with(&["innodb-stats-auto-recalc=0", "innodb-flush-log-at-trx-commit=0"]);
    let store = TestStore::mysql_on(&server).await;
    for row in [
        "'plain', null, 'pending', null",
        "'plain', null, 'delivered', utc_timestamp()",
        "'ordered', n % 2, 'pending', null",
        "'limited', n % 2, 'held', null",
    ] {
        let columns = "topic, `key`, state, delivered_at, payload";
        store
            .execute(&format!(
                "insert into outbox ({columns}) select {row}, '1' from {}",
                numbers(MANY)
            ))
            .await
            .unwrap();
    }
    let keys = format!(
        "insert into outbox_keys (topic, `key`, free_at) select 'limited', n, utc_timestamp() + interval (n > 1) day from {}",
        numbers(MANY)
    );
    store.execute(&keys).await.unwrap();
    let in_order = "update outbox set available_at = '2020-01-01' + interval seq second where topic = 'ordered'";
    store.execute(in_order).await.unwrap();
    let TestStore { outbox, admin, .. } = &store;

    for statistics in ["do 1", "analyze table outbox, outbox_keys"] {
        store.execute(statistics).await.unwrap();
        assert_eq!(
            assert_reads_at_most(&store, 500, "due topics", outbox.due_topics())
                .await
                .unwrap()
                .topics
                .len(),
            3
        );
        assert_reads_at_most(&store, 2000, "the probe", async {
            store.another_relay().await.outbox.wait_for_work(LEASE).await
        })
        .await;
        for (topic, order, rows_max) in [
            ("plain", Order::None, 500),
            ("ordered", BLOCK, 8000),
            ("limited", Order::Limited { per_key: 2 }, 1000),
        ] {
            let lanes = [Lane::new(topic, 10, order)];
            let mut claims = Vec::new();
            // A claim may return nothing, because it has only marked waiting messages as held.
            for _ in 0..100 {
                if claims.len() < 2 {
                    claims.extend(
                        assert_reads_at_most(
                            &store,
                            rows_max,
                            topic,
                            outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX),
                        )
                        .await
                        .unwrap()
                        .claims,
                    );
                }
            }
            assert!(claims.len() >= 2, "{topic}");
            let leases: Vec<_> = claims.iter().map(held).collect();
            assert_reads_at_most(&store, 500, "renew", outbox.renew(&leases, LEASE)).await.unwrap();
            let results: Vec<_> =
                claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
            assert_reads_at_most(&store, 500, "settle", outbox.settle(&results)).await.unwrap();
        }
        assert_reads_at_most(&store, 500, "ordered topics", admin.ordered_topics()).await.unwrap();
        assert_reads_at_most(
            &store,
            500,
            "purge",
            admin.purge(Finished::Delivered, Duration::ZERO, 10),
        )
        .await
        .unwrap();
        for state in [None, Some(State::Pending), Some(State::Held), Some(State::Dead)] {
            let filter = MessageFilter { state, ..MessageFilter::default() };
            assert_reads_at_most(
                &store,
                500,
                &format!("list {state:?}"),
                admin.list(&filter, None, 10),
            )
            .await
            .unwrap();
        }
    }
}
