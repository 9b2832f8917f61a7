//! Producers, relays and an operator race for the keys of one ordered topic.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use outboxd_core::{Claim, LeaseStatus, MessageId, State, Transition};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{Changed, KeyFilter, KeyState, OutboxError, Selection, Store, StoreOptions};
use sqlx::PgConnection;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::backend::{LEASE, TOPIC, TestStore, dead, draft, ids, retry, write};
use crate::limits_race::wait_until_one_waits_for_a_lock;
use crate::runs::{claim_runs, dropped, lane_with_runs, result_of_first};

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const RELAYS: usize = 4;
const PRODUCERS: usize = 2;

/// The time during which producers publish. `OUTBOXD_KEYS_RACE_SECONDS` sets a longer one.
const SECONDS: u64 = 5;
/// The longest time for the remaining messages after that.
const DRAINED_WITHIN: Duration = Duration::from_secs(60);

/// What the test knows about one key. Its lock is held during each publish, so that the publish
/// order is known, and during each update that a claim is checked against.
#[derive(Default)]
struct Key {
    published: Vec<MessageId>,
    ended: HashSet<MessageId>,
    in_flight: Option<MessageId>,
}

struct Race {
    keys: HashMap<&'static str, Mutex<Key>>,
    publishing: AtomicBool,
    delivered: AtomicU64,
    blocked: AtomicU64,
}

impl Race {
    fn key(&self, name: &str) -> &Mutex<Key> {
        &self.keys[name]
    }

