//! `outboxd doctor` on databases and machines with a fault. Faults that a test cannot cause on a
//! server (an old version, a standby, a full notify queue) are tested in
//! `host/store/src/postgres/doctor/evaluate.rs`.

use std::os::unix::fs::PermissionsExt as _;

use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::tools::unshare;
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, SqliteConnection};

use crate::on_every_database;
use outboxd_test_support::stage::Stage;

on_every_database! {
    doctor_finds_no_problem_in_a_healthy_outbox,
    doctor_fails_for_a_missing_outbox_and_suggests_migrate,
    doctor_warns_about_paused_topics_and_dead_letters,
    doctor_estimates_the_size_of_retained_messages,
}

/// Runs doctor and returns its findings.
fn findings(stage: &Stage, args: &[&str]) -> Vec<Value> {
    let output = stage.outboxd(&[&["doctor", "--json"], args].concat());
    let findings = serde_json::from_str(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", output.stderr));
    let Value::Array(findings) = findings else { panic!("no array: {findings}") };
    let fails = findings.iter().any(|finding| finding["verdict"] == "fail");
    assert_eq!(output.status.code(), Some(i32::from(fails)), "{findings:#?}");
    findings
}

fn finding(stage: &Stage, check: &str) -> Value {
    finding_with(stage, check, &[])
}

fn finding_with(stage: &Stage, check: &str, args: &[&str]) -> Value {
    let findings = findings(stage, args);
    let found = findings.iter().find(|finding| finding["check"] == check);
    found.unwrap_or_else(|| panic!("nothing was said of {check}: {findings:#?}")).clone()
}

#[track_caller]
fn assert_says(finding: &Value, verdict: &str, found: &str, advice: &str) {
    assert_eq!(finding["verdict"], verdict, "{finding:#}");
    let text = |name: &str| finding[name].as_str().unwrap_or_default().to_owned();
    assert!(text("found").contains(found), "{finding:#}");
    assert!(text("advice").contains(advice), "{finding:#}");
}

#[test]
fn doctor_warns_if_every_account_can_read_an_sqlite_file() {
    let stage = Stage::sqlite();
    let chmod = |name: &str, mode| {
        let permissions = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(stage.path().join(name), permissions).unwrap();
    };
    chmod("outbox.db", 0o644);
    chmod(".", 0o755);
    assert_says(&finding(&stage, "database file"), "warn", "every account", "chmod o-rwx");

    chmod(".", 0o750);
    assert!(findings(&stage, &[]).iter().all(|finding| finding["check"] != "database file"));
}

fn execute(url: &str, sql: &str) {
    let url = url.to_owned();
    let sql = sql.to_owned();
    block_on(async move {
        let mut connection = PgConnection::connect(&url).await.expect("connects");
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut connection).await.expect("executed");
    });
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    runtime().block_on(work)
}

/// Opens a transaction that holds a snapshot, and returns its session and pid.
async fn long_report(database: &str) -> (PgConnection, i32) {
    let mut connection = PgConnection::connect(database).await.expect("connects");
    sqlx::raw_sql("set application_name = 'report'; begin isolation level repeatable read; select 'the long report'")
        .execute(&mut connection)
        .await
        .expect("a snapshot");
    let (pid,): (i32,) = sqlx::query_as("select pg_backend_pid() /* the long report */")
        .fetch_one(&mut connection)
        .await
        .expect("a pid");
    (connection, pid)
}

/// The URL of the outbox of `stage` for `role`.
pub fn as_role(stage: &Stage, role: &str) -> String {
    stage.database.replace("user=postgres", &format!("user={role}"))
}

