//! A running relay whose outbox is dropped or restored.

use outboxd_test_support::sql;
use outboxd_test_support::stage::Stage;

const DROP_THE_REST: &str =
    "drop table outbox_versions; drop table outbox_control; drop table outbox_keys";

#[test]
#[ignore = "needs PostgreSQL"]
fn a_running_relay_waits_while_some_tables_are_missing_and_migrates_if_all_are() {
    let stages = [Stage::sqlite(), Stage::postgres()];
    // The second is one of several outboxes, as a tenant's is.
    let entry = format!("[outboxes.shop]\ndatabase = {:?}", stages[1].database);
    stages[1].configure(&entry);
    stages[1].replace_setting(&format!("database = {:?}\nplugins", stages[1].database), "plugins");

    std::thread::scope(|threads| {
        for (stage, started) in stages.iter().zip(["delivering from", "delivering from table"]) {
            threads.spawn(move || {
                std::fs::write(stage.plugins().join("hello.toml"), "component = \"builtin:print\"")
                    .unwrap();
                let relay = stage.relay();
                relay.wait_for_log(started);

                sql::execute(&stage.database, "drop table outbox");
                relay.wait_for_log(
                    "delivery waits: outbox outbox is incomplete: table outbox is missing",
                );
                sql::execute(&stage.database, DROP_THE_REST);
                relay.wait_for_log("did not exist and was created");

                sql::execute(
                    &stage.database,
                    "insert into outbox (topic, payload) values ('hello', '\"again\"')",
                );
                relay.wait_for_log("\"again\"");
            });
        }
    });
}

#[test]
fn migrate_says_what_it_has_repaired_and_warns_rails_of_its_schema_format() {
    let stage = Stage::sqlite();
    sql::execute(&stage.database, "drop table outbox_tallies");
    assert!(
        stage
            .outboxd(&["migrate"])
            .ok()
            .contains("repaired outbox outbox, where table outbox_tallies is missing")
    );

    sql::execute(&stage.database, "create table ar_internal_metadata (key)");
    assert!(
        stage.outboxd(&["migrate", "--table", "events"]).stderr.contains("schema_format = :sql")
    );
}
