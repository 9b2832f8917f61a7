//! A relay runs the plugins that are in its folder, however they were deployed. These relays have
//! the default settings.

mod gaps;
mod seeded;
mod tools;
mod twins;

use std::fs;
use std::path::Path;

use outboxd_test_support::http::{get, wait_until};
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::number;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::unshare;
use outboxd_test_support::{guests, wait_for};

const SUCCEED: &str = r#"{"do": "succeed"}"#;
const TRAP: &str = r#"{"do": "trap"}"#;

crate::on_every_database! {
    a_version_stays_proven_after_a_restart_until_its_settings_change,
}

fn use_defaults(stage: &Stage, more: &str) {
    let sandbox = "sandbox.private_networks = ['127.0.0.0/8']";
    let text = format!(
        "database = {:?}\nplugins = {:?}\nadmin = '127.0.0.1:0'\nendpoint_keys = []\n{sandbox}\n{more}",
        stage.database,
        stage.plugins()
    );
    fs::write(stage.config(), text).unwrap();
}

fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// The manifest of a webhook, which starts with `keys`.
fn webhook(keys: &str, url: &str) -> String {
    format!(
        "{keys}\ngrants.hosts = ['http://127.0.0.1:*']\ngrants.private_networks = ['127.0.0.0/8']\nsettings.url = '{url}'\n"
    )
}

/// Returns the numbers that were sent to paths with this start, in their order.
fn numbers(receiver: &Receiver, path: &str) -> Vec<u64> {
    receiver
        .received()
        .iter()
        .filter(|request| request.path.starts_with(path))
        .map(|request| request.json().as_u64().unwrap())
        .collect()
}

fn wait_for_rows(stage: &Stage, condition: &str, expected: i64) {
    let count =
        || number(&stage.database, &format!("select count(*) from outbox where {condition}"));
    assert!(
        wait_for(PATIENCE, || count() == expected),
        "{} rows instead of {expected} have {condition}",
        count()
    );
}

