//! The memory of the real binary, and whether it grows with the backlog.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use outboxd_store::OnDelivered;
use outboxd_test_support::process::proportional_mib;

use crate::calls::cli;
use crate::plugins;
use crate::report::Report;
use crate::senders::{Project, senders};
use crate::stage::Stage;
use crate::target::Target;

const PAUSE: Duration = Duration::from_millis(100);

/// Measures both forms of `outboxd run` while they deliver in 64 slots.
pub async fn measure(stage: &Stage, report: &mut Report, messages: u64) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    plugins::install(folder.path());
    std::fs::write(
        folder.path().join("parse.toml"),
        "topics = [\"*\"]\n[limits]\nconcurrency = 64\n",
    )
    .expect("written");
    for (name, flags) in [("run", &[][..]), ("run --once", &["--once"])] {
        let usual = peak_mib(stage, folder.path(), flags, messages).await;
        let tenfold = peak_mib(stage, folder.path(), flags, 10 * messages).await;
        report.add_with_target(
            format!("{name}: resident memory, 64 slots"),
            usual,
            "MiB",
            "at most 120",
        );
        report.add(
            format!("{name}: resident memory at ten times the backlog"),
            tenfold / usual,
            "x",
        );
    }
}

/// Measures a relay with automatic concurrency whose target takes 200 ms: during a burst of
/// `seconds`, and after `idle_time`, in which it frees the memory. The relays of all senders are
/// idle at the same time.
pub async fn burst(stage: &Stage, report: &mut Report, seconds: u64, idle_time: Duration) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut idle_relays = Vec::new();
    for sender in senders(folder.path()) {
        let target = Target::start();
        let outbox = stage.postgres(OnDelivered::Keep).await;
        let project = Project::new(&sender, &format!("{}?takes=200", target.url), "", "");
        let mut relay = project.relay("", &outbox.url).spawn().expect("outboxd starts");
        outbox.fill(1, 1).await;
        while target.take_received() == 0 {
            assert!(relay.try_wait().expect("a process of ours").is_none(), "the relay has exited");
            tokio::time::sleep(PAUSE).await;
        }
        let resident = || proportional_mib(relay.id());
        report.add(format!("burst, {}: before", sender.name), resident(), "MiB");

        outbox.fill(5_000 * seconds, 1).await;
        let end = Instant::now() + Duration::from_secs(seconds);
        let mut peak = 0.0;
        while Instant::now() < end {
            peak = resident().max(peak);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        outbox.sql("delete from outbox where state = 'pending'").await;
        report.add(
            format!("burst, {}", sender.name),
            target.take_received() as f64 / seconds as f64,
            "messages/s",
        );
        report.add(format!("burst, {}: peak", sender.name), peak, "MiB");
        idle_relays.push((sender.name, relay, project));
    }
    tokio::time::sleep(idle_time).await;
    for (name, mut relay, _project) in idle_relays {
        report.add(format!("burst, {name}: after"), proportional_mib(relay.id()), "MiB");
        relay.kill().and_then(|()| relay.wait()).expect("the relay ends");
    }
}

/// Delivers a backlog, and returns the relay's largest resident size.
async fn peak_mib(stage: &Stage, folder: &Path, flags: &[&str], messages: u64) -> f64 {
    let outbox = stage.postgres(OnDelivered::Keep).await;
    outbox.fill(messages, 1).await;
    let mut command = cli(folder);
    command
        .args(["run", "--admin", "off", "--database", &outbox.url, "--plugins"])
        .arg(folder)
        .args(flags);
    let mut relay = command.stderr(Stdio::null()).spawn().expect("outboxd starts");

    let mut connection = outbox.connection().await;
    let mut peak = 0.0;
    loop {
        let has_exited = relay.try_wait().expect("a process of ours").is_some();
        peak = resident_mib(relay.id()).unwrap_or_default().max(peak);
        let query = "select exists (select from outbox where state in ('pending', 'processing'))";
        let is_waiting: bool =
            sqlx::query_scalar(query).fetch_one(&mut connection).await.expect("a response");
        if !is_waiting {
            break;
        }
        assert!(!has_exited, "the relay left messages");
        tokio::time::sleep(PAUSE).await;
    }
    relay.kill().and_then(|()| relay.wait()).expect("the relay ends");
    peak
}

/// Returns `None` if the process has exited.
pub fn resident_mib(process: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    let kib: f64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib / 1024.0)
}
