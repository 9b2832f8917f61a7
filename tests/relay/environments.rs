//! Checking a plugin folder, settings per environment, and `environment stamp`, which assigns an
//! outbox to one environment so that a copy of the database delivers nothing.

mod guards;

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{Finished, Stage};

use crate::on_every_database;

on_every_database! {
    only_the_owning_environment_delivers_until_a_copy_is_adopted,
}

const HANDLER: &str = "import { post, setting } from 'outboxd'; export function handle() { post(setting('url'), {}); }";

fn write(stage: &Stage, file: &str, text: &str) {
    let path = stage.plugins().join(file);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

fn run_with(stage: &Stage, variables: &[(&str, &str)], line: &str) -> Finished {
    let output = stage
        .command(&Vec::from_iter(line.split(' ')))
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Finished { status: output.status, stdout: text(output.stdout), stderr: text(output.stderr) }
}

fn built_in(name: &str, rest: &str) -> String {
    format!("component = 'builtin:{name}'\n{rest}")
}

#[test]
fn the_check_of_a_folder_fails_on_each_thing_that_a_relay_rejects() {
    let granted = "grants.hosts = ['https://a.example']\nsettings.url = 'https://a.example/'";
    for (file, text, words) in [
        ("b.ts", "export function handle() { const = 1; }".into(), "b.ts"),
        (
            "a.tests/fails.json",
            r#"{"expect": {"outcome": "cancel"}}"#.into(),
            "test case fails.json",
        ),
        ("b.toml", "topics = ['b']".into(), "has no component"),
        ("b.toml", built_in("print", "topics = ['a']"), "topic"),
        (
            "b.toml",
            built_in("webhook", &format!("{granted}\nsettings.timeout = '5s'")),
            "unknown setting \"timeout\"",
        ),
        (
            "b.toml",
            built_in("webhook", "settings.url = 'https://a.example/{key}'"),
            "is not granted",
        ),
        ("b.toml", built_in("webhook", &format!("{granted}\nsettings.secret = 'KEY'")), "\"KEY\""),
        ("b.toml", built_in("broker", "settings.broker = 'events'"), "is not granted"),
        ("b.toml", built_in("smtp", "settings.broker = 'mail'"), "from"),
        ("b.toml", built_in("aws", "settings.queue = 'a'"), "queue"),
        ("b.toml", built_in("redis", ""), "broker"),
    ] {
        let stage = Stage::sqlite();
        write(&stage, "a.ts", "export function handle() {}");
        write(&stage, file, &text);

        let checked = stage.outboxd(&["plugin", "check", "plugins"]);

        let failure =
            checked.stdout.lines().find(|line| line.starts_with("FAILED")).unwrap_or_default();
        assert!(failure.contains(words), "{text}: {}", checked.stdout);
        checked.fails(1);
    }
}

#[test]
fn the_check_needs_no_database_or_secret_and_warns_of_what_is_never_used() {
    let stage = Stage::sqlite();
    let config = "database = { env = 'UNSET' }\nsecrets.KEY = { env = 'UNSET' }\nbrokers.mail.url = { env = 'UNSET' }";
    std::fs::write(stage.config(), config).unwrap();
    let signed = "grants = { hosts = ['https://*.example'], secrets.KEY = [] }\nsettings = { url = 'https://{key}.example', secret = 'KEY' }";
    write(&stage, "signed.toml", &built_in("webhook", signed));
    let mail = "grants.brokers.mail = ['a@b.example']\nsettings = { broker = 'mail', from = 'a@b.example', to = 'c@b.example', subject = 'a', text = 'b' }";
    write(&stage, "mail.toml", &built_in("smtp", mail));
    stage.install("verbs", &outboxd_test_support::guests::guest("verbs"), "");
    for file in ["shop.ts", "verbs.ts", "billing/invoices.ts"] {
        write(&stage, file, HANDLER);
    }
    write(&stage, "totals.js", "import './money.js';\nexport default function handle() {}");
    for file in ["money.js", "_off.js", "shop.test.js", "crm.py"] {
        write(&stage, file, "export const total = 1;");
    }

    let checked = stage.outboxd(&["plugin", "check", "plugins"]).ok();

    for words in [
        "ok      signed",
        "ok      mail",
        "\"verbs.ts\" is not loaded",
        "invoices.ts\" is not loaded",
        "\"totals.js\" is not loaded, because it does not export",
        "\"crm.py\" is not loaded, because it needs a build",
    ] {
        assert!(checked.contains(words), "{checked}");
    }
    assert_eq!(checked.matches("WARNING").count(), 4, "{checked}");
}

#[test]
fn the_check_of_a_folder_fails_if_its_only_file_has_a_default_export() {
    let stage = Stage::sqlite();
    write(&stage, "orders.js", "export default function handle() {}");

    let checked = stage.outboxd(&["plugin", "check", "plugins"]);

    assert!(checked.stdout.contains("FAILED  \"orders.js\" is not loaded"), "{}", checked.stdout);
    checked.fails(1);
}

#[test]
fn a_relay_uses_its_environments_settings_and_test_cases_use_their_own() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    write(&stage, "shop.ts", HANDLER);
    // `[sandbox]` doesn't allow this address.
    write(
        &stage,
        "shop.toml",
        "subscribe = ['orders']\ngrants.hosts = ['http://10.0.0.7']\nsettings.url = 'http://10.0.0.7/'",
    );
    for (name, settings, url) in [
        ("old", "{}", "http://10.0.0.7/"),
        ("own", r#"{"url": "https://own.example/"}"#, "https://own.example/"),
    ] {
        let expect = format!(
            r#"{{"outcome": "success", "requests": [{{"method": "POST", "url": "{url}"}}]}}"#
        );
        write(
            &stage,
            &format!("shop.tests/{name}.json"),
            &format!(r#"{{"settings": {settings}, "replies": [{{}}], "expect": {expect}}}"#),
        );
    }
    stage.configure(
        "[plugin.shop]\nsettings.url = { env = 'URL' }\ngrants.hosts = { env = 'HOSTS' }",
    );
    let url = receiver.url("/staging");
    let hosts = format!("https://a.example, {}", receiver.url(""));
    let variables = [("URL", &*url), ("HOSTS", &*hosts)];
    stage.publish("orders", "1");

    assert!(run_with(&stage, &[], "run --once").fails(2).contains("\"URL\" is not set"));
    assert!(
        run_with(&stage, &[], "plugin check plugins")
            .ok()
            .contains("checked without its overrides")
    );
    assert!(!run_with(&stage, &variables, "run --check").ok().contains(&url));
    for line in ["plugin check plugins", "plugin test plugins", "run --once"] {
        run_with(&stage, &variables, line).ok();
    }

    assert_eq!(receiver.received()[0].path, "/staging");
    stage.replace_setting("plugin.shop", "plugin.shpo");
    assert!(
        run_with(&stage, &variables, "plugin check plugins")
            .stdout
            .contains("[plugin.shpo] of outboxd.toml names no plugin")
    );
}

#[test]
fn a_test_case_runs_at_its_now_ms_or_else_at_the_real_time_or_its_creation_time() {
    let stage = Stage::sqlite();
    let handler = "import { cancel } from 'outboxd'; export function handle(m) { if (Date.now() - m.createdAtMs > 60000) throw cancel('old'); }";
    write(&stage, "code.ts", handler);
    for (clock, outcome, passes) in [
        ("", "success", true),
        ("", "cancel", true),
        (r#""now_ms": 1000000,"#, "cancel", false),
        (r#""now_ms": 2000000,"#, "cancel", true),
    ] {
        let case = format!(
            r#"{{{clock} "message": {{"created_at_ms": 1000000}}, "expect": {{"outcome": "{outcome}"}}}}"#
        );
        write(&stage, "code.tests/a.json", &case);

        assert_eq!(
            stage.outboxd(&["plugin", "check", "plugins"]).status.success(),
            passes,
            "{case}"
        );
    }
}

fn only_the_owning_environment_delivers_until_a_copy_is_adopted(stage: Stage) {
    let run_in =
        |environment, line| run_with(&stage, &[("OUTBOXD_ENVIRONMENT", environment)], line);
    write(&stage, "orders.toml", &built_in("print", ""));
    stage.outboxd(&["endpoints", "add", "acme", "https://acme.example"]).ok();
    run_in("production", "environment stamp").ok();
    let delivered = stage.publish("orders", "1");
    run_in("production", "run --once").ok();
    let waiting = stage.publish("orders", "2");

    for environment in ["staging", ""] {
        assert!(run_in(environment, "run --once").fails(1).contains("outboxd environment adopt"));
    }
    assert!(
        run_in("staging", "doctor").stdout.contains("belongs to the environment \"production\"")
    );
    run_in("staging", "environment stamp").fails(1);
    for (line, missing) in [
        ("environment adopt --yes", "add --discard-waiting"),
        ("environment adopt --yes --discard-waiting", "add --disable-endpoints"),
    ] {
        assert!(run_in("staging", line).fails(1).contains(missing));
    }
    run_in("staging", "environment adopt --discard-waiting --keep-sending").fails(2);
    for environment in ["production", ""] {
        run_in(environment, "environment adopt --discard-waiting --yes").fails(1);
    }
    assert_eq!(stage.show(&waiting)["state"], "pending");
    run_in("staging", "environment adopt --discard-waiting --disable-endpoints --yes").ok();

    run_in("staging", "run --once").ok();
    run_in("production", "run --once").fails(1);
    assert_eq!(
        [&stage.show(&delivered)["state"], &stage.show(&waiting)["reason"]],
        ["delivered", "discarded"]
    );
    assert_eq!(
        number(&stage.database, "select count(*) from outbox_endpoints where state = 'disabled'"),
        1
    );
    assert!(run_in("", "environment adopt --yes").ok().contains("has no stamp"));
}

#[test]
fn a_running_relay_stops_delivering_when_its_outbox_is_assigned_to_another_environment() {
    for has_several in [false, true] {
        let stage = Stage::sqlite();
        if has_several {
            stage.replace_setting("database = ", "outboxes.main.database = ");
        }
        write(&stage, "orders.toml", &built_in("print", ""));
        let relay = stage.relay();
        relay.wait_for_log(if has_several { "delivering from table" } else { "delivering from" });

        run_with(&stage, &[("OUTBOXD_ENVIRONMENT", "production")], "environment stamp").ok();
        let id = stage.publish("orders", "1");

        relay.wait_for_log("belongs to the environment");
        assert_eq!(stage.show(&id)["attempts"], 0);
        execute(&stage.database, "delete from outbox_control");
        stage.wait_until(&id, "delivered");
    }
}
