//! `outboxd doctor`: checks the configuration, the database and the host, and suggests fixes. It
//! changes nothing.
//!
//! Each submodule has a function `examine` that returns *findings*. A finding has the name of its
//! check, a verdict (ok, warn or fail), what was found, and advice if something is wrong.

mod brokers;
mod credentials;
mod database;
mod host;
pub mod manifests;
mod outboxes;
mod proxy;
mod relay;
mod retention;
mod schedules;

use std::process::ExitCode;

use outboxd_admin::operations::across::Named;
use outboxd_core::one_line;
use outboxd_store::{Finding, Verdict};

use self::manifests::PluginFolder;
use super::args::DoctorArgs;
use super::options::Global;
use super::output;
use super::settings;
use crate::config::WrongSettings;
use crate::config::{Overrides, Purpose, Settings};

/// Prints the findings. The exit code is 1 if one of them is a failure.
pub async fn doctor(global: &Global, args: DoctorArgs) -> anyhow::Result<ExitCode> {
    let overrides = || Overrides { plugins: args.plugins.clone(), admin: args.admin.clone(), ..Overrides::default() };
    let Settings { config, limits, .. } = settings::load_all(global, overrides(), Purpose::Outbox)?;
    let folder = PluginFolder::read(&config);
    // Most findings are not about a particular one of several outboxes.
    let unnamed = |item| Named { outbox: String::new(), item };
    let mut all = vec![unnamed(check_configuration(settings::load(global, overrides(), Purpose::Plugins).err()))];
    let mut findings = Vec::new();
    if config.outboxes.is_empty() {
        let options = crate::daemon::store_options(&config)?;
        let features = folder.features(&config.single_outbox(), &limits);
        findings = database::examine(options, &config, &folder, &features, args.snapshot_max).await?;
    } else {
        all.extend(outboxes::examine(global, &config, &limits, &folder, args.snapshot_max).await?);
    }
    findings.extend(host::examine(&config, &folder));
    findings.extend(proxy::examine(&config, &folder).await);
    findings.extend(credentials::examine(&config.credentials, &folder).await);
    findings.extend(brokers::examine(&config, &folder).await);
    all.extend(findings.into_iter().map(unnamed));
    let relay_findings =
        relay::examine(&config, args.admin.is_some(), &Vec::from_iter(all.iter().map(|finding| &finding.item))).await;
    all.extend(relay_findings.into_iter().map(unnamed));
    all.iter_mut().for_each(|Named { item, .. }| item.found = outboxd_base::redact::text(&item.found).into_owned());
    let worst = all.iter().map(|finding| finding.item.verdict).max();
    if args.json {
        output::json(&all)?;
    } else {
        let mut names: Vec<&String> =
            all.iter().map(|finding| &finding.outbox).filter(|name| !name.is_empty()).collect();
        names.dedup();
        let lines = if names.len() > 1 { outboxes::condensed(&all) } else { all };
        output::line(lines.iter().map(format_finding).collect::<Vec<_>>().join("\n"));
    }
    Ok(if worst == Some(Verdict::Fail) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Reports errors that stop `outboxd run` but not this command, such as secrets without a value.
fn check_configuration(error: Option<anyhow::Error>) -> Finding {
    match error.map(|error| error.downcast::<WrongSettings>()) {
        None => Finding::ok("configuration", "complete"),
        Some(Ok(wrong)) => Finding::fail(
            "configuration",
            wrong.to_string().replace('\n', "; "),
            "fix it: \"outboxd run\" refuses to start",
        ),
        Some(Err(error)) => {
            Finding::fail("configuration", format!("{error:#}"), "fix it: \"outboxd run\" refuses to start")
        }
    }
}

/// Formats a finding as one line, with its advice on a second line.
fn format_finding(Named { outbox, item: finding }: &Named<Finding>) -> String {
    let outbox = if outbox.is_empty() { String::new() } else { format!("{outbox}: ") };
    let verdict = match finding.verdict {
        Verdict::Ok => output::green("ok  "),
        Verdict::Warn => output::yellow("warn"),
        Verdict::Fail => output::red("fail"),
    };
    let line = format!("{verdict}  {:<15} {outbox}{}", finding.check, one_line(&finding.found, 1000));
    match &finding.advice {
        Some(advice) => format!("{line}\n      {:<15} {}", "", one_line(&format!("→ {advice}"), 1000)),
        None => line,
    }
}
