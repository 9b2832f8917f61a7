//! The demo's application: a shop that writes each order and its message in one transaction.

use std::collections::BTreeSet;

use parking_lot::{Mutex, MutexGuard};
use serde_json::json;
use uuid::Uuid;

use super::database::{Database, TransactionEnd};

/// Every tenth transaction is rolled back, after its rows were written.
const ROLLBACK_EVERY: u32 = 10;

pub(super) const TOPIC: &str = "orders.created";

/// The IDs of the orders' messages, by how their transactions ended.
#[derive(Clone, Debug, Default)]
pub(super) struct Orders {
    pub(super) committed: BTreeSet<Uuid>,
    pub(super) rolled_back: BTreeSet<Uuid>,
}

pub(super) struct Shop {
    order_count: u32,
    placed: Mutex<Orders>,
}

/// An order, as the shop stores it.
pub(super) struct Order {
    pub(super) number: u32,
    pub(super) customer: String,
    pub(super) cents: i64,
}

impl Shop {
    pub(super) fn new(order_count: u32) -> Self {
        Shop { order_count, placed: Mutex::default() }
    }

    /// Writes all orders, one transaction after the other.
    pub(super) async fn place_orders(&self, database: &Database) -> anyhow::Result<()> {
        for number in 1..=self.order_count {
            let order = Order {
                number,
                customer: format!("customer-{}", fastrand::u32(1..500)),
                cents: fastrand::i64(100..50_000),
            };
            let end = transaction_end(number);
            let id = database.place_order(&order, end).await?;
            let mut placed = self.placed();
            match end {
                TransactionEnd::Commit => placed.committed.insert(id),
                TransactionEnd::RollBack => placed.rolled_back.insert(id),
            };
        }
        Ok(())
    }

    pub(super) fn commits_planned(&self) -> usize {
        commits_planned(self.order_count)
    }

    /// Numbers of committed and rolled back orders so far.
    pub(super) fn counts(&self) -> (usize, usize) {
        let placed = self.placed();
        (placed.committed.len(), placed.rolled_back.len())
    }

    pub(super) fn orders(&self) -> Orders {
        self.placed().clone()
    }

    fn placed(&self) -> MutexGuard<'_, Orders> {
        self.placed.lock()
    }
}

impl Order {
    pub(super) fn payload(&self) -> serde_json::Value {
        json!({ "order": self.number, "customer": self.customer, "cents": self.cents })
    }
}

/// Number of transactions that will commit if the shop writes `orders`.
pub(super) fn commits_planned(orders: u32) -> usize {
    (orders - orders / ROLLBACK_EVERY) as usize
}

fn transaction_end(number: u32) -> TransactionEnd {
    if number.is_multiple_of(ROLLBACK_EVERY) {
        TransactionEnd::RollBack
    } else {
        TransactionEnd::Commit
    }
}

#[cfg(test)]
mod tests {
    use outboxd_store::{StoreOptions, migrate};
    use outboxd_test_support::postgres::TestPostgres;

    use super::super::database::MessageCounts;
    use super::*;

    #[test]
    fn every_tenth_transaction_is_rolled_back() {
        let rolled_back = (1..=2_000)
            .filter(|number| transaction_end(*number) == TransactionEnd::RollBack)
            .count();

        assert_eq!(rolled_back, 200);
        assert_eq!(commits_planned(2_000), 1_800);
        assert_eq!(commits_planned(109), 99);
    }

    #[tokio::test]
    async fn on_sqlite_only_committed_orders_have_a_message() {
        let folder = tempfile::tempdir().unwrap();

        only_committed_orders_have_a_message(
            &Database::prepare(None, folder.path()).await.unwrap(),
        )
        .await;
    }

    #[tokio::test]
    #[ignore = "needs PostgreSQL"]
    async fn on_postgres_only_committed_orders_have_a_message_and_the_schema_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let url = tokio::task::spawn_blocking(|| TestPostgres::shared().database()).await.unwrap();
        let database = Database::prepare(Some(&url), folder.path()).await.unwrap();

        only_committed_orders_have_a_message(&database).await;
        database.clean_up().await.unwrap();

        let error = database.count_messages().await.unwrap_err().to_string();
        assert!(error.contains("does not exist"), "{error}");
    }

    async fn only_committed_orders_have_a_message(database: &Database) {
        let table = outboxd_store::TableName::parse(database.table()).unwrap();
        migrate(&StoreOptions { url: database.url().into(), table, ..StoreOptions::default() })
            .await
            .unwrap();
        database.create_orders_table().await.unwrap();
        let shop = Shop::new(100);

        shop.place_orders(database).await.unwrap();

        assert_eq!(shop.counts(), (90, 10));
        assert!(shop.orders().committed.is_disjoint(&shop.orders().rolled_back));
        assert_eq!(
            database.count_messages().await.unwrap(),
            MessageCounts { waiting: 90, dead: 0, retried: 0 }
        );
    }
}
