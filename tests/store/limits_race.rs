//! Relays and an operator race for the keys of one limited topic.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outboxd_core::{
    Claim, KEY_FAILURES_MAX, KeyPause, KeyPauseCause, Lane, MessageId, Order, Reason, Settlement,
    Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{KeyFilter, OnDelivered, Selection, Store};
use sqlx::{Connection as _, PgConnection};

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, ids, retry, settlement, write,
};

const PER_KEY: u32 = 2;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const RELAYS: usize = 4;
const MESSAGES: usize = 800;
const ENDED_WITHIN: Duration = Duration::from_secs(300);

#[derive(Default)]
struct Race {
    in_flight: Mutex<HashMap<String, HashSet<MessageId>>>,
    ended: Mutex<HashSet<MessageId>>,
    most: AtomicU64,
    pauses: AtomicU64,
}

impl Race {
    async fn relay(&self, store: Store, total: usize) {
        let lanes = [Lane::new(TOPIC, 5, Order::Limited { per_key: PER_KEY })];
        while self.ended.lock().unwrap().len() < total {
            let claims =
                store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim").claims;
            claims.iter().for_each(|claim| self.begin(claim));
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.end(&store, &claims).await;
        }
    }

    fn begin(&self, claim: &Claim) {
        let key = claim.message.key.clone().expect("all have keys");
        let mut in_flight = self.in_flight.lock().unwrap();
        let of_key = in_flight.entry(key).or_default();
        assert!(of_key.insert(claim.message.id), "a message is under way twice");
        assert!(
            of_key.len() <= PER_KEY as usize,
            "{} messages of one key are under way",
            of_key.len()
        );
        self.most.fetch_max(of_key.len() as u64, Relaxed);
    }

    /// Settles some claims in one statement, as relays do, and releases the others in another.
    async fn end(&self, store: &Store, claims: &[Claim]) {
        let settlements = claims.iter().map(|claim| self.settlement(claim));
        let (released, settled): (Vec<_>, Vec<_>) =
            settlements.partition(|one| matches!(one.transition, Transition::Released { .. }));
        write(&*store.outbox, &settled).await;
        write(&*store.outbox, &released).await;
    }

    fn settlement(&self, claim: &Claim) -> Settlement {
        let key = claim.message.key.as_ref().expect("all have keys");
        self.in_flight.lock().unwrap().get_mut(key).expect("it began").remove(&claim.message.id);
        let transition = match fastrand::u8(..10) {
            0 => dead(),
            1..=2 => retry(Duration::ZERO),
            3 => retry(Duration::from_millis(fastrand::u64(..5))),
            4 => Transition::Released {
                after: Duration::ZERO,
                reason: Reason::Interrupted,
                error: "stop".into(),
            },
            _ => Transition::Delivered,
        };
        if matches!(transition, Transition::Delivered | Transition::Dead { .. }) {
            self.ended.lock().unwrap().insert(claim.message.id);
        }
        let rest = match (&transition, fastrand::u8(..4)) {
            (Transition::Delivered, _) => KeyPause { failures: Some(0), ..KeyPause::default() },
            (Transition::Pending { .. }, 0) => {
                self.pauses.fetch_add(1, Relaxed);
                let time = Duration::from_millis(3);
                let cause = Some(KeyPauseCause::Failures);
                KeyPause { time, cause, failures: Some(KEY_FAILURES_MAX) }
            }
            _ => KeyPause::default(),
        };
        Settlement { rest, ..settlement(claim, transition) }
    }