/// Installs a plugin that loads until its test case is changed.
fn install_slow(stage: &Stage) {
    stage.install("slow", &guests::guest("verbs"), "limits.deadline = '5m'");
    write_test_case(stage, r#"{"do": "sleep"}"#);
}

fn write_test_case(stage: &Stage, payload: &str) {
    let text =
        format!(r#"{{"message": {{"payload": {payload}}}, "expect": {{"outcome": "success"}}}}"#);
    write(&stage.plugins().join("slow.tests/one.json"), text);
}

fn a_version_stays_proven_after_a_restart_until_its_settings_change(stage: Stage) {
    let deliver = |payload| {
        let id = stage.publish("verbs", payload);
        stage.outboxd(&["run", "--once"]).ok();
        stage.show(&id)["history"][0]["result"].clone()
    };
    use_defaults(&stage, "");
    stage.install("verbs", &guests::guest("verbs"), "retry.max_attempts = 1");
    assert_eq!(deliver(SUCCEED), "delivered");
    outboxd_test_support::sql::execute(&stage.database, "delete from outbox");

    assert_eq!(deliver(TRAP), "dead");

    use_defaults(&stage, "plugin.verbs.settings.region = 'wrong'");
    assert_eq!(deliver(TRAP), "released");
}

#[test]
fn a_rollout_sees_each_state_and_is_ready_only_with_a_live_version_of_every_plugin() {
    let stage = Stage::any();
    use_defaults(&stage, "");
    stage.install_verbs("");
    install_slow(&stage);
    let relay = stage.relay_with(&["--require-plugins"]);
    let admin = relay.health();
    let shows = |state: &str| {
        wait_until(
            &admin,
            "/metrics",
            &format!("outboxd_plugin_state{{plugin=\"slow\",state=\"{state}\"}} 1"),
        );
        // Only a plugin that isn't live has a tag.
        assert_eq!(get(&admin, "/").contains(&format!(">{state}</span>")), state != "live");
        let list = stage.outboxd(&["plugin", "list", "--admin", &admin]).ok();
        assert!(
            list.lines().any(|line| line.starts_with("slow") && line.contains(state)),
            "{list}"
        );
    };

    stage.wait_until(&stage.publish("verbs", SUCCEED), "delivered");
    shows("loading");
    assert!(get(&admin, "/readyz").contains("no live version: slow;"));
    write_test_case(&stage, TRAP);
    shows("rejected");
    assert!(
        get(&admin, "/readyz").starts_with("HTTP/1.1 503")
            && get(&admin, "/healthz").starts_with("HTTP/1.1 200")
    );
    write_test_case(&stage, SUCCEED);
    shows("live");
    wait_until(&admin, "/readyz", "HTTP/1.1 200");

    write(&stage.plugins().join("slow.toml"), "topics = ['other']");
    relay.wait_for_log("serves other");
    assert_eq!(get(&admin, "/metrics").matches("outboxd_plugin_info{").count(), 2);
}

#[test]
fn run_once_delivers_despite_a_broken_plugin_and_fails_only_with_require_plugins() {
    let stage = Stage::any();
    stage.install_verbs("");
    write(&stage.plugins().join("broken.wasm"), "half a file");
    write(&stage.plugins().join("forgotten.toml"), "topics = ['forgotten']");
    let several = format!(
        "sandbox.private_networks = ['127.0.0.0/8']\noutboxes.shop.database = {:?}",
        stage.database
    );
    stage.publish("verbs", SUCCEED);

    for config in [fs::read_to_string(stage.config()).unwrap(), several] {
        write(&stage.config(), config);
        let error = stage.outboxd(&["run", "--once", "--require-plugins"]).fails(1);

        assert!(error.contains("no live version: broken, forgotten;"), "{error}");
        wait_for_rows(&stage, "state = 'delivered'", 1);
        stage.outboxd(&["run", "--once"]).ok();
    }
}

#[test]
fn run_once_delivers_while_another_plugin_loads_and_can_be_stopped() {
    let stage = Stage::any();
    stage.install_verbs("");
    install_slow(&stage);
    let id = stage.publish("verbs", SUCCEED);

    let relay = stage.relay_with(&["--once"]);

    stage.wait_until(&id, "delivered");
    assert!(relay.terminate().0.success());
}

#[test]
#[ignore = "needs Linux namespaces"]
fn a_cache_that_is_noexec_full_or_read_only_stops_no_plugin() {
    // In its user namespace, the relay may not open the socket of a server that runs as another
    // user.
    let stage = Stage::sqlite();
    write(&stage.plugins().join("orders.toml"), "component = 'builtin:print'");
    let cache = stage.path().join("cache");
    fs::create_dir(&cache).unwrap();
    let into_an_image = "mount -t tmpfs -o noexec none cache && \"$0\" plugin check plugins && mount -o remount,ro,noexec,bind cache";

    for (setup, warning) in [
        (into_an_image, None),
        ("mount -t tmpfs -o size=8k none cache", Some("No space left")),
        ("mount -t tmpfs -o ro none cache", Some("Read-only")),
    ] {
        let id = stage.publish("orders", "1");
        let mut shell = unshare(&["--user", "--map-root-user", "--mount"]);
        shell
            .args(["sh", "-c", &format!("{setup} && \"$0\" run --once --require-plugins")])
            .arg(outboxd_test_support::binary());
        let run = shell
            .env("OUTBOXD_CACHE", &cache)
            .env("TMPDIR", &cache)
            .current_dir(stage.path())
            .output()
            .unwrap();

        let log = String::from_utf8_lossy(&run.stderr);
        assert!(run.status.success() && stage.show(&id)["state"] == "delivered", "{setup}: {log}");
        assert!(
            warning.map_or(!log.contains("compiled plugin"), |warning| log.contains(warning)),
            "{setup}: {log}"
        );
    }
}
