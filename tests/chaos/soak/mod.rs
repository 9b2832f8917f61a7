//! The soak test. Two relays with the settings of `outboxd init` and a remote database deliver a
//! steady load through everyday problems: bad payloads, slow calls, an open snapshot, an outage of
//! a target, a quota, deploys and a killed relay. `OUTBOXD_SOAK_MINUTES` sets the duration, 30 by
//! default.

mod checker;
mod project;
mod quota;
mod resources;

use std::ops::Range;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use outboxd_test_support::sql::{Session, number};
use outboxd_test_support::stage::{PATIENCE, RelayProcess};
use outboxd_test_support::wait_for;

use self::checker::{Faults, Stream};
use self::project::{BROKEN_HANDLER, HANDLER, Project, TICK};
use self::resources::Samples;
use crate::round::run_exclusively;

/// Each stream gets one message in this time, which makes 75 per second in all.
const PUBLISH_EVERY: Duration = Duration::from_millis(80);
/// How long the topic with the quota is paused. The quota takes about half as long for its backlog.
const PAUSE: Duration = Duration::from_secs(20);
/// The most problems that are shown for each stream. One stall delays hundreds of messages.
const PROBLEMS_SHOWN: usize = 10;

#[test]
#[ignore = "30 minutes: tests/long soak"]
fn healthy_messages_arrive_once_and_on_time_and_resources_stay_flat() {
    let _exclusive = run_exclusively();
    let minutes = std::env::var("OUTBOXD_SOAK_MINUTES")
        .map_or(30, |text| text.parse().expect("whole minutes"));
    let mut project = Project::new();
    let survivor = project.start_relay();
    let victim = project.start_relay();
    let database = project.stage.database.clone();
    let run = Instant::now()..Instant::now() + Duration::from_secs(60 * minutes);

    let (published, samples, (faults, _replacement)) = scope(|scope| {
        let published = scope.spawn(|| publish(&database, &run));
        let samples = scope.spawn(|| Samples::take(survivor.pid(), &database, run.end));
        let faults = inject_faults(&mut project, victim, &run);
        (
            published.join().expect("the producer ends"),
            samples.join().expect("the sampler ends"),
            faults,
        )
    });
    let waiting = "select count(*) from outbox where state <> 'delivered' and payload::jsonb ->> 'bad' = 'false'";
    wait_for(PATIENCE + checker::SLOW_CALL, || number(&database, waiting) == 0);

    let received =
        [project.steady.received(), project.unsteady.received(), project.metered.accepted()]
            .concat();
    let mut problems = samples.problems();
    for stream in Stream::ALL {
        let verdict = checker::check(stream, &published, &received, &faults);
        println!("{stream:?}: {verdict}");
        problems.extend(verdict.problems.into_iter().take(PROBLEMS_SHOWN));
    }
    problems
        .extend(checker::check_ticks(&received, (run.end - run.start).as_secs() / TICK.as_secs()));
    let throttled = project.metered.throttled();
    let backlog = faults.backlog_size;
    let summary = format!("{throttled} requests were throttled, with a backlog of {backlog}");
    println!("{samples}{summary}");
    problems.extend((!(1..2 * backlog).contains(&throttled)).then_some(summary));
    assert!(problems.is_empty(), "{problems:#?}");

    let kept = "select count(*) from outbox where state <> 'delivered' and payload::jsonb ->> 'bad' = 'true'";
    let bad =
        (0..published.len()).filter(|number| checker::is_bad(*number)).count() * Stream::ALL.len();
    assert_eq!(number(&database, kept), bad as i64, "every bad message waits or is a dead letter");
}

/// Publishes a message of each stream per transaction, and returns when each transaction began.
fn publish(database: &str, run: &Range<Instant>) -> Vec<Instant> {
    let mut session = Session::open(database).expect("a connection");
    let mut published = Vec::new();
    while Instant::now() < run.end {
        let number = published.len();
        let payload = format!(r#"{{"number": {number}, "bad": {}}}"#, checker::is_bad(number));
        let headers = format!(r#"{{"tenant": "tenant-{}"}}"#, number % project::TENANTS);
        let calls = Stream::ALL.map(|stream| {
            format!("outbox_publish('{}', '{payload}', headers => '{headers}')", stream.topic())
        });
        published.push(Instant::now());
        for statement in ["begin", &format!("select {}", calls.join(", ")), "commit"] {
            session.execute(statement).expect("published");
        }
        sleep_until(run.start + PUBLISH_EVERY * (number as u32 + 1));
    }
    published
}

/// Returns when the faults happened, and the relay that replaces `victim`.
fn inject_faults(
    project: &mut Project,
    victim: RelayProcess,
    run: &Range<Instant>,
) -> (Faults, RelayProcess) {
    let at_percent = |percent: u32| {
        sleep_until(run.start + (run.end - run.start) * percent / 100);
        Instant::now()
    };

    at_percent(10);
    let mut report = Session::open(&project.stage.database).expect("a connection");
    report
        .execute("begin isolation level repeatable read; select count(*) from outbox")
        .expect("a snapshot");

    let stopped = at_percent(20);
    project.unsteady.stop();
    let outage = stopped..at_percent(30);
    project.unsteady.restart();

    let deployed = at_percent(40);
    project.deploy(BROKEN_HANDLER);
    let bad_deploy = deployed..at_percent(45);
    project.deploy(HANDLER);

    let kill = at_percent(55);
    victim.kill();
    at_percent(60);
    let replacement = project.start_relay();

    let paused = at_percent(65);
    project.stage.outboxd(&["pause", Stream::Quota.topic()]).ok();
    sleep_until(paused + PAUSE);
    // Retries of bad messages have become due too, and the longer the run, the more.
    let due = format!(
        "select count(*) from outbox where topic = '{}' and state = 'pending' and available_at <= now()",
        Stream::Quota.topic()
    );
    let backlog_size = number(&project.stage.database, &due) as usize;
    project.stage.outboxd(&["resume", Stream::Quota.topic()]).ok();
    let backlog = paused..Instant::now() + PAUSE / 2;

    at_percent(75);
    report.execute("commit").expect("the snapshot ends");

    // A good deploy is not a fault, so it must not delay any message.
    for percent in 76..90 {
        at_percent(percent);
        project.deploy(&format!("{HANDLER}// Version {percent}.\n"));
    }
    (Faults { outage, bad_deploy, backlog, backlog_size, kill }, replacement)
}

fn sleep_until(time: Instant) {
    sleep(time.saturating_duration_since(Instant::now()));
}
