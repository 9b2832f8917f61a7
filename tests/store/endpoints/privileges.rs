//! What the documented database roles may do with endpoints.

use std::time::Duration;

use outboxd_core::Draft;
use outboxd_fakes::Unaudited as _;
use outboxd_store::{EndpointChange, Feature, StoreOptions, examine_for, migrate};

use super::{By, PAGE, add, lines, new_endpoint};
use crate::backend::{TOPIC, TestStore, on_every_server};

const SQL_PAGE: &str = include_str!("../../../docs/reference/sql.md");

on_every_server! {
    a_plain_producer_sees_no_secret_and_changes_no_endpoint
    the_documented_grants_let_a_manager_and_a_relay_work
}

/// A database role that only this test uses, and a store that connects as that role.
struct Role {
    name: String,
    store: TestStore,
}

impl Role {
    async fn new(store: &TestStore, kind: &str) -> Role {
        let url = &store.options.url;
        let name = format!("{kind}_{}", uuid::Uuid::new_v4().simple())[..24].to_owned();
        let (create, url) = match store.is_mysql() {
            true => {
                (format!("create user {name}@localhost"), url.replace("root@", &format!("{name}@")))
            }
            false => (
                format!("create role {name} login; grant usage on schema shop to {name}"),
                url.replace("user=postgres", &format!("user={name}")),
            ),
        };
        store.execute(&create).await.unwrap();
        let name = if store.is_mysql() { format!("{name}@localhost") } else { name };
        Role {
            name,
            store: TestStore::another_connection(store)
                .await
                .reconnect(|options| options.url = url)
                .await,
        }
    }

    async fn producer(store: &TestStore) -> Role {
        let role = Role::new(store, "producer").await;
        store.execute(&format!("grant select, insert on outbox to {}", role.name)).await.unwrap();
        role
    }

    /// Runs the grants that a page lists for `kind` on this database.
    async fn grant(&self, store: &TestStore, page: &str, kind: &str) {
        for line in page
            .lines()
            .filter(|line| line.starts_with("grant ") && line.contains("'@'") == store.is_mysql())
        {
            let (grant, grantees) = line.rsplit_once(" to ").unwrap();
            if grantees.contains(kind) && grantees.ends_with(';') {
                store
                    .execute(&format!("{} to {}", grant.replace("shop.", ""), self.name))
                    .await
                    .unwrap();
            }
        }
    }
}

async fn a_plain_producer_sees_no_secret_and_changes_no_endpoint(store: TestStore) {
    let id = add(&store, "acme").await;
    let producer = Role::producer(&store).await.store;

    lines(&producer.options.url, "select secret from outbox_endpoints").await.unwrap_err();
    By::Application.add(&producer, &new_endpoint("acme")).await.unwrap_err();
    By::Application.change(&producer, "acme", &id, &EndpointChange::Delete).await.unwrap_err();

    producer.publish_one(crate::backend::draft(TOPIC)).await;
}

async fn the_documented_grants_let_a_manager_and_a_relay_work(store: TestStore) {
    let manager = Role::producer(&store).await;
    let relay = Role::new(&store, "relay").await;
    manager.grant(&store, PAGE, "manager").await;
    relay.grant(&store, SQL_PAGE, "relay").await;
    let advice = async || {
        let findings = examine_for(&relay.store.options, Duration::MAX, &[Feature::Endpoints]);
        let mut findings = findings.await.unwrap().into_iter();
        findings.find(|finding| finding.check == "privileges").unwrap().advice
    };
    let missing = advice().await.expect("no migration grants it");
    store.execute(missing.strip_prefix("run: ").unwrap()).await.unwrap();
    assert_eq!(advice().await, None);
    relay.grant(&store, PAGE, "relay").await;

    for (by, role) in [(By::Application, &manager.store), (By::Operator, &relay.store)] {
        let id = by.add(role, &new_endpoint("acme")).await.unwrap();
        let notification = Draft { topic: TOPIC.into(), payload: "{}".into(), ..Draft::default() };
        relay.store.admin.send_test_event(&id).await.unwrap();
        assert!(
            relay
                .store
                .admin
                .disable_failing_endpoint(&id, 1, "gone", &notification)
                .await
                .unwrap()
        );
        for change in [
            EndpointChange::Enable,
            EndpointChange::Update {
                url: Some("https://b.example".into()),
                topics: None,
                headers: None,
                config: None,
            },
            EndpointChange::Rotate {
                secret: new_endpoint("acme").secret,
                grace: Duration::ZERO,
                force: false,
            },
            EndpointChange::Disable { reason: "manual".into() },
            EndpointChange::Delete,
        ] {
            assert_eq!(by.change(role, "acme", &id, &change).await, Ok(true), "{change:?}");
        }
    }
    lines(&manager.store.options.url, "select * from outbox_endpoint_deliveries").await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn default_privileges_do_not_reach_the_secrets_and_the_view_needs_the_outbox() {
    let store = TestStore::postgres().await;
    let reader = Role::new(&store, "reader").await;
    let defaults = format!(
        "alter default privileges in schema shop grant all on tables to {}, public",
        reader.name
    );
    store.execute(&defaults).await.unwrap();
    let table = outboxd_store::TableName::parse("shop.second").unwrap();

    migrate(&StoreOptions { table, ..store.options.clone() }).await.unwrap();

    let url = &reader.store.options.url;
    lines(url, "select * from second_endpoint_deliveries").await.unwrap();
    for denied in ["second_endpoints", "outbox_endpoint_deliveries"] {
        let error = lines(url, &format!("select * from {denied}")).await.unwrap_err().to_string();
        assert!(error.contains("permission denied"), "{error}");
    }
}
