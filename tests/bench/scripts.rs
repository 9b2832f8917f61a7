//! The cost of a JavaScript handler as a source file, as a built component, and as built by the
//! last release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use outboxd::plugin::{Ceiling, Manifest, OnePlugin, SandboxOptions, read_one};
use outboxd_core::RetryPolicy;
use outboxd_test_support::{repository, tools};

use crate::calls::{cli, concurrent_cost, handlers, run};
use crate::cpu::micros;
use crate::report::Report;
use crate::target::{Target, UNSIGNED};

/// The last release whose JavaScript projects were built with componentize-qjs.
const RELEASED: &str = "7db7fb2";

/// Measures calls on fresh instances, in interleaved rounds that last `during` for each form of a
/// handler.
pub async fn measure(report: &mut Report, during: Duration, rounds: usize) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let target = Target::start();
    let folder = folder.path();
    for (name, work) in [("request", "one request"), ("parse", "no request")] {
        let source = handlers().join(name).with_extension("js");
        let built = folder.join(name).with_extension("wasm");
        run(cli(folder).args(["plugin", "build"]).arg(&source).arg("-o").arg(&built));
        let released = built_by_release(folder, &source);
        let mut forms = vec![];
        for file in [built, source].into_iter().chain(released) {
            forms.push((load(folder, &file, &target).await, vec![]));
        }
        for _ in 0..rounds {
            for (plugin, costs) in &mut forms {
                costs.push(cost(plugin, &target, during).await);
            }
        }
        let ratios = |of: usize, to: usize| {
            forms[of].1.iter().zip(&forms[to].1).map(|(of, to)| of / to).collect::<Vec<_>>()
        };
        for (form, (_, costs)) in
            ["built", "source file", "built by the last release"].iter().zip(&forms)
        {
            report.add(format!("JavaScript, {work}: {form}"), costs.clone(), "µs of a core");
        }
        let goal = (name == "request").then_some("at most 2");
        report.add_with_target(
            format!("JavaScript, {work}: source file relative to built"),
            ratios(1, 0),
            "x",
            goal,
        );
        if forms.len() > 2 {
            report.add_with_target(
                format!("JavaScript, {work}: built relative to the last release"),
                ratios(0, 2),
                "x",
                "at most 1",
            );
        }
    }
}

/// Returns the CPU time of a call, without the target's share. Microseconds.
async fn cost(plugin: &OnePlugin, target: &Target, during: Duration) -> f64 {
    let before = target.cpu();
    let call = concurrent_cost(plugin.handler.clone(), during).await;
    match target.take_received() {
        0 => call.cpu,
        requests => call.cpu - micros(target.cpu() - before) / requests as f64,
    }
}

async fn load(folder: &Path, file: &Path, target: &Target) -> OnePlugin {
    let url = &target.url;
    let text = format!(
        "grants = {{ hosts = [\"http://127.0.0.1:*\"], private_networks = [\"127.0.0.0/8\"] }}\nsettings.url = \"{url}?{UNSIGNED}\""
    );
    let ceiling = Ceiling {
        private_networks: vec!["127.0.0.0/8".parse().expect("a network")],
        ..Ceiling::default()
    };
    let manifest =
        Manifest::parse("handler.toml", &text, "handler", &ceiling, &RetryPolicy::default())
            .expect("a manifest");
    let (name, content) = read_one(file).expect("a plugin");
    OnePlugin::load(
        SandboxOptions::default(),
        Some(&folder.join("cache")),
        &name,
        content,
        manifest,
    )
    .await
    .expect("it loads")
}

/// Builds the handler with the released project template, which is taken from the repository's
/// history.
fn built_by_release(folder: &Path, handler: &Path) -> Option<PathBuf> {
    let programs = tools::tool("componentize-qjs").join("node_modules/.bin");
    let archive = folder.join("released.tar");
    let mut git = Command::new("git");
    git.current_dir(repository()).args(["archive", "-o"]).arg(&archive).args([
        RELEASED,
        "plugins/templates/js",
        "wit/v1",
    ]);
    if !git.output().is_ok_and(|output| output.status.success()) {
        eprintln!("the baseline is skipped: this clone does not have the commit {RELEASED}");
        return None;
    }
    run(Command::new("tar").arg("-xf").arg(archive).current_dir(folder));
    let project = folder.join("plugins/templates/js");
    let component = folder.join("released.wasm");
    let text = fs::read_to_string(handler)
        .expect("a handler")
        .replace("from 'outboxd'", "from './outboxd.js'");
    fs::write(project.join("plugin.js"), text).expect("written");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([programs].into_iter().chain(std::env::split_paths(&path)))
        .expect("a path");
    let mut build = Command::new("node");
    run(build
        .args(["runtime/build.mjs", "plugin.js", "../../../wit/v1"])
        .arg(&component)
        .current_dir(project)
        .env("PATH", path));
    Some(component)
}
