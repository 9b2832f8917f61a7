//! Counts the statements that a stream of keyed messages takes on PostgreSQL.

use outboxd_core::{Lane, Order, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::OnDelivered;
use outboxd_test_support::postgres::TestPostgres;

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, settlement, write};
use crate::keys::BLOCK;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_round_of_new_keys_takes_two_statements_to_claim_and_one_to_settle() {
    let server = TestPostgres::start_with(&["log_statement=all"]);
    let statements = || server.log().matches("LOG:  execute ").count();
    for (order, on_delivered, claimable) in [
        (BLOCK, OnDelivered::Keep, 3),
        (Order::Limited { per_key: 2 }, OnDelivered::Keep, 4),
        (Order::Limited { per_key: 2 }, OnDelivered::Delete, 4),
    ] {
        let store = TestStore::postgres_on(&server).await;
        let store = store.reconnect(|options| options.on_delivered = on_delivered).await;
        let lanes = [Lane::new(TOPIC, 64, order)];
        let mut counts = Vec::new();
        for round in 0..4 {
            let [a, b, c] = ["a", "b", "c"].map(|key| format!("{key}{round}"));
            store.publish_keyed(&[&a, &b, &b, &c]).await;

            let before = statements();
            let claims = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.unwrap().claims;
            let claimed = statements();
            assert_eq!(claims.len(), claimable);
            // The ordered key with two messages stays in flight, so that the next round is alike.
            let ending =
                claims.iter().filter(|it| order != BLOCK || it.message.key != Some(b.clone()));
            let results = Vec::from_iter(ending.map(|it| settlement(it, Transition::Delivered)));
            write(&*store.outbox, &results).await;
            counts.push([claimed - before, statements() - claimed]);
        }

        // The first round also opens the connections.
        assert_eq!(counts[1..], [[2, 1]; 3], "{order:?}");
        let rows = store.execute("delete from outbox_keys").await.unwrap();
        assert_eq!(rows, if order == BLOCK { 4 } else { 0 }, "{order:?}");
    }
}
