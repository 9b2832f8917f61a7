//! Roles that have exactly the privileges which `outboxd privileges` prints.

use std::collections::BTreeSet;
use std::fs;

use outboxd_test_support::guests;
use outboxd_test_support::http::wait_until;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{database_name, execute, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::Value;

use crate::follow_ups::install_webhook;

/// Creates a role without privileges, and returns its name in SQL and its URL.
pub fn new_role(stage: &Stage, kind: &str) -> (String, String) {
    let name = format!("{kind}_{}", database_name(&stage.database));
    if stage.database.starts_with("mysql:") {
        execute(&stage.database, &format!("create user {name}@localhost"));
        (format!("{name}@localhost"), stage.database.replace("//root", &format!("//{name}")))
    } else {
        execute(&stage.database, &format!("create role {name} login"));
        (name.clone(), crate::doctor::as_role(stage, &name))
    }
}

pub fn grant(stage: &Stage, flag: &str, role: &str) {
    execute(&stage.database, &stage.outboxd(&["privileges", flag, role]).ok());
}

fn install_every_feature(stage: &Stage, receiver: &Receiver) {
    stage.configure("[limits.vendor]\nrate = '100/s'\n[retention]\ndelivered = '1h'");
    let publisher = "grants.publish = ['next']\nretry.dead_letter_topic = 'dead'";
    stage.install("verbs", &guests::guest("verbs"), publisher);
    install_webhook(
        stage,
        "next",
        "topics = ['next', 'dead', 'binary']\nordered = true\norder_per_topic = true",
        receiver,
    );
    install_webhook(stage, "vendor", "limits.shared = 'vendor'", receiver);
    install_webhook(stage, "crm", "subscribe = ['orders']", receiver);
    install_webhook(stage, "report", "schedule.cron = '0 0 1 1 *'", receiver);
    let hooks = "component = 'builtin:webhook'\nsubscribe = ['orders']\nendpoints.tenant = '{key}'\ngrants.hosts = ['http://127.0.0.1:*']";
    fs::write(stage.plugins().join("hooks.toml"), hooks).unwrap();
}

fn privileges_finding(stage: &Stage, url: &str) -> Value {
    let findings: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&["doctor", "--json", "--database", url]).stdout)
            .unwrap();
    findings.into_iter().find(|finding| finding["check"] == "privileges").unwrap()
}

