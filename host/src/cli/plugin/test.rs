//! `outboxd plugin test`: runs the test cases of plugins.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use outboxd_plugin::is_plugin;

use super::AbsentSecrets;
use crate::cli::options::Global;
use crate::cli::{output, settings};

/// Tests one component, or every component in a folder.
pub async fn test(global: &Global, path: &Path) -> anyhow::Result<()> {
    let config = settings::load_for_checks(global)?;
    let mut total = 0;
    let mut failed = 0;
    for file in components(path)? {
        let test_cases = super::test_cases(&file)?;
        if test_cases.is_empty() {
            output::line(format!(
                "{}: no test cases in {:?}",
                file.display(),
                file.with_extension("tests")
            ));
            continue;
        }
        let extra_hosts = vec![];
        // Test cases send nothing, so a secret that this machine lacks gets a made-up value.
        let plugin = super::load(&config, &file, extra_hosts, AbsentSecrets::Replaced).await?;
        let mut warned = BTreeSet::new();
        for (name, test_case) in test_cases {
            total += 1;
            // The case also runs as a retry, which warns if an idempotency key changes. Each
            // warning is printed once per plugin.
            match plugin.rehearse_with_retry(&test_case).await {
                Ok(warning) => {
                    output::line(format!("ok      {name}"));
                    if let Some(warning) = warning.filter(|warning| warned.insert(warning.clone()))
                    {
                        output::line(format!("WARNING {name}: {warning}"));
                    }
                }
                Err(why) => {
                    failed += 1;
                    output::line(format!("FAILED  {name}: {why}"));
                }
            }
        }
    }
    match (total, failed) {
        (0, _) => {
            bail!("found no test cases; put them into NAME.tests/*.json beside the plugin's file")
        }
        (_, 0) => Ok(()),
        _ => bail!("{failed} of {total} test cases failed"),
    }
}

/// Returns `path` itself, or the plugins in that folder.
pub fn components(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = std::fs::read_dir(path).with_context(|| format!("cannot read {path:?}"))?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| is_plugin(file));
    files.sort();
    if files.is_empty() {
        bail!(
            "{path:?} contains no .wasm file and no source file that exports \"handle\"; build the plugin first"
        );
    }
    Ok(files)
}
