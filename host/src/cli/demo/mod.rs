//! `outboxd demo`: shows that no message is lost.
//!
//! A simulated shop (`shop.rs`) commits and rolls back orders, and a relay (`relay.rs`) delivers
//! their messages to a webhook receiver (`receiver.rs`). Meanwhile, the receiver and the relay are
//! each killed and restarted. At the end, `report.rs` compares the shop's orders with what the
//! receiver got.

mod database;
mod narrator;
mod receiver;
mod relay;
mod report;
mod setup;
mod shop;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use outboxd_admin::operations::format::number;
use outboxd_core::DatabaseKind;
use tokio::signal::unix::{SignalKind, signal};

use narrator::Narrator;
use receiver::Receiver;
use relay::RelayProcess;
use report::Report;
use setup::Setup;
use shop::Shop;

pub use setup::DemoArgs;

use super::options::Global;
use super::output;

/// How long the receiver stays down.
const RECEIVER_DOWNTIME: Duration = Duration::from_secs(1);
/// If no message arrives for this long, the missing ones count as lost.
const STALL_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the demo and prints the report. Its processes, files and tables are removed afterwards,
/// even after Ctrl-C.
pub(super) async fn run(global: &Global, args: DemoArgs) -> anyhow::Result<ExitCode> {
    let mut interrupted = Interrupt::new()?;
    let setup = Setup::build(&args, global.database.as_deref()).await?;
    let mut receiver = Receiver::new(&setup);
    let mut relay = RelayProcess::new(&setup);
    let narrator = Narrator::new(args.orders);
    if global
        .database
        .as_deref()
        .is_some_and(|url| DatabaseKind::of(url) == Ok(DatabaseKind::Sqlite))
    {
        narrator.print("the demo uses its own SQLite file and does not touch yours\n");
    }

    let outcome = tokio::select! {
        report = run_scenario(&args, &setup, &mut receiver, &mut relay, &narrator) => report,
        () = interrupted.wait() => Err(anyhow!("interrupted; the demo's files and tables are removed")),
    };
    narrator.finish();
    if let Ok(report) = &outcome {
        output::line(format_args!("\n{report}"));
        if args.keep {
            eprintln!("{}", setup.instructions()?);
            interrupted.wait().await;
        }
    }

    relay.kill().await;
    receiver.stop().await;
    setup.clean_up().await;
    Ok(if outcome?.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the scenario until every message is delivered or dead, or until delivery stalls.
async fn run_scenario(
    args: &DemoArgs,
    setup: &Setup,
    receiver: &mut Receiver,
    relay: &mut RelayProcess,
    narrator: &Narrator,
) -> anyhow::Result<Report> {
    narrator.print(&setup.describe_allowlist());
    relay.migrate().await?;
    setup.database.create_orders_table().await?;
    receiver.start()?;
    relay.start()?;
    narrator.event("a receiver listens, a relay runs, and the shop opens");

    let shop = Shop::new(args.orders);
    let started = Instant::now();
    let place_orders = async {
        shop.place_orders(&setup.database).await?;
        let (committed, rolled_back) = shop.counts();
        narrator.event(&format!(
            "the shop closes: {} orders committed, {} rolled back",
            number(committed as u64),
            number(rolled_back as u64)
        ));
        Ok(())
    };
    let ((), ()) =
        tokio::try_join!(place_orders, inject_failures(&shop, setup, receiver, relay, narrator))?;

    Ok(Report::new(
        &shop.orders(),
        &receiver.deliveries(),
        &setup.database.count_messages().await?,
        started,
    ))
}

/// Kills the receiver when a third of the messages have arrived, and the relay when two thirds
/// have. Then it waits for the rest.
async fn inject_failures(
    shop: &Shop,
    setup: &Setup,
    receiver: &mut Receiver,
    relay: &mut RelayProcess,
    narrator: &Narrator,
) -> anyhow::Result<()> {
    let expected = shop.commits_planned();

    if wait_for_deliveries(expected / 3, receiver, relay, narrator).await? == WaitResult::Stalled {
        return Ok(());
    }
    receiver.stop().await;
    narrator.event("the receiver is killed: connections are cut, its port is closed");
    tokio::time::sleep(RECEIVER_DOWNTIME).await;
    receiver.start().context("cannot restart the receiver")?;
    narrator.event("the receiver is back");

    if wait_for_deliveries(expected * 2 / 3, receiver, relay, narrator).await?
        == WaitResult::Stalled
    {
        return Ok(());
    }
    relay.kill().await;
    narrator
        .event("the relay is killed with SIGKILL; another can take its messages over after 2 s");
    relay.start()?;
    narrator.event("another relay is started");

    if wait_for_deliveries(expected, receiver, relay, narrator).await? == WaitResult::Stalled {
        return Ok(());
    }
    narrator.event("every order has arrived; waiting until the last results are saved");
    let deadline = Instant::now() + STALL_MAX;
    while setup.database.count_messages().await?.waiting > 0 && Instant::now() < deadline {
        relay.check_is_running()?;
        narrator.progress(receiver.delivered());
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitResult {
    Reached,
    Stalled,
}

/// Waits until the receiver has accepted `count` messages, or until none has arrived for
/// [`STALL_MAX`].
async fn wait_for_deliveries(
    count: usize,
    receiver: &Receiver,
    relay: &mut RelayProcess,
    narrator: &Narrator,
) -> anyhow::Result<WaitResult> {
    let mut delivered = receiver.delivered();
    let mut last_arrival = Instant::now();
    while delivered < count {
        relay.check_is_running()?;
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = receiver.delivered();
        narrator.progress(current);
        if current > delivered {
            delivered = current;
            last_arrival = Instant::now();
        } else if last_arrival.elapsed() > STALL_MAX {
            narrator.event(&format!("nothing has arrived for {} s", STALL_MAX.as_secs()));
            return Ok(WaitResult::Stalled);
        }
    }
    Ok(WaitResult::Reached)
}

/// Waits for SIGINT (Ctrl-C) or SIGTERM.
struct Interrupt {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Interrupt {
    fn new() -> anyhow::Result<Self> {
        Ok(Interrupt {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
