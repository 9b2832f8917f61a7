//! Producers race to replace and cancel messages while relays are killed and stopped. The last
//! committed payload of each replace key must arrive, no attempt may start after a committed
//! cancel, and no tick of a schedule may be doubled.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use fastrand::Rng;
use outboxd_client::{
    Cancelled, NewMessage, Outbox, OutboxDatabase, PublishError, ReplaceKey, cancel, cancel_id,
    publish, replace,
};
use outboxd_test_support::wait_for;
use sqlx::Connection;
use uuid::Uuid;

use crate::database;
use crate::fault_injection::{Deadline, FaultCounts, inject_relay_faults};
use crate::round::{block_on, run_exclusively};
use crate::scenario::{RESPONSE_TIME_MAX, ROUND_MAX};
use crate::seed::Seed;
use crate::server::Server;
use crate::sink::{Delivery, Reaction};
use crate::stage::{LeaseExpiryLimit, ORDERED_TOPIC, Stage, TOPIC};

const RELAYS: usize = 2;
const PRODUCERS: usize = 4;
const FAULTS: FaultCounts = FaultCounts { kills: 12, shutdowns: 2, ..FaultCounts::NONE };
const TICKS: &str = "component = \"builtin:print\"\nschedule.cron = \"* * * * * *\"";
const PATIENCE: Duration = Duration::from_secs(120);

#[test]
fn the_latest_payload_arrives_and_a_cancel_is_final_on_postgres() {
    let _exclusive = run_exclusively();
    let server = Server::postgres();
    round::<sqlx::Postgres>(Some(server.url.clone()));
}

#[test]
fn the_latest_payload_arrives_and_a_cancel_is_final_on_mysql() {
    let _exclusive = run_exclusively();
    let server = Server::mysql();
    round::<sqlx::MySql>(Some(server.url.clone()));
}

#[test]
fn the_latest_payload_arrives_and_a_cancel_is_final_on_sqlite() {
    let _exclusive = run_exclusively();
    round::<sqlx::Sqlite>(None);
}

type Versions = Vec<(u64, Uuid)>;

