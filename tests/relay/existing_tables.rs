//! outboxd changes only what it has created or was told to take over, and can be removed again.

use outboxd_test_support::sql::{Session, execute, number};
use outboxd_test_support::stage::{Finished, Stage};

crate::on_every_database! {
    an_applications_table_is_refused,
    a_full_removal_leaves_the_catalog_as_it_was,
    a_table_that_is_kept_accepts_inserts_and_can_be_an_outbox_again,
    a_removal_stops_while_a_trigger_writes_to_the_outbox,
}

fn on_events(stage: &Stage, args: &[&str]) -> Finished {
    stage.configure("[retention]\ndelivered = 'never'");
    stage.outboxd(&[args, &["--table", "events"]].concat())
}

/// Runs exported SQL as a migration tool does.
fn run_exported(stage: &Stage, flags: &[&str]) -> Result<(), String> {
    let sql = on_events(stage, &[&["migrate", "--print", "--no-transaction"], flags].concat()).ok();
    let mut session = Session::open(&stage.database).unwrap();
    let result = session.execute(&format!("begin;\n{sql}")).map_err(|error| error.to_string());
    session.execute(if result.is_ok() { "commit" } else { "rollback" }).unwrap();
    result
}

fn count_objects(stage: &Stage) -> i64 {
    let catalogs: &[&str] = match stage.database.split(':').next() {
        Some("sqlite") => &["sqlite_master"],
        Some("mysql") => &[
            "information_schema.columns where table_schema = database()",
            "information_schema.routines where routine_schema = database()",
            "information_schema.triggers where trigger_schema = database()",
        ],
        _ => &["pg_class", "pg_attribute", "pg_proc", "pg_type", "pg_depend"],
    };
    catalogs
        .iter()
        .map(|catalog| number(&stage.database, &format!("select count(*) from {catalog}")))
        .sum()
}

#[track_caller]
fn assert_refused(stage: &Stage, case: &str) {
    let before = count_objects(stage);
    for error in [
        on_events(stage, &["migrate", "--adopt"]).fails(1),
        run_exported(stage, &["--adopt"]).unwrap_err(),
    ] {
        assert!(error.contains("--table") && error.contains("own-outbox.md"), "{case}: {error}");
    }
    assert_eq!(count_objects(stage), before, "{case}");
}

