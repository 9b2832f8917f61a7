//! The time from a producer's commit to the handler, and to the settled row.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use outboxd_client::{NewMessage, publish_all};
use outboxd_core::MessageId;
use outboxd_store::OnDelivered;
use sqlx::Connection as _;

use crate::drain::Relays;
use crate::plugins::{ArrivalRecorder, Component};
use crate::report::{Report, percentile};
use crate::stage::{Outbox, PAYLOAD, Stage};
use crate::sustained::sustain;

/// The pace of a producer: the messages in a transaction, and the pause between two transactions.
struct Pace {
    name: &'static str,
    batch: usize,
    pause: Duration,
    /// The target times from publish to handler, p50 and p99.
    targets: [Option<&'static str>; 2],
}

/// Measures the latency at three rates: a trickle, 500 messages per second, and half of what a
/// relay delivers while a producer publishes as fast as it can.
pub async fn measure(stage: &Stage, report: &mut Report, seconds: u64) {
    let component = Component::load().await;
    let half = sustain(stage, &component, seconds).await.delivered / 2.0;
    let pause = Duration::from_millis(10);
    let batch = (half * pause.as_secs_f64()).ceil() as usize;
    for pace in [
        Pace {
            name: "idle",
            batch: 1,
            pause: Duration::from_millis(40),
            targets: [Some("at most 3"), Some("at most 10")],
        },
        Pace {
            name: "500 a second",
            batch: 1,
            pause: Duration::from_millis(2),
            targets: [None; 2],
        },
        Pace { name: "half of the maximum", batch, pause, targets: [None; 2] },
    ] {
        let outbox = stage.postgres(OnDelivered::Delete).await;
        let recorder = ArrivalRecorder::new(component.handlers());
        let relays =
            Relays::start(&outbox, outboxd_fakes::plugins(Arc::new(recorder.clone())), 1).await;
        let started = Instant::now();
        let published = publish_paced(&outbox, &pace, Duration::from_secs(seconds)).await;
        let rate = published.len() as f64 / started.elapsed().as_secs_f64();
        relays.stats.wait_for_delivered(published.len() as u64).await;

        let arrivals = recorder.arrivals.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let since = |then: Instant, now: Instant| {
            now.saturating_duration_since(then).as_secs_f64() * 1000.0
        };
        let reached: Vec<f64> =
            published.iter().map(|(id, then)| since(*then, arrivals[id])).collect();
        let settled: Vec<f64> = published
            .iter()
            .filter_map(|(id, then)| Some(since(*then, relays.stats.settled_at(*id)?)))
            .collect();
        relays.stop().await;

        let Pace { name, targets, .. } = pace;
        report.add(format!("latency, {name}: published"), rate, "messages/s");
        for (share, target) in [0.5, 0.99].into_iter().zip(targets) {
            let what = format!("publish to handler, {name}, p{:.0}", share * 100.0);
            report.add_with_target(what, percentile(&reached, share), "ms", target);
        }
        report.add(format!("publish to settled, {name}, p50"), percentile(&settled, 0.5), "ms");
        report.add(format!("publish to settled, {name}, p99"), percentile(&settled, 0.99), "ms");
    }
}

/// Publishes at this pace, and returns when the commit of each message returned.
async fn publish_paced(outbox: &Outbox, pace: &Pace, lasts: Duration) -> Vec<(MessageId, Instant)> {
    let mut connection = outbox.connection().await;
    let table = outboxd_client::Outbox::default();
    let messages = vec![NewMessage::from_json("t0", PAYLOAD); pace.batch];
    let mut ticks = tokio::time::interval(pace.pause);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut published = Vec::new();
    let started = Instant::now();
    while started.elapsed() < lasts {
        ticks.tick().await;
        let mut transaction = connection.begin().await.expect("begins");
        let batch = publish_all(&mut transaction, &table, &messages).await.expect("published");
        transaction.commit().await.expect("committed");
        let committed = Instant::now();
        published.extend(batch.into_iter().map(|message| (MessageId(message.id), committed)));
    }
    published
}
