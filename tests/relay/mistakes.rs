//! One ordinary mistake costs an error, and never a message or another customer's data.

use outboxd_test_support::http::{get, post};
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{Finished, Stage};
use serde_json::json;

mod arguments;

crate::on_every_database! {
    a_stamp_for_capturing_asks_first_and_can_be_undone,
    an_erasure_by_text_spares_the_messages_of_a_longer_name,
}

fn run_as(stage: &Stage, environment: &str, line: &str) -> Finished {
    let mut command = stage.command(&Vec::from_iter(line.split(' ')));
    command.env("OUTBOXD_ENVIRONMENT", environment);
    let output = command.output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    Finished { status: output.status, stdout, stderr }
}

fn a_stamp_for_capturing_asks_first_and_can_be_undone(stage: Stage) {
    let target = Receiver::start();
    stage.install_webhook(&target.url("/"));
    let in_production = |line| run_as(&stage, "", line);
    let on_laptop = |line| run_as(&stage, "development", line);
    stage.publish("orders", "1");
    in_production("run --once").ok();
    // As with a retention of 0s, after a quiet week.
    execute(&stage.database, "delete from outbox");
    execute(&stage.database, "delete from outbox_tallies");

    let question = on_laptop("environment stamp").fails(2);
    assert!(question.contains("this changes table outbox") && question.contains("--yes"));
    stage.publish("orders", "2");
    in_production("run --once").ok();

    on_laptop("environment stamp --yes").ok();
    stage.replace_setting("[relay]", "retention.delivered = '0s'\n[relay]");
    let captured = stage.publish("orders", "3");
    on_laptop("run --capture --once").ok();
    let advice = in_production("run --once").fails(1);
    assert!(advice.contains("by mistake") && !advice.contains("--discard-waiting"), "{advice}");
    assert_eq!(in_production("ls").ok().matches("captured").count(), 1);
    assert!(in_production("ls --captured --json").ok().contains(&captured));

    on_laptop("replay --captured").ok();
    for line in ["environment adopt --yes", "run --once"] {
        in_production(line).ok();
    }
    assert_eq!(Vec::from_iter(target.received().iter().map(|it| it.json())), [1, 2, 3]);
    assert_eq!(in_production("ls --captured").ok(), "no messages\n");
}

#[test]
fn a_replay_of_captured_messages_reaches_subscribers() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let url = target.url("");
    let manifest = format!(
        "component = 'builtin:webhook'\nsubscribe = ['orders']\ngrants.hosts = ['{url}']\nsettings.url = '{url}'"
    );
    std::fs::write(stage.plugins().join("crm.toml"), manifest).unwrap();
    stage.publish("orders", "1");
    let run = |line| run_as(&stage, "test", line).ok();
    run("environment stamp");
    run("run --capture --once");
    assert!(run("ls").contains("1 captured"));

    run("replay --captured");
    run("run --once");

    assert_eq!(target.count(), 1);
}

fn an_erasure_by_text_spares_the_messages_of_a_longer_name(stage: Stage) {
    let publish = |text: &str| stage.publish("orders", &json!({ "text": text }).to_string());
    publish("joann@example.com");
    execute(&stage.database, "update outbox set state = 'dead'");
    publish("Dear\nAnn@example.com.");
    stage.outboxd(&["publish", "t", "--payload", "1", "--dedup-key", "ann@example.com"]).ok();
    let spared = publish("joann@example.com");

    let erased = run_as(&stage, "", "purge --text ann@example.com --include-waiting --yes");

    assert!(erased.stderr.contains("keeping 2 messages with"), "{}", erased.stderr);
    assert_eq!(erased.ok(), "2 messages deleted\n");
    assert_eq!(stage.show(&spared)["state"], "pending");
}

#[test]
fn the_api_rejects_an_empty_tenant_and_a_null() {
    let stage = Stage::sqlite();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();

    for path in ["messages", "search", "causes", "endpoints"] {
        let response = get(&admin, &format!("/api/{path}?tenant="));
        assert!(response.contains(" 400 ") && response.contains("tenant is empty"), "{path}");
    }
    for name in ["endpoint", "key"] {
        assert!(get(&admin, &format!("/api/messages?{name}=")).contains(" 400 "), "{name}");
    }
    assert!(get(&admin, "/messages?tenant=").contains(" 200 "), "a form sends empty fields");
    let replay = post(&admin, "/api/replay", &json!({ "all": true, "tenant": null }));
    assert_eq!(&replay[9..12], "400");
}

#[test]
fn a_test_run_fails_if_only_the_previous_version_of_a_plugin_loads() {
    let stage = Stage::sqlite();
    let manifest = stage.plugins().join("orders.toml");
    std::fs::write(&manifest, "component = 'builtin:print'").unwrap();
    run_as(&stage, "", "run --once --require-plugins").ok();

    std::fs::write(&manifest, "component = 'builtin:print'\nordered = 7").unwrap();

    let error = run_as(&stage, "", "run --once --require-plugins").fails(1);
    assert!(error.contains("its previous version ran"), "{error}");
    stage.publish("orders", "1");
    run_as(&stage, "", "run --once").ok();
    assert_eq!(number(&stage.database, "select count(*) from outbox where state = 'delivered'"), 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn init_keeps_the_password_of_database_url_out_of_the_project_or_warns() {
    let stage = Stage::postgres();
    let separator = if stage.database.contains('?') { '&' } else { '?' };
    let url = format!("{}{separator}password=canary", stage.database);
    for (folder, variable) in [("same", &*url), ("unset", "")] {
        let mut init = std::process::Command::new(outboxd_test_support::binary());
        init.args(["init", folder, "--database", &url]);
        init.env("DATABASE_URL", variable).current_dir(stage.path());

        let stderr = String::from_utf8(init.output().unwrap().stderr).unwrap();

        let file = std::fs::read_to_string(stage.path().join(folder).join("outboxd.toml")).unwrap();
        assert_eq!(file.contains("canary"), variable.is_empty());
        assert_eq!(stderr.contains("password;"), variable.is_empty(), "{stderr}");
    }
}
