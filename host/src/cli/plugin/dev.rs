//! `outboxd plugin dev`: rebuilds a plugin and reruns its test cases whenever a file is saved.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use outboxd_plugin::read_test_cases;
use tokio::process::Command;
use tokio::time::sleep;

use super::watched_files::WatchedFiles;
use super::{AbsentSecrets, test};
use crate::cli::options::Global;
use crate::cli::{output, settings};

/// Files are polled instead of watched. That also works on network shares and in containers, and
/// doesn't lose track of a file that an editor replaces.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this many runs in a row during which files changed, the build is probably changing them
/// itself.
const RERUNS_MAX: u32 = 3;

/// Runs until it is interrupted. A failed build or test case is reported, and the next save tries
/// again.
pub async fn dev(global: &Global, path: &Path) -> anyhow::Result<()> {
    std::fs::metadata(path).with_context(|| format!("cannot read {path:?}"))?;
    settings::load_without_database(global)?;
    let script = Some(path.join("build")).filter(|script| script.is_file());
    let mut watched = WatchedFiles::new(path, script.is_some());
    let mut reruns = 0;
    loop {
        let started = Instant::now();
        match build_and_test(global, path, script.as_deref()).await {
            Ok(()) => output::line(output::green(&format!(
                "passed in {:.1} s",
                started.elapsed().as_secs_f64()
            ))),
            Err(error) => format!("{error:#}")
                .lines()
                .for_each(|line| output::line(format!("FAILED  {line}"))),
        }
        // If a file changed during this run, run again without waiting for another change.
        let mut changed = watched.changed();
        reruns = if changed.is_some() { reruns + 1 } else { 0 };
        if reruns >= RERUNS_MAX
            && let Some(file) = changed.take()
        {
            output::line(format!(
                "{file:?} keeps changing during the build; if the build writes it, add it to .gitignore"
            ));
        }
        if changed.is_none() {
            output::line("waiting for changes; press Ctrl-C to stop");
        }
        let file = wait_for_save(&mut watched, changed).await;
        output::line(format!("\n{file:?} changed"));
    }
}

/// Waits until a file has changed, unless `changed` already names one, and returns it. An editor
/// may save in several steps, so this also waits for a poll that finds no further change.
async fn wait_for_save(watched: &mut WatchedFiles, mut changed: Option<PathBuf>) -> PathBuf {
    loop {
        sleep(POLL_INTERVAL).await;
        if let Some(file) = watched.changed() {
            changed = Some(file);
        } else if let Some(file) = changed {
            return file;
        }
    }
}

/// Builds the plugin if it has a build script, and then runs its test cases.
async fn build_and_test(global: &Global, path: &Path, script: Option<&Path>) -> anyhow::Result<()> {
    if let Some(script) = script {
        build(script).await?;
    }
    let plugins = test::components(path)?;
    let mut has_test_cases = false;
    for file in &plugins {
        if read_test_cases(file).is_ok_and(|cases| cases.is_empty()) {
            // Loading still finds syntax errors and mistakes in the manifest.
            super::load(
                &settings::load_without_database(global)?,
                file,
                vec![],
                AbsentSecrets::Replaced,
            )
            .await?;
        } else {
            has_test_cases = true;
        }
    }
    if has_test_cases {
        return test::test(global, path).await;
    }
    output::line("it loads; there are no test cases in NAME.tests/*.json");
    Ok(())
}

/// Runs a project's build script. `OUTBOXD_DEV` asks it for a fast build.
async fn build(script: &Path) -> anyhow::Result<()> {
    let outboxd = std::env::current_exe().context("cannot find the path of outboxd")?;
    let mut command = Command::new(script);
    command.env("OUTBOXD_DEV", "1").env("OUTBOXD", outboxd).stdin(Stdio::null());
    let status = command.status().await.with_context(|| format!("cannot run {script:?}"))?;
    if !status.success() {
        bail!("{script:?} failed with {status}");
    }
    Ok(())
}
