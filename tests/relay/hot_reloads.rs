//! A plugin is replaced again and again while messages come at a steady rate, and no message is
//! affected. `OUTBOXD_RELOADS` sets the number of replacements. The default is 4.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outboxd_client::{NewMessage, Outbox, publish_all};
use outboxd_test_support::{guests, wait_for};
use sqlx::{Connection as _, PgConnection, Row as _};
use tokio::runtime::Runtime;
use tokio::time::interval;

use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

/// Messages in a transaction.
const BATCH: usize = 10;
/// Time from one transaction to the next, for a thousand messages per second.
const PACE: Duration = Duration::from_millis(10);
/// Most messages that may wait. A relay on a busy machine falls behind, and could not catch up in
/// the end.
const BACKLOG_MAX: i64 = 2_000;
/// Time that is measured before the first replacement.
const BASELINE: Duration = Duration::from_secs(4);

fn reloads() -> usize {
    let number = std::env::var("OUTBOXD_RELOADS").ok();
    number.map_or(4, |number| number.parse().expect("OUTBOXD_RELOADS is a number"))
}

async fn publish_until(database: &str, topic: &str, stop: &AtomicBool) {
    let mut connection = PgConnection::connect(database).await.expect("connects");
    let messages: Vec<_> =
        (0..BATCH).map(|_| NewMessage::from_json(topic, r#"{"do":"succeed"}"#)).collect();
    let mut pace = interval(PACE);
    let waiting = "select count(*) from (
            select from outbox where topic = $1 and state in ('pending', 'processing') limit $2
        ) as waiting";
    while !stop.load(Ordering::Relaxed) {
        pace.tick().await;
        let waiting = sqlx::query_scalar::<_, i64>(waiting).bind(topic).bind(BACKLOG_MAX);
        if waiting.fetch_one(&mut connection).await.expect("counted") == BACKLOG_MAX {
            continue;
        }
        let mut transaction = connection.begin().await.expect("begins");
        publish_all(&mut transaction, &Outbox::default(), &messages).await.expect("published");
        transaction.commit().await.expect("committed");
    }
}

/// Publishes to `topic` while `work` runs.
fn publishing(stage: &Stage, topic: &str, work: impl FnOnce()) {
    /// Ends the publisher even if `work` panics. The test would wait for it for ever.
    struct Stop<'a>(&'a AtomicBool);

    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let stop = AtomicBool::new(false);
    std::thread::scope(|threads| {
        let _stop = Stop(&stop);
        threads.spawn(|| runtime().block_on(publish_until(&stage.database, topic, &stop)));
        work();
    });
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

/// Results of a topic's messages, timed by the database.
#[derive(Debug)]
struct DeliveryStats {
    count: i64,
    /// Messages that were delivered by their first attempt.
    untroubled: i64,
    p50_ms: f64,
    p99_ms: f64,
    digests: BTreeSet<String>,
}

async fn delivery_stats(database: &str, topic: &str) -> DeliveryStats {
    let mut connection = PgConnection::connect(database).await.expect("connects");
    let row = sqlx::query(
        "select count(*) as count,
            count(*) filter (where state = 'delivered' and attempts = 1 and troubles = 0) as untroubled,
            coalesce(percentile_disc(0.5) within group (order by took), 0)::float8 as p50,
            coalesce(percentile_disc(0.99) within group (order by took), 0)::float8 as p99,
            coalesce(array_agg(distinct history -> -1 ->> 'digest') filter (where state = 'delivered'), '{}') as digests
        from (
            select *, extract(epoch from delivered_at - created_at) * 1000 as took, (
                select count(*)
                from jsonb_array_elements(history) as entry
                -- That it waited for long in the relay, on a machine that stood still, is no version's doing.
                where entry ->> 'result' <> 'delivered' and entry ->> 'error' not like 'released because it waited too long%'
            ) as troubles
            from outbox
            where topic = $1
        ) as messages",
    )
    .bind(topic)
    .fetch_one(&mut connection)
    .await
    .expect("a row");
    let digests: Vec<String> = row.get("digests");
    DeliveryStats {
        count: row.get("count"),
        untroubled: row.get("untroubled"),
        p50_ms: row.get("p50"),
        p99_ms: row.get("p99"),
        digests: digests.into_iter().collect(),
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn hot_reloads_under_steady_load_cost_no_message_an_attempt() {
    let stage = Stage::postgres();
    let swaps = reloads();
    let manifest = "topics = [\"warm\", \"calm\", \"swapped\"]\n";
    stage.install("verbs", &guests::guest("verbs"), manifest);
    let component = std::fs::read(guests::guest("verbs")).expect("a component");
    let file = stage.plugins().join("verbs.wasm");
    let aside = stage.plugins().join("_next");
    let relay = stage.relay();
    relay.wait_for_log("delivering from");

    // The first seconds of a relay are slower and do not count.
    publishing(&stage, "warm", || std::thread::sleep(BASELINE / 2));
    publishing(&stage, "calm", || std::thread::sleep(BASELINE));
    publishing(&stage, "swapped", || {
        for number in 1..=swaps {
            std::fs::write(&aside, guests::marked(&component, &format!("version {number}")))
                .expect("written");
            std::fs::rename(&aside, &file).expect("renamed");
            assert!(
                wait_for(PATIENCE, || served(&relay).len() == number + 1),
                "{number} is not served:\n{}",
                relay.log()
            );
        }
    });

    let mut last = None;
    let all = wait_for(PATIENCE, || {
        let [calm, swapped] = ["calm", "swapped"]
            .map(|topic| runtime().block_on(delivery_stats(&stage.database, topic)));
        let done = calm.count == calm.untroubled && swapped.count == swapped.untroubled;
        last = Some((calm, swapped));
        done
    });
    let (calm, swapped) = last.expect("it was asked");
    assert!(all, "{calm:?}\n{swapped:?}");
    println!(
        "{} messages over {swaps} swaps: p50 {:.1} p99 {:.1} ms from publish to settled; {} before them: p50 {:.1} p99 {:.1} ms",
        swapped.count, swapped.p50_ms, swapped.p99_ms, calm.count, calm.p50_ms, calm.p99_ms
    );
    // The last version may have come too late for any message.
    let served = served(&relay);
    assert!(
        swapped.digests.is_subset(&served.iter().cloned().collect()),
        "{:?} answered",
        swapped.digests
    );
    assert!(
        swapped.digests.len() + 1 >= served.len(),
        "a version served nothing: {:?}",
        swapped.digests
    );
}

/// Lists the digests of the versions in the order in which the log names them.
fn served(relay: &RelayProcess) -> Vec<String> {
    let log = relay.log();
    let digests = log
        .lines()
        .filter(|line| line.contains(" serves "))
        .filter_map(|line| line.split_once(" digest="));
    digests.map(|(_, digest)| digest.trim().to_owned()).collect()
}