    /// Discards held messages at random.
    async fn act_as_operator(&self, store: Store, published: Vec<MessageId>) {
        while self.ended.lock().unwrap().len() < published.len() {
            let id = published[fastrand::usize(..published.len())];
            let waits = store
                .admin
                .show(id)
                .await
                .expect("show")
                .is_some_and(|shown| shown.summary.state == "held");
            let is_in_flight =
                |race: &Race| race.in_flight.lock().unwrap().values().any(|ids| ids.contains(&id));
            if waits && !is_in_flight(self) {
                // A discard by topic and reason would leave running messages alone, but can't
                // choose one message. So this one is by ID. If the message has started by now, its
                // settle is fenced.
                if store.admin.discard(&Selection::Ids(vec![id]), 1).await.expect("discard") > 0 {
                    self.in_flight.lock().unwrap().values_mut().for_each(|ids| _ = ids.remove(&id));
                    self.ended.lock().unwrap().insert(id);
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

crate::backend::on_every_server! {
    relays_never_exceed_the_limit_of_a_key_nor_forget_one
}

async fn relays_never_exceed_the_limit_of_a_key_nor_forget_one(store: TestStore) {
    let drafts = (0..MESSAGES).map(|number| draft(TOPIC).key(KEYS[number % KEYS.len()])).collect();
    let published = store.publish(drafts).await;
    let race = Arc::new(Race::default());
    let begun = Instant::now();
    let mut all = tokio::task::JoinSet::new();
    for _ in 0..RELAYS {
        let race = race.clone();
        let store = store.another_relay().await;
        let total = published.len();
        all.spawn(async move { race.relay(store, total).await });
    }
    let operator_race = race.clone();
    let operator_store = store.another_relay().await;
    all.spawn(async move { operator_race.act_as_operator(operator_store, published).await });

    let ended = async {
        while let Some(one) = all.join_next().await {
            one.expect("a relay or a person");
        }
    };
    let in_time = tokio::time::timeout(ENDED_WITHIN, ended).await;

    assert!(
        in_time.is_ok(),
        "messages were forgotten: {:?}",
        store.admin.keys(&KeyFilter::default(), 10).await
    );
    assert_eq!(race.most.load(Relaxed), u64::from(PER_KEY), "the limit was reached");
    assert!(race.pauses.load(Relaxed) > 0, "keys had to rest");
    println!("{MESSAGES} messages in {:?}, {} rests", begun.elapsed(), race.pauses.load(Relaxed));
}

pub async fn wait_until_one_waits_for_a_lock(watching: &mut PgConnection) {
    let deadline = Instant::now() + LEASE;
    let waits = "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    while sqlx::query_scalar::<_, i64>(waits).fetch_one(&mut *watching).await.unwrap() == 0 {
        assert!(Instant::now() < deadline, "nothing waits for a lock");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Two statements that lock keys in different orders could deadlock.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_statement_that_frees_slots_locks_their_keys_in_sorted_order() {
    for what in ["deletes", "settles", "discards"] {
        let store = TestStore::postgres().await;
        let store = store
            .reconnect(|options| {
                options.on_delivered = OnDelivered::Delete;
                options.lock_timeout = LEASE;
                options.statement_timeout = LEASE;
            })
            .await;
        let published = store.publish_keyed(&["h", "c", "f", "a", "e", "b", "g", "d"]).await;
        let lanes = [Lane::new(TOPIC, 9, Order::Limited { per_key: PER_KEY })];
        let claims =
            store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim").claims;
        assert_eq!(claims.len(), 8);
        let mut other = store.postgres_connection().await;
        let mut other = other.begin().await.unwrap();
        let first = "select key from shop.outbox_keys where key = 'a' for update";
        sqlx::query(first).execute(&mut *other).await.unwrap();
        let outbox = store.outbox.clone();
        let admin = store.admin.clone();

        let ending = tokio::spawn(async move {
            let rest = match what {
                "settles" => KeyPause { failures: Some(1), ..KeyPause::default() },
                _ => KeyPause::default(),
            };
            let ended = |claim| Settlement {
                rest: rest.clone(),
                ..settlement(claim, Transition::Delivered)
            };
            match what {
                "discards" => {
                    _ = admin.discard(&Selection::Ids(published), 9).await.expect("it goes on")
                }
                _ => drop(write(&*outbox, &claims.iter().map(ended).collect::<Vec<_>>()).await),
            }
        });
        wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;

        let free = "select key from shop.outbox_keys order by key for update skip locked";
        let free: Vec<String> = sqlx::query_scalar(free).fetch_all(&mut *other).await.unwrap();
        assert_eq!(
            free,
            ["a", "b", "c", "d", "e", "f", "g", "h"],
            "{what}: it has others while it waits for the first"
        );
        other.rollback().await.unwrap();
        ending.await.unwrap();
    }
}

/// The claim doesn't wait for the lock, so a later claim must find the free slot.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_slot_stays_free_for_a_message_that_was_locked_during_the_claim() {
    let store = TestStore::postgres().await;
    let published = store.publish_keyed(&["a"; 4]).await;
    let lanes = [Lane::new(TOPIC, 9, Order::Limited { per_key: PER_KEY })];
    let arranged =
        async || store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim").claims;
    let claims = arranged().await;
    let ended: Vec<_> =
        claims.iter().map(|claim| settlement(claim, Transition::Delivered)).collect();
    store.outbox.settle(&ended).await.expect("settle");
    let mut other = store.postgres_connection().await;
    let mut other = other.begin().await.unwrap();
    let locks = "select id from shop.outbox where id = $1 for update";
    sqlx::query(locks).bind(published[3].0).execute(&mut *other).await.unwrap();
    assert_eq!(ids(&arranged().await), published[2..3]);

    other.rollback().await.unwrap();

    assert_eq!(ids(&arranged().await), published[3..]);
}

/// The outcome of the locked message is unknown, and the key's counts must not be lost.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_key_is_not_forgotten_while_its_only_message_is_locked() {
    let store = TestStore::postgres().await;
    let published = store.publish_keyed(&["a"]).await;
    let lanes = [Lane::new(TOPIC, 9, Order::Limited { per_key: PER_KEY })];
    let claims = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim").claims;
    let rest = KeyPause { failures: Some(3), ..KeyPause::default() };
    store
        .outbox
        .settle(&[Settlement { rest, ..settlement(&claims[0], retry(LEASE)) }])
        .await
        .expect("settle");
    let mut other = store.postgres_connection().await;
    let mut other = other.begin().await.unwrap();
    let locks = "select id from shop.outbox where id = $1 for update";
    sqlx::query(locks).bind(published[0].0).execute(&mut *other).await.unwrap();

    assert!(
        store
            .outbox
            .claim_oldest(&lanes, LEASE, LAPSES_MAX)
            .await
            .expect("claim")
            .claims
            .is_empty()
    );

    other.rollback().await.unwrap();
    store.admin.retry_now(&Selection::Ids(published), 1).await.expect("retry");
    let claims = store.outbox.claim_oldest(&lanes, LEASE, LAPSES_MAX).await.expect("claim").claims;
    assert_eq!(claims[0].key_failures, 3);
}
