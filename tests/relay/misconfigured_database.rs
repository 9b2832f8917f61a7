//! Databases with missing privileges, hidden rows or wrong URLs.

use std::fs;

use outboxd_test_support::postgres::TestPostgres;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};

use outboxd_test_support::stage::Stage;

fn execute(database: &str, sql: &str) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut connection = PgConnection::connect(database).await.expect("connects");
        sqlx::raw_sql(AssertSqlSafe(sql.to_owned()))
            .execute(&mut connection)
            .await
            .expect("executed");
    });
}

/// Makes the stage's relay use its own role with the privileges in `grants`.
fn as_role(stage: &Stage, role: &str, grants: &str) {
    execute(
        &stage.database,
        &format!("create role {role} login; {}", grants.replace("to relay", &format!("to {role}"))),
    );
    let config = fs::read_to_string(stage.config()).expect("the configuration");
    let config = config.replace("user=postgres", &format!("user={role}"));
    fs::write(stage.config(), format!("migrate = \"off\"\n{config}")).expect("written");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_missing_grant_is_logged_once_while_polling_delivers_messages() {
    let stage = Stage::postgres();
    stage.install_verbs("");
    let ids: Vec<String> = (0..3).map(|_| stage.publish("verbs", r#"{"do": "succeed"}"#)).collect();
    as_role(
        &stage,
        "forgotten_grant",
        "grant select, update, delete on outbox to relay;
         grant select, insert, update, delete on outbox_control, outbox_keys, outbox_sleepers to relay;
         grant select on outbox_versions to relay; grant pg_read_all_stats to relay",
    );

    let relay = stage.relay();
    relay.wait_for_log("permission denied for sequence");
    ids.iter().for_each(|id| drop(stage.wait_until(id, "delivered")));
    // Each message is found by a poll, while the listener keeps trying.
    for _ in 0..3 {
        let publish = [
            "publish",
            "verbs",
            "--payload",
            r#"{"do": "succeed"}"#,
            "--database",
            &stage.database,
        ];
        stage.wait_until(stage.outboxd(&publish).ok().trim(), "delivered");
    }

    let told =
        relay.log().lines().filter(|line| line.contains("permission denied for sequence")).count();
    assert_eq!(told, 1, "{}", relay.log());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_log_and_doctor_report_row_level_security_that_hides_all_messages() {
    let stage = Stage::postgres();
    stage.install_verbs("");
    stage.publish("verbs", r#"{"do": "succeed"}"#);
    execute(&stage.database, "alter table outbox enable row level security");
    let all = "grant all on all tables in schema public to relay; grant all on all sequences in schema public to relay";
    as_role(&stage, "sees_nothing", all);

    let relay = stage.relay();

    relay.wait_for_log("row level security hides all rows of outbox from role sees_nothing");
    relay.wait_for_log("create policy outboxd on outbox to sees_nothing using (true)");
    let doctor = stage.outboxd(&["doctor", "--all"]);
    assert!(doctor.stdout.contains("fail  row security"), "{}", doctor.stdout);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_unusable_database_url_is_rejected_with_an_explanation() {
    let stage = Stage::sqlite();
    for (url, said) in [
        ("sqlite:", "names no file"),
        ("jdbc:mysql://127.0.0.1:1,127.0.0.1:2/shop", "several hosts"),
        ("sqlite+aiosqlite:///app.db", "the file's path"),
    ] {
        for command in
            [&["migrate"][..], &["run", "--once"], &["stats"], &["publish", "a", "--payload", "{}"]]
        {
            let finished = stage.outboxd(&[command, &["--database", url]].concat());

            assert!(finished.stderr.contains(said), "{command:?} {url}: {}", finished.stderr);
        }
    }
    // The URL has a user, no host and the folder of a socket, which libpq accepts.
    let socket = TestPostgres::shared().socket_folder().display().to_string();
    let url = format!("postgres://postgres@/postgres?host={socket}");
    assert!(stage.outboxd(&["doctor", "--all", "--database", &url]).stdout.contains("PostgreSQL"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_relay_exits_with_an_error_for_a_missing_or_foreign_database() {
    let stage = Stage::sqlite();
    let text = stage.path().join("notes.txt");
    fs::write(&text, "no database at all, but long enough to be read as the head of one")
        .expect("written");
    let foreign = TestPostgres::shared().database();
    execute(&foreign, "create table outbox (id serial primary key, name text)");
    let nowhere = foreign.replace("/test", "/nowhere");

    for (url, said) in [
        (format!("sqlite:{}", text.display()), "not a database"),
        (foreign.clone(), "outboxd did not create it"),
        (nowhere, "does not exist"),
    ] {
        for command in [&["run"][..], &["run", "--once"], &["migrate"]] {
            let finished = stage.outboxd(&[command, &["--database", &url]].concat());

            let told = finished.fails(1);
            assert!(told.lines().last().is_some_and(|last| last.contains(said)), "{told}");
        }
    }
    stage.configure("[retention]\ndelivered = 'never'");
    let error = stage.outboxd(&["migrate", "--adopt", "--database", &foreign]).fails(1);
    assert!(error.contains("cannot be adopted"), "{error}");
}
