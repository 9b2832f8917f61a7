//! The commands with `[outboxes]`: discovery, one view of all outboxes, and changes that must name
//! theirs.

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use crate::on_every_database;
use outboxd_test_support::sql::{database_name, execute};
use outboxd_test_support::stage::{PATIENCE, Stage};

on_every_database! {
    a_query_finds_outboxes_and_bad_rows_are_skipped,
    a_query_cannot_write_and_its_rows_are_limited,
}

fn configure(stage: &Stage, outboxes: &str) {
    std::fs::write(stage.config(), format!("admin = \"off\"\n{outboxes}")).unwrap();
}

/// One file for each name that `query` returns from the stage's database.
fn discover_files(stage: &Stage, query: &str) {
    let discover = format!("{{ database = {:?}, query = {query:?} }}", stage.database);
    configure(
        stage,
        &format!("[outboxes.tenants]\ndatabase = \"sqlite:{{name}}.db\"\ndiscover = {discover}"),
    );
}

/// Migrated outboxes `a` and `b`, each with one message, whose IDs are returned.
fn two_files() -> (Stage, [String; 2]) {
    let stage = Stage::sqlite();
    configure(
        &stage,
        "[outboxes]\na = { database = 'sqlite:a.db' }\nb = { database = 'sqlite:b.db' }",
    );
    stage.outboxd(&["migrate"]).ok();
    let ids = ["a", "b"].map(|outbox| publish(&stage, outbox));
    (stage, ids)
}

fn publish(stage: &Stage, outbox: &str) -> String {
    stage
        .outboxd(&[
            "publish",
            "orders",
            "--outbox",
            outbox,
            "--payload",
            &json!({ "of": outbox }).to_string(),
        ])
        .ok()
        .trim()
        .into()
}

/// One field of each item that a command lists.
fn column(stage: &Stage, args: &[&str], field: &str) -> Value {
    let items: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&[args, &["--json"]].concat()).ok()).unwrap();
    items.iter().map(|item| item[field].clone()).collect()
}

fn a_query_finds_outboxes_and_bad_rows_are_skipped(stage: Stage) {
    let names = "('acme'), ('acme'), (null), ('../outside'), ('a?mode=memory'), ('Globex-2')";
    execute(
        &stage.database,
        &format!("create table tenants (name varchar(40)); insert into tenants values {names}"),
    );
    discover_files(&stage, "select name from tenants; ");

    let skipped = stage.outboxd(&["migrate"]);
    assert!(
        skipped.stderr.contains("--outbox tenants") && !stage.path().join("acme.db").exists(),
        "{}",
        skipped.stderr
    );
    let migrated = stage.outboxd(&["migrate", "--outbox", "tenants"]);

    for warning in [
        "NULL",
        "\"acme\" is returned twice",
        "\"../outside\" is skipped",
        "\"a?mode=memory\" is skipped",
    ] {
        assert!(migrated.stderr.contains(warning), "{warning}: {}", migrated.stderr);
    }
    assert_eq!(migrated.ok().matches("was created").count(), 2);
    publish(&stage, "tenants/Globex-2");
    assert_eq!(column(&stage, &["stats"], "outbox"), json!(["tenants/Globex-2"]));
    discover_files(&stage, "select 7");
    assert!(stage.outboxd(&["migrate", "--outbox", "*"]).ok().starts_with("tenants/7: "));
    discover_files(&stage, "select name from tenants where 1 = 0");
    assert_eq!(
        stage.outboxd(&["migrate", "--outbox", "*"]).ok(),
        "",
        "a deployment before the first tenant succeeds"
    );
    assert_eq!(
        column(&stage, &["stats", "--outbox", "tenants/Globex-2"], "pending"),
        json!([1]),
        "it can still be inspected"
    );
}

