//! `outboxd doctor`: checks the configuration, the database and the host, and suggests fixes. It
//! changes nothing.
//!
//! Each submodule has a function `examine` that returns *findings*. A finding has the name of its
//! check, a verdict (ok, warn or fail), what was found, and advice if something is wrong.

mod brokers;
mod credentials;
mod database;
mod filters;
mod host;
mod machine;
pub mod manifests;
mod outboxes;
mod portal;
mod proxy;
mod relay;
mod retention;
mod schedules;

use std::cmp::Reverse;
use std::process::ExitCode;

use outboxd_admin::operations::across::Named;
use outboxd_admin::operations::format::counted;
use outboxd_core::one_line;
use outboxd_store::{Finding, Verdict};

use self::manifests::PluginFolder;
use super::args::DoctorArgs;
use super::options::Global;
use super::output;
use super::settings;
use outboxd_config::WrongSettings;
use outboxd_config::{Overrides, Purpose};

/// Prints the findings. The exit code is 1 if one of them is a failure.
pub async fn doctor(global: &Global, args: DoctorArgs) -> anyhow::Result<ExitCode> {
    let overrides = || Overrides {
        plugins: args.plugins.clone(),
        admin: args.admin.clone(),
        ..Overrides::default()
    };
    // `Purpose::Outbox` tolerates secrets without a value, so that the checks can still run.
    let config = settings::load(global, overrides(), Purpose::Outbox)?;
    let folder = PluginFolder::read(&config);
    // With several outboxes, a finding names the one that it is about. Others have an empty name.
    let unnamed = |item| Named { outbox: String::new(), item };
    // Loading the settings again, as `outboxd run` does, also checks what only plugins need.
    let run_error = settings::load(global, overrides(), Purpose::Plugins).err();
    let mut findings = vec![unnamed(check_configuration(run_error))];
    let has_single_database = config.outboxes.is_empty();
    if has_single_database {
        let options = outboxd_daemon::store_options(&config)?;
        // These are the features that the plugins use, such as schedules. Each needs privileges.
        let features = folder.features(&config.single_outbox(), &config.limits);
        let database_findings =
            database::examine(options, &config, &folder, &features, args.snapshot_max).await?;
        findings.extend(database_findings.into_iter().map(unnamed));
    } else {
        findings.extend(
            outboxes::examine(global, &config, &config.limits, &folder, args.snapshot_max).await?,
        );
    }
    findings.extend(host::examine(&config, &folder).into_iter().map(unnamed));
    findings.extend(machine::examine(&config).into_iter().map(unnamed));
    findings.extend(portal::examine(&config, &folder).map(unnamed));
    findings.extend(proxy::examine(&config, &folder).await.map(unnamed));
    findings
        .extend(credentials::examine(&config.credentials, &folder).await.into_iter().map(unnamed));
    findings.extend(brokers::examine(&config, &folder).await.into_iter().map(unnamed));
    // The running relay is asked last, so that it doesn't repeat what is already known.
    let known = Vec::from_iter(findings.iter().map(|finding| &finding.item));
    let has_admin_flag = args.admin.is_some();
    let relay_findings = relay::examine(&config, has_admin_flag, &known).await;
    findings.extend(relay_findings.into_iter().map(unnamed));

    for Named { item: finding, .. } in &mut findings {
        finding.found = outboxd_base::redact::text(&finding.found).into_owned();
    }
    let worst = findings.iter().map(|finding| finding.item.verdict).max();
    if args.json {
        output::json(&findings)?;
    } else {
        output::line(format_report(findings, args.all));
    }
    Ok(if worst == Some(Verdict::Fail) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Lists the failures, and then the warnings. The checks that pass get one line, unless `lists_all`
/// is set.
fn format_report(mut findings: Vec<Named<Finding>>, lists_all: bool) -> String {
    let is_ok = |finding: &Finding| finding.verdict == Verdict::Ok;
    if !lists_all {
        let passed = counted(findings.iter().filter(|it| is_ok(&it.item)).count() as u64, "check");
        findings.retain(|finding| !is_ok(&finding.item));
        let item = Finding::ok("passed", format!("{passed}; --all lists them"));
        findings.push(Named { outbox: String::new(), item });
    }
    // What a running relay reports is happening now.
    findings.sort_by_key(|Named { item, .. }| {
        (Reverse(item.verdict), is_ok(item) || item.check != relay::CHECK)
    });
    Vec::from_iter(findings.iter().map(format_finding)).join("\n")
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
        Some(Err(error)) => Finding::fail(
            "configuration",
            format!("{error:#}"),
            "fix it: \"outboxd run\" refuses to start",
        ),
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
    let line =
        format!("{verdict}  {:<15} {outbox}{}", finding.check, one_line(&finding.found, 1000));
    match &finding.advice {
        Some(advice) => {
            format!("{line}\n      {:<15} {}", "", one_line(&format!("→ {advice}"), 1000))
        }
        None => line,
    }
}
