//! Cancel and replace while other transactions run concurrently.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use outboxd_core::{Lane, LeaseStatus, MessageId, ORIGINAL_HEADER, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::OnDelivered;

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, draft, ids, on_every_server, retry, settlement, write,
};
use crate::cancel::{COPIES, claim_copies, fan_out, undelivered_ids};
use crate::keys::BLOCK;

on_every_server! {
    an_open_transaction_delays_only_the_waiting_messages_that_it_touched
    a_snapshot_from_before_a_fan_out_still_cancels_the_copies
    a_new_copy_is_not_dropped_as_a_duplicate_of_a_cancelled_one
    racing_replacements_leave_one_message
    cancels_and_replaces_of_one_key_do_not_deadlock
    a_cancel_finds_a_message_that_was_published_after_the_first_read
    a_cancel_that_waits_for_a_replace_cancels_the_new_version
    no_claim_that_starts_after_a_cancel_takes_the_message_or_a_copy
    the_documented_privileges_suffice
}

fn call(store: &TestStore, routine: &str) -> String {
    format!("{} outbox_{routine}", if store.is_mysql() { "call" } else { "select" })
}

fn cancel_sql(store: &TestStore, key: &str) -> String {
    call(store, &format!("cancel('{TOPIC}', '{key}')"))
}

fn replace_sql(store: &TestStore, key: &str) -> String {
    call(store, &format!("replace('{TOPIC}', '{key}', '1', null, null, null, null, null)"))
}

async fn an_open_transaction_delays_only_the_waiting_messages_that_it_touched(store: TestStore) {
    store.publish_keyed(&["in flight"]).await;
    store.replace("replaced in flight", draft(TOPIC), None).await.unwrap();
    let in_flight = store.claim_by_key(9, BLOCK).await;
    let waiting = store.publish_keyed(&["m"]).await;
    let producer = TestStore::another_connection(&store).await;
    let steps = [
        cancel_sql(&store, "in flight"),
        cancel_sql(&store, "m"),
        cancel_sql(&store, "unknown"),
        replace_sql(&store, "replaced in flight"),
        replace_sql(&store, "new"),
    ];
    producer.execute(&format!("begin; {}", steps.join("; "))).await.unwrap();

    // Each of these would fail or hang if it had to wait.
    for claim in &in_flight {
        assert_eq!(store.settle_one(claim, retry(Duration::ZERO)).await, LeaseStatus::Held);
    }
    // MySQL makes a publish of a cancelled key wait for the commit, as after a `delete`.
    store.publish_keyed(&["l", "n", "unknown2", "z"]).await;
    for key in ["nev", "nex", "nex"] {
        store.replace(key, draft(TOPIC), None).await.unwrap();
    }
    assert_eq!(store.cancel(TOPIC, "z").await.unwrap(), [1, 0, 0]);
    store.complete_cancellations().await;
    assert_eq!(store.claim(99).await.len(), 7);

    producer.execute("rollback").await.unwrap();
    assert_eq!(ids(&store.claim(99).await), waiting);
}

async fn a_cancel_finds_a_message_that_was_published_after_the_first_read(store: TestStore) {
    let producer = TestStore::another_connection(&store).await;
    producer.execute("begin; select 1 from outbox").await.unwrap();
    let other = store.publish_keyed(&["a", "b"]).await[1];

    producer.execute(&format!("{}; commit", cancel_sql(&store, "a"))).await.unwrap();

    assert_eq!(undelivered_ids(&store).await, [other]);
}

async fn a_snapshot_from_before_a_fan_out_still_cancels_the_copies(store: TestStore) {
    store.publish_keyed(&["a"]).await;
    let original = store.claim_one().await;
    let producer = TestStore::another_connection(&store).await;
    let begin = if store.is_mysql() { "begin" } else { "begin isolation level repeatable read" };
    producer.execute(&format!("{begin}; select 1 from outbox")).await.unwrap();
    store.outbox.settle(&[fan_out(&original)]).await.unwrap();

    producer.execute(&format!("{}; commit", cancel_sql(&store, "a"))).await.unwrap();

    assert_eq!(claim_copies(&store).await, []);
    store.complete_cancellations().await;
    assert_eq!(undelivered_ids(&store).await, []);
}