fn a_query_cannot_write_and_its_rows_are_limited(stage: Stage) {
    let digits = "(0), (1), (2), (3), (4), (5), (6), (7), (8), (9)";
    execute(&stage.database, &format!("create table d (n integer); insert into d values {digits}"));
    let error = |query: &str| {
        discover_files(&stage, query);
        stage.outboxd(&["migrate", "--outbox", "tenants"]).fails(1)
    };

    for query in [
        "delete from d",
        "delete from d returning n",
        "select 1; commit; delete from d",
        "drop table d",
    ] {
        assert!(error(query).contains("discovery of tenants"), "{query}");
    }
    let missing = error("select name from nowhere");
    assert!(missing.contains("nowhere") && !missing.contains("outboxd migrate"), "{missing}");
    let many = error("select a.n from d a, d b, d c, d e, d f");
    assert!(many.contains("more than 10000 rows"), "{many}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn schemas_keep_their_case_and_one_that_fails_stops_no_other() {
    let stage = Stage::postgres();
    execute(
        &stage.database,
        r#"create table tenants (name text); insert into tenants values ('C2'), ('c2'), ('legacy'), ('missing'), ('z-1');
           create schema "C2"; create schema c2; create schema "z-1";
           create schema legacy; create table legacy.outbox (id uuid primary key, topic text, payload jsonb)"#,
    );
    let entry = "table = '{name}.outbox'\nmigrate = 'auto'\ndiscover = { query = 'select name from tenants' }";
    configure(&stage, &format!("[outboxes.t]\ndatabase = {:?}\n{entry}", stage.database));

    let errors = stage.outboxd(&["migrate"]).fails(1);

    assert!(
        errors.contains("t/legacy: ")
            && errors.contains("did not create it")
            && errors.contains("t/missing: "),
        "{errors}"
    );
    for outbox in ["t/C2", "t/c2", "t/z-1"] {
        publish(&stage, outbox);
    }
    assert_eq!(column(&stage, &["ls"], "outbox"), json!(["t/z-1", "t/c2", "t/C2"]));
    let columns = "select count(*) from information_schema.columns where table_schema = 'legacy'";
    assert_eq!(outboxd_test_support::sql::number(&stage.database, columns), 3);
}

#[test]
#[ignore = "needs MariaDB"]
fn databases_are_discovered_by_show_on_mysql() {
    let stage = Stage::sqlite();
    let database = TestMySql::shared().database();
    let name = database_name(&database);
    let discover =
        format!("{{ database = {database:?}, query = \"show databases like '{name}'\" }}");
    configure(
        &stage,
        &format!(
            "[outboxes.t]\ndatabase = {:?}\ndiscover = {discover}",
            database.replacen(name, "{name}", 1)
        ),
    );

    stage.outboxd(&["migrate", "--outbox", "t"]).ok();

    assert_eq!(stage.show(&publish(&stage, &format!("t/{name}")))["outbox"], format!("t/{name}"));
}

#[test]
fn commands_that_read_cover_all_outboxes_unless_narrowed() {
    let (stage, [in_a, in_b]) = two_files();

    assert_eq!(column(&stage, &["stats"], "outbox"), json!(["a", "b"]));
    assert_eq!(column(&stage, &["ls"], "id"), json!([in_b, in_a]));
    assert_eq!(column(&stage, &["ls", "--limit", "1", "--after", &in_b], "outbox"), json!(["a"]));
    assert_eq!(column(&stage, &["ls", "--outbox", "b"], "id"), json!([in_b]));
    assert_eq!(stage.show(&in_b[28..])["outbox"], "b");
    assert!(stage.outboxd(&["ls"]).ok().starts_with("outbox  id"));
    assert!(
        stage.outboxd(&["stats", "--outbox", "c"]).fails(2).contains("\"c\" is not configured")
    );
    assert_eq!(column(&stage, &["ls", "--database", "sqlite:a.db"], "outbox"), json!([null]));
}

#[test]
fn a_change_needs_an_id_or_an_outbox() {
    let (stage, [in_a, in_b]) = two_files();
    let ambiguous: [&[&str]; 5] = [
        &["publish", "orders"],
        &["pause", "orders"],
        &["messages", "discard", "--all"],
        &["purge"],
        &["keys", "skip", "orders", "k"],
    ];

    for args in ambiguous {
        assert!(
            stage.outboxd(args).fails(2).contains("choose one with --outbox (a, b)"),
            "{args:?}"
        );
    }
    assert_eq!(column(&stage, &["changes"], "action"), json!([]));
    stage.outboxd(&["publish", "orders", "--outbox", "*"]).fails(2);
    stage.outboxd(&["messages", "discard", &in_a, "--outbox", "b"]).fails(1);
    stage.outboxd(&["messages", "discard", &in_a, &in_b]).ok();
    stage.outboxd(&["redrive", "--reason", "discarded", "--outbox", "a"]).ok();
    assert_eq!(column(&stage, &["ls"], "state"), json!(["dead", "pending"]));
    stage.outboxd(&["pause", "orders", "--outbox", "*"]).ok();
    assert_eq!(column(&stage, &["stats"], "paused"), json!([true, true]));
}

#[test]
fn an_id_in_two_copies_of_a_database_changes_neither() {
    let (stage, [id, _]) = two_files();
    let copy = stage.path().join("copy.db");
    execute(
        &format!("sqlite:{}", stage.path().join("a.db").display()),
        &format!("vacuum into '{}'", copy.display()),
    );
    configure(
        &stage,
        "[outboxes]\na = { database = 'sqlite:a.db' }\ncopy = { database = 'sqlite:copy.db' }",
    );

    assert!(
        stage.outboxd(&["messages", "discard", &id]).fails(1).contains("fits several messages")
    );

    assert_eq!(column(&stage, &["ls"], "state"), json!(["pending", "pending"]));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_frozen_server_and_a_second_name_are_reported_beside_the_others() {
    let (stage, [id, _]) = two_files();
    let server = TestPostgres::start();
    let frozen = format!("{}&password=canary", server.url());
    let mut outboxes = "[outboxes]\na = { database = 'sqlite:a.db' }\nb = { database = 'sqlite:b.db' }\nb2 = { database = 'sqlite:./b.db' }".to_owned();
    outboxes.extend((0..40).map(|number| {
        format!("\nfrozen{number} = {{ database = {frozen:?}, table = 'o{number}' }}")
    }));
    configure(&stage, &outboxes);
    server.freeze();

    let [stats, listed, doctor] = std::thread::scope(|scope| {
        let stage = &stage;
        ["stats", "ls", "doctor"]
            .map(|command| scope.spawn(move || stage.outboxd(&[command])))
            .map(|run| run.join().unwrap())
    });

    server.thaw();
    for output in [&stats, &listed, &doctor] {
        assert!(!output.stdout.contains("canary") && !output.stderr.contains("canary"));
    }
    assert!(
        listed.stderr.contains("is left out") && listed.stdout.contains(&id),
        "{}",
        listed.stderr
    );
    assert_eq!(doctor.status.code(), Some(1));
    for shown in [stats.ok(), doctor.stdout] {
        assert_eq!(shown.matches("the database is unavailable").count(), 40, "{shown}");
        assert_eq!(shown.matches("is the same table").count(), 1, "{shown}");
        assert_eq!(shown.matches("no response within").count(), 40, "{shown}");
    }
}

#[test]
fn a_relay_keeps_its_outboxes_while_discovery_fails_and_shows_why() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    execute(
        &stage.database,
        "create table tenants (name text); insert into tenants values ('acme')",
    );
    let discover = format!(
        "{{ database = {:?}, query = 'select name from tenants', interval = '1s' }}",
        stage.database
    );
    std::fs::write(stage.path().join("url"), "sqlite:{name}.db\n").unwrap();
    let sandbox = "[sandbox]\nprivate_networks = ['127.0.0.0/8']";
    configure(
        &stage,
        &format!(
            "{sandbox}\n[outboxes.t]\ndatabase = {{ file = 'url' }}\nmigrate = 'auto'\ndiscover = {discover}"
        ),
    );
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let address = relay.admin();
    let shows = |text: &str| {
        wait_for(PATIENCE, || {
            outboxd_test_support::http::get(&address, "/api/outboxes").contains(text)
        })
    };
    assert!(shows(r#""error":null"#));

    for (statement, why) in
        [("delete from tenants", "no rows"), ("drop table tenants", "no such table")]
    {
        execute(&stage.database, statement);
        assert!(shows(why), "{}", relay.log());
        let id = stage
            .outboxd(&[
                "publish",
                "verbs",
                "--outbox",
                "t/acme",
                "--payload",
                r#"{"do": "succeed"}"#,
            ])
            .ok();
        assert!(wait_for(PATIENCE, || outboxd_test_support::http::get(
            &address,
            &format!("/api/messages/{}", id.trim())
        )
        .contains(r#""state":"delivered""#)));
    }

    assert_eq!(relay.log().matches("the last list stays in use").count(), 2, "{}", relay.log());
}
