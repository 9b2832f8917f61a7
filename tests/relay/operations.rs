//! Runs the commands of the operations guides.

use std::process::Command;
use std::time::Duration;

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGTERM, send_signal};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::execute;
use outboxd_test_support::tools::{program, unshare};
use outboxd_test_support::{guests, wait_for};

use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::stage::{PATIENCE, Stage};

const OPERATIONS: &str = concat!(
    include_str!("../../docs/guides/production.md"),
    include_str!("../../docs/guides/dead-letters.md"),
    include_str!("../../docs/guides/backup-and-restore.md"),
);
pub const UNIT: &str = include_str!("../../docs/deploy/outboxd.service");

/// Runs the block of shell commands that contains `text` and returns its output.
pub fn run(stage: &Stage, text: &str, variables: &[(&str, &str)]) -> String {
    let found = blocks(OPERATIONS, "sh")
        .into_iter()
        .find(|block| block.contains(text))
        .expect("the block is in the docs");
    let outboxd = stage.command(&[]);
    let mut shell = Command::new("sh");
    shell.args([
        "-euc",
        &format!("outboxd() {{ \"$BINARY\" \"$@\" --config outboxd.toml; }}\n{found}"),
    ]);
    shell
        .env("BINARY", outboxd.get_program())
        .current_dir(stage.path())
        .envs(variables.iter().copied());
    shell.envs(outboxd.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let programs = TestPostgres::programs();
    let path = std::env::var("PATH").unwrap_or_default();
    let output =
        shell.env("PATH", format!("{}:{path}", programs.display())).output().expect("sh runs");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{found}\n{said}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    said
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_documented_doctor_command_works() {
    assert!(run(&Stage::sqlite(), "outboxd doctor", &[]).contains("ok    passed"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_restored_backup_waits_while_paused_and_then_redelivers_its_unfinished_messages() {
    let receiver = Receiver::start();
    let stage = Stage::postgres();
    stage.install_webhook(&receiver.url("/orders"));
    let before = stage.publish("orders", "{}");
    stage.outboxd(&["run", "--once"]).ok();
    let pending = stage.publish("orders", "{}");
    let restored = TestPostgres::shared().database();
    let variables = [("DATABASE", stage.database.as_str()), ("RESTORED", restored.as_str())];
    let deliver = || stage.outboxd(&["run", "--once", "--database", &restored]).ok();
    let ids =
        || receiver.received().iter().map(|received| received.id().to_owned()).collect::<Vec<_>>();
    // A relay holds this message while the backup is taken. The lease has expired when the backup
    // is used.
    let processing = stage.publish("orders", "{}");
    execute(
        &stage.database,
        &format!(
            "update outbox set state = 'processing', attempts = 1, lease_id = gen_random_uuid(),
                available_at = now() - interval '1 second' where id = '{processing}'"
        ),
    );
    let sorted = |mut ids: Vec<String>| {
        ids.sort();
        ids
    };

    run(&stage, "pg_dump", &variables);
    stage.outboxd(&["run", "--once"]).ok();
    let listed = run(&stage, "pg_restore", &variables);
    deliver();
    assert!(
        listed.contains(&pending) && listed.contains(&processing) && !listed.contains(&before),
        "{listed}"
    );
    let once = sorted(vec![before, pending.clone(), processing.clone()]);
    assert_eq!(sorted(ids()), once, "a paused topic is held");
    run(&stage, "outboxd resume", &variables);
    deliver();

    let twice = sorted([once, vec![pending, processing]].concat());
    assert_eq!(sorted(ids()), twice, "the same messages with the same ids");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_grants_of_the_docs_are_all_that_a_relay_needs() {
    let stage = Stage::postgres();
    let (_, privileges) = include_str!("../../docs/reference/sql.md")
        .split_once("## Privileges")
        .expect("the section");
    let grants = privileges
        .split("```")
        .find_map(|block| block.strip_prefix("sql\n").filter(|sql| sql.contains("to relay")));
    let grants = grants.expect("the relay's grants");
    // Tests share the server, and its roles with it.
    let grants = grants.replace("to relay", "to operations_relay");
    execute(&stage.database, &format!("create role operations_relay login; {grants}"));
    stage.install_verbs("");
    let config = std::fs::read_to_string(stage.config()).expect("the configuration");
    let config = config.replace("user=postgres", "user=operations_relay");
    let id = stage.publish("verbs", r#"{"do": "succeed"}"#);
    std::fs::write(stage.config(), format!("migrate = \"off\"\n{config}")).expect("written");

    let relay = stage.relay();

    stage.wait_until(&id, "delivered");
    assert!(
        stage
            .outboxd(&["doctor", "--all"])
            .stdout
            .contains("this role has all the privileges that a relay needs")
    );
    assert!(!relay.log().contains("permission denied"), "{}", relay.log());
    relay.terminate();
}

#[test]
#[ignore = "needs curl"]
fn the_documented_curl_command_redrives() {
    program("curl", "curl");
    let stage = Stage::sqlite();
    stage.install("verbs", &guests::guest("verbs"), "topics = [\"orders.created\"]\n");
    let id = stage.publish("orders.created", r#"{"do": "cancel", "reason": "gone"}"#);
    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(stage.show(&id)["state"], "dead");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let outboxd = format!("$({:?} ui --admin 127.0.0.1:8787", outboxd_test_support::binary());
    let shown = block(include_str!("../../docs/reference/admin-api.md"), "Admin API")
        .replace("$(outboxd ui", &outboxd)
        .replace("127.0.0.1:8787", &relay.admin());

    let output = Command::new("sh")
        .args(["-euc", &shown])
        .env("no_proxy", "*")
        .env("OUTBOXD_CACHE", outboxd_test_support::stage::cache())
        .output()
        .expect("sh runs");

    assert_eq!(String::from_utf8_lossy(&output.stdout), r#"{"changed":1,"more":false}"#);
}

#[test]
#[ignore = "needs Linux namespaces"]
fn a_relay_that_runs_as_pid_1_drains_on_sigterm() {
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200).after(Duration::from_secs(1)));
    let stage = Stage::sqlite();
    stage.install_webhook(&receiver.url("/orders"));
    let id = stage.publish("orders", "{}");
    let outboxd = stage.command(&["run"]);
    let mut unshare = unshare(&["--pid", "--fork", "--kill-child"]);
    unshare.arg(outboxd.get_program()).args(outboxd.get_args());
    unshare
        .envs(outboxd.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(stage.path());
    let mut parent = unshare.spawn().expect("unshare runs");
    let children = format!("/proc/{0}/task/{0}/children", parent.id());
    assert!(wait_for(PATIENCE, || receiver.count() == 1), "the message never came");
    let init = std::fs::read_to_string(children).expect("its child").trim().to_owned();

    send_signal(init.parse().expect("a process ID"), SIGTERM);
    let mut status = None;
    let ended = wait_for(PATIENCE, || {
        status = parent.try_wait().expect("our child");
        status.is_some()
    });

    // The parent takes its child with it.
    let _ = parent.kill();
    assert!(ended && status.is_some_and(|status| status.success()), "{status:?}");
    assert_eq!(stage.show(&id)["state"], "delivered");
}