/// What the producers have committed.
#[derive(Default)]
struct Committed {
    /// A counter that a producer increments while it has a replace key locked. Its values, the
    /// tickets, give the order of that key's commits.
    tickets: AtomicU64,
    /// The tickets and IDs of each topic and replace key.
    replaced: Mutex<HashMap<(&'static str, String), Versions>>,
    /// The messages that will be cancelled. The sink rejects them, so they are retried until then.
    to_cancel: Mutex<HashSet<Uuid>>,
    cancels: Mutex<Vec<(Uuid, Cancelled, SystemTime)>>,
    /// The messages that must still arrive: those behind a cancelled one, and those whose cancel
    /// was rolled back.
    survivors: Mutex<Vec<Uuid>>,
}

fn round<DB: OutboxDatabase>(url: Option<String>) {
    let seed = Seed::of_run();
    println!("OUTBOXD_SEED={}", seed.0);
    let stage = Stage::new(url, LeaseExpiryLimit::High, RESPONSE_TIME_MAX);
    let committed = Arc::new(Committed::default());
    let stop = AtomicBool::new(false);
    let shared = committed.clone();
    stage.sink.hook(Box::new(move |id, _| match shared.to_cancel.lock().unwrap().contains(&id) {
        true => Reaction::Refuse,
        false => Reaction::Accept,
    }));
    let mut relays: Vec<_> = (0..RELAYS).map(|_| stage.relay()).collect();
    relays.iter().for_each(|relay| relay.add_manifest("ticks", TICKS));
    relays.iter_mut().for_each(|relay| relay.start());

    let found = |count: fn(&Cancelled) -> u64| {
        committed.cancels.lock().unwrap().iter().map(|one| count(&one.1)).sum::<u64>()
    };
    let has_raced = || {
        found(|one| one.in_flight) >= 10
            && found(|one| one.attempted) > 0
            && found(|one| one.cancelled) > 0
    };
    thread::scope(|scope| {
        for number in 0..PRODUCERS {
            let url = stage.database();
            let committed = &*committed;
            let stop = &stop;
            let rng = seed.stream(&format!("producer {number}"));
            scope.spawn(move || block_on(produce::<DB>(url, rng, committed, stop)));
        }
        wait_for(PATIENCE, || !stage.sink.deliveries().is_empty());
        let deadline = Deadline(Instant::now() + ROUND_MAX);
        thread::scope(|scope| {
            for relay in &mut relays {
                scope.spawn(move || inject_relay_faults(relay, RELAYS, &FAULTS, seed, deadline));
            }
        });
        wait_for(PATIENCE, has_raced);
        stop.store(true, SeqCst);
    });
    let is_drained = wait_for(PATIENCE, || {
        block_on(database::unfinished(stage.database())).is_ok_and(|left| left == 0)
    });
    drop(relays);

    let problems = check(&committed, &stage.sink.deliveries());
    let replaced = committed.tickets.load(SeqCst);
    let cancels = committed.cancels.lock().unwrap().len();
    println!(
        "{replaced} replacements, {cancels} cancels, {} of them in flight",
        found(|one| one.in_flight)
    );
    assert!(
        problems.is_empty() && is_drained,
        "drained: {is_drained}, {problems:#?}; see {:?}",
        stage.keep()
    );
    assert!(has_raced(), "too few cancels met an attempt");
    let (messages, ticks) =
        block_on(database::ticks(stage.database())).expect("the database is up");
    assert!(messages == ticks && ticks > 1, "{messages} messages for {ticks} ticks");
}

fn check(committed: &Committed, deliveries: &[Delivery]) -> Vec<String> {
    let of = |id: Uuid| deliveries.iter().filter(move |delivery| delivery.id == id);
    let mut problems = Vec::new();
    for ((topic, key), versions) in &*committed.replaced.lock().unwrap() {
        let (_, last) = *versions.iter().max().expect("a version");
        let Some(arrived) = of(last).find(|delivery| delivery.accepted) else {
            problems.push(format!("the last payload of {key} in {topic} is lost: {last}"));
            continue;
        };
        let is_late = |(_, id): &&(u64, Uuid)| {
            *id != last && of(*id).any(|delivery| delivery.at > arrived.at)
        };
        if let Some((_, late)) = versions.iter().find(is_late).filter(|_| *topic == ORDERED_TOPIC) {
            problems.push(format!("{late} arrived after the last payload of {key}"));
        }
    }
    for (id, found, at) in &*committed.cancels.lock().unwrap() {
        let later = of(*id).filter(|delivery| delivery.at > *at).count() as u64;
        let is_miscounted = found.cancelled + found.attempted + found.in_flight != 1;
        // An attempt starts with its claim, so the request of one in flight may still follow.
        if is_miscounted || later > found.in_flight || (found.cancelled > 0 && of(*id).count() > 0)
        {
            problems.push(format!(
                "{id} was sent {later} times after its cancel, which returned {found:?}"
            ));
        }
    }
    let survivors = committed.survivors.lock().unwrap();
    let lost = survivors.iter().filter(|id| !of(**id).any(|delivery| delivery.accepted));
    problems.extend(lost.map(|id| format!("{id} was not cancelled, and is lost")));
    problems
}

async fn produce<DB: OutboxDatabase>(
    url: &str,
    mut rng: Rng,
    committed: &Committed,
    stop: &AtomicBool,
) {
    let mut connection = DB::Connection::connect(url).await.expect("connect");
    while !stop.load(SeqCst) {
        // A transaction that fails, as in a deadlock, is rolled back and recorded nowhere.
        for _ in 0..3 {
            let _ = replace_one::<DB>(&mut connection, &mut rng, committed).await;
        }
        publish_and_cancel::<DB>(&mut connection, &mut rng, committed).await;
    }
}

async fn replace_one<DB: OutboxDatabase>(
    connection: &mut DB::Connection,
    rng: &mut Rng,
    committed: &Committed,
) -> Result<(), PublishError> {
    // All producers use the same few keys, and then move on.
    let key = format!("replaced-{}", committed.tickets.load(SeqCst) / 30 + rng.u64(..2));
    let topic = [TOPIC, ORDERED_TOPIC][rng.usize(..2)];
    let message = NewMessage::from_json(topic, "1").delay(Duration::from_millis(rng.u64(..3) * 20));
    let replace_key = ReplaceKey::new(&key).max_wait(Duration::from_millis(100));
    let mut transaction = connection.begin().await?;
    let id = replace(&mut transaction, &Outbox::default(), replace_key, message).await?.id;
    let ticket = committed.tickets.fetch_add(1, SeqCst);
    if rng.u8(..5) == 0 {
        return Ok(transaction.rollback().await?);
    }
    transaction.commit().await?;
    committed.replaced.lock().unwrap().entry((topic, key)).or_default().push((ticket, id));
    Ok(())
}

async fn publish_and_cancel<DB: OutboxDatabase>(
    connection: &mut DB::Connection,
    rng: &mut Rng,
    committed: &Committed,
) {
    let outbox = Outbox::default();
    let key = Uuid::new_v4().to_string();
    let topic = [TOPIC, ORDERED_TOPIC][rng.usize(..2)];
    let message = NewMessage::from_json(topic, "1").key(&key);
    let by_id = rng.bool();
    let mut transaction = connection.begin().await.expect("begin");
    let Ok(to_cancel) = publish(&mut transaction, &outbox, message.clone()).await else { return };
    committed.to_cancel.lock().unwrap().insert(to_cancel.id);
    if by_id {
        let next = publish(&mut transaction, &outbox, message).await.expect("publish");
        committed.survivors.lock().unwrap().push(next.id);
    }
    transaction.commit().await.expect("commit");
    // A random delay lets the cancel arrive before, during or between the message's attempts.
    tokio::time::sleep(Duration::from_millis(rng.u64(..300))).await;

    let mut transaction = connection.begin().await.expect("begin");
    let found = match by_id {
        true => cancel_id(&mut transaction, &outbox, to_cancel.id).await,
        false => cancel(&mut transaction, &outbox, topic, &key).await,
    };
    match found {
        Ok(found) if rng.u8(..5) > 0 => {
            transaction.commit().await.expect("commit");
            committed.cancels.lock().unwrap().push((to_cancel.id, found, SystemTime::now()));
        }
        _ => {
            transaction.rollback().await.expect("roll back");
            committed.to_cancel.lock().unwrap().remove(&to_cancel.id);
            committed.survivors.lock().unwrap().push(to_cancel.id);
        }
    }
}
