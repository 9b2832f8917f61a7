//! The relay as a child process, and what processes cost.

use std::fs;
use std::process::{Child, Command};
use std::time::Duration;

use outboxd_test_support::process::Starter;
use tempfile::TempDir;

use super::BUDGET;
use crate::plugins;

/// `outboxd run` with the benchmark's component. It is killed when this is dropped.
pub struct RelayProcess {
    child: Child,
    _starter: Starter,
    _folder: TempDir,
}

impl RelayProcess {
    /// `outboxes` is the start of its configuration.
    pub fn start(outboxes: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let plugins = folder.path().join("plugins");
        fs::create_dir(&plugins).expect("a folder");
        plugins::install(&plugins);
        let budget =
            if outboxes.starts_with('[') { format!("connections_per_server = {BUDGET}") } else { String::new() };
        fs::write(folder.path().join("outboxd.toml"), format!("{outboxes}[relay]\n{budget}\n")).expect("written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        command.args(["run", "--admin", "127.0.0.1:0"]).current_dir(folder.path());
        command.env("OUTBOXD_CACHE", folder.path().join("cache")).env("OUTBOXD_LOG", "warn");
        let starter = Starter::new();
        RelayProcess { child: starter.start(command).expect("outboxd starts"), _starter: starter, _folder: folder }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn resident_mib(&self) -> f64 {
        crate::memory::resident_mib(self.id()).expect("the relay runs")
    }
}

impl Drop for RelayProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The CPU time of a process and its children, including those that have ended, as PostgreSQL's connections do.
pub fn cpu_with_children(pid: u32) -> Duration {
    /// The unit of the times in `/proc/PID/stat`.
    const TICK: Duration = Duration::from_millis(10);
    let ticks = |entry: fs::DirEntry| {
        let (own, stat) = (entry.file_name().to_str()?.parse::<u32>().ok()?, entry.path().join("stat"));
        let stat = fs::read_to_string(stat).ok()?;
        // After the name come the state, the parent, and from the twelfth field on the four times.
        let fields: Vec<u32> = stat.rsplit_once(") ")?.1.split(' ').map(|field| field.parse().unwrap_or(0)).collect();
        (own == pid || fields[1] == pid).then(|| fields[11..15].iter().sum::<u32>())
    };
    TICK * fs::read_dir("/proc").expect("Linux").flatten().filter_map(ticks).sum::<u32>()
}
