//! The relay as a child process.

use std::fs;
use std::process::{Child, Command};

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
        let budget = if outboxes.starts_with('[') {
            format!("connections_per_server = {BUDGET}")
        } else {
            String::new()
        };
        fs::write(folder.path().join("outboxd.toml"), format!("{outboxes}[relay]\n{budget}\n"))
            .expect("written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
        command.args(["run", "--admin", "127.0.0.1:0"]).current_dir(folder.path());
        command.env("OUTBOXD_CACHE", folder.path().join("cache")).env("OUTBOXD_LOG", "warn");
        let starter = Starter::new();
        RelayProcess {
            child: starter.start(command).expect("outboxd starts"),
            _starter: starter,
            _folder: folder,
        }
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
