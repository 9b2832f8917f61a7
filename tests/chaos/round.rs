//! One *round* of a chaos test, which has three phases:
//!
//! - [`Producers`] publish while the test injects faults into the relays and the database.
//! - The faults and the producers stop, and the relays drain the outbox.
//! - The checker compares the commits, the table and the deliveries. [`Round`] holds its result.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use outboxd_test_support::chaos_run::{ChaosRun, Sums};
use outboxd_test_support::wait_for;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use crate::checker::{Evidence, check};
use crate::database;
use crate::faults::FaultKind;
use crate::producer::{CommitLog, Producer};
use crate::python_producer::PythonProducer;
use crate::seed::Seed;
use crate::stage::{LEASE_DEFAULT, Stage, lease};
use crate::verdict::{Cause, Verdict};

const PRODUCERS: usize = 4;
/// Producers slow down while this many committed messages are undelivered, so that the drain can
/// finish in time.
const BACKLOG_MAX: usize = 400;
/// The drain gives up if no message finishes for this long. It watches progress because the
/// messages of a key are delivered one at a time, so its duration depends on the slowest key.
const NO_PROGRESS_MAX: Duration = Duration::from_secs(30);
/// The longest drain.
const DRAINED_WITHIN: Duration = Duration::from_secs(300);

/// The most duplicates in a round that may come from leases that expired without a fault, as they
/// can on an overloaded machine.
pub const LEASE_EXPIRIES_MAX: usize = 3;

/// Lets one test run at a time: two cores are not enough for two rounds.
pub fn run_exclusively() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until every message is delivered or dead, or until there is no more progress.
fn drain(runtime: &Runtime, stage: &Stage) {
    let mut last = (i64::MAX, Instant::now());
    wait_for(DRAINED_WITHIN, || {
        let Ok(left) = runtime.block_on(database::unfinished(stage.database())) else {
            return false;
        };
        if left < last.0 {
            last = (left, Instant::now());
        }
        left == 0 || last.1.elapsed() > NO_PROGRESS_MAX
    });
}

/// Waits for `work` in a test that is not asynchronous.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(work)
}

/// The applications of a round, on threads of their own.
pub struct Producers {
    runtime: Runtime,
    commit_log: Arc<CommitLog>,
    stop: CancellationToken,
    tasks: TaskTracker,
    python_producer: Option<PythonProducer>,
}

impl Producers {
    /// Starts the producers. They reach the stage's database through `url`.
    pub fn start(stage: &Stage, url: &str, seed: Seed) -> Producers {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("producers")
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(database::create_orders(stage.database()));
        let commit_log = Arc::<CommitLog>::default();
        let python = |commit_log| {
            PythonProducer::start(url, seed.stream("other language").u64(..), commit_log)
        };
        let python_producer =
            if url.starts_with("postgres") { python(commit_log.clone()) } else { None };
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let producers = Producers { runtime, commit_log, stop, tasks, python_producer };
        for number in 0..PRODUCERS {
            let producer = Producer {
                name: format!("producer {number}"),
                url: url.to_owned(),
                rng: seed.stream(&format!("producer {number}")),
                commit_log: producers.commit_log.clone(),
            };
            let stop = producers.stop.clone();
            let commit_log = producers.commit_log.clone();
            let accepted = stage.sink.accepted_counter();
            let may_continue = move || commit_log.committed() < accepted.count() + BACKLOG_MAX;
            let _in_runtime = producers.runtime.enter();
            if url.starts_with("sqlite") {
                producers.tasks.spawn(producer.run::<sqlx::Sqlite>(stop, may_continue));
            } else if url.starts_with("mysql") {
                producers.tasks.spawn(producer.run::<sqlx::MySql>(stop, may_continue));
            } else {
                producers.tasks.spawn(producer.run::<sqlx::Postgres>(stop, may_continue));
            }
        }
        producers
    }

    /// Stops the producers, waits until the outbox is drained, and checks every message.
    pub fn stop_and_check(self, stage: &Stage, seed: Seed, took: Duration) -> Round {
        self.stop.cancel();
        self.tasks.close();
        self.runtime.block_on(self.tasks.wait());
        if let Some(count) = self.python_producer.map(PythonProducer::stop) {
            println!("the application in Python told of {count} messages");
            assert!(count > 0, "it sold nothing");
        }
        let began = Instant::now();
        // If the drain gives up, the checker reports the remaining messages as lost.
        drain(&self.runtime, stage);
        let drained = began.elapsed();
        let mut database = self.runtime.block_on(database::read(stage.database()));
        stage.save_histories(&database.histories());
        if stage.faults.all().iter().any(|fault| fault.kind == FaultKind::DatabaseClockStepped) {
            database.correct_clock_offset(SystemTime::now());
        }
        let evidence = Evidence {
            commits: self.commit_log.commits(),
            database,
            deliveries: stage.sink.deliveries(),
            faults: stage.faults.all(),
            lost_leases: lost_leases(&stage.logs()),
        };
        let mut faults = BTreeMap::new();
        for fault in &evidence.faults {
            *faults.entry(fault.kind).or_default() += 1;
        }
        let log_counts = LogCounts::of(&stage.logs());
        Round {
            seed,
            took,
            drained,
            faults,
            log_counts,
            verdict: check(&evidence),
            failure: None,
            missing_events: Vec::new(),
        }
    }
}

