//! Guards on PostgreSQL as it is hosted, replicated and migrated to.

use outboxd_test_support::disk::SmallDisk;
use outboxd_test_support::docs::blocks;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{Session, execute, number};
use outboxd_test_support::stage::Stage;
use serde_json::Value;

const DEFAULT_PRIVILEGES: &str = "
    alter default privileges grant all on tables to anon, authenticated, member, service_role;
    alter default privileges grant all on functions to anon, authenticated, member, service_role;
    alter default privileges grant all on sequences to anon, authenticated, member, service_role";

fn supabase() -> TestPostgres {
    let server = TestPostgres::start();
    server.execute(
        "create role anon; create role authenticated; create role member; create role service_role bypassrls;
        create role authenticator noinherit in role anon, authenticated, member, service_role;
        create schema auth; grant usage on schema auth to public;
        create function auth.uid() returns uuid language sql return current_setting('request.jwt.claim.sub')::uuid",
    );
    server.execute(DEFAULT_PRIVILEGES);
    server
}

/// Counts the objects on which the roles of browsers were granted anything.
fn exposed(database: &str) -> i64 {
    let lists = "select relacl::text as acl from pg_class union all select proacl::text from pg_proc union all select attacl::text from pg_attribute";
    number(
        database,
        &format!("select count(*) from ({lists}) as a where acl ~ '(anon|authenticated|member)='"),
    )
}

