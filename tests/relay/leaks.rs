//! With default settings, nothing reaches another account, server or customer.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::{dump, execute, number};
use outboxd_test_support::stage::Stage;
use serde_json::Value;

crate::on_every_database! {
    a_relay_stamps_an_unused_outbox_and_refuses_a_used_one_without_a_stamp,
    an_erasure_takes_the_follow_ups_that_name_nobody_else,
}

const HOOKS: &str =
    "component = 'builtin:webhook'\nsubscribe = ['orders']\nendpoints.tenant = '{header.tenant}'\n";

fn install_hooks(stage: &Stage, grants: &str) {
    std::fs::write(stage.plugins().join("hooks.toml"), format!("{HOOKS}{grants}")).unwrap();
}

/// Adds an endpoint for the tenant `acme`, and returns its ID.
fn add_endpoint(stage: &Stage, url: &str, more: &[&str]) -> String {
    let added = stage.outboxd(&[&["endpoints", "add", "acme", url, "--json"], more].concat()).ok();
    serde_json::from_str::<Value>(&added).unwrap()["id"].as_str().unwrap().into()
}

fn publish_for_acme(stage: &Stage) {
    execute(
        &stage.database,
        r#"insert into outbox (topic, headers, payload) values ('orders', '{"tenant": "acme"}', '1')"#,
    );
}

/// Runs the commands that `advice` quotes in a shell, and confirms their questions.
fn follow(stage: &Stage, advice: &str) {
    let commands =
        Vec::from_iter(advice.split('"').filter(|text| text.contains("outboxd environment")));
    assert!(!commands.is_empty(), "{advice}");
    for command in commands {
        let line = command.replace("outboxd ", "\"$0\" ") + " --yes";
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]).arg(outboxd_test_support::binary()).current_dir(stage.path());
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

fn a_relay_stamps_an_unused_outbox_and_refuses_a_used_one_without_a_stamp(stage: Stage) {
    let customer = Receiver::start();
    install_hooks(&stage, "grants.endpoints.hosts = ['http://127.0.0.1:*']");
    add_endpoint(&stage, &customer.url("/"), &[]);
    stage.replace_setting("admin = ", "environment = 'production'\nadmin = ");
    publish_for_acme(&stage);
    stage.outboxd(&["run", "--once"]).ok();
    assert!(stage.outboxd(&["environment", "show"]).ok().contains("\"production\""));
    assert_eq!(customer.count(), 1);

    // Now it stands for a copy, first with the stamp and then without one.
    stage.replace_setting("'production'", "'staging'");
    for loses_stamp in [false, true] {
        publish_for_acme(&stage);
        if loses_stamp {
            execute(
                &stage.database,
                "delete from outbox_control; update outbox_endpoints set state = 'enabled', disabled_at = null, disabled_reason = null",
            );
        }

        let refused = stage.outboxd(&["run", "--once"]).fails(1);
        let findings: Vec<Value> =
            serde_json::from_str(&stage.outboxd(&["doctor", "--json"]).stdout).unwrap();

        let finding = findings.iter().find(|finding| finding["check"] == "environment").unwrap();
        let advice = finding["advice"].as_str().unwrap();
        assert!(refused.contains(advice), "{refused}");
        follow(&stage, advice.split_once("is a copy").unwrap().1);
        publish_for_acme(&stage);
        stage.outboxd(&["run", "--once"]).ok();
        assert_eq!(customer.count(), 1);
    }
}

