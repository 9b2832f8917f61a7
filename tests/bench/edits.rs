//! The time from saving a handler until it has handled a message.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use outboxd_test_support::process::Starter;
use outboxd_test_support::tools;

use crate::calls::{cli, run};
use crate::report::Report;

const PATIENCE: Duration = Duration::from_secs(300);

pub fn measure(report: &mut Report, rounds: usize) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    report.add_with_target(
        "TypeScript: save until the first delivery",
        typescript(folder.path(), rounds),
        "s",
        "at most 1",
    );
    let tool = tools::tool("componentize-py");
    let times = python(folder.path(), &tool.join("bin"), rounds);
    report.add_with_target(
        "Python: edit until the result of plugin invoke",
        times,
        "s",
        "at most 3",
    );
}

/// Saves a new handler for a waiting message, while a relay runs with the settings of
/// `outboxd init`.
fn typescript(folder: &Path, rounds: usize) -> Vec<f64> {
    run(cli(folder).arg("init"));
    let mut command = cli(folder);
    command.args(["run", "--admin", "off"]).stderr(Stdio::piped());
    let starter = Starter::new();
    let mut relay = starter.start(command).expect("the relay starts");
    let log = BufReader::new(relay.stderr.take().expect("a pipe"));
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        log.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let wait_for = |text: &str| {
        while !lines.recv_timeout(PATIENCE).expect("the relay logs it").contains(text) {}
    };
    // The engine is compiled by then.
    wait_for("serves greet");

    let handler = fs::read_to_string(folder.join("plugins/greet.ts")).expect("the handler of init");
    let round = |round: usize| {
        let topic = format!("topic-{round}");
        run(cli(folder).args(["publish", &topic, "--payload", r#"{"name": "world"}"#]));
        // A save can fall anywhere between two polls of an idle relay.
        std::thread::sleep(Duration::from_millis(fastrand::u64(1000..2000)));
        let saved = Instant::now();
        fs::write(folder.join(format!("plugins/{topic}.ts")), &handler).expect("written");
        wait_for("Hello, world!");
        saved.elapsed().as_secs_f64()
    };
    let times = (0..rounds).map(round).collect();
    relay.kill().and_then(|()| relay.wait()).expect("the relay ends");
    times
}

/// Edits the handler of a new project, and rebuilds it as `plugin dev` does.
fn python(folder: &Path, programs: &Path, rounds: usize) -> Vec<f64> {
    run(cli(folder).args(["plugin", "new", "in-python", "--lang", "python"]));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path =
        std::env::join_paths([programs.to_owned()].into_iter().chain(std::env::split_paths(&path)))
            .expect("a path");
    let edit = |round: usize| {
        let saved = Instant::now();
        let handler = format!(
            "from outboxd import json_of\n\ndef handle(message):\n    assert json_of(message) == {round}\n"
        );
        fs::write(folder.join("in-python/app.py"), handler).expect("written");
        let mut build = Command::new(folder.join("in-python/build"));
        run(build
            .env("PATH", &path)
            .env("OUTBOXD", env!("CARGO_BIN_EXE_outboxd"))
            .env("OUTBOXD_DEV", "1"));
        run(cli(folder).args([
            "plugin",
            "invoke",
            "in-python/in-python.wasm",
            "--payload",
            &round.to_string(),
        ]));
        saved.elapsed().as_secs_f64()
    };
    // The first round builds and compiles the interpreter.
    let mut times: Vec<f64> = (0..=rounds).map(edit).collect();
    times.remove(0);
    times
}