/// The result of one round.
pub struct Round {
    pub seed: Seed,
    /// The time during which faults were caused.
    pub took: Duration,
    /// The time from the last fault until everything was finished.
    pub drained: Duration,
    pub faults: BTreeMap<FaultKind, usize>,
    pub log_counts: LogCounts,
    pub verdict: Verdict,
    /// Why the round has failed, if it has.
    pub failure: Option<String>,
    /// Rare events that should have happened, but did not.
    pub missing_events: Vec<RareEvent>,
}

/// Rare events that a run must cause. Otherwise it hasn't tested how they are handled.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RareEvent {
    /// A message that lost its lease and was delivered once.
    Recovered,
    Duplicate,
    /// A relay found that another relay had settled.
    Fenced,
    /// A relay got no response to a settle.
    UnknownSettle,
    /// A producer got no response to a commit that succeeded.
    UnknownCommit,
    /// Two consecutive messages of an ordered key were delivered.
    InOrder,
    /// Two consecutive messages of a key arrived in one batch.
    InOneBatch,
}

/// The number of rare events in the relays' logs.
pub struct LogCounts {
    fenced: usize,
    unknown: usize,
    lease_lost: usize,
}

impl LogCounts {
    fn of(logs: &str) -> LogCounts {
        let count = |text: &str| logs.matches(text).count();
        LogCounts {
            fenced: count("settled by another relay or deleted"),
            unknown: count("whose response was lost") + count("could not be saved before"),
            lease_lost: count("the lease of message"),
        }
    }
}

impl Round {
    /// Runs `run_round` once. If `OUTBOXD_CHAOS_MINUTES` is set, it repeats it with new seeds for
    /// that long. Each rare event must be seen in some round: a run that has missed one gets up to
    /// four more rounds.
    pub fn repeat(suite: &'static str, run_round: impl Fn(Seed) -> Round) {
        let lease = (lease() != LEASE_DEFAULT).then(|| format!(" lease {}ms", lease().as_millis()));
        let mut run = ChaosRun::begin(&format!("{suite}{}", lease.unwrap_or_default()));
        let first = Seed::of_run();
        let mut seed = first;
        let mut missing_events = None::<Vec<RareEvent>>;
        let mut spare_rounds = 4;
        loop {
            println!("OUTBOXD_SEED={}", seed.0);
            run.seeds = format!("{}..{}", first.0, seed.0);
            let round = run_round(seed);
            round.add_to(&mut run.sums);
            if let Some(failure) = round.failure {
                panic!("{failure}");
            }
            let missing_events = missing_events.get_or_insert_with(|| round.missing_events.clone());
            missing_events.retain(|rare| round.missing_events.contains(rare));
            if missing_events.is_empty() && !run.continues() {
                return;
            }
            assert!(spare_rounds > 0, "no round saw {missing_events:?}");
            seed = seed.next();
            spare_rounds -= u32::from(!run.continues());
        }
    }

    fn add_to(&self, sums: &mut Sums) {
        sums.kills += self.kills();
        sums.database_crashes += self.database_crashes();
        sums.messages += self.verdict.messages;
        sums.lost += self.verdict.lost.len();
        sums.ghosts += self.verdict.phantom.len();
        sums.duplicates += self.verdict.duplicates();
        *sums.unexplained.get_or_insert(0) += self.verdict.unexplained.len();
    }

    /// Records which of these events did not happen. `repeat` then runs more rounds.
    pub fn require_events(mut self, events: &[RareEvent]) -> Round {
        let verdict = &self.verdict;
        let seen = |rare: &RareEvent| match rare {
            RareEvent::Recovered => verdict.recovered,
            RareEvent::Duplicate => verdict.duplicates(),
            RareEvent::Fenced => self.log_counts.fenced,
            RareEvent::UnknownSettle => self.log_counts.unknown,
            RareEvent::UnknownCommit => verdict.unknown_committed,
            RareEvent::InOrder => verdict.in_order,
            RareEvent::InOneBatch => verdict.in_one_batch,
        };
        self.missing_events = events.iter().filter(|rare| seen(rare) == 0).copied().collect();
        self
    }