    /// Publishes until the time is over, and longer on a machine that is too slow for a race by
    /// then.
    async fn produce(&self, store: &TestStore, until: Instant) {
        let is_short = || self.delivered.load(Relaxed) <= 100 || self.blocked.load(Relaxed) == 0;
        while Instant::now() < until || is_short() && Instant::now() < until + DRAINED_WITHIN {
            if Instant::now() >= until {
                // The relays still have to deliver all of these.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            let name = KEYS[fastrand::usize(..KEYS.len())];
            let mut key = self.key(name).lock().await;
            let id = store.publish_one(draft(TOPIC).key(name)).await;
            key.published.push(id);
        }
    }

    /// Claims, checks and settles until all messages have ended.
    async fn relay(&self, store: Store) {
        while self.publishing.load(Relaxed) || !self.all_ended().await {
            let runs = claim_runs(&*store.outbox, lane_with_runs(3, fastrand::u32(..8))).await;
            for run in &runs {
                self.check(&run[0]).await;
            }
            if runs.is_empty() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            for run in runs {
                let mut next = 1;
                while self.end(&store, &run[next - 1..]).await && next < run.len() {
                    self.check(&run[next]).await;
                    next += 1;
                }
                let rest = &run[next..];
                if !rest.is_empty() {
                    write(&*store.outbox, &Vec::from_iter(rest.iter().map(dropped))).await;
                }
            }
        }
    }

    /// Checks that the claimed message runs alone in its key, and that all messages published
    /// before it have ended.
    async fn check(&self, claim: &Claim) {
        let name = claim.message.key.as_deref().expect("all have keys");
        let mut key = self.key(name).lock().await;
        let id = claim.message.id;
        if key.ended.contains(&id) {
            // The operator discarded the message between the claim and this check.
            return;
        }
        assert_eq!(key.in_flight, None, "two messages of key {name} are under way");
        let before = key.published.iter().take_while(|other| **other != id);
        let waiting: Vec<_> = before.filter(|other| !key.ended.contains(other)).collect();
        assert!(waiting.is_empty(), "{id} of key {name} was claimed before {waiting:?}");
        key.in_flight = Some(id);
    }

    /// Ends the first of these messages of a run, and returns whether it was saved as delivered.
    async fn end(&self, store: &Store, run: &[Claim]) -> bool {
        let claim = &run[0];
        let name = claim.message.key.as_deref().expect("all have keys");
        let transition = match fastrand::u8(..20) {
            0 => dead(),
            1..=3 => retry(Duration::from_millis(fastrand::u64(..5))),
            4 => Transition::Released {
                after: Duration::ZERO,
                reason: outboxd_core::Reason::Interrupted,
                error: "stopping".into(),
            },
            _ => Transition::Delivered,
        };
        {
            let mut key = self.key(name).lock().await;
            if key.in_flight == Some(claim.message.id) {
                key.in_flight = None;
                if transition == Transition::Delivered {
                    key.ended.insert(claim.message.id);
                }
            }
        }
        let is_delivered = transition == Transition::Delivered;
        self.delivered.fetch_add(u64::from(is_delivered), Relaxed);
        write(&*store.outbox, &[result_of_first(run, transition)]).await == [LeaseStatus::Held]
            && is_delivered
    }

    /// Redrives or skips messages that block their key, and discards a message now and then.
    async fn act_as_operator(&self, store: Store) {
        while self.publishing.load(Relaxed) || !self.all_ended().await {
            let filter = KeyFilter { topic: Some(TOPIC.into()), state: Some(KeyState::Blocked) };
            for blocked in store.admin.keys(&filter, 10).await.expect("keys") {
                self.blocked.fetch_add(1, Relaxed);
                assert_ne!(
                    blocked.reason.as_deref(),
                    Some("discarded"),
                    "a discarded message blocks its key"
                );
                let head = MessageId(blocked.head.expect("what blocks it").parse().expect("an id"));
                if fastrand::bool() {
                    let one = Selection::Ids(vec![head]);
                    store
                        .admin
                        .redrive(&one, 1, Duration::ZERO, Duration::ZERO)
                        .await
                        .expect("redrive");
                } else {
                    self.key(&blocked.key).lock().await.ended.insert(head);
                    store.admin.skip_key(TOPIC, &blocked.key).await.expect("skip");
                }
            }
            let mut key = self.key(KEYS[fastrand::usize(..KEYS.len())]).lock().await;
            let live: Vec<_> =
                key.published.iter().filter(|id| !key.ended.contains(id)).copied().collect();
            if let Some(id) = live.get(fastrand::usize(..live.len().max(1))).copied() {
                // Record the end first, because the key can continue as soon as the discard
                // commits.
                let was_in_flight = key.in_flight.take_if(|other| *other == id);
                key.ended.insert(id);
                if store.admin.discard(&Selection::Ids(vec![id]), 1).await.expect("discard") == 0 {
                    // Nothing was discarded, so undo the record.
                    key.ended.remove(&id);
                    key.in_flight = was_in_flight;
                }
            }
            drop(key);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn all_ended(&self) -> bool {
        for key in self.keys.values() {
            let key = key.lock().await;
            if key.published.iter().any(|id| !key.ended.contains(id)) {
                return false;
            }
        }
        true
    }
}

crate::backend::on_every_server! {
    relays_never_deliver_two_of_a_key_at_once_nor_out_of_order_nor_forget_one
}

async fn relays_never_deliver_two_of_a_key_at_once_nor_out_of_order_nor_forget_one(
    store: TestStore,
) {
    let store = Arc::new(store);
    let seconds = std::env::var("OUTBOXD_KEYS_RACE_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(SECONDS);
    let until = Instant::now() + Duration::from_secs(seconds);
    let race = Arc::new(Race {
        keys: KEYS.map(|name| (name, Mutex::default())).into(),
        publishing: AtomicBool::new(true),
        delivered: AtomicU64::new(0),
        blocked: AtomicU64::new(0),
    });
    let mut producers = tokio::task::JoinSet::new();
    for _ in 0..PRODUCERS {
        let race = race.clone();
        let store = TestStore::another_connection(&store).await;
        producers.spawn(async move { race.produce(&store, until).await });
    }
    let mut others = tokio::task::JoinSet::new();
    for _ in 0..RELAYS {
        let race = race.clone();
        let store = store.another_relay().await;
        others.spawn(async move { race.relay(store).await });
    }
    let operator_race = race.clone();
    let operator_store = store.another_relay().await;
    others.spawn(async move { operator_race.act_as_operator(operator_store).await });

    while let Some(producer) = producers.join_next().await {
        producer.expect("a producer");
    }
    race.publishing.store(false, Relaxed);
    let ended = async {
        while let Some(other) = others.join_next().await {
            other.expect("a relay or a person");
        }
    };
    let in_time = tokio::time::timeout(DRAINED_WITHIN, ended).await;

    assert!(
        in_time.is_ok(),
        "messages were forgotten: {:?}",
        store.admin.keys(&KeyFilter::default(), 10).await
    );
    let delivered = race.delivered.load(Relaxed);
    let blocked = race.blocked.load(Relaxed);
    println!(
        "{delivered} messages of {} keys were delivered by {RELAYS} relays, {blocked} blocks undone",
        KEYS.len()
    );
    assert!(delivered > 100 && blocked > 0, "the race was one");
    let stats = store.admin.stats().await.expect("stats");
    assert_eq!(stats[0].live(), 0, "{stats:?}");
}

/// A store whose statements wait for a lock as long as it takes.
async fn store_with_long_timeouts() -> TestStore {
    let patient = |options: &mut StoreOptions| {
        options.lock_timeout = LEASE;
        options.statement_timeout = LEASE;
    };
    TestStore::postgres().await.reconnect(patient).await
}

/// Publishes two messages of a key, and discards the first while another transaction makes it the
/// head of its key; the discard waits for the message's lock.
async fn discard_while_becoming_head(
    store: &TestStore,
) -> (Vec<MessageId>, JoinHandle<Result<u64, OutboxError>>, PgConnection) {
    let published = store.publish_keyed(&["a", "a"]).await;
    let mut arranging = store.postgres_connection().await;
    let locks = "select id from shop.outbox where id = $1 for update";
    let adds = "insert into shop.outbox_keys (topic, key, head) values ($2, 'a', $1)";
    sqlx::raw_sql("begin").execute(&mut arranging).await.unwrap();
    sqlx::query(locks).bind(published[0].0).execute(&mut arranging).await.unwrap();
    let admin = store.admin.clone();
    let first = Selection::Ids(vec![published[0]]);
    let discard = tokio::spawn(async move { admin.discard(&first, 1).await });
    wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;
    sqlx::query(adds).bind(published[0].0).bind(TOPIC).execute(&mut arranging).await.unwrap();
    (published, discard, arranging)
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_message_that_is_discarded_as_it_becomes_the_head_does_not_block_its_key() {
    let store = store_with_long_timeouts().await;
    let (published, discard, mut arranging) = discard_while_becoming_head(&store).await;
    sqlx::raw_sql("commit").execute(&mut arranging).await.unwrap();

    assert_eq!(discard.await.unwrap().unwrap(), 1);

    assert_eq!(ids(&store.claim_by_key(9, crate::keys::BLOCK).await), published[1..]);
}

/// Two operators act at once. If the skip succeeded, both messages of the key could run.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_message_that_is_redriven_as_its_key_is_skipped_stays_the_head() {
    let store = store_with_long_timeouts().await;
    let published = store.publish_keyed(&["a", "a"]).await;
    let claims = store.claim_by_key(9, crate::keys::BLOCK).await;
    store.settle_one(&claims[0], dead()).await;
    let mut redriving = store.postgres_connection().await;
    sqlx::raw_sql("begin").execute(&mut redriving).await.unwrap();
    let redrives = "update shop.outbox set state = 'pending', dead_at = null, available_at = now() where id = $1";
    sqlx::query(redrives).bind(published[0].0).execute(&mut redriving).await.unwrap();

    let admin = store.admin.clone();
    let skip = tokio::spawn(async move { admin.skip_key(TOPIC, "a").await });
    wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;
    sqlx::raw_sql("commit").execute(&mut redriving).await.unwrap();

    assert_eq!(skip.await.unwrap().unwrap(), Changed::No);
    assert_eq!(ids(&store.claim_by_key(9, crate::keys::BLOCK).await), published[..1]);
}

/// A browser that is closed drops its request like this.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_discard_whose_caller_is_dropped_does_not_block_the_key() {
    let store = store_with_long_timeouts().await;
    let (published, discard, mut arranging) = discard_while_becoming_head(&store).await;

    discard.abort();
    assert!(discard.await.unwrap_err().is_cancelled());
    sqlx::raw_sql("commit").execute(&mut arranging).await.unwrap();

    let deadline = Instant::now() + LEASE;
    let mut claimed = Vec::new();
    while claimed.is_empty() {
        assert!(Instant::now() < deadline, "the key does not go on");
        claimed = ids(&store.claim_by_key(9, crate::keys::BLOCK).await);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(claimed, published[1..]);
}

/// The lock on the table lets a claim read the key, but keeps its take waiting.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn if_a_key_changes_during_a_claim_its_backlog_is_still_held_but_nothing_is_leased() {
    for is_running in [true, false] {
        let store = store_with_long_timeouts().await;
        let published = store.publish_keyed(&["a", "a"]).await;
        let first = store.claim_by_key(9, crate::keys::BLOCK).await;
        if !is_running {
            store.settle_one(&first[0], Transition::Delivered).await;
        }
        let later = store.publish_keyed(&["a"]).await[0];
        let other = TestStore::another_connection(&store).await;
        other.execute("begin; lock table outbox_keys in exclusive mode").await.unwrap();
        let change_key = async {
            wait_until_one_waits_for_a_lock(&mut store.postgres_connection().await).await;
            let change = format!("update outbox_keys set head = '{}'; commit", published[0]);
            other.execute(&change).await.unwrap();
        };

        let (runs, ()) = tokio::join!(claim_runs(&*store.outbox, lane_with_runs(9, 0)), change_key);

        assert!(runs.is_empty(), "{runs:?}");
        let expected = if is_running { State::Held } else { State::Pending };
        assert_eq!(store.state_of(later).await, expected);
    }
}
