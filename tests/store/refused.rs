//! A row that a database refuses to write or to delete does not affect other messages.

use std::time::Duration;

use outboxd_core::{LeaseStatus, State, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Finished, MessageFilter, OnDelivered, StoreOptions};
use outboxd_test_support::postgres::TestPostgres;
use sqlx::{Connection, PgConnection};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, lane, on_every_database, settlement,
};

on_every_database! {
    a_delivered_message_that_another_table_refers_to_is_kept_and_the_others_are_deleted
    a_purge_leaves_messages_that_another_table_refers_to_and_takes_the_rest
    odd_values_of_dead_at_and_delivered_at_break_no_listing
}

mod servers {
    use super::*;

    crate::backend::on_every_server! {
        a_constraint_that_rejects_one_messages_claim_blocks_no_other_message
        a_constraint_that_rejects_every_claim_dead_letters_no_message
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_retry_does_not_skip_the_rows_that_the_rejected_statement_had_locked() {
    let server = TestPostgres::start_with_slow_rollbacks();
    let store = || TestStore::postgres_at(server.database());

    a_constraint_that_rejects_one_messages_claim_blocks_no_other_message(store().await).await;
    a_purge_leaves_messages_that_another_table_refers_to_and_takes_the_rest(store().await).await;
}

/// Makes an outbox in a database whose encoding has 256 characters.
async fn in_latin1() -> TestStore {
    let server = TestPostgres::shared();
    let mut connection = PgConnection::connect(&server.url()).await.unwrap();
    sqlx::raw_sql("create database latin1 template template0 encoding 'LATIN1' locale 'C'")
        .execute(&mut connection)
        .await
        .unwrap();
    TestStore::postgres_at(server.url().replace("/postgres?", "/latin1?")).await
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_error_with_characters_outside_the_encoding_is_escaped_and_its_batch_is_written() {
    let store = in_latin1().await;
    store.publish(vec![draft(TOPIC); 3]).await;
    let claims = store.claim(3).await;
    let failed = |error: &str| Transition::Pending {
        after: Duration::ZERO,
        reason: outboxd_core::Reason::Retry,
        error: error.into(),
    };
    let settlements = [
        settlement(&claims[0], failed("kaputt \u{20ac}")),
        settlement(&claims[1], Transition::Delivered),
        settlement(&claims[2], failed("caf\u{e9}")),
    ];

    let statuses = store.outbox.settle(&settlements).await.unwrap();

    assert_eq!(statuses, [LeaseStatus::Held; 3]);
    let odd = store.show(claims[0].message.id).await;
    assert_eq!(odd.summary.last_error.as_deref(), Some("kaputt \\u{20ac}"));
    assert_eq!(odd.history[0].error.as_deref(), Some("kaputt \\u{20ac}"));
    assert_eq!(store.state_of(claims[1].message.id).await, State::Delivered);
    // Characters that the encoding has are kept if nothing else is refused.
    let again = store.claim(2).await;
    store.settle_one(&again[0], failed("caf\u{e9}")).await;
    assert_eq!(
        store.show(again[0].message.id).await.summary.last_error.as_deref(),
        Some("caf\u{e9}")
    );
    let released = Transition::Released {
        after: Duration::ZERO,
        reason: outboxd_core::Reason::Overload,
        error: "\u{20ac}".into(),
    };
    assert_eq!(
        store.outbox.release(&[settlement(&again[1], released)]).await.unwrap(),
        [LeaseStatus::Held]
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_error_is_cut_to_the_length_of_its_column() {
    let store = TestStore::postgres().await;
    store.execute("alter table outbox alter column last_error type varchar(40)").await.unwrap();
    let id = store.publish_one(draft(TOPIC)).await;
    let claim = store.claim_one().await;
    let error = "x".repeat(100);
    let transition = Transition::Dead { reason: outboxd_core::Reason::Cancelled, error };

    assert_eq!(store.settle_one(&claim, transition).await, LeaseStatus::Held);

    assert_eq!(store.show(id).await.summary.last_error, Some("x".repeat(40)));
}

async fn a_constraint_that_rejects_one_messages_claim_blocks_no_other_message(store: TestStore) {
    store.execute("alter table outbox add constraint seldom check (attempts < 5)").await.unwrap();
    let odd = store.publish_one(draft(TOPIC)).await;
    store.execute("update outbox set attempts = 4").await.unwrap();
    let good = store.publish_one(draft(TOPIC)).await;
    let other = store.publish_one(draft("other")).await;
    let claim = async || {
        let claims = store
            .outbox
            .claim_oldest(&[lane(TOPIC, 5), lane("other", 5)], LEASE, LAPSES_MAX)
            .await
            .unwrap()
            .claims;
        claims.iter().map(|claim| claim.message.id).collect::<Vec<_>>()
    };

    // PostgreSQL takes the good one of the same topic with its next claim.
    let expected =
        if store.is_mysql() { [vec![good, other], vec![]] } else { [vec![other], vec![good]] };
    assert_eq!([claim().await, claim().await], expected);

    let odd = store.show(odd).await.summary;
    assert_eq!(odd.state, "dead");
    assert!(
        odd.last_error.is_some_and(|error| error.contains("refuses") && error.contains("seldom"))
    );
}

async fn a_constraint_that_rejects_every_claim_dead_letters_no_message(store: TestStore) {
    store.publish(vec![draft(TOPIC); 3]).await;
    store
        .execute("alter table outbox add constraint closed check (state <> 'processing')")
        .await
        .unwrap();
    assert_eq!(store.claim(5).await.len(), 0);

    store.execute("alter table outbox drop constraint closed").await.unwrap();
    store.age(Duration::from_secs(60)).await;

    assert_eq!(store.claim(5).await.len(), 3);
}

async fn a_delivered_message_that_another_table_refers_to_is_kept_and_the_others_are_deleted(
    store: TestStore,
) {
    let store = store
        .reconnect(|options: &mut StoreOptions| options.on_delivered = OnDelivered::Delete)
        .await;
    let ids = store.publish(vec![draft(TOPIC), draft(TOPIC).key("k"), draft(TOPIC)]).await;
    refer_to(&store, &[ids[1]]).await;
    let claims = store.claim(3).await;
    let settlements: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();

    let statuses = store.outbox.settle(&settlements).await.unwrap();

    assert_eq!(statuses, [LeaseStatus::Held; 3]);
    // The next purge, which comes every minute, deletes the others.
    store.admin.purge(Finished::Delivered, Duration::ZERO, 100).await.unwrap();
    assert_eq!(listed(&store).await, [ids[1].to_string()]);
    assert_eq!(store.state_of(ids[1]).await, State::Delivered);
}

async fn a_purge_leaves_messages_that_another_table_refers_to_and_takes_the_rest(store: TestStore) {
    let ids = store.publish(vec![draft(TOPIC); 20]).await;
    refer_to(&store, &[ids[0], ids[7]]).await;
    let claims = store.claim(20).await;
    for (place, claim) in claims.iter().enumerate() {
        store.settle_one(claim, if place % 2 == 0 { Transition::Delivered } else { dead() }).await;
    }

    let delivered = store.admin.purge(Finished::Delivered, Duration::ZERO, 100).await.unwrap();
    let died = store.admin.purge(Finished::Dead, Duration::ZERO, 100).await.unwrap();

    assert_eq!(delivered + died, 18);
    let mut left = listed(&store).await;
    left.sort_unstable();
    assert_eq!(left, [ids[0].to_string(), ids[7].to_string()]);
}

async fn odd_values_of_dead_at_and_delivered_at_break_no_listing(store: TestStore) {
    let ids = store.publish(vec![draft(TOPIC); 2]).await;
    for claim in store.claim(2).await {
        store
            .settle_one(
                &claim,
                if claim.message.id == ids[0] { dead() } else { Transition::Delivered },
            )
            .await;
    }
    let (dead_at, delivered_at) = if store.options.url.starts_with("sqlite") {
        ("'long ago'", "1.5")
    } else if store.is_mysql() {
        ("'9999-12-31'", "'0001-01-01'")
    } else {
        ("'infinity'", "'-infinity'")
    };
    store
        .execute(&format!("update outbox set dead_at = {dead_at} where state = 'dead'"))
        .await
        .unwrap();
    store
        .execute(&format!("update outbox set delivered_at = {delivered_at} where state <> 'dead'"))
        .await
        .unwrap();

    assert_eq!(listed(&store).await.len(), 2);
    for id in ids {
        store.show(id).await;
    }
    store.admin.stats().await.unwrap();
}

/// Makes a table of the application that refers to messages.
async fn refer_to(store: &TestStore, ids: &[outboxd_core::MessageId]) {
    let id = if store.options.url.starts_with("sqlite") {
        "text"
    } else if store.is_mysql() {
        "binary(16)"
    } else {
        "uuid"
    };
    store
        .execute(&format!(
            "create table invoices (message {id}, foreign key (message) references outbox (id))"
        ))
        .await
        .unwrap();
    for id in ids {
        store
            .execute(&format!("insert into invoices values ({})", store.id_in_sql(*id)))
            .await
            .unwrap();
    }
}

async fn listed(store: &TestStore) -> Vec<String> {
    let messages = store.admin.list(&MessageFilter::default(), None, 100).await.unwrap();
    messages.into_iter().map(|message| message.id).collect()
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_failing_trigger_on_mysql_rejects_only_its_row() {
    let store = TestStore::mysql().await;
    store.execute("create table orders (required int not null, state enum('sent'))").await.unwrap();
    store.publish_one(draft(TOPIC)).await;
    let delivered = [settlement(&store.claim_one().await, Transition::Delivered)];

    for (body, code) in [
        ("update outbox set lapses = 0", "1442"),
        ("insert into orders values (1, 'unknown')", "1265"),
        ("insert into orders (state) values ('sent')", "1364"),
    ] {
        let trigger =
            format!("create trigger write_back after update on outbox for each row {body}");
        store.execute(&format!("set sql_mode = 'STRICT_ALL_TABLES'; {trigger}")).await.unwrap();

        let error = store.outbox.settle(&delivered).await.unwrap_err();

        assert!(error.is_refused() && error.reason().contains(code), "{error:?}");
        store.execute("drop trigger write_back").await.unwrap();
    }
}
