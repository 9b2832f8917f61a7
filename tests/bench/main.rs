//! The speed of outboxd: every number beside a baseline of the same run, on the same server.
//!
//! `tests/bench/run` builds an optimised program and runs it; `--quick` is the smoke run of
//! `tests/long`, whose numbers mean nothing. The benchmark needs PostgreSQL and MariaDB, and starts
//! servers of its own, which wait for the disk as in production.

#[path = "../../host/src/allocator.rs"]
mod allocator;
mod backlog;
#[cfg(all(feature = "kafka", feature = "rabbitmq", feature = "nats", feature = "redis"))]
mod brokers;
mod calls;
mod counts;
mod cpu;
mod defaults;
mod drain;
mod edits;
mod endpoints;
mod growth;
mod keys;
mod latency;
mod memory;
mod mysql;
mod observed;
mod outboxes;
mod peers;
mod plugins;
mod production;
mod publish;
mod raw;
mod report;
mod scripts;
mod senders;
mod stage;
mod sustained;
mod target;
mod webhook;

use std::cell::LazyCell;
use std::time::Duration;

use clap::Parser;
use report::Report;
use stage::Stage;
use tokio_util::sync::CancellationToken;

#[derive(Parser)]
#[command(about = "Measures a relay and its baselines")]
struct Args {
    /// Messages of each drain.
    #[arg(long, default_value_t = 30_000)]
    messages: u64,
    /// Rounds of each drain and its baseline, interleaved; the median of their ratios counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Messages of the cold backlog.
    #[arg(long, default_value_t = 1_000_000)]
    backlog: u64,
    /// Messages of the cold backlog that are delivered: all of them would take minutes.
    #[arg(long, default_value_t = 100_000)]
    backlog_drained: u64,
    /// Waiting messages of the large table. The one with delivered messages has twice as many.
    #[arg(long, default_value_t = 5_000_000)]
    rows: u64,
    /// Idle schemas in one database. There are a tenth as many idle databases.
    #[arg(long, default_value_t = 1000)]
    outboxes: usize,
    /// Messages that are spread over 20 outboxes.
    #[arg(long, default_value_t = 100_000)]
    spread: u64,
    /// Seconds of each measurement at a rate.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Run only these parts, such as `drain`; default all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Measure other queues too, those that `tests/bench/peers/setup` has installed.
    #[arg(long)]
    peers: bool,
    /// Use small numbers for everything, to see whether it works.
    #[arg(long)]
    quick: bool,
    /// Print one JSON object instead of a table.
    #[arg(long)]
    json: bool,
    /// Only compile the plugin of this project, for `counts`.
    #[arg(long, hide = true)]
    compile: Option<std::path::PathBuf>,
    /// Ignored; `cargo bench` adds it.
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() {
    allocator::configure();
    let mut args = Args::parse();
    if args.quick {
        args = Args {
            messages: 300,
            rounds: 1,
            backlog: 2_000,
            backlog_drained: 500,
            seconds: 1,
            ..args
        };
        args = Args { rows: 2_000, outboxes: 20, spread: 1_000, ..args };
    }
    // The runtime is the same as in `outboxd run`.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    if let Some(project) = &args.compile {
        return runtime.block_on(counts::compile(project));
    }
    let report = runtime.block_on(measure(&args));
    match args.json {
        true => println!("{}", report.json()),
        false => print!("{}", report.table()),
    }
}

async fn measure(args: &Args) -> Report {
    // `outboxd run` counts too, so the cost of counting is part of every number.
    let metrics = outboxd_relay::metrics::install().expect("nothing else counts here");
    tokio::spawn(outboxd_relay::metrics::upkeep_until(metrics.clone(), CancellationToken::new()));
    // The server starts only if a part needs it.
    let stage = LazyCell::new(Stage::start);
    let mut report = Report::default();
    let wanted = |part: &str| args.only.is_empty() || args.only.iter().any(|only| only == part);

    if wanted("defaults") {
        defaults::measure(&stage, &mut report, args.messages, args.rounds, args.peers).await;
    }
    if wanted("calls") {
        calls::measure(&mut report, Duration::from_secs(args.seconds)).await;
    }
    if wanted("scripts") {
        scripts::measure(&mut report, Duration::from_secs(args.seconds), args.rounds).await;
    }
    if wanted("edits") {
        edits::measure(&mut report, args.rounds);
    }
    if wanted("webhook") {
        webhook::measure(&stage, &mut report, &metrics, args.messages, args.rounds, args.peers)
            .await;
    }
    if wanted("endpoint-fan-out") {
        endpoints::fan_out(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("hanging-endpoints") {
        endpoints::hanging(&stage, &mut report, Duration::from_secs(4 * args.seconds), !args.quick)
            .await;
    }
    if wanted("growth") {
        growth::measure(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("drain") {
        drain::measure(&stage, &mut report, args.messages, args.rounds).await;
    }
    if args.peers && wanted("peers") {
        peers::measure(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("relays") {
        drain::relays(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("topics") {
        drain::topics(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("sqlite") {
        drain::sqlite(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("mysql") {
        mysql::measure(&mut report, args.messages, args.rounds, args.seconds).await;
    }
    if wanted("keys") {
        keys::measure(&stage, &mut report, args.messages, args.rounds, args.backlog).await;
    }
    #[cfg(all(feature = "kafka", feature = "rabbitmq", feature = "nats", feature = "redis"))]
    if wanted("brokers") {
        brokers::measure(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("publish") {
        publish::measure(&stage, &mut report, args.seconds, args.rounds).await;
    }
    if wanted("latency") {
        latency::measure(&stage, &mut report, args.seconds).await;
    }
    if wanted("sustained") {
        sustained::measure(&stage, &mut report, args.seconds).await;
    }
    if wanted("backlog") {
        backlog::measure(&stage, &mut report, args.backlog, args.backlog_drained).await;
    }
    if wanted("slow") {
        production::slow(&stage, &mut report, args.seconds).await;
    }
    if wanted("overload") {
        production::overload(&stage, &mut report, args.messages / 30).await;
    }
    if wanted("snapshot") {
        production::snapshot(&stage, &mut report, 10 * args.messages, args.seconds).await;
    }
    if wanted("large-tables") {
        production::large_tables(&stage, &mut report, args.rows, args.seconds).await;
    }
    if wanted("key-index") {
        production::key_index(&stage, &mut report, args.messages, args.rounds).await;
    }
    if wanted("idle-relay") {
        production::idle_relay(&stage, &mut report, args.seconds, args.rounds).await;
    }
    if wanted("idle-schemas") {
        outboxes::idle_schemas(&mut report, args.outboxes, args.seconds).await;
    }
    if wanted("idle-databases") {
        outboxes::idle_databases(&mut report, args.outboxes.div_ceil(10), args.seconds).await;
    }
    if wanted("spread") {
        outboxes::spread(&stage, &mut report, args.spread, args.rounds).await;
    }
    if wanted("frozen") {
        outboxes::frozen(&stage, &mut report, args.seconds).await;
    }
    if wanted("memory") {
        memory::measure(&stage, &mut report, args.messages).await;
    }
    if wanted("burst") {
        memory::burst(
            &stage,
            &mut report,
            4 * args.seconds,
            Duration::from_secs(if args.quick { 15 } else { 240 }),
        )
        .await;
    }
    // It needs valgrind, strace and an optimised build.
    if args.only.iter().any(|only| only == "counts") {
        let excesses = counts::measure(&stage, &mut report).await;
        assert!(excesses.is_empty(), "{}", excesses.join("\n"));
    }
    report
}
