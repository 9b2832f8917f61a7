//! Runs random sequences of operations on all four stores, and checks that their results are equal.
//!
//! Each store generates its own IDs, so the results contain numbers instead: messages are numbered
//! in publish order, and leases in claim order. Durations are whole minutes, and a second passes
//! after each operation, so that no order depends on a millisecond.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use outboxd_core::failure::Pick;
use outboxd_core::{
    AttemptRecord, Claim, InRun, KeyPause, KeyPauseCause, Lane, Lease, LeaseStatus, MessageId,
    OnDead, Order, Reason, RunLimits, Settlement, State, Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::Unaudited as _;
use outboxd_store::{ClaimTerms, KeyFilter, KeySummary, MessageFilter, MessageSummary, Selection};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestCaseError, TestRunner};

use crate::backend::{TestStore, draft};
use crate::random_operations::{Chosen, KEYS, Operation, Settled, TOPICS, operation};

/// How each topic is ordered or limited at the start of a sequence.
const ORDERS: [Order; TOPICS.len()] = [
    Order::None,
    Order::ByKey { on_dead: OnDead::Skip },
    Order::ByKey { on_dead: OnDead::Block },
    Order::Limited { per_key: 2 },
];
const OPERATIONS_MAX: usize = 30;

/// The number of random sequences, unless `OUTBOXD_DIFFERENTIAL_SEQUENCES` sets it.
const SEQUENCES: u32 = 12;

/// One store, with the numbers of its messages and leases.
struct Run {
    store: TestStore,
    messages: Vec<MessageId>,
    leases: Vec<Claimed>,
    orders: [Order; TOPICS.len()],
    last_ticks_ms: [Option<i64>; KEYS.len()],
}

/// A lease, with the order of the lane that it was claimed for.
#[derive(Clone, Copy)]
struct Claimed {
    held: Lease,
    topic: &'static str,
    order: Order,
    in_run: InRun,
}

fn minutes(minutes: u32) -> Duration {
    Duration::from_secs(60) * minutes
}

impl Run {
    fn new(store: TestStore) -> Self {
        Run {
            store,
            messages: Vec::new(),
            leases: Vec::new(),
            orders: ORDERS,
            last_ticks_ms: [None; _],
        }
    }

    async fn begin(&mut self) {
        self.store.reset().await;
        self.messages.clear();
        self.leases.clear();
        self.orders = ORDERS;
        self.last_ticks_ms.fill(None);
    }

    /// Makes the store forget a backlog. Otherwise a timer would decide which claim takes the
    /// newest messages first.
    async fn claim_empty_topic(&self) {
        let lane = Lane { idle: 0, ..Lane::new("empty", 1, Order::Limited { per_key: 1 }) };
        self.store.outbox.claim_oldest(&[lane], minutes(1), 0).await.expect("claim");
    }