async fn a_new_copy_is_not_dropped_as_a_duplicate_of_a_cancelled_one(store: TestStore) {
    let store = store.reconnect(|options| options.on_delivered = OnDelivered::Delete).await;
    let publish_and_copy = async || {
        let id = store.publish_one(draft(TOPIC).dedup_key("d")).await;
        store.outbox.settle(&[fan_out(&store.claim_one().await)]).await.unwrap();
        id
    };
    let first = publish_and_copy().await;
    // This is what a cancel leaves if the fan-out commits between two of its statements.
    store
        .execute(&format!(
            "insert into outbox_control (topic, \"key\") values ('{TOPIC}', '{first}')"
        ))
        .await
        .unwrap();

    publish_and_copy().await;

    store.complete_cancellations().await;
    assert_eq!(claim_copies(&store).await.len(), 2);
}

async fn cancels_and_replaces_of_one_key_do_not_deadlock(store: TestStore) {
    let publish = format!(
        "insert into outbox (topic, {}, payload) values ('{TOPIC}', 'r', '1')",
        if store.is_mysql() { "`key`" } else { "key" }
    );
    let reschedule = format!("{}; {publish}", cancel_sql(&store, "r"));
    let replace = replace_sql(&store, "r");
    let race = async |statements: &str| {
        let producer = TestStore::another_connection(&store).await;
        for _ in 0..20 {
            producer.execute(&format!("begin; select 1 from outbox; {statements}")).await.unwrap();
            producer.execute("commit").await.unwrap();
        }
    };

    tokio::join!(race(&reschedule), race(&reschedule), race(&replace));

    assert!(!undelivered_ids(&store).await.is_empty());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_cancel_that_waits_for_a_replacement_holds_no_later_lock() {
    let store = TestStore::postgres().await;
    let replace = call(&store, &format!("replace('{TOPIC}', 'cart', '1', 'customer')"));
    let cart = TestStore::another_connection(&store).await;
    let blocker = TestStore::another_connection(&store).await;
    let other_cancel = TestStore::another_connection(&store).await;
    let checkout = TestStore::another_connection(&store).await;
    for statement in ["begin", &replace, "commit", "begin", &replace, "select pg_sleep(0.002)"] {
        cart.execute(statement).await.unwrap();
    }
    let plain = store.publish_keyed(&["customer"]).await[0];
    let lock_plain = format!("select from outbox where id = '{plain}' for update");
    blocker.execute(&format!("begin; {lock_plain}")).await.unwrap();
    let lock_the_replacement = async {
        let waiting = "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
        while store.execute(waiting).await.unwrap() == 0 {
            tokio::task::yield_now().await;
        }
        cart.execute("commit").await.unwrap();
        let lock = "begin; select from outbox where headers ? 'outboxd-replace-key' for update";
        other_cancel.execute(lock).await.unwrap();
        blocker.execute("commit").await.unwrap();
        // Like every cancel, this locks the messages in the order of their IDs.
        other_cancel.execute(&lock_plain).await.unwrap();
        other_cancel.execute("rollback").await.unwrap();
    };

    let (found, ()) = tokio::join!(checkout.cancel(TOPIC, "customer"), lock_the_replacement);

    assert_eq!(found.unwrap(), [2, 0, 0]);
    assert_eq!(store.claim(9).await, []);
}

async fn racing_replacements_leave_one_message(store: TestStore) {
    let race = async || {
        let producer = TestStore::another_connection(&store).await;
        // On MySQL, the read takes a snapshot that misses the other producers' messages.
        let transaction = format!("begin; select 1 from outbox; {}", replace_sql(&store, "r"));
        for _ in 0..20 {
            producer.execute(&transaction).await.unwrap();
            producer.execute("commit").await.unwrap();
        }
    };

    tokio::join!(race(), race(), race());

    assert_eq!(undelivered_ids(&store).await.len(), 1);
}

async fn no_claim_that_starts_after_a_cancel_takes_the_message_or_a_copy(store: TestStore) {
    const MESSAGES: usize = 60;
    let cancelled_at = Mutex::new(HashMap::<MessageId, Instant>::new());
    let producer = async {
        let producer = TestStore::another_connection(&store).await;
        let mut published = Vec::new();
        for number in 0..MESSAGES + 2 {
            if number < MESSAGES {
                published.push(producer.publish_keyed(&[&number.to_string()]).await[0]);
            }
            let Some(old) = number.checked_sub(2) else { continue };
            let cancel = async || match old % 2 {
                0 => producer.cancel_id(published[old]).await,
                _ => producer.cancel(TOPIC, &old.to_string()).await,
            };
            // A deadlock is possible, and its victim starts over.
            if cancel().await.is_err() {
                cancel().await.unwrap();
            }
            cancelled_at.lock().unwrap().insert(published[old], Instant::now());
        }
    };
    // The subscribers always fail, so only a cancel ends their copies.
    let relay = async || {
        let lanes = [TOPIC, COPIES[0], COPIES[1]].map(|topic| Lane::new(topic, 4, BLOCK));
        let deadline = Instant::now() + LEASE * 2;
        let mut seen = HashSet::new();
        while cancelled_at.lock().unwrap().len() < MESSAGES
            || !undelivered_ids(&store).await.is_empty()
        {
            assert!(Instant::now() < deadline, "cancelled messages remain");
            let started = Instant::now();
            let Ok(claimed) = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await else {
                continue;
            };
            for claim in claimed.claims {
                let original =
                    claim.message.headers.iter().find(|(name, _)| name == ORIGINAL_HEADER);
                let id =
                    original.map_or(claim.message.id, |(_, id)| MessageId(id.parse().unwrap()));
                assert!(
                    cancelled_at.lock().unwrap().get(&id).is_none_or(|at| *at > started),
                    "{claim:?}"
                );
                let result = if original.is_some() {
                    settlement(&claim, retry(Duration::ZERO))
                } else {
                    fan_out(&claim)
                };
                write(&*store.outbox, &[result]).await;
                seen.insert(id);
            }
            // A failed pass is repeated.
            let _ = store.admin.complete_cancellations(9).await;
        }
        seen.len()
    };

    let ((), first, second) = tokio::join!(producer, relay(), relay());

    assert!(first + second > 0, "nothing was claimed");
}

async fn the_documented_privileges_suffice(store: TestStore) {
    let is_mysql = store.is_mysql();
    let name = format!("p{}", uuid::Uuid::new_v4().simple()).split_at(20).0.to_owned();
    let (ending, account) = match is_mysql {
        true => (" to 'producer'@'%';", format!("{name}@localhost")),
        false => (" to producer;", name.clone()),
    };
    let usage =
        if is_mysql { String::new() } else { format!("; grant usage on schema shop to {account}") };
    store.execute(&format!("create user {account}{usage}")).await.unwrap();
    for grant in include_str!("../../docs/reference/sql.md")
        .lines()
        .filter_map(|line| line.strip_suffix(ending))
    {
        store.execute(&format!("{} to {account}", grant.replace("shop.", ""))).await.unwrap();
    }
    let url = store.options.url.replace("root@", &format!("{name}@"));
    let producer =
        TestStore::another_connection(&store).await.reconnect(|options| options.url = url).await;
    if !is_mysql {
        producer.execute(&format!("set role {name}")).await.unwrap();
    }
    assert!(producer.execute("delete from outbox_keys").await.is_err());
    let id = producer.publish_one(draft(TOPIC).key("a").dedup_key("d")).await;
    let in_flight = store.claim_one().await;

    assert_eq!(producer.cancel_id(id).await.unwrap(), [0, 0, 1]);
    for _ in 0..2 {
        producer.replace("a", draft(TOPIC), None).await.unwrap();
    }
    assert_eq!(producer.cancel(TOPIC, "a").await.unwrap(), [1, 0, 1]);

    store.settle_one(&in_flight, Transition::Delivered).await;
    assert_eq!(undelivered_ids(&store).await, []);
}

async fn a_cancel_that_waits_for_a_replace_cancels_the_new_version(store: TestStore) {
    let replace = call(
        &store,
        &format!("replace('{TOPIC}', 'cart', '1', 'customer', null, null, null, null)"),
    );
    let cart = TestStore::another_connection(&store).await;
    let checkout = TestStore::another_connection(&store).await;
    for statement in ["begin", &replace, "commit", "begin", &replace] {
        cart.execute(statement).await.unwrap();
    }
    let commit = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        cart.execute("commit").await.unwrap();
    };

    let (found, ()) = tokio::join!(checkout.cancel(TOPIC, "customer"), commit);

    assert_eq!((found.unwrap(), undelivered_ids(&store).await), ([1, 0, 0], vec![]));
}