fn doctor_estimates_the_size_of_retained_messages(stage: Stage) {
    stage.install_verbs("");
    stage.publish_lines("verbs", &vec![r#"{"do":"succeed"}"#.to_owned(); 3]);
    let relay = stage.relay();
    stage.wait_until_delivered(3);
    relay.terminate();

    assert_says(&finding(&stage, "retention"), "ok", "rate of 3 messages, they take about ", "");
}

fn doctor_finds_no_problem_in_a_healthy_outbox(stage: Stage) {
    // The shared test servers run without fsync on purpose.
    let on_purpose = |finding: &Value| {
        finding["found"] == "fsync is off"
            || finding["advice"] == "set innodb_flush_log_at_trx_commit = 1"
    };

    let findings = findings(&stage, &[]);

    let wrong: Vec<_> = findings
        .iter()
        .filter(|finding| finding["verdict"] != "ok" && !on_purpose(finding))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(findings.len() >= 10, "{findings:#?}");
    assert!(
        findings.iter().all(|finding| finding["check"].is_string() && finding["found"].is_string())
    );
    let text = stage.outboxd(&["doctor", "--all"]).stdout;
    assert!(text.contains("ok    configuration   complete\n") && !text.contains('\x1b'), "{text}");
    let short = stage.outboxd(&["doctor"]).stdout;
    let (problems, passed) = short.split_once("ok    ").unwrap();
    assert!(text.starts_with(problems) && passed.lines().count() == 1, "{short}");
}

fn doctor_fails_for_a_missing_outbox_and_suggests_migrate(stage: Stage) {
    if stage.database.starts_with("sqlite:") {
        std::fs::remove_file(stage.path().join("outbox.db")).expect("there was one");
        assert_says(&finding(&stage, "database"), "fail", "cannot be opened", "outboxd migrate");
        assert!(!stage.path().join("outbox.db").exists(), "doctor creates no file");
    } else {
        assert_says(
            &finding_with(&stage, "schema", &["--table", "missing"]),
            "fail",
            "version 0",
            "outboxd migrate",
        );
    }
}

fn doctor_warns_about_paused_topics_and_dead_letters(stage: Stage) {
    assert_says(&finding(&stage, "messages"), "ok", "none", "");

    stage.install_verbs("");
    stage.publish("verbs", r#"{"do":"cancel"}"#);
    stage.outboxd(&["run", "--once"]).ok();
    // A discarded message needs no attention.
    let id = stage.publish("orders", "{}");
    stage.outboxd(&["messages", "discard", &id]).ok();
    stage.outboxd(&["pause", "invoices"]).ok();

    assert_says(
        &finding(&stage, "messages"),
        "warn",
        "invoices is paused. verbs has 1 dead letter.",
        "outboxd stats",
    );
}

#[test]
fn doctor_fails_for_a_world_writable_plugins_folder() {
    let stage = Stage::any();
    let chmod = |mode| {
        std::fs::set_permissions(stage.plugins(), std::fs::Permissions::from_mode(mode))
            .expect("set")
    };

    chmod(0o777);
    assert_says(&finding(&stage, "plugins folder"), "fail", "written by everybody", "chmod o-w");
    chmod(0o775);
    assert_says(&finding(&stage, "plugins folder"), "warn", "written by its group", "chmod g-w");
    chmod(0o755);
    assert_says(&finding(&stage, "plugins folder"), "ok", "only their owner", "");
}

#[test]
fn doctor_fails_for_an_unset_secret_and_an_unreadable_ca_file() {
    let stage = Stage::any();
    stage.configure(
        "extra_ca = [\"/nowhere/ca.pem\"]\n[secrets]\nSHOP_KEY = { env = \"OUTBOXD_TEST_ABSENT\" }",
    );

    assert_says(&finding(&stage, "configuration"), "fail", "OUTBOXD_TEST_ABSENT", "refuses");
    assert_says(&finding(&stage, "authorities"), "fail", "/nowhere/ca.pem", "extra_ca");
}

#[test]
fn doctor_fails_for_a_database_file_without_a_wal_and_does_not_change_it() {
    let stage = Stage::sqlite();
    let journal = |pragma: &'static str| {
        block_on(async {
            let mut connection =
                SqliteConnection::connect(&stage.database).await.expect("connects");
            let (mode,): (String,) =
                sqlx::query_as(pragma).fetch_one(&mut connection).await.expect("a mode");
            connection.close().await.expect("closed");
            mode
        })
    };
    assert_eq!(journal("pragma journal_mode = delete"), "delete");

    for _ in 0..2 {
        assert_says(
            &finding(&stage, "durability"),
            "fail",
            "the journal is \"delete\"",
            "local disk",
        );
        assert_eq!(journal("pragma journal_mode"), "delete");
    }
}

#[test]
fn doctor_explains_the_cost_of_commits_that_do_not_wait_for_the_disk() {
    let stage = Stage::sqlite();
    assert_says(&finding(&stage, "durability"), "ok", "each commit is on disk", "");

    let config = std::fs::read_to_string(stage.config()).expect("the configuration");
    std::fs::write(stage.config(), format!("sqlite_synchronous = \"normal\"\n{config}"))
        .expect("written");

    assert_says(&finding(&stage, "durability"), "ok", "delivered again", "");
}

#[test]
fn doctor_fails_for_a_database_file_that_stays_locked() {
    let stage = Stage::sqlite();
    let runtime = runtime();
    let mut connection =
        runtime.block_on(SqliteConnection::connect(&stage.database)).expect("connects");
    runtime.block_on(sqlx::raw_sql("begin immediate").execute(&mut connection)).expect("locked");

    assert_says(
        &finding(&stage, "writable"),
        "fail",
        "locked by another process",
        "stop the process that holds the lock",
    );
}

#[test]
fn doctor_warns_about_a_large_wal_file() {
    let stage = Stage::sqlite();
    let log = std::fs::File::create(stage.path().join("outbox.db-wal")).expect("created");
    log.set_len(65 << 20).expect("a log that is long and sparse");

    assert_says(&finding(&stage, "snapshot"), "warn", "65 MiB wait in the write-ahead log", "lsof");
}

#[test]
fn doctor_finds_the_wal_file_beside_the_target_of_a_link() {
    let stage = Stage::sqlite();
    let link = stage.path().join("link.db");
    std::os::unix::fs::symlink(stage.path().join("outbox.db"), &link).expect("linked");
    let log = std::fs::File::create(stage.path().join("outbox.db-wal")).expect("created");
    log.set_len(65 << 20).expect("a log that is long and sparse");

    let url = format!("sqlite:{}", link.display());
    let found = finding_with(&stage, "snapshot", &["--database", &url]);

    assert_says(&found, "warn", "65 MiB wait in the write-ahead log", "lsof");
}

#[test]
fn doctor_fails_without_root_certificates() {
    let stage = Stage::sqlite();
    stage.configure("tls_roots = \"native\"");
    let mut command = stage.command(&["doctor", "--json"]);

    let output = command
        .env("SSL_CERT_FILE", "/dev/null")
        .env("SSL_CERT_DIR", stage.plugins())
        .output()
        .expect("runs");

    let findings: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    let found = findings.iter().find(|finding| finding["check"] == "authorities").expect("said");
    assert_says(found, "fail", "no https target", "ca-certificates");
}

#[test]
#[ignore = "needs Linux namespaces"]
fn doctor_warns_if_no_inotify_instance_is_available() {
    let stage = Stage::sqlite();
    let outboxd = stage.command(&["doctor", "--json"]);
    // A user namespace has its own limits.
    let mut shell = unshare(&["--user", "--map-root-user"]);
    shell.args(["sh", "-c"]);
    shell.arg("echo 0 > /proc/sys/user/max_inotify_instances && exec \"$@\"").arg("sh");
    shell.arg(outboxd.get_program()).args(outboxd.get_args()).current_dir(stage.path());

    let output = shell.output().expect("unshare runs");

    let findings: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    let found = findings.iter().find(|finding| finding["check"] == "watching").expect("said");
    assert_says(found, "warn", "cannot be watched", "max_user_instances");
}

#[test]
#[ignore = "needs Linux namespaces"]
fn doctor_accepts_a_world_writable_plugins_folder_that_is_mounted_read_only() {
    let stage = Stage::sqlite();
    std::fs::set_permissions(stage.plugins(), std::fs::Permissions::from_mode(0o777)).expect("set");
    let outboxd = stage.command(&["doctor", "--json"]);
    // A ConfigMap is mounted like this, with a mode that lets everybody write.
    let mut shell = unshare(&["--user", "--map-root-user", "--mount"]);
    shell.args(["sh", "-c"]);
    shell
        .arg("mount --bind \"$0\" \"$0\" && mount -o remount,bind,ro \"$0\" && exec \"$@\"")
        .arg(stage.plugins());
    shell.arg(outboxd.get_program()).args(outboxd.get_args()).current_dir(stage.path());

    let output = shell.output().expect("unshare runs");

    let findings: Vec<Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    let found = findings.iter().find(|finding| finding["check"] == "plugins folder").expect("said");
    assert_says(found, "ok", "only their owner", "");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_fails_for_an_unavailable_database_and_still_checks_the_host() {
    let stage = Stage::postgres();
    let nowhere = "postgres:///shop?host=/nowhere&user=shop&password=s3cret-canary";

    let findings = findings(&stage, &["--database", nowhere]);

    assert_says(&findings[1], "fail", "unavailable", "start it");
    assert!(findings.iter().any(|finding| finding["check"] == "sandbox"), "{findings:#?}");
    assert!(!format!("{findings:?}").contains("s3cret-canary"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_reports_unsafe_server_settings() {
    let server = TestPostgres::start_with(&["autovacuum=off", "synchronous_commit=off"]);
    let stage = Stage::on(server.database());

    assert_says(
        &finding(&stage, "durability"),
        "warn",
        "synchronous_commit is off",
        "set it to on",
    );
    assert_says(&finding(&stage, "vacuum"), "fail", "autovacuum is off", "autovacuum");
    execute(
        &stage.database,
        "alter role postgres set synchronous_commit = on; create role shop; alter role shop set synchronous_commit = off",
    );
    assert_says(
        &finding(&stage, "durability"),
        "warn",
        "weakened for shop",
        "reset synchronous_commit",
    );
    let shared = Stage::postgres();
    assert_says(&finding(&shared, "durability"), "fail", "fsync is off", "set fsync = on");
    // Neon sets this variable. It keeps its log elsewhere, so fsync does not matter there.
    let neon = "do $$ begin execute format('alter database %I set neon.timeline_id = 1', current_database()); end $$";
    execute(&shared.database, neon);
    assert!(
        !finding(&shared, "durability")["found"]
            .as_str()
            .is_some_and(|found| found.contains("fsync is off"))
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_reports_missing_and_unused_indexes_and_disabled_autovacuum() {
    let stage = Stage::postgres();

    execute(
        &stage.database,
        "drop index outbox_due; drop index outbox_dead; drop index outbox_held; create index everybody on outbox (key);
         alter table outbox set (autovacuum_enabled = false);
         insert into outbox (topic, payload, state) select 'a', '{}', 'delivered' from generate_series(1, 1000);
         select pg_stat_force_next_flush()",
    );

    assert_says(
        &finding(&stage, "indexes"),
        "fail",
        "index outbox_due, index outbox_dead, index outbox_held",
        "outboxd migrate",
    );
    assert_says(&finding(&stage, "unused indexes"), "warn", "everybody", "drop");
    assert_says(&finding(&stage, "vacuum"), "fail", "off for the table", "alter table");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_warns_when_dead_rows_pile_up() {
    let stage = Stage::postgres();

    let never = "autovacuum_vacuum_threshold = 1000000000, autovacuum_vacuum_insert_threshold = -1";
    execute(&stage.database, &format!("alter table outbox set ({never})"));
    execute(
        &stage.database,
        "insert into outbox (topic, payload) select 'a', '{}' from generate_series(1, 60000);
         delete from outbox; select pg_stat_force_next_flush()",
    );

    assert_says(&finding(&stage, "vacuum"), "warn", "60000 dead rows", "vacuum the table");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_notes_that_a_role_cannot_vacuum_the_table() {
    let stage = Stage::postgres();
    execute(&stage.database, "create role relay_guest login");

    let owner = finding(&stage, "vacuum");
    let guest = finding_with(&stage, "vacuum", &["--database", &as_role(&stage, "relay_guest")]);

    assert!(
        !owner["found"].as_str().is_some_and(|found| found.contains("autovacuum")),
        "{owner:#}"
    );
    assert_says(&guest, "ok", "its relays leave that to autovacuum", "");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_names_the_pid_age_and_query_of_a_session_that_holds_a_snapshot() {
    let stage = Stage::postgres();
    let runtime = runtime();
    let (mut connection, pid) = runtime.block_on(long_report(&stage.database));

    let warned = finding_with(&stage, "snapshot", &["--snapshot-max", "0s"]);
    let young = finding(&stage, "snapshot");

    assert_says(
        &warned,
        "warn",
        &format!("by pid {pid} (report), idle in transaction"),
        "pg_terminate_backend",
    );
    assert_says(&warned, "warn", "the long report", "");
    assert_says(&young, "ok", " s by pid", "");
    runtime.block_on(async {
        sqlx::raw_sql("rollback").execute(&mut connection).await.expect("rolled back")
    });
    assert_says(
        &finding_with(&stage, "snapshot", &["--snapshot-max", "0s"]),
        "ok",
        "none is open",
        "",
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_suggests_a_grant_if_it_cannot_see_the_session_that_holds_a_snapshot() {
    let stage = Stage::postgres();
    execute(
        &stage.database,
        "create role relay_blind login; grant select, update, delete on outbox to relay_blind;
         grant select, insert, update, delete on outbox_control, outbox_keys, outbox_sleepers to relay_blind;
         grant select on outbox_versions to relay_blind; grant update on sequence outbox_asleep to relay_blind",
    );
    let runtime = runtime();
    let (_connection, pid) = runtime.block_on(long_report(&stage.database));
    let blind = as_role(&stage, "relay_blind");

    let unsure = finding_with(&stage, "snapshot", &["--database", &blind]);
    execute(&stage.database, "grant pg_read_all_stats to relay_blind");
    let sure = finding_with(&stage, "snapshot", &["--database", &blind]);

    assert_says(
        &unsure,
        "warn",
        &format!("for an unknown time by pid {pid} (report)"),
        "grant pg_read_all_stats",
    );
    assert!(
        !unsure["found"].as_str().is_some_and(|found| found.contains("insufficient")),
        "{unsure:#}"
    );
    assert_says(&sure, "ok", &format!(" s by pid {pid} (report), idle in transaction: "), "");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_names_a_prepared_transaction_that_holds_a_snapshot() {
    let stage = Stage::postgres();

    execute(
        &stage.database,
        "begin; insert into outbox (topic, payload) values ('a', '{}'); prepare transaction 'forgotten'",
    );

    let warned = finding_with(&stage, "snapshot", &["--snapshot-max", "0s"]);
    execute(&stage.database, "rollback prepared 'forgotten'");
    assert_says(&warned, "warn", "the prepared transaction 'forgotten'", "rollback prepared");
}

#[test]
#[ignore = "needs PostgreSQL and PgBouncer"]
fn doctor_detects_a_pooler_that_is_not_configured() {
    let stage = Stage::postgres();
    let pooler = TestPgBouncer::shared();
    let pooled = ["--database", &pooler.url_of(&stage.database)];

    assert_says(
        &finding_with(&stage, "pooler", &pooled),
        "warn",
        "pooler in transaction mode",
        "pooler = \"transaction\"",
    );
    let config = std::fs::read_to_string(stage.config()).expect("written");
    std::fs::write(stage.config(), format!("pooler = \"transaction\"\n{config}")).expect("written");
    assert_says(&finding_with(&stage, "pooler", &pooled), "warn", "cannot wake", "listen_database");
    assert_says(
        &finding_with(&stage, "wake-up", &pooled),
        "warn",
        "no notification",
        "listen_database",
    );
    assert_says(
        &finding_with(&stage, "vacuum", &pooled),
        "ok",
        "the server is only reachable through a pooler",
        "",
    );
    std::fs::write(
        stage.config(),
        format!("pooler = \"transaction\"\nlisten_database = {:?}\n{config}", stage.database),
    )
    .expect("written");
    assert_says(&finding_with(&stage, "pooler", &pooled), "ok", "as configured", "");
    assert_says(&finding_with(&stage, "wake-up", &pooled), "ok", "a notification arrives", "");
    let vacuum = finding_with(&stage, "vacuum", &pooled);
    assert!(
        !vacuum["found"].as_str().is_some_and(|found| found.contains("autovacuum")),
        "{vacuum:#}"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_sees_a_listening_relay_and_names_the_privileges_that_a_role_lacks() {
    let stage = Stage::postgres();
    let relay = stage.relay();
    relay.wait_for_log("delivering from");

    let seen = outboxd_test_support::wait_for(outboxd_test_support::stage::PATIENCE, || {
        finding(&stage, "wake-up")["found"]
            .as_str()
            .is_some_and(|found| found.contains("1 relay listens"))
    });

    assert!(seen, "{}", finding(&stage, "wake-up"));
    execute(
        &stage.database,
        "create role relay_lacking login; grant select, update on outbox, outbox_control to relay_lacking",
    );
    let lacking = as_role(&stage, "relay_lacking");
    let lacking = |check| finding_with(&stage, check, &["--database", &lacking]);
    assert_says(
        &lacking("schema"),
        "fail",
        "permission denied for table outbox_versions",
        "outboxd privileges",
    );
    assert_says(&lacking("messages"), "warn", "could not be checked: permission denied", "");
    assert_says(&lacking("retention"), "ok", "delivered messages are kept", "");
    let missing = lacking("privileges");
    assert_says(
        &missing,
        "fail",
        "for delivery",
        "grant select on outbox_versions to relay_lacking",
    );
    execute(&stage.database, missing["advice"].as_str().unwrap().strip_prefix("run: ").unwrap());
    assert_says(&lacking("privileges"), "ok", "all the privileges", "");
    execute(&stage.database, "revoke delete on outbox_replacements from relay_lacking");
    assert_says(&lacking("privileges"), "warn", "purging replace keys", "outbox_replacements");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_reports_a_missing_schema_privilege_and_continues_with_other_checks() {
    let stage = Stage::postgres();
    execute(
        &stage.database,
        "create role relay_outside login; revoke usage on schema public from public",
    );
    let outside = as_role(&stage, "relay_outside");
    let outside =
        |check| finding_with(&stage, check, &["--database", &outside, "--table", "public.outbox"]);

    assert_says(
        &outside("schema"),
        "fail",
        "permission denied for schema public",
        "outboxd privileges",
    );
    assert_says(
        &outside("privileges"),
        "fail",
        "permission denied for schema public",
        "outboxd privileges",
    );
    assert_says(&outside("snapshot"), "ok", "", "");
}
