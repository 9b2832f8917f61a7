//! Relays and commands on an outbox whose schema is older or newer than the binary's.

use outboxd_test_support::http::wait_until;
use outboxd_test_support::sql;
use outboxd_test_support::stage::Stage;

use crate::on_every_database;

on_every_database! {
    a_relay_waits_for_migrate_and_then_delivers,
    a_running_relay_stops_claiming_at_a_newer_schema,
}

const ADVICE: &str = "run \"outboxd migrate\"";

fn set_version(stage: &Stage, version: i64) {
    let update = format!(
        "update outbox_versions set version = {version}, works_with = {version} where version > 0"
    );
    sql::execute(&stage.database, &update);
}

fn version(stage: &Stage) -> i64 {
    sql::number(&stage.database, "select max(version) from outbox_versions")
}

fn attempted(stage: &Stage) -> i64 {
    sql::number(&stage.database, "select count(*) from outbox where attempts > 0")
}

fn a_relay_waits_for_migrate_and_then_delivers(stage: Stage) {
    stage.install_verbs("");
    set_version(&stage, 8);
    let id = stage.publish("verbs", "{}");

    let relay = stage.relay();

    relay.wait_for_log(ADVICE);
    assert_eq!(attempted(&stage), 0);
    assert!(stage.outboxd(&["migrate"]).ok().contains("from version 8 to version 10"));
    stage.wait_until(&id, "delivered");
}

fn a_running_relay_stops_claiming_at_a_newer_schema(stage: Stage) {
    stage.install_verbs("");
    let relay = stage.relay();
    stage.wait_until(&stage.publish("verbs", "{}"), "delivered");

    set_version(&stage, 11);

    relay.wait_for_log("has schema version 11");
    let id = stage.publish("verbs", "{}");
    relay.wait_for_log("claiming");
    assert_eq!(attempted(&stage), 1);
    set_version(&stage, 10);
    stage.wait_until(&id, "delivered");
}

#[test]
fn of_several_outboxes_only_the_older_one_waits() {
    let old = Stage::sqlite();
    let stage = Stage::sqlite();
    stage.install_verbs("");
    set_version(&old, 8);
    let waiting = old.publish("verbs", "{}");
    let other = stage.publish("verbs", "{}");
    stage.configure(&format!(
        "[outboxes.old]\ndatabase = {:?}\n[outboxes.new]\ndatabase = {:?}",
        old.database, stage.database
    ));
    stage.replace_setting(&format!("database = {:?}\nplugins", stage.database), "plugins");

    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);

    relay.wait_for_log(ADVICE);
    stage.wait_until(&other, "delivered");
    wait_until(&relay.health(), "/readyz", "an outbox needs");
    let listed = stage.outboxd(&["ls"]);
    assert!(listed.stderr.contains("old is left out") && listed.stderr.contains(ADVICE));
    assert_eq!(version(&old), 8);
    stage.outboxd(&["migrate"]).ok();
    old.wait_until(&waiting, "delivered");
    wait_until(&relay.health(), "/readyz", "HTTP/1.1 200");
}

#[test]
fn commands_on_an_older_schema_name_migrate_in_one_line() {
    let stage = Stage::sqlite();
    let id = stage.publish("verbs", "{}");
    set_version(&stage, 8);

    for command in [
        &["ls"][..],
        &["stats"],
        &["messages", "show", &id],
        &["pause", "verbs"],
        &["redrive", &id],
        &["endpoints", "list"],
        &["run", "--once"],
    ] {
        let error = stage.outboxd(command).fails(1);

        assert!(error.contains("schema version 8") && error.contains(ADVICE), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
    assert!(stage.outboxd(&["doctor"]).stdout.contains(ADVICE));
}

#[test]
fn migrate_upgrades_nothing_that_the_new_relay_would_refuse() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    stage.publish("verbs", "{}");
    stage.outboxd(&["run", "--once"]).ok();
    set_version(&stage, 8);
    let manifest = stage.plugins().join("hello.toml");
    std::fs::write(&manifest, "component = \"builtin:absent\"").unwrap();
    stage.replace_setting("admin =", "environment = \"production\"\ndefaults = \"0.6\"\nadmin =");
    let assert_refused = |code, reason: &str| {
        let error = stage.outboxd(&["migrate"]).fails(code);
        assert!(error.contains(reason), "{error}");
        assert_eq!(version(&stage), 8);
    };

    assert_refused(2, "defaults");
    stage.replace_setting("defaults = \"0.6\"", "");
    assert_refused(1, "outboxd environment stamp");
    stage.outboxd(&["environment", "stamp"]).ok();
    assert_refused(1, "hello.toml");
    std::fs::remove_dir_all(stage.plugins()).unwrap();

    stage.outboxd(&["migrate", "--enable-features"]).ok();
    assert_eq!(version(&stage), 10);
    assert!(!stage.plugins().exists());
}

#[test]
fn migrate_upgrades_with_an_empty_plugin_folder() {
    let stage = Stage::sqlite();
    set_version(&stage, 8);
    assert_eq!(stage.plugins().read_dir().unwrap().count(), 0);

    stage.outboxd(&["migrate"]).ok();

    assert_eq!(version(&stage), 10);
}

#[test]
fn migrate_says_that_it_has_replaced_routines() {
    let stage = Stage::sqlite();
    sql::execute(
        &stage.database,
        "drop trigger outbox_on_endpoint_call;
         create trigger outbox_on_endpoint_call after insert on outbox_endpoint_call
         begin /* outboxd revision 1 */ delete from outbox_endpoint_call; end",
    );

    let said = stage.outboxd(&["migrate"]).ok();

    assert!(said.contains("routines were replaced") && !said.contains("up to date"), "{said}");
    assert!(stage.outboxd(&["migrate"]).ok().contains("up to date"));
}