    /// Performs an operation and describes its result, with numbers in place of IDs.
    async fn perform(&mut self, operation: &Operation) -> String {
        let outbox = self.store.outbox.clone();
        let admin = self.store.admin.clone();
        let answer = match operation {
            Operation::Publish { topic, key, count, delay, expires, dedup } => {
                let mut draft = draft(TOPICS[*topic]).delay(minutes(*delay)).payload("[1, 2]");
                // Every third publish is binary, and one in twelve is empty.
                if self.messages.len().is_multiple_of(3) {
                    draft = draft.binary(
                        &b"\0\xff\"".repeat(self.messages.len() % 4),
                        "application/x-protobuf",
                    );
                }
                if let Some(key) = key {
                    draft = draft.key(KEYS[*key]);
                }
                if let Some(expires) = expires {
                    draft = draft.expires(minutes(*expires));
                }
                if let Some(dedup) = dedup {
                    draft = draft.dedup_key(&dedup.to_string());
                }
                let published = self.store.publish(vec![draft; *count]).await;
                format!("{:?}", published.into_iter().map(|id| self.number(id)).collect::<Vec<_>>())
            }
            Operation::Replace { topic, key, delay, max_wait } => {
                // The database makes this ID and the client the others, so they are only ordered
                // across milliseconds.
                tokio::time::sleep(Duration::from_millis(2)).await;
                let draft = draft(TOPICS[*topic]).delay(minutes(*delay));
                let id = self
                    .store
                    .replace(KEYS[*key], draft, max_wait.map(minutes))
                    .await
                    .expect("replace");
                tokio::time::sleep(Duration::from_millis(2)).await;
                self.number(id).to_string()
            }
            Operation::Cancel { topic, key } => {
                format!(
                    "{:?}",
                    self.store.cancel(TOPICS[*topic], KEYS[*key]).await.expect("cancel")
                )
            }
            Operation::CancelIds { messages } => {
                let mut found = Vec::new();
                for id in self.chosen(messages) {
                    found.push(self.store.cancel_id(id).await.expect("cancel"));
                }
                format!("{found:?}")
            }
            Operation::CompleteCancellations => admin
                .complete_cancellations(1000)
                .await
                .expect("complete cancellations")
                .to_string(),
            Operation::Claim { lanes, lease, lapses_max, idle } => {
                // A claim must not name a topic in two lanes.
                let lanes: BTreeMap<_, _> = lanes.iter().copied().collect();
                let lanes: Vec<_> = lanes
                    .into_iter()
                    .map(|(topic, slots)| self.lane(topic, slots, *idle))
                    .collect();
                let terms = ClaimTerms {
                    lease: minutes(*lease),
                    lapses_max: *lapses_max,
                    pick: Pick::OLDEST,
                };
                let mut claimed = outbox.claim(&lanes, terms).await.expect("claim");
                // The stores differ in when they tidy up a key, which costs a relay one more claim.
                if claimed.claims.is_empty() && claimed.more {
                    self.claim_empty_topic().await;
                    claimed = outbox.claim(&lanes, terms).await.expect("claim");
                }
                self.claim_empty_topic().await;
                let follower_of = |id| {
                    claimed.followers.iter().find_map(|(first, rest)| {
                        let run =
                            std::iter::once(*first).chain(rest.iter().map(|it| it.0.message.id));
                        run.skip_while(|member| *member != id).nth(1)
                    })
                };
                let mut described = Vec::new();
                // A claim is sorted by ID, and each store derives another ID for a tick.
                let mut claims = Vec::from_iter(claimed.all().cloned());
                claims.sort_by_key(|Claim { message, .. }| {
                    let number = self.messages.iter().position(|known| *known == message.id);
                    (number, message.created_at_ms, message.topic.clone(), message.key.clone())
                });
                for claim in claims {
                    let message = self.number(claim.message.id);
                    let held = Lease { id: claim.message.id, lease_id: claim.lease_id };
                    let topic = TOPICS
                        .into_iter()
                        .find(|topic| *topic == &*claim.message.topic)
                        .expect("a topic of the test");
                    let in_run = follower_of(held.id).map_or(InRun::Last, InRun::Followed);
                    self.leases.push(Claimed { held, topic, order: claim.order, in_run });
                    described.push((
                        message,
                        claim.message.topic,
                        claim.attempt,
                        claim.lapses,
                        claim.lapsed,
                        claim.expired,
                        claim.key_failures,
                        claim.message.payload,
                    ));
                }
                format!("{described:?} {}", claimed.more)
            }
            Operation::Renew { leases, lease } => {
                let held: Vec<_> = self.held(leases).into_iter().map(|lease| lease.held).collect();
                format!("{:?}", outbox.renew(&held, minutes(*lease)).await.expect("renew"))
            }
            Operation::Settle { leases, results } => {
                let settlements: Vec<_> = self
                    .held(leases)
                    .into_iter()
                    .zip(results)
                    .map(|(lease, (result, rest, failures))| {
                        let cause = (*rest > 0).then_some(KeyPauseCause::Plugin);
                        let rest = KeyPause { time: minutes(*rest), cause, failures: *failures };
                        let settled = settlement(
                            lease,
                            match *result {
                                Settled::Delivered => Transition::Delivered,
                                Settled::Retry(after) => Transition::Pending {
                                    after: minutes(after),
                                    reason: Reason::Retry,
                                    error: "again".into(),
                                },
                                Settled::Dead(reason) => {
                                    Transition::Dead { reason, error: format!("{reason}!") }
                                }
                            },
                        );
                        // Keys can only be paused in topics that are ordered or limited by key.
                        Settlement {
                            rest: if lease.order == Order::None {
                                KeyPause::default()
                            } else {
                                rest
                            },
                            ..settled
                        }
                    })
                    .collect();
                format!("{:?}", outbox.settle(&settlements).await.expect("settle"))
            }
            Operation::Release { leases, after } => {
                let after = minutes(*after);
                let released: Vec<_> = self
                    .held(leases)
                    .into_iter()
                    .map(|lease| {
                        let error = "stopping".into();
                        settlement(
                            lease,
                            Transition::Released { after, reason: Reason::Interrupted, error },
                        )
                    })
                    .collect();
                format!("{:?}", outbox.release(&released).await.expect("release"))
            }
            Operation::AdvanceTime { minutes: passed } => {
                self.store.age(minutes(*passed)).await;
                String::new()
            }
            Operation::Redrive { topic, reason, limit, spacing } => {
                let selection = Selection::Matching {
                    topic: topic.map(|topic| TOPICS[topic].into()),
                    reason: *reason,
                };
                format!(
                    "{:?}",
                    admin
                        .redrive(&selection, *limit, Duration::ZERO, minutes(*spacing))
                        .await
                        .expect("redrive")
                )
            }
            Operation::RedriveIds { messages, limit } => {
                let selection = Selection::Ids(self.chosen(messages));
                format!(
                    "{:?}",
                    admin
                        .redrive(&selection, *limit, Duration::ZERO, Duration::ZERO)
                        .await
                        .expect("redrive")
                )
            }
            Operation::Discard { chosen, limit } => {
                format!(
                    "{:?}",
                    admin.discard(&self.selection(chosen), *limit).await.expect("discard")
                )
            }
            Operation::RetryNow { chosen, limit } => {
                format!(
                    "{:?}",
                    admin.retry_now(&self.selection(chosen), *limit).await.expect("retry now")
                )
            }
            Operation::Purge { state, older_than, limit } => {
                format!(
                    "{:?}",
                    admin.purge(*state, minutes(*older_than), *limit).await.expect("purge")
                )
            }
            Operation::Pause { topic } => {
                format!("{:?}", admin.pause(TOPICS[*topic]).await.expect("pause"))
            }
            Operation::Resume { topic } => {
                format!("{:?}", admin.resume(TOPICS[*topic]).await.expect("resume"))
            }
            Operation::SkipKey { topic, key } => {
                format!(
                    "{:?}",
                    admin.skip_key(TOPICS[*topic], KEYS[*key]).await.expect("skip a key")
                )
            }
            Operation::ResumeKey { topic, key } => {
                format!(
                    "{:?}",
                    admin.resume_key(TOPICS[*topic], KEYS[*key]).await.expect("resume a key")
                )
            }
            Operation::Reorder { topic, order } => {
                self.orders[*topic] = ORDERS[*order];
                String::new()
            }
            Operation::Unorder { topic } => {
                // The stores may differ in the size of their batches.
                while admin.unorder(TOPICS[*topic], 3).await.expect("unorder") > 0 {}
                String::new()
            }
            Operation::Tick { topic, key, before_last_ms, registers } => {
                let topic = TOPICS[*topic].to_owned();
                let schedule = KEYS[*key].to_owned();
                if *registers {
                    admin.register_schedule(&schedule, &topic).await.expect("register");
                }
                let message = outboxd_core::Draft {
                    topic,
                    key: Some(schedule.clone()),
                    payload: "{}".into(),
                    ..Default::default()
                };
                // A tick's ID starts with its time, so a new one gets its own millisecond.
                tokio::time::sleep(Duration::from_millis(2)).await;
                let at_ms = match (self.last_ticks_ms[*key], before_last_ms) {
                    (Some(last), Some(before)) => last - before,
                    _ => UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64,
                };
                let tick = outboxd_store::Tick { schedule, at_ms, message, expires_at_ms: None };
                let is_published = admin.publish_tick("", &tick).await.expect("tick");
                if is_published {
                    self.last_ticks_ms[*key] = Some(at_ms);
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
                is_published.to_string()
            }
            Operation::Inspect { state, topic, limit } => {
                self.inspect(*state, *topic, *limit).await
            }
        };
        // One update of all rows is cheap: a sequence has a few dozen.
        self.store.age(Duration::from_secs(1)).await;
        answer
    }

    async fn inspect(&mut self, state: Option<State>, topic: Option<usize>, limit: u32) -> String {
        let due = self.store.outbox.due_topics().await.expect("due topics").topics;
        let due: Vec<_> = due.into_iter().map(|due| due.topic).collect();
        let stats = self.store.admin.stats().await.expect("stats");
        let stats: Vec<_> = stats
            .into_iter()
            .map(|mut topic| {
                topic.oldest_due_ms = topic.oldest_due_ms.map(|waited| waited / 60_000);
                topic
            })
            .collect();
        let filter =
            MessageFilter { state, topic: topic.map(|topic| TOPICS[topic].into()), reason: None };
        let listed = self.store.admin.list(&filter, None, limit).await.expect("list");
        let listed: Vec<_> = listed
            .iter()
            .map(|message| self.number(MessageId(message.id.parse().expect("an id"))))
            .collect();
        // MySQL adds the row of each key that a claim reads, in order to lock it. The row of a free
        // key says nothing, unless messages are held for it.
        let held = self.held_messages().await;
        let mut keys = self.keys().await;
        keys.retain(|key| {
            let holds = held.iter().any(|one| is_of_key(one, key));
            holds || key.head.is_some() || &*key.state != "ready"
        });
        let mut keys: Vec<_> = keys
            .into_iter()
            .map(|key| {
                let head = key.head.map(|id| self.number(MessageId(id.parse().expect("an id"))));
                (key.topic, key.key, key.state, head, key.reason, key.error, key.depth)
            })
            .collect();
        keys.sort();
        format!("{due:?} {stats:?} {listed:?} {keys:?}")
    }

    /// Describes the whole table, without exact times.
    async fn table(&mut self) -> String {
        let mut rows = Vec::new();
        for (number, id) in self.messages.clone().into_iter().enumerate() {
            let Some(shown) = self.store.admin.show(id).await.expect("show") else { continue };
            let row = shown.summary;
            let times = (
                row.expires_at_ms.is_some(),
                row.delivered_at_ms.is_some(),
                row.dead_at_ms.is_some(),
            );
            let history: Vec<_> = shown
                .history
                .into_iter()
                .map(|entry| {
                    (entry.attempt, entry.took_ms, entry.result, entry.reason, entry.error)
                })
                .collect();
            let payload =
                (shown.payload, shown.payload_base64, shown.content_type, shown.payload_bytes);
            rows.push(format!(
                "{number} {} {} {} {} {:?} {:?} {times:?} {:?} {history:?} {payload:?}",
                row.topic,
                row.state,
                row.attempts,
                row.lapses,
                row.reason,
                row.last_error,
                shown.dedup_key
            ));
        }
        rows.join("\n")
    }

    /// The message's place in publish order.
    fn number(&mut self, id: MessageId) -> usize {
        self.messages.iter().position(|known| *known == id).unwrap_or_else(|| {
            self.messages.push(id);
            self.messages.len() - 1
        })
    }

    /// The lane of a topic, with the topic's present order.
    fn lane(&self, topic: usize, slots: u32, idle: bool) -> Lane {
        Lane {
            idle: if idle { slots } else { 0 },
            runs: RunLimits { length: 1 + slots % 4, messages: 8, is_batched: slots % 2 == 1 },
            ..Lane::new(TOPICS[topic], slots, self.orders[topic])
        }
    }

    /// The held messages whose key is missing: nothing would ever release them.
    async fn held_without_a_key(&self) -> Vec<String> {
        let keys = self.keys().await;
        let held = self.held_messages().await.into_iter();
        held.filter(|one| !keys.iter().any(|key| is_of_key(one, key))).map(|one| one.id).collect()
    }

    async fn held_messages(&self) -> Vec<MessageSummary> {
        let filter = MessageFilter { state: Some(State::Held), ..MessageFilter::default() };
        self.store.admin.list(&filter, None, 1000).await.expect("list")
    }

    async fn keys(&self) -> Vec<KeySummary> {
        self.store.admin.keys(&KeyFilter::default(), 100).await.expect("keys")
    }

    fn selection(&self, chosen: &Chosen) -> Selection {
        match chosen {
            Chosen::Ids(messages) => Selection::Ids(self.chosen(messages)),
            Chosen::Matching { topic, reason } => Selection::Matching {
                topic: topic.map(|topic| TOPICS[topic].into()),
                reason: *reason,
            },
        }
    }

    fn chosen(&self, messages: &[usize]) -> Vec<MessageId> {
        if self.messages.is_empty() {
            return Vec::new();
        }
        messages.iter().map(|number| self.messages[number % self.messages.len()]).collect()
    }

    /// Leases to use in an operation, old and new ones, each message once. The latest are chosen
    /// more often.
    fn held(&self, leases: &[usize]) -> Vec<Claimed> {
        if self.leases.is_empty() {
            return Vec::new();
        }
        let mut chosen: Vec<Claimed> = Vec::new();
        for number in leases {
            let window = if number % 4 == 0 { self.leases.len() } else { self.leases.len().min(4) };
            let lease = self.leases[self.leases.len() - 1 - (number / 4) % window];
            if !chosen.iter().any(|other| other.held.id == lease.held.id) {
                chosen.push(lease);
            }
        }
        chosen
    }
}

fn is_of_key(message: &MessageSummary, key: &KeySummary) -> bool {
    message.topic == key.topic && message.key.as_ref() == Some(&key.key)
}

fn settlement(lease: Claimed, transition: Transition) -> Settlement {
    let Claimed { held, topic, order, in_run } = lease;
    let record = AttemptRecord {
        took: Duration::from_millis(5),
        ..AttemptRecord::of(outboxd_core::Attempt(1))
    };
    Settlement {
        id: held.id,
        lease_id: held.lease_id,
        topic: topic.into(),
        created_at_ms: 0,
        transition,
        order,
        has_key: true,
        endpoint: None,
        in_run,
        rest: KeyPause::default(),
        record,
        follow_ups: vec![],
        has_checkpoint: false,
        wait: None,
        carryover: Default::default(),
        overdue_by: Duration::ZERO,
        events: Vec::new(),
        log: None,
        transcript: Default::default(),
    }
}

#[test]
#[ignore = "needs PostgreSQL and MariaDB"]
fn memory_sqlite_mysql_and_postgres_return_the_same_results() {
    let sequences_min =
        outboxd_test_support::setting("OUTBOXD_DIFFERENTIAL_SEQUENCES").unwrap_or(SEQUENCES);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("runtime");
    let runs = RefCell::new(runtime.block_on(async {
        let postgres = TestStore::postgres().await;
        // A vacuum would lock the emptied table to shorten its file.
        for table in ["outbox", "outbox_keys"] {
            postgres
                .execute(&format!("alter table {table} set (autovacuum_enabled = off)"))
                .await
                .expect("altered");
        }
        [TestStore::memory().await, TestStore::sqlite().await, TestStore::mysql().await, postgres]
            .map(Run::new)
    }));
    let names = ["memory", "SQLite", "MySQL", "PostgreSQL"];
    let config = Config {
        cases: u32::MAX,
        max_shrink_iters: 400,
        failure_persistence: None,
        ..Config::default()
    };
    let strategy = prop::collection::vec(operation(), 1..=OPERATIONS_MAX);
    let mut runner = TestRunner::new(config);
    let mut sequences = 0u32;
    let fenced = Cell::new(0u32);
    while sequences < sequences_min || fenced.get() == 0 && sequences < 500 {
        // The loop runs one case at a time, and continues until a lease was lost. The runner
        // shrinks a failure as usual.
        let mut once = TestRunner::new_with_rng(
            Config { cases: 1, ..runner.config().clone() },
            runner.new_rng(),
        );
        let result = once.run(&strategy, |operations| {
            let runs = &mut *runs.borrow_mut();
            runtime.block_on(async {
                for run in runs.iter_mut() {
                    run.begin().await;
                }
                for (step, operation) in operations.iter().enumerate() {
                    let mut answers = Vec::new();
                    for run in runs.iter_mut() {
                        answers.push(run.perform(operation).await);
                    }
                    compare(&names, &answers, &format!("step {step}, {operation:?}"))?;
                    let lost = answers[0].contains(&format!("{:?}", LeaseStatus::Lost));
                    fenced.set(fenced.get() + u32::from(lost));
                    if let Operation::Settle { leases, .. } = operation {
                        remove_idle_limited_keys(runs, leases).await?;
                    }
                }
                let mut tables = Vec::new();
                for (name, run) in names.iter().zip(runs.iter_mut()) {
                    tables.push(run.table().await);
                    let forgotten = run.held_without_a_key().await;
                    prop_assert!(forgotten.is_empty(), "{name} holds {forgotten:?} for no key");
                }
                compare(&names, &tables, "the table at the end")
            })
        });
        if let Err(failure) = result {
            panic!("after {sequences} sequences: {failure}");
        }
        sequences += 1;
    }
    println!(
        "{sequences} sequences of up to {OPERATIONS_MAX} operations, {} operations with a lost lease",
        fenced.get()
    );
    assert!(fenced.get() > 0, "the generator never made a lost lease");
}

/// Removes the one intended difference between the stores, after a settle of these leases.
///
/// A settle on PostgreSQL deletes a limited key that has no other message, no pause and no
/// failures. If the settled message is retried, it gets a new key, as a new message does. The other
/// stores keep the key at least until the next claim. This deletes the topic's keys in all stores.
async fn remove_idle_limited_keys(
    runs: &mut [Run; 4],
    leases: &[usize],
) -> Result<(), TestCaseError> {
    for (topic, name) in TOPICS.into_iter().enumerate() {
        let [memory, .., postgres] = &*runs;
        let is_limited =
            |lease: &Claimed| lease.topic == name && matches!(lease.order, Order::Limited { .. });
        if !memory.held(leases).iter().any(is_limited) {
            continue;
        }
        let kept = postgres.keys().await;
        let is_kept = |key: &str| kept.iter().any(|kept| kept.topic == name && kept.key == key);
        let mut deleted = memory.keys().await;
        deleted.retain(|key| key.topic == name && !is_kept(&key.key));
        prop_assert!(
            deleted.iter().all(|key| matches!(&*key.state, "ready" | "waiting")),
            "PostgreSQL deleted a key that is still in use: {deleted:?}"
        );
        if !deleted.is_empty() {
            let forgotten = postgres.held_without_a_key().await;
            prop_assert!(forgotten.is_empty(), "PostgreSQL holds {forgotten:?} for no key");
            for run in runs.iter_mut() {
                run.perform(&Operation::Unorder { topic }).await;
            }
        }
    }
    Ok(())
}

fn compare(names: &[&str], answers: &[String], at: &str) -> Result<(), TestCaseError> {
    for (name, answer) in names.iter().zip(answers).skip(1) {
        if *answer != answers[0] {
            return Err(TestCaseError::fail(format!(
                "{at}:\n{}: {}\n{name}: {answer}",
                names[0], answers[0]
            )));
        }
    }
    Ok(())
}
