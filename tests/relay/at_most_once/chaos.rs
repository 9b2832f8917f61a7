//! Relays and the database are killed, connections are cut and versions are deployed, while
//! messages keep coming. `OUTBOXD_CHAOS_MINUTES` makes the run longer, and `OUTBOXD_SEED`
//! repeats its faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use outboxd_client::NewMessage;
use outboxd_core::in_doubt::is_in_doubt;
use outboxd_store::{MessageFilter, MessageSummary};
use outboxd_test_support::chaos_run::ChaosRun;
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::SIGQUIT;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{setting, sql, wait_for};

use super::{AT_MOST_ONCE, LOOPBACK, wait_until_finished, write};
use crate::event_types::{publish_all, with_store};

/// How long a fault's statements and requests may take to end.
const AFTERMATH: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    KillRelay,
    CrashDatabase,
    CutDatabase,
    CutReceiver,
    RestartRelay,
    ReloadPlugins,
}

#[test]
#[ignore = "tests/long at-most-once runs it"]
fn nothing_arrives_twice_on_postgres() {
    let server = TestPostgres::start();
    let proxy = Proxy::for_postgres(server.socket_folder());
    run("postgres", Stage::on(sql::tcp_url(&proxy, &server.database())), &proxy, || {
        server.stop_with(SIGQUIT);
        server.restart();
    });
}

#[test]
#[ignore = "tests/long at-most-once runs it"]
fn nothing_arrives_twice_on_mysql() {
    let server = TestMySql::start();
    let proxy = Proxy::for_socket(server.socket());
    run("mysql", Stage::on(TestMySql::url_through(&proxy, &server.database())), &proxy, || {
        server.kill();
        server.restart();
    });
}

fn run(database: &str, stage: Stage, proxy: &Proxy, crash_database: impl Fn()) {
    use Fault::*;
    let seed = setting("OUTBOXD_SEED").unwrap_or_else(|| fastrand::u64(..));
    let mut dice = fastrand::Rng::with_seed(seed);
    let mut receiver = Receiver::start();
    let accepted = accept_most(&receiver);
    stage.lease("6s");
    deploy(&stage, &receiver, 0);
    let mut relays = vec![stage.relay(), stage.relay()];
    let mut run = ChaosRun::begin(&format!("at_most_once on {database}"));
    run.seeds = seed.to_string();
    let mut faults = BTreeMap::<Fault, usize>::new();
    let mut leased_at_a_fault = BTreeMap::new();

    while faults.is_empty() || run.continues() {
        let mut round =
            [KillRelay, CrashDatabase, CutDatabase, CutReceiver, RestartRelay, ReloadPlugins];
        dice.shuffle(&mut round);
        for fault in round {
            relays[0].wait_for_log("delivering from");
            assert_explained(&rows(&stage), &leased_at_a_fault);
            let arrivals = receiver.count() + dice.usize(1..20);
            let message = |n: usize| {
                NewMessage::from_json(["sms", "ordered"][n % 2], "{}")
                    .key(dice.u16(..50).to_string())
            };
            run.sums.messages += publish_all(&stage, (0..80).map(message).collect()).len();
            assert!(wait_for(PATIENCE, || receiver.count() >= arrivals));
            *faults.entry(fault).or_default() += 1;
            match fault {
                KillRelay => relays.remove(0).kill(),
                CrashDatabase => crash_database(),
                CutDatabase => proxy.cut(),
                CutReceiver => receiver.restart(),
                RestartRelay => drop(relays.remove(0).terminate()),
                ReloadPlugins => deploy(&stage, &receiver, faults[&fault]),
            }
            relays.resize_with(2, || stage.relay());
            if !matches!(fault, RestartRelay | ReloadPlugins) {
                sleep(AFTERMATH);
                let leased = rows(&stage)
                    .into_iter()
                    .filter(|row| row.lapses > 0 || ["processing", "dead"].contains(&&*row.state));
                for row in leased {
                    leased_at_a_fault.entry(row.id).or_insert(fault);
                }
            }
        }
    }
    wait_until_finished(&stage);

    let rows = rows(&stage);
    let accepted = accepted.lock().unwrap();
    let once = BTreeSet::from_iter(accepted.iter());
    let dead = Vec::from_iter(rows.iter().filter(|row| row.state == "dead"));
    run.sums.kills = faults[&KillRelay];
    run.sums.database_crashes = faults[&CrashDatabase];
    run.sums.duplicates = accepted.len() - once.len();
    run.sums.lost = run.sums.messages
        - dead.len()
        - rows.iter().filter(|row| row.state == "delivered" && once.contains(&row.id)).count();
    for (fault, times) in &faults {
        let doubted = dead.iter().filter(|row| leased_at_a_fault.get(&row.id) == Some(fault));
        let arrived = doubted.clone().filter(|row| once.contains(&row.id)).count();
        println!(
            "{fault:?}, {times} times: {} in doubt, of which {arrived} arrived",
            doubted.count()
        );
    }
    assert_eq!((run.sums.duplicates, run.sums.lost), (0, 0));
    assert_explained(&rows, &leased_at_a_fault);
    assert!(!dead.is_empty(), "no fault met a message in flight");
}

/// Refuses every tenth request, which is then retried. Returns the IDs of the others.
fn accept_most(receiver: &Receiver) -> Arc<Mutex<Vec<String>>> {
    let accepted = Arc::<Mutex<Vec<String>>>::default();
    let shared = accepted.clone();
    let requests = AtomicUsize::new(1);
    receiver.answer(move |request| {
        if requests.fetch_add(1, Ordering::Relaxed).is_multiple_of(10) {
            return Answer::status(409);
        }
        shared.lock().unwrap().push(request.id().into());
        Answer::status(200).after(Duration::from_millis(60))
    });
    accepted
}

fn deploy(stage: &Stage, receiver: &Receiver, version: usize) {
    let url = receiver.url(&format!("/{version}"));
    let shared = format!(
        "component = 'builtin:webhook'\n{LOOPBACK}{AT_MOST_ONCE}retry.max_attempts = 99\nsettings.url = '{url}'"
    );
    write(stage, "sms.toml", &format!("topics = ['sms']\n{shared}"));
    write(
        stage,
        "ordered.toml",
        &format!("topics = ['ordered']\nordered = true\non_dead = 'skip'\n{shared}"),
    );
}

fn rows(stage: &Stage) -> Vec<MessageSummary> {
    with_store(stage, async |store| {
        store.admin.list(&MessageFilter::default(), None, 1_000_000).await.unwrap()
    })
}

#[track_caller]
fn assert_explained(rows: &[MessageSummary], leased_at_a_fault: &BTreeMap<String, Fault>) {
    for row in rows.iter().filter(|row| row.state == "dead") {
        assert!(
            is_in_doubt(row.reason.as_deref(), row.last_error.as_deref()),
            "it is not in doubt: {row:?}"
        );
        assert!(leased_at_a_fault.contains_key(&row.id), "it was not leased at a fault: {row:?}");
    }
}