    /// Fails a round that ended before half of its kills: the machine was too slow for a result.
    pub fn require_kills(mut self, asked: usize) -> Round {
        if 2 * self.kills() < asked && self.failure.is_none() {
            self.failure = Some(format!(
                "only {} of {asked} kills before the round's time was over",
                self.kills()
            ));
        }
        self
    }

    fn fault_count(&self, matching: impl Fn(FaultKind) -> bool) -> usize {
        self.faults.iter().filter(|(kind, _)| matching(**kind)).map(|(_, count)| count).sum()
    }

    pub fn kills(&self) -> usize {
        self.fault_count(|kind| kind == FaultKind::Killed)
    }

    pub fn database_crashes(&self) -> usize {
        self.fault_count(FaultKind::is_crash_of_database)
    }
}

/// Returns the messages for which a relay has logged a lost lease or an unsaved result.
fn lost_leases(logs: &str) -> HashSet<Uuid> {
    let is_lost_lease = |line: &&str| {
        line.contains("the lease of message")
            || line.contains("could not be saved before its lease expired")
            || line.contains("was settled by another relay")
    };
    let id = |line: &str| {
        let (_, rest) = line.split_once("message ")?;
        Uuid::parse_str(rest.get(..36)?).ok()
    };
    logs.lines().filter(is_lost_lease).filter_map(id).collect()
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Round { seed, took, drained, faults, log_counts, verdict, .. } = self;
        let took = took.as_secs_f64();
        let drained = drained.as_secs_f64();
        writeln!(f, "seed {}: {took:.0} s of chaos, drained in {drained:.1} s", seed.0)?;
        writeln!(f, "  faults: {faults:?}")?;
        writeln!(
            f,
            "  messages: {} committed ({} of {} unknown commits), {} rolled back",
            verdict.messages, verdict.unknown_committed, verdict.unknown, verdict.rolled_back
        )?;
        writeln!(
            f,
            "  ok {}, in order {}, in one batch {}, recovered {}, duplicates {}, unexplained {}, lost {}, phantom {}",
            verdict.ok,
            verdict.in_order,
            verdict.in_one_batch,
            verdict.recovered,
            verdict.duplicates(),
            verdict.unexplained.len(),
            verdict.lost.len(),
            verdict.phantom.len()
        )?;
        writeln!(
            f,
            "  duplicates by {:?}; at most by one {:?}",
            verdict.duplicates, verdict.duplicates_max
        )?;
        let LogCounts { fenced, unknown, lease_lost } = log_counts;
        writeln!(
            f,
            "  the relays told of {fenced} fenced settles, {unknown} unknown, {lease_lost} leases lost in a call"
        )
    }
}

impl Round {
    /// Fails the round if the checker found a violation, or if one fault caused more duplicates
    /// than `duplicates_max` allows. It then prints the evidence, and keeps the stage's folder.
    pub fn fail_on_violations(
        mut self,
        stage: Stage,
        duplicates_max: impl Fn(Cause) -> usize,
    ) -> Round {
        println!("{self}");
        let verdict = &self.verdict;
        let too_many = verdict
            .duplicates_max
            .iter()
            .filter(|(cause, count)| **count > duplicates_max(**cause));
        let too_many: Vec<String> = too_many
            .map(|(cause, count)| format!("{count} duplicates by one fault: {cause:?}"))
            .collect();
        let violations = [
            ("lost", &verdict.lost),
            ("phantom", &verdict.phantom),
            ("unexplained", &verdict.unexplained),
            ("broken", &verdict.broken),
            ("too many", &too_many),
        ];
        let mut text = String::new();
        for (what, which) in violations.into_iter().filter(|(_, which)| !which.is_empty()) {
            let with_evidence = |violation: &String| {
                let id = violation
                    .split_once(':')
                    .map(|(id, _)| id)
                    .filter(|id| Uuid::parse_str(id).is_ok());
                [vec![violation.clone()], id.map(|id| stage.evidence_about(id)).unwrap_or_default()]
                    .concat()
                    .join("\n    ")
            };
            let shown: Vec<String> = which.iter().take(10).map(with_evidence).collect();
            text.push_str(&format!("{what}:\n  {}\n", shown.join("\n  ")));
        }
        if !text.is_empty() {
            let seed = self.seed.0;
            let kept = stage.keep();
            println!(
                "{text}logs, histories, deliveries and faults are in {kept:?}; OUTBOXD_SEED={seed} repeats the faults"
            );
            self.failure = Some(text);
        }
        self
    }
}