fn advice(stage: &Stage, check: &str) -> Option<String> {
    let findings: Vec<Value> =
        serde_json::from_str(&stage.outboxd(&["doctor", "--json"]).stdout).unwrap();
    let advice = findings.iter().find(|finding| finding["check"] == check)?["advice"].as_str()?;
    Some(advice.trim_start_matches("run: ").into())
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_new_outbox_gives_browsers_nothing_and_the_guides_trigger_publishes_for_a_signed_in_user() {
    let server = supabase();
    let stage = Stage::on(server.url());
    let second = stage.outboxd(&["migrate", "--table", "second"]).stderr;
    execute(&stage.database, &stage.outboxd(&["migrate", "--print", "--table", "printed"]).ok());

    assert!(
        second.contains("withheld from roles that serve browsers: anon, authenticated, member\n"),
        "{second}"
    );
    assert_eq!((exposed(&stage.database), advice(&stage, "exposure")), (0, None));
    for statement in [
        "select from outbox",
        "select from outbox_endpoint_deliveries",
        "select outbox_publish('a', '1')",
        "select outbox_cancel('a', 'b')",
        "select outbox_endpoint_add('a', 'https://a.example')",
        "select setval('outbox_seq', 1)",
    ] {
        let error = Session::open(&stage.database)
            .unwrap()
            .execute(&format!("set role anon; {statement}"))
            .unwrap_err();
        assert!(error.to_string().contains("permission denied"), "{statement}: {error}");
    }
    execute(
        &stage.database,
        "create table adopted (id uuid primary key, topic text not null, payload jsonb not null)",
    );
    stage.configure("[retention]\ndelivered = 'never'");
    assert!(
        stage
            .outboxd(&["migrate", "--adopt", "--table", "adopted"])
            .stderr
            .contains("revoke all on table public.adopted from")
    );
    assert_eq!(exposed(&stage.database), 1, "an adopted table keeps its grants");
    execute(&stage.database, blocks(include_str!("../../docs/guides/supabase.md"), "sql")[0]);
    let sign_in = "set role authenticated; select set_config('request.jwt.claim.sub', gen_random_uuid()::text, true)";
    execute(
        &stage.database,
        &format!(
            "{sign_in}; insert into orders (item) values ('book'); set role service_role; select from outbox"
        ),
    );
    assert_eq!(
        number(&stage.database, "select count(*) from outbox where payload ->> 'item' = 'book'"),
        1
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_outbox_keeps_its_grants_and_each_warning_has_the_fix() {
    let server = supabase();
    let stage = Stage::on(server.url());
    for grant in [
        "grant select on all tables in schema public to anon; grant all on all functions in schema public to anon",
        "grant select (payload) on outbox to anon",
        "grant select on outbox to public",
        "create role readers role anon; grant select on outbox to readers",
    ] {
        execute(&stage.database, grant);
        execute(&stage.database, &stage.outboxd(&["migrate", "--print"]).ok());
        let logs =
            [&["migrate"][..], &["run", "--once"]].map(|command| stage.outboxd(command).stderr);

        let reads = || {
            Session::open(&stage.database)
                .unwrap()
                .execute("set role anon; select payload from outbox")
                .is_ok()
        };
        let fix = advice(&stage, "exposure").expect(grant);
        assert!(
            reads() && logs.iter().all(|log| log.contains(": anon") && log.contains(&fix)),
            "{grant}: {logs:?}"
        );
        execute(&stage.database, &fix);
        assert_eq!(
            (reads(), exposed(&stage.database), advice(&stage, "exposure")),
            (false, 0, None),
            "{grant}"
        );
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_relay_refuses_an_outbox_with_the_grants_of_a_restore_until_a_migration_revokes_them() {
    let server = supabase();
    let stage = Stage::on(server.url());
    execute(
        &stage.database,
        "grant all on all tables in schema public to anon; grant all on all functions in schema public to anon",
    );

    let refused = stage.outboxd(&["run", "--once"]).fails(1);
    let migrated = stage.outboxd(&["migrate"]).ok();

    assert!(refused.contains("\"outboxd migrate\" as the outbox's owner"), "{refused}");
    assert!(migrated.contains("had all privileges: anon"), "{migrated}");
    assert_eq!(exposed(&stage.database), 0);
    stage.outboxd(&["run", "--once"]).ok();
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_restarted_sequence_is_advanced_with_the_messages_that_were_published_since() {
    let stage = Stage::postgres();
    let receiver = Receiver::start();
    stage.install_ordered_webhook(&receiver.url("/"));
    let publish = |number: u32| {
        stage.outboxd(&["publish", "orders", "--key", "k", "--payload", &number.to_string()]).ok()
    };
    execute(&stage.database, "select setval('outbox_seq', 100)");
    publish(0);

    for (number, command) in [(1, &["migrate"][..]), (3, &["run", "--once"])] {
        execute(&stage.database, "alter sequence outbox_seq restart");
        publish(number);
        assert!(stage.outboxd(command).stderr.contains("has been advanced"));
        publish(number + 1);
    }

    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(
        Vec::from_iter(receiver.received().iter().map(|request| request.json())),
        [0, 1, 2, 3, 4]
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_fails_exactly_if_a_publication_stops_updates() {
    let stage = Stage::postgres();
    execute(
        &stage.database,
        "create publication changes for all tables; alter table outbox_endpoints replica identity full",
    );
    let update =
        || Session::open(&stage.database).unwrap().execute("update outbox_endpoints set url = url");

    let fix = advice(&stage, "publication");

    assert_eq!(fix.is_some(), update().is_err());
    fix.iter().for_each(|fix| execute(&stage.database, fix));
    update().unwrap();
}

#[test]
#[ignore = "needs PostgreSQL and root"]
fn doctor_fails_on_a_full_disk() {
    let disk = SmallDisk::mount(100);
    let server = TestPostgres::start_in(disk.folder(), &[]);
    let stages =
        [server.url(), format!("sqlite:{}/outbox.db", disk.folder().display())].map(Stage::on);
    // An application has the file open.
    let mut application = Session::open(&stages[1].database).unwrap();
    application.execute("select * from outbox").unwrap();
    assert!(stages.iter().all(|stage| advice(stage, "disk").is_none()));

    disk.fill();

    assert_eq!(stages.each_ref().map(|stage| advice(stage, "disk").is_some()), [true; 2]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_does_not_advise_dropping_the_index_of_keys() {
    let stage = Stage::postgres();
    stage.outboxd(&["migrate", "--index-keys"]).ok();
    let rows = "insert into outbox (topic, payload) select 'a', '1' from generate_series(1, 1000)";
    execute(
        &stage.database,
        &format!(
            "create index never_read on outbox (attempts); {rows}; select pg_stat_force_next_flush()"
        ),
    );

    let findings = stage.outboxd(&["doctor", "--all"]).stdout;

    assert!(findings.contains("never_read") && !findings.contains("outbox_by_key"), "{findings}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_guides_import_keeps_topics_and_states_and_continues_after_an_invalid_row() {
    let stage = Stage::postgres();
    let import = blocks(include_str!("../../docs/guides/migrating-webhooks.md"), "sql")[0];
    execute(
        &stage.database,
        "create table old_webhooks (id serial, customer_id int, url text, topics text[], enabled bool, secret text default repeat('s', 32),
            headers jsonb default '{\"a\": \"b\"}', config jsonb);
        insert into old_webhooks (customer_id, url, topics, enabled)
        values (1, 'no url', null, true), (2, 'https://a.example', '{orders.*}', false), (3, 'https://b.example', null, true);
        insert into old_webhooks (customer_id, url, enabled, secret) values (4, 'https://d.example', true, null);
        update old_webhooks set config = '{\"format\": \"slack\"}' where id = 3",
    );
    let count = |condition: &str| {
        number(&stage.database, &format!("select count(*) from outbox_endpoints where {condition}"))
    };

    execute(&stage.database, import);
    assert_eq!([count("true"), count("state = 'disabled' and topics = '{orders.*}'")], [2, 1]);

    execute(
        &stage.database,
        &format!("update old_webhooks set url = 'https://c.example' where id = 1; {import}"),
    );
    assert_eq!([count("true"), count("headers ->> 'a' = 'b'")], [3, 3]);
    assert_eq!(count("config ->> 'format' = 'slack'"), 1);
}
