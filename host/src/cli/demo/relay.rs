//! Runs the demo's relay as a child process, so that it can be killed.

use std::fs::{File, OpenOptions};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, bail};
use tokio::process::{Child, Command};

use super::setup::Setup;

/// How many log lines an error quotes.
const LOG_TAIL: usize = 5;

pub(super) struct RelayProcess {
    config: PathBuf,
    log: PathBuf,
    child: Option<Child>,
}

impl RelayProcess {
    pub(super) fn new(setup: &Setup) -> Self {
        RelayProcess { config: setup.config_file(), log: setup.relay_log(), child: None }
    }

    /// Creates the outbox table.
    pub(super) async fn migrate(&self) -> anyhow::Result<()> {
        let status =
            self.command("migrate")?.status().await.context("outboxd migrate cannot be started")?;
        if !status.success() {
            bail!("outboxd migrate failed ({status}): {}", self.log_tail());
        }
        Ok(())
    }

    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        self.child = Some(self.command("run")?.spawn().context("outboxd run cannot be started")?);
        Ok(())
    }

    /// Fails if the relay has exited.
    pub(super) fn check_is_running(&mut self) -> anyhow::Result<()> {
        if let Some(child) = &mut self.child
            && let Some(status) = child.try_wait()?
        {
            bail!("the relay exited unexpectedly ({status}): {}", self.log_tail());
        }
        Ok(())
    }

    /// Sends SIGKILL, so that the relay can neither save results nor release messages.
    pub(super) async fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // An error means that the process had ended before.
            let _ = child.kill().await;
        }
    }

    fn command(&self, command: &str) -> anyhow::Result<Command> {
        let log = OpenOptions::new().append(true).create(true).open(&self.log)?;
        let mut process = Command::new(
            std::env::current_exe().context("cannot find the path of this executable")?,
        );
        process.arg(command).arg("--config").arg(&self.config).kill_on_drop(true);
        process.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // These variables would override the demo's configuration and select another outbox.
        for variable in [
            "OUTBOXD_DATABASE",
            "OUTBOXD_TABLE",
            "OUTBOXD_PLUGINS",
            "OUTBOXD_ADMIN",
            "OUTBOXD_CONFIG",
            "DATABASE_URL",
        ] {
            process.env_remove(variable);
        }
        Ok(process)
    }

    fn log_tail(&self) -> String {
        let log = File::open(&self.log).and_then(std::io::read_to_string).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
    }
}