fn an_applications_table_is_refused(stage: Stage) {
    execute(
        &stage.database,
        "create table events (id integer primary key, topic text, payload text)",
    );

    assert_refused(&stage, "an integer ID");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn rows_defaults_and_constraints_that_do_not_fit_are_refused() {
    let stage = Stage::postgres();
    for rest in [
        "state text); insert into events values (gen_random_uuid(), 't', '1', 'NEW')",
        "state text not null)",
        "state text default 'new')",
        "state text default 'pending' check (state in ('pending', 'sent')))",
        "attempts int check (attempts < 5))",
        "headers jsonb default '[]')",
        "last_error text not null default '')",
        "sent_at timestamptz); insert into events values (gen_random_uuid(), 't', '1', now())",
    ] {
        execute(
            &stage.database,
            &format!(
                "drop table if exists events; create table events (id uuid primary key, topic text, payload json, {rest}"
            ),
        );

        assert_refused(&stage, rest);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_table_that_fits_needs_adopt_once() {
    let stage = Stage::postgres();
    execute(&stage.database, "create table events (id uuid primary key, topic text, payload json)");

    assert!(on_events(&stage, &["migrate"]).fails(1).contains("--adopt"));
    assert!(on_events(&stage, &["run", "--once"]).fails(1).contains("--adopt"));
    stage.configure("");
    let without_retention = stage.outboxd(&["migrate", "--adopt", "--table", "events"]);
    assert!(without_retention.fails(2).contains("retention.delivered"));
    assert!(run_exported(&stage, &[]).unwrap_err().contains("--adopt"));

    on_events(&stage, &["migrate", "--adopt"]).ok();
    run_exported(&stage, &[]).unwrap();
    on_events(&stage, &["run", "--once"]).ok();
}

fn a_full_removal_leaves_the_catalog_as_it_was(stage: Stage) {
    let before = count_objects(&stage);
    on_events(&stage, &["migrate"]).ok();
    let installed = count_objects(&stage);
    on_events(&stage, &["publish", "t", "--payload", "1", "--delay", "1h"]).ok();

    for next_state in ["dead", "delivered"] {
        let error = run_exported(&stage, &["--down", "--drop-table"]).unwrap_err();
        assert!(error.contains("Deliver or purge them first"), "{error}");
        assert_eq!(count_objects(&stage), installed);
        execute(&stage.database, &format!("update events set state = '{next_state}'"));
    }
    run_exported(&stage, &["--down", "--drop-table"]).unwrap();

    assert_eq!(count_objects(&stage), before);
}

fn a_removal_stops_while_a_trigger_writes_to_the_outbox(stage: Stage) {
    on_events(&stage, &["migrate"]).ok();
    let insert = "INSERT INTO\n  events(topic, payload) values ('t', '1');";
    let trigger = "create trigger copy after insert on events_log for each row";
    execute(&stage.database, "create table events_log (id integer)");
    execute(
        &stage.database,
        &match stage.database.starts_with("postgres") {
            true => format!(
                "create function copy() returns trigger language plpgsql as $$ begin {insert} return null; end $$;
                {trigger} execute function copy()"
            ),
            false => format!("{trigger} begin {insert} end"),
        },
    );

    let error = run_exported(&stage, &["--down", "--drop-table"]).unwrap_err();

    assert!(error.contains("a trigger of another table uses the outbox"), "{error}");
    run_exported(&stage, &["--down"]).unwrap();
    execute(&stage.database, "insert into events_log values (1)");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_adoption_keeps_the_order_of_waiting_messages_and_reports_a_required_column() {
    let stage = Stage::postgres();
    let table = "create table events (id uuid primary key, topic text, key text, payload json, state text, owner text not null)";
    let insert = "insert into events select gen_random_uuid(), 't', 'k', to_json(n), 'pending', 'shop' from generate_series(1, 12) n";
    for is_exported in [false, true] {
        execute(&stage.database, &format!("{table}; {insert}"));

        match is_exported {
            true => run_exported(&stage, &["--adopt"]).unwrap(),
            false => drop(on_events(&stage, &["migrate", "--adopt"]).ok()),
        }

        let in_order = "select count(*) from events where seq = payload::text::int - 13";
        assert_eq!(number(&stage.database, in_order), 12);
        assert!(
            on_events(&stage, &["doctor", "--all"])
                .stdout
                .contains("owner is not null and has no default")
        );
        execute(&stage.database, "delete from events");
        run_exported(&stage, &["--down", "--drop-table"]).unwrap();
    }
}

fn a_table_that_is_kept_accepts_inserts_and_can_be_an_outbox_again(stage: Stage) {
    std::fs::write(stage.plugins().join("t.toml"), "component = 'builtin:print'").unwrap();
    on_events(&stage, &["migrate"]).ok();

    run_exported(&stage, &["--down"]).unwrap();

    execute(&stage.database, "insert into events (topic, payload) values ('t', '1')");
    on_events(&stage, &["migrate", "--adopt"]).ok();
    on_events(&stage, &["run", "--once"]).ok();
    assert_eq!(number(&stage.database, "select count(*) from events where state = 'delivered'"), 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_removal_does_not_cascade() {
    let stage = Stage::postgres();
    on_events(&stage, &["migrate"]).ok();
    execute(&stage.database, "create view report as select topic from events");

    let error = run_exported(&stage, &["--down", "--drop-table"]).unwrap_err();

    assert!(error.contains("depend"), "{error}");
}

/// The `sqlite3` program does that, and so does MySQL's `source`.
fn run_despite_errors(stage: &Stage, script: &str) {
    let mut session = Session::open(&stage.database).unwrap();
    let errors = script.split_inclusive(";\n").filter(|statement| {
        !statement.trim().starts_with("end") && session.execute(statement).is_err()
    });
    assert!(errors.count() > 0);
}

#[test]
#[ignore = "needs MariaDB"]
fn a_client_that_continues_after_a_refusal_changes_nothing() {
    let down = ["--down", "--drop-table"];
    for (stage, flags, table) in [
        (Stage::sqlite(), &[][..], "events"),
        (Stage::mysql(), &down, "events"),
        (Stage::mysql(), &down, "outbox"),
    ] {
        execute(
            &stage.database,
            "create table events (id integer primary key, topic text, payload text)",
        );
        stage.publish("t", "1");
        let before = count_objects(&stage);

        run_despite_errors(
            &stage,
            &stage.outboxd(&[&["migrate", "--print", "--table", table], flags].concat()).ok(),
        );

        assert_eq!(count_objects(&stage), before, "{}", stage.database);
    }
}
