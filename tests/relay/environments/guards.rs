//! The guards between environments hold for every command, tenant and plugin.

use std::io::{Read as _, Write as _};

use outboxd_test_support::http::{generated_token, get, wait_until};
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::{Finished, PATIENCE, Stage};
use outboxd_test_support::wait_for;

use super::{built_in, run_with, write};

fn run_in(stage: &Stage, environment: &str, line: &str) -> Finished {
    run_with(stage, &[("OUTBOXD_ENVIRONMENT", environment)], line)
}

/// Returns the status of a request to the admin address.
fn status(admin: &str, line: &str, token: &str) -> u16 {
    let mut stream = std::net::TcpStream::connect(admin).unwrap();
    write!(stream, "{line} HTTP/1.0\r\nHost: {admin}\r\nAuthorization: Bearer {token}\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{{}}").unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start[9..]).parse().unwrap()
}

#[test]
fn no_command_of_one_environment_changes_anothers_outbox() {
    let stage = Stage::any();
    run_in(&stage, "production", "environment stamp").ok();
    let id = stage.publish("orders", "1");

    for line in [
        "migrate",
        "publish orders --payload 1",
        "messages discard --topic orders",
        &format!("messages discard {id}"),
        "redrive --topic orders",
        &format!("replay {id}"),
        "purge",
        "purge --key k --yes",
        "pause orders",
        "keys skip orders k",
        "endpoints add acme https://acme.example",
    ] {
        let error = run_in(&stage, "staging", line).fails(1);
        assert!(
            error.contains("belongs to the environment \"production\"")
                && error.contains("outboxd.toml:1"),
            "{line}: {error}"
        );
    }

    for line in
        ["ls", "endpoints list", "environment show", "messages discard --topic orders --dry-run"]
    {
        run_in(&stage, "staging", line).ok();
    }
    assert_eq!(number(&stage.database, "select count(*) from outbox where state = 'pending'"), 1);
    let script = run_with(
        &stage,
        &[("DATABASE_URL", stage.configured_database())],
        "messages discard --topic orders",
    );
    assert!(script.stderr.contains("from DATABASE_URL"), "{}", script.stderr);
    assert_eq!(stage.show(&id)["reason"], "discarded");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn adopt_refuses_a_database_that_its_file_does_not_name_or_that_a_relay_delivers_from() {
    let production = Stage::postgres();
    write(&production, "orders.toml", &built_in("print", ""));
    run_in(&production, "production", "environment stamp").ok();
    let adopt = "environment adopt --discard-waiting --yes";
    let variables =
        [("OUTBOXD_ENVIRONMENT", "staging"), ("OUTBOXD_DATABASE", &production.database)];
    let staging = Stage::sqlite();
    assert!(
        run_with(&staging, &variables, adopt).fails(1).contains("again without OUTBOXD_DATABASE")
    );

    let relay = production.relay_in(&[("OUTBOXD_ENVIRONMENT", "production")]);
    production.wait_until(&production.publish("orders", "1"), "delivered");
    assert!(run_in(&production, "staging", adopt).fails(1).contains("it may be the original"));
    production.outboxd(&["migrate", "--table", "copy"]).ok();
    run_in(&production, "staging", "environment adopt --yes --table copy").ok();

    relay.terminate();
    assert!(wait_for(PATIENCE, || run_in(&production, "staging", adopt).status.success()));
}

#[test]
fn an_idle_relay_reports_another_environments_outbox_and_changes_nothing_until_it_is_adopted() {
    // On PostgreSQL, `environment adopt` sees the connected relay and refuses.
    let stage = Stage::sqlite();
    write(&stage, "orders.toml", &built_in("print", ""));
    let relay = stage.start(&["--admin", "127.0.0.1:0"], &[("OUTBOXD_ENVIRONMENT", "staging")]);
    let admin = relay.admin();

    run_in(&stage, "production", "environment adopt --yes").ok();

    wait_until(&admin, "/readyz", "not ready: the outbox belongs to the environment");
    assert!(get(&admin, "/").contains("This relay delivers nothing"));
    assert!(get(&admin, "/metrics").contains("outboxd_delivery_stopped 1"));
    assert_eq!(
        status(&admin, "POST /api/messages/actions/redrive", &generated_token(&admin).unwrap()),
        503
    );
    write(&stage, "orders.toml", &built_in("print", "schedule.cron = '* * * * * *'"));
    std::thread::sleep(std::time::Duration::from_secs(3));
    let ticks = || number(&stage.database, "select count(*) from outbox");
    assert_eq!(ticks(), 0);
    run_in(&stage, "staging", "environment adopt --yes").ok();
    wait_until(&admin, "/readyz", "HTTP/1.1 200");
    assert!(wait_for(PATIENCE, || ticks() > 0));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_tenant_without_an_environment_inherits_that_of_the_other_tenants() {
    let stage = Stage::postgres();
    let entry = "table = '{name}.outbox'\ndiscover.query = 'select name from tenants'";
    std::fs::write(
        stage.config(),
        format!("[outboxes.tenants]\ndatabase = {:?}\n{entry}", stage.database),
    )
    .unwrap();
    write(&stage, "orders.toml", &built_in("print", ""));
    execute(&stage.database, "create table tenants (name text)");
    let sign_up = |name: &str| {
        execute(
            &stage.database,
            &format!("create schema {name}; insert into tenants values ('{name}')"),
        );
        run_in(&stage, "production", &format!("migrate --outbox tenants/{name}")).ok();
    };
    let late_belongs_to =
        |name| run_in(&stage, "", "environment show --outbox tenants/late").ok().contains(name);
    let lose_stamp = || execute(&stage.database, "delete from late.outbox_control");
    sign_up("early");
    run_in(&stage, "production", "environment stamp --outbox *").ok();

    sign_up("late");
    assert!(late_belongs_to("production"));
    lose_stamp();
    run_in(&stage, "production", "run --once").ok();
    assert!(late_belongs_to("production"));

    lose_stamp();
    run_in(&stage, "production", "publish orders --payload 1 --outbox tenants/late").ok();
    run_in(&stage, "staging", "run --once").fails(1);
    run_in(&stage, "staging", "run --once --outbox tenants/late").fails(1);
    run_in(&stage, "staging", "pause orders --outbox tenants/late").fails(1);
    for (environment, is_refused) in [("staging", true), ("production", false)] {
        let report = run_in(&stage, environment, "doctor --outbox tenants/late").stdout;
        assert_eq!(
            report.contains("tenants/late: the outbox belongs to the environment"),
            is_refused,
            "{report}"
        );
    }
    assert_eq!(
        run_in(&stage, "staging", "doctor").stdout.matches("belongs to the environment").count(),
        2
    );
    run_in(&stage, "staging", "environment adopt --outbox * --discard-waiting --yes").ok();
    assert!(late_belongs_to("staging"));
    assert_eq!(
        number(&stage.database, "select count(*) from late.outbox where reason = 'discarded'"),
        1
    );
}

#[test]
fn an_unused_override_holds_back_only_a_plugin_that_is_new_to_its_environment() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    stage.configure(&format!("[plugin.old-name]\nsettings.url = '{}'", receiver.url("/staging")));
    stage.install_webhook(&receiver.url("/production"));
    let delivers = |environment| {
        run_in(&stage, environment, "environment adopt --yes").ok();
        let id = stage.publish("orders", "1");
        let log = run_in(&stage, environment, "run --once").stderr;
        let is_delivered = stage.show(&id)["state"] == "delivered";
        assert_ne!(log.contains("renamed owner of [plugin.old-name]"), is_delivered, "{log}");
        execute(&stage.database, "delete from outbox");
        is_delivered
    };

    assert!(!delivers(""), "without an environment");
    stage.replace_setting("settings.url", "settings.region");
    assert!(delivers("production"), "the override is another plugin's");
    stage.replace_setting("settings.region", "settings.url");
    assert!(!delivers("staging") && !delivers("staging"), "in a copy");
    write(&stage, "webhook.toml", "broken");
    assert!(!delivers("staging"), "as the last good version");
    assert!(delivers("production"), "it has run there before");
}

#[test]
fn a_deleted_token_is_revoked_and_repeated_requests_with_it_lock_nobody_out() {
    let stage = Stage::sqlite();
    let [admin_token, viewer_token] = ["a", "v"].map(|letter| letter.repeat(32));
    for (file, text) in
        [("admin", &*admin_token), ("viewer", &viewer_token), ("key", "signing-key \n")]
    {
        std::fs::write(stage.path().join(file), text).unwrap();
    }
    stage.replace_setting(
        "admin = \"off\"",
        "admin_token.file = 'admin'\nadmin_read_only_token.file = 'viewer'\nsecrets.KEY.file = 'key'",
    );
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    let read = |token: &str| status(&admin, "GET /api/stats", token);
    assert!(relay.log().contains("secret \"KEY\" starts or ends with white space"));
    assert_eq!(read(&viewer_token), 200);

    std::fs::remove_file(stage.path().join("viewer")).unwrap();
    relay.wait_for_log("admin_read_only_token is revoked");

    assert!((0..20).all(|_| read(&viewer_token) == 401));
    assert_eq!([read(""), read(&admin_token)], [401, 200]);
    std::fs::write(stage.path().join("viewer"), &viewer_token).unwrap();
    assert!(wait_for(PATIENCE, || read(&viewer_token) == 200));
}
