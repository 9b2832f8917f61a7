//! The cost of a JavaScript handler as a source file and as a built component.

use std::path::Path;
use std::time::Duration;

use outboxd_core::RetryPolicy;
use outboxd_plugin::{Ceiling, Manifest, OnePlugin, SandboxOptions, read_one};

use crate::calls::{cli, concurrent_cost, handlers, run};
use crate::cpu::micros;
use crate::report::Report;
use crate::target::{Target, UNSIGNED};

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
        let mut forms = vec![];
        for file in [built, source] {
            forms.push((load(folder, &file, &target).await, vec![]));
        }
        for _ in 0..rounds {
            for (plugin, costs) in &mut forms {
                costs.push(cost(plugin, &target, during).await);
            }
        }
        let ratios = forms[1].1.iter().zip(&forms[0].1).map(|(source, built)| source / built);
        for (form, (_, costs)) in ["built", "source file"].iter().zip(&forms) {
            report.add(format!("JavaScript, {work}: {form}"), costs.clone(), "µs of a core");
        }
        let goal = (name == "request").then_some("at most 2");
        report.add_with_target(
            format!("JavaScript, {work}: source file relative to built"),
            ratios.collect::<Vec<_>>(),
            "x",
            goal,
        );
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
