//! Edge cases of the command line: odd values, empty variables, readers that hang.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use outboxd_test_support::wait_for;

use outboxd_test_support::stage::{PATIENCE, Stage};

#[test]
fn invalid_option_values_are_usage_errors() {
    let stage = Stage::sqlite();

    stage.outboxd(&["messages", "list", "--limit", "0"]).fails(2);
    stage.outboxd(&["messages", "list", "--reason", "tarp"]).fails(2);
    stage.outboxd(&["stats", "--database", "oracle://shop:s3cret-canary@db/shop"]).fails(2);
    let said = stage.outboxd(&["plugin", "list", "--admin", "off"]).fails(2);
    assert!(said.contains("\"off\""), "{said}");
}

#[test]
fn redrive_does_not_panic_at_an_extremely_low_rate() {
    let stage = Stage::sqlite();

    let said = stage.outboxd(&["redrive", "--all", "--rate", "1e-300/s"]).ok();

    assert!(said.contains("no dead letter"), "{said}");
}

#[test]
fn a_repeated_id_counts_once_and_redrive_reports_an_id_that_is_not_dead() {
    let stage = Stage::sqlite();
    let id = stage.publish("orders", "{}");

    let said = stage.outboxd(&["redrive", &id]).fails(1);
    assert!(said.contains("1 of 1"), "{said}");
    stage.outboxd(&["messages", "discard", &id, &id]).ok();
    stage.outboxd(&["redrive", &id, &id]).ok();
}

#[test]
fn an_empty_variable_counts_as_not_set() {
    let stage = Stage::sqlite();
    let mut command = stage.command(&["stats"]);
    for name in
        ["OUTBOXD_DATABASE", "OUTBOXD_TABLE", "OUTBOXD_PLUGINS", "OUTBOXD_LOG", "DATABASE_URL"]
    {
        command.env(name, "");
    }

    let output = command.output().expect("outboxd runs");

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn stats_reads_the_plugins_folder_from_an_environment_variable() {
    let stage = Stage::sqlite();
    let folder = stage.path().join("elsewhere");
    std::fs::create_dir(&folder).expect("made");
    std::fs::write(folder.join("orders.wasm"), "").expect("written");
    stage.publish("orders", "{}");

    let output =
        stage.command(&["stats"]).env("OUTBOXD_PLUGINS", &folder).output().expect("outboxd runs");

    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !said.contains("unrouted"), "{said}");
}

#[test]
fn publishing_to_a_missing_outbox_suggests_migrate() {
    let stage = Stage::sqlite();

    for (flag, value) in [("--database", "sqlite:nowhere.db"), ("--table", "elsewhere")] {
        let said = stage.outboxd(&["publish", "orders", "--payload", "{}", flag, value]).fails(1);
        assert!(said.contains("outboxd migrate"), "{said}");
    }
}

#[test]
fn publish_names_the_line_that_is_not_json() {
    let stage = Stage::sqlite();
    let file = stage.path().join("lines");
    std::fs::write(&file, "{}\n\n{broken\n").expect("written");

    let mut command = stage.command(&["publish", "orders", "--lines"]);
    let output =
        command.stdin(std::fs::File::open(&file).expect("open")).output().expect("outboxd runs");

    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("line 3"), "{said}");
}

#[test]
fn run_once_reports_a_message_without_a_plugin() {
    let stage = Stage::sqlite();
    stage.publish("orders", "{}");

    let finished = stage.outboxd(&["run", "--once"]);

    assert!(
        finished.stderr.contains("no plugin of this relay handles topic \"orders\""),
        "{}",
        finished.stderr
    );
    finished.ok();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_full_disk_on_stdout_fails_the_command_but_a_closed_reader_does_not() {
    outboxd_test_support::tools::linux_only();
    let stage = Stage::sqlite();
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("/dev/full");
    let (gone, ours) = UnixStream::pair().expect("a pair");
    drop(ours);

    let full = stage.command(&["stats"]).stdout(full).status().expect("outboxd runs");
    let gone =
        stage.command(&["stats"]).stdout(OwnedFd::from(gone)).status().expect("outboxd runs");

    assert_eq!((full.code(), gone.code()), (Some(1), Some(0)));
}

#[test]
fn a_closed_stderr_does_not_change_the_exit_code() {
    let stage = Stage::sqlite();
    let (gone, ours) = UnixStream::pair().expect("a pair");
    drop(ours);

    let status =
        stage.command(&["messages", "list", "--state", "ded"]).stderr(OwnedFd::from(gone)).status();

    assert_eq!(status.expect("outboxd runs").code(), Some(2));
}

#[test]
fn a_blocked_stderr_does_not_stop_delivery() {
    use std::io::Write as _;
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let id = stage.publish("verbs", r#"{"do":"succeed"}"#);
    let (mut log, _unread) = UnixStream::pair().expect("a pair");
    log.set_nonblocking(true).expect("set");
    while log.write(&[b'x'; 4096]).is_ok() {}
    log.set_nonblocking(false).expect("set");

    let mut command = stage.command(&["run", "--once"]);
    let mut child =
        command.stderr(OwnedFd::from(log)).stdout(Stdio::null()).spawn().expect("outboxd starts");

    let mut status = None;
    let ended = wait_for(PATIENCE, || {
        status = child.try_wait().expect("our child");
        status.is_some()
    });
    if !ended {
        child.kill().expect("our child");
        child.wait().expect("our child");
    }
    assert!(ended && status.is_some_and(|status| status.success()), "{status:?}");
    assert_eq!(stage.show(&id)["state"], "delivered");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_relay_turns_huge_pages_off() {
    outboxd_test_support::tools::linux_only();
    let stage = Stage::sqlite();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    relay.health();

    let status = std::fs::read_to_string(format!("/proc/{}/status", relay.pid())).unwrap();

    assert!(status.contains("THP_enabled:\t0"), "{status}");
}

/// The usual limit of 1,024 files is too low, since each connection of a plugin is a file.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_relay_raises_its_open_file_limit_to_the_hard_limit() {
    outboxd_test_support::tools::linux_only();
    let stage = Stage::sqlite();
    let outboxd = stage.command(&["run", "--admin", "127.0.0.1:0"]);
    let mut limited = std::process::Command::new("sh");
    limited
        .args(["-c", r#"ulimit -S -n 200 && exec "$0" "$@""#])
        .arg(outboxd.get_program())
        .args(outboxd.get_args());
    limited
        .envs(outboxd.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(stage.path());

    let relay = stage.spawn(limited);
    relay.health();

    let limits =
        std::fs::read_to_string(format!("/proc/{}/limits", relay.pid())).expect("its limits");
    let files =
        limits.lines().find_map(|line| line.strip_prefix("Max open files")).expect("a line");
    let [soft, hard] = std::array::from_fn(|n| files.split_whitespace().nth(n));
    assert!(soft == hard && soft != Some("200"), "{files}");
}