fn every_feature_works_with_exactly_the_printed_grants(
    stage: Stage,
    producer_calls: &str,
    add_endpoint: &str,
) {
    let receiver = Receiver::start();
    let [(relay, relay_url), (producer, producer_url), (manager, manager_url)] =
        ["relay", "producer", "manager"].map(|kind| new_role(&stage, kind));
    grant(&stage, "--relay", &relay);
    install_every_feature(&stage, &receiver);
    let before = privileges_finding(&stage, &relay_url);
    assert_eq!(before["verdict"], "fail");
    assert!(
        before["found"].as_str().unwrap().ends_with("schedules; customer endpoints; shared limits"),
        "{before}"
    );

    grant(&stage, "--relay", &relay);
    grant(&stage, "--producer", &producer);
    grant(&stage, "--manager", &manager);
    assert_eq!(privileges_finding(&stage, &relay_url)["verdict"], "ok");
    execute(&manager_url, &add_endpoint.replace("URL", &receiver.url("/customer")));
    execute(&producer_url, producer_calls);
    for (topic, payload) in [
        ("orders", "1"),
        ("vendor", "1"),
        ("verbs", r#"{"do": "publish"}"#),
        ("verbs", r#"{"do": "save"}"#),
        ("verbs", r#"{"do": "cancel"}"#),
    ] {
        stage
            .outboxd(&[
                "publish",
                topic,
                "--key",
                "acme",
                "--payload",
                payload,
                "--database",
                &producer_url,
            ])
            .ok();
    }
    let config = fs::read_to_string(stage.config()).unwrap();
    fs::write(stage.config(), format!("migrate = 'off'\n{config}")).unwrap();
    let running = stage.relay_with(&["--database", &relay_url, "--admin", "127.0.0.1:0"]);

    let count = |from: &str| number(&stage.database, &format!("select count(*) from {from}"));
    let paths = || Vec::from_iter(receiver.received().into_iter().map(|request| request.path));
    assert!(
        wait_for(PATIENCE, || paths().len() >= 7 && count("outbox_schedules") == 1),
        "{:?}",
        paths()
    );
    assert_eq!(
        BTreeSet::from_iter(paths()),
        BTreeSet::from(["/crm", "/customer", "/next", "/vendor"].map(String::from))
    );
    wait_until(&running.admin(), "/api/problems", r#"[{"kind":"dead-letters""#);
    stage
        .outboxd(&[
            "purge",
            "--state",
            "dead",
            "--older-than",
            "0s",
            "--yes",
            "--database",
            &relay_url,
        ])
        .ok();
    assert_eq!(count("outbox_interventions"), 1);
    assert!(!running.log().contains("denied"), "{}", running.log());
    running.terminate();
    assert!(count("outbox_tallies") > 0);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn every_feature_works_on_postgres() {
    let calls = "begin; create temporary table written (id int);
        select outbox_publish('later', '1', key => 'k', delay => '1 hour'), outbox_cancel('later', 'k');
        select outbox_replace('vendor', 'r', '1'), outbox_publish_binary('binary', 'x', 'text/plain');
        commit";
    let add_endpoint = "select id from outbox_endpoint_add('acme', 'URL')";
    let stage = Stage::postgres();
    execute(
        &stage.database,
        "revoke all on all functions in schema public from public; revoke all on schema public from public",
    );
    every_feature_works_with_exactly_the_printed_grants(stage, calls, add_endpoint);
}

#[test]
#[ignore = "needs MariaDB"]
fn every_feature_works_on_mysql() {
    let calls = "start transaction;
        call outbox_publish_with('later', '1', 'k', null, null, 3600000, null);
        call outbox_cancel('later', 'k');
        call outbox_replace('vendor', 'r', '1', null, null, null, null, null);
        call outbox_publish_binary('binary', 'x', 'text/plain', null, null, null, null, null);
        commit";
    let add_endpoint =
        "start transaction; call outbox_endpoint_add('acme', 'URL', null, null, null); commit";
    every_feature_works_with_exactly_the_printed_grants(Stage::mysql(), calls, add_endpoint);
}

/// Splits `grant` statements into one line for each privilege, object and role.
fn each_grant(statements: &str) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for line in statements.replace(['`', '\''], "").lines() {
        let Some((privileges, rest)) =
            line.strip_prefix("grant ").and_then(|line| line.split_once(" on "))
        else {
            continue;
        };
        let (objects, roles) = rest.split_once(';').unwrap().0.split_once(" to ").unwrap();
        for privilege in privileges.split(", ") {
            for object in objects.split(", ") {
                all.extend(
                    roles.split(", ").map(|role| format!("{privilege} on {object} to {role}")),
                );
            }
        }
    }
    all
}

#[test]
fn the_reference_has_no_grant_that_the_command_lacks() {
    let stage = Stage::sqlite();
    install_every_feature(&stage, &Receiver::start());
    let print = |url| {
        stage
            .outboxd(&[
                "privileges",
                "--relay=relay",
                "--producer=producer",
                "--manager=manager",
                "--database",
                url,
            ])
            .ok()
    };
    let printed = each_grant(&(print("postgres://") + &print("mysql://localhost/shop")));

    let pages = concat!(
        include_str!("../../docs/reference/sql.md"),
        include_str!("../../docs/reference/endpoints-sql.md")
    );
    let mut documented = each_grant(pages);

    documented.retain(|grant| !grant.contains("to owner"));
    assert!(documented.len() > 80);
    assert_eq!(Vec::from_iter(documented.difference(&printed)), Vec::<&String>::new());
    assert!(stage.outboxd(&["privileges"]).fails(2).contains("SQLite has no roles"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_error_for_a_role_that_may_not_create_tables_says_who_has_to_migrate() {
    let stage = Stage::postgres();
    let (_, url) = new_role(&stage, "guest");

    let error = stage.outboxd(&["migrate", "--table", "other", "--database", &url]).fails(1);

    assert!(
        error.contains("permission denied") && error.contains("migrate as a role that may create"),
        "{error}"
    );
}

/// `several` puts the outbox into `[outboxes]`.
fn a_version_that_needs_another_privilege_waits_for_it(stage: Stage, several: bool) {
    let receiver = Receiver::start();
    let (role, url) = new_role(&stage, "relay");
    let limit = if several { "outbox = 'shop'" } else { "" };
    stage.configure(&format!("[limits.vendor]\nrate = '100/s'\n{limit}"));
    if several {
        stage.replace_setting("database = ", "outboxes.shop.database = ");
    }
    install_webhook(&stage, "orders", "", &receiver);
    grant(&stage, "--relay", &role);
    let owners_config = fs::read_to_string(stage.config()).unwrap();
    stage.replace_setting(&stage.database, &url);
    let relay = stage.relay();
    stage.wait_until(&stage.publish("orders", "1"), "delivered");

    for (keys, key) in [
        ("limits.shared = 'vendor'", "limits.shared"),
        ("subscribe = ['orders']", "subscribe"),
        ("retry.dead_letter_topic = 'dead'", "[retry] dead_letter_topic"),
    ] {
        install_webhook(&stage, "orders", keys, &receiver);

        relay.wait_for_log(&format!("{key} needs a privilege"));
        stage.wait_until(&stage.publish("orders", "1"), "delivered");
    }

    fs::write(stage.config(), owners_config).unwrap();
    grant(&stage, "--relay", &role);
    assert!(wait_for(PATIENCE, || relay.log().matches("serves orders").count() == 2));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_version_that_needs_another_privilege_waits_for_it_on_postgres() {
    a_version_that_needs_another_privilege_waits_for_it(Stage::postgres(), false);
    a_version_that_needs_another_privilege_waits_for_it(Stage::postgres(), true);
}

#[test]
#[ignore = "needs MariaDB"]
fn a_version_that_needs_another_privilege_waits_for_it_on_mysql() {
    a_version_that_needs_another_privilege_waits_for_it(Stage::mysql(), false);
}
