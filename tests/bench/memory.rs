//! The memory of the real program, and whether it grows with the backlog.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use outboxd_store::OnDelivered;

use crate::calls::cli;
use crate::plugins;
use crate::report::Report;
use crate::stage::Stage;

const PAUSE: Duration = Duration::from_millis(100);

/// Measures both forms of `outboxd run` while they deliver in 64 slots.
pub async fn measure(stage: &Stage, report: &mut Report, messages: u64) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    plugins::install(folder.path());
    std::fs::write(folder.path().join("parse.toml"), "topics = [\"*\"]\n[limits]\nconcurrency = 64\n")
        .expect("written");
    for (name, flags) in [("run", &[][..]), ("run --once", &["--once"])] {
        let usual = peak_mib(stage, folder.path(), flags, messages).await;
        let tenfold = peak_mib(stage, folder.path(), flags, 10 * messages).await;
        report.add_with_target(format!("{name}: resident memory, 64 slots"), usual, "MiB", "at most 120");
        report.add(format!("{name}: resident memory at ten times the backlog"), tenfold / usual, "x");
    }
}

/// Delivers a backlog, and returns the relay's largest resident size.
async fn peak_mib(stage: &Stage, folder: &Path, flags: &[&str], messages: u64) -> f64 {
    let outbox = stage.postgres(OnDelivered::Keep).await;
    outbox.fill(messages, 1).await;
    let mut command = cli(folder);
    command.args(["run", "--admin", "off", "--database", &outbox.url, "--plugins"]).arg(folder).args(flags);
    let mut relay = command.stderr(Stdio::null()).spawn().expect("outboxd starts");

    let (mut connection, mut peak) = (outbox.connection().await, 0.0);
    loop {
        let has_exited = relay.try_wait().expect("a process of ours").is_some();
        peak = resident_mib(relay.id()).unwrap_or_default().max(peak);
        let query = "select exists (select from outbox where state in ('pending', 'processing'))";
        let is_waiting: bool = sqlx::query_scalar(query).fetch_one(&mut connection).await.expect("a response");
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