fn an_erasure_takes_the_follow_ups_that_name_nobody_else(stage: Stage) {
    install_hooks(&stage, "");
    let publish = |topic: &str, options: &str| {
        let line = format!("publish {topic} --payload 1 {options}");
        stage.outboxd(&Vec::from_iter(line.split_whitespace())).ok().trim().to_owned()
    };
    let after = |cause: &str, topic: &str, options: &str| {
        publish(topic, &format!("--header outboxd-cause={cause} {options}"))
    };
    let order = publish("checkout", "--key ann");
    let receipt = after(&order, "receipt", "");
    after(&order, "invoice", "");
    let others =
        [after(&order, "stays", "--key bob"), after(&order, "stays", "--header tenant=acme")];
    after(&others[0], "stays", "");
    execute(&stage.database, "update outbox set state = 'dead'");
    after(&receipt, "reminder", "");
    let purge =
        |options: &str| stage.outboxd(&Vec::from_iter(format!("purge {options}").split(' ')));

    assert_eq!(purge("--text ann --dry-run").ok(), "would delete 1 message; nothing was changed\n");
    assert!(
        purge("--key ann --include-waiting --dry-run").ok().contains("4 messages (3 follow-ups)")
    );
    assert!(
        purge(&format!("--id {order} --include-waiting --dry-run")).ok().contains("4 messages")
    );
    // The messages that lead to the waiting reminder stay, so that the advice still finds it.
    let first = purge("--key ann --yes");
    assert!(first.stderr.contains("add --include-waiting"), "{}", first.stderr);
    assert_eq!(first.ok(), "1 message deleted\n");
    assert_eq!(purge("--key ann --include-waiting --yes").ok(), "3 messages deleted\n");
    assert_eq!(number(&stage.database, "select count(*) from outbox where topic = 'stays'"), 3);
}

#[test]
fn a_new_origin_needs_the_headers_again() {
    let stage = Stage::sqlite();
    let id = add_endpoint(&stage, "https://a.example/hooks", &["--header", "authorization=a"]);
    let update = |options: &str| {
        stage.outboxd(&Vec::from_iter(format!("endpoints update {id} --url {options}").split(' ')))
    };

    for url in [
        "https://b.example/hooks",
        "http://a.example/hooks",
        "https://a.example:8443",
        "https://a.example.org?a",
    ] {
        assert!(update(url).stderr.contains("enter the headers again, or remove them"), "{url}");
    }
    update("https://A.example/moved").ok();
    update("https://b.example --header authorization=b").ok();
    update("https://c.example --no-headers").ok();
    update("https://d.example").ok();
}

#[test]
fn the_error_for_a_private_endpoint_does_not_advise_to_allow_it() {
    let stage = Stage::sqlite();
    let service = Receiver::start();
    install_hooks(&stage, "");
    for scheme in ["http", "https"] {
        add_endpoint(&stage, &format!("{scheme}://{}/", service.address()), &[]);
    }
    publish_for_acme(&stage);

    let log = stage.outboxd(&["run", "--once"]).stderr;

    let advised =
        "select count(*) from outbox where last_error like '%change the endpoint''s URL%'";
    assert_eq!((number(&stage.database, advised), service.count()), (2, 0), "{log}");
    assert!(!log.contains("to allow it"), "{log}");
}

#[test]
fn a_short_token_in_an_endpoints_path_and_an_echoed_signature_are_redacted() {
    let stage = Stage::sqlite();
    let customer = Receiver::start();
    customer.answer(|request| {
        let echo = serde_json::json!({ "path": request.path, "webhook-signature": request.header("webhook-signature") });
        Answer::status(400).body(echo.to_string())
    });
    install_hooks(&stage, "record = 'full'\ngrants.endpoints.hosts = ['http://127.0.0.1:*']");
    let id = add_endpoint(&stage, &customer.url("/hooks/k7Qx2p"), &[]);
    publish_for_acme(&stage);

    let log = stage.outboxd(&["run", "--once"]).stderr;

    let shown = stage.outboxd(&["endpoints", "show", &id]).ok();
    execute(&stage.database, "update outbox_endpoints set url = 'https://a.example'");
    let everything = [log, shown, dump(&stage.database)].concat();
    assert!(
        everything.contains("/hooks/[secret]") && !everything.contains("k7Qx2p"),
        "{everything}"
    );
    assert!(!everything.contains(customer.received()[0].header("webhook-signature").unwrap()));
}

#[test]
fn other_accounts_cannot_read_the_database_or_a_recorded_message() {
    let stage = Stage::sqlite();
    let database = stage.database.trim_start_matches("sqlite:");
    std::fs::remove_file(database).unwrap();
    stage.outboxd(&["migrate"]).ok();
    let id = stage.publish("orders", "1");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    relay.admin();
    stage.outboxd(&["messages", "record", &id, "-o", "case.json"]).ok();

    for file in [database, &format!("{database}-wal"), "case.json"] {
        let mode = stage.path().join(file).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{file}");
    }
}
