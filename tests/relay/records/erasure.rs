//! Secrets and a person's address are planted everywhere. No secret is stored, and an erasure
//! leaves only a follow-up.

use outboxd_test_support::http::{get, post, wait_until};
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{dump, execute, number};
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::wait_for;
use serde_json::json;

use super::*;

crate::on_every_database! {
    no_secret_is_stored_and_an_erasure_leaves_nothing,
    the_audit_log_loses_the_filters_that_found_an_erased_message,
}

/// Without a digit or an `@`, a cause keeps it as it is.
const NAME: &str = "erika.muster";
const ADDRESS: &str = "erika.muster@example.com";

/// Every secret contains `canary`.
const HANDLER: &str = r#"const read = o.readSecret('READ');
    const token = o.post(url + '/login', { client_secret: 'canary-in-a-field', link: 'https://a.example/f?token=canary-link1' }).json().access_token;
    const headers = { authorization: `Bearer ${o.secret('KEY')}`, 'x-read': read, 'x-echo': token, 'X-Shop-Api-Key': 'canary-written1', 'x-to': data.to };
    o.request('POST', url + '/quiet', { 'x-hub-signature-256': 'canary-signature' }, new Uint8Array([0, ...new TextEncoder().encode(read)]));
    o.post(url + '/quiet', { assertion: o.signJwt({ sub: 'a' }, { secret: 'KEY', algorithm: 'HS256' }) });
    o.post(`${url}/${data.to.split('@')[0]}/${read}?key=${o.secret('KEY')}`, { ...data, [read]: [btoa(read), encodeURIComponent(read)] }, headers);
    o.log(read, token, data.to);
    o.save(data);
    if (data.fails) throw o.cancel(`no account for ${data.to.split('@')[0]}: ${data.to} ${read}`);
    o.publish('receipts', data);"#;

fn plant(stage: &Stage, target: &Receiver) {
    target.answer(|request| match request.path.as_str() {
        "/in/login" => Answer::status(200)
            .header("set-cookie", "id=canary-cookie")
            .body(r#"{"access_token": "canary-token-1"}"#),
        "/in/quiet" => Answer::status(204),
        path => Answer::status(if path.starts_with("/in") { 200 } else { 500 })
            .header("x-path", path)
            .body(format!("{} {path} {:?}", request.json(), request.headers)),
    });
    write(stage, "key", "canary-key-0123456789-0123456789-0123");
    write(stage, "read", "canary+read=9876543210");
    stage.configure("read_secrets = ['READ']\n[secrets]\nKEY.file = 'key'\nREAD.file = 'read'");
    let grants = "grants.read_secrets = ['READ']\ngrants.secrets.KEY = ['http://127.0.0.1:*']\ngrants.publish = ['receipts']";
    manifest(
        stage,
        "plugins/mail",
        target,
        &format!(
            "{FULL}subscribe = ['orders']\nordered = true\nretry.dead_letter_topic = 'dead'\n{grants}"
        ),
    );
    handler(stage, "plugins/mail", HANDLER);
    super::events::hooks(stage, target, &[], FULL);
    run(
        stage,
        &format!(
            "endpoints add acme {} --header x-own=canary-endpoint",
            target.url("/hook/canary0123456789abcdefgh?t=canary123")
        ),
    );

    let values = format!(
        r#"'orders', '{ADDRESS}', '{{"to": "{ADDRESS}"}}', '{ADDRESS}', '{{"tenant": "acme"}}'"#
    );
    execute(
        &stage.database,
        &match stage.database.split(':').next() {
            Some("sqlite") => {
                format!(
                    "insert into outbox_replace (topic, replace_key, payload, key, headers) values ({values})"
                )
            }
            Some("mysql") => {
                format!("begin; call outbox_replace({values}, null, null, null); commit")
            }
            _ => format!(
                "begin; create temp table orders (); select outbox_replace({values}); commit"
            ),
        },
    );
    let payload = json!({ "to": ADDRESS, "fails": true });
    run(
        stage,
        &format!(
            "publish orders --key {ADDRESS} --dedup-key {ADDRESS} --header tenant=acme --header to={ADDRESS} --payload {payload}"
        ),
    );
    run(stage, &format!("redrive --key {ADDRESS} --header to={ADDRESS} --text {NAME}"));
}

fn tables_with<'a>(dump: &'a str, text: &str) -> Vec<&'a str> {
    let mut tables = Vec::from_iter(
        dump.lines().filter(|row| row.contains(text)).filter_map(|row| row.split(' ').next()),
    );
    tables.dedup();
    tables
}

fn no_secret_is_stored_and_an_erasure_leaves_nothing(stage: Stage) {
    let target = Receiver::start();
    plant(&stage, &target);
    let relay = stage.relay();
    let unfinished = "select count(*) from outbox where topic not in ('dead', 'receipts') and state not in ('delivered', 'dead')";
    assert!(
        wait_for(PATIENCE, || number(&stage.database, unfinished) == 0),
        "{}",
        run(&stage, "ls")
    );
    relay.terminate();

    let before = dump(&stage.database);
    assert_eq!(tables_with(&before, "canary"), ["outbox_endpoints"], "{before}");
    let jwt = target
        .received()
        .iter()
        .find_map(|request| request.json()["assertion"].as_str().map(String::from))
        .unwrap();
    for encoded in ["Y2FuYXJ5K3Jl", jwt.rsplit('.').next().unwrap()] {
        assert!(!before.contains(encoded), "{encoded}: {before}");
    }
    assert_contains(&before, &["Bearer {{secret:KEY}}"]);
    assert_contains(
        &tables_with(&before, NAME).join(" "),
        &["_endpoints", "_interventions", "_keys", "_replacements", "_tallies"],
    );

    // An open connection keeps SQLite from deleting the WAL when the command ends.
    let mut application = outboxd_test_support::sql::Session::open(&stage.database).unwrap();
    application.execute("update outbox set attempts = attempts + 1").unwrap();
    stage.outboxd(&["purge", "--key", ADDRESS, "--yes"]).ok();
    assert_eq!(number(&stage.database, "select count(*) from outbox where topic = 'dead'"), 0);
    let erased = stage.outboxd(&["purge", "--key", ADDRESS, "--include-waiting", "--yes"]);

    assert!(erased.status.success() && !erased.stderr.contains("may remain"), "{}", erased.stderr);
    assert!(std::fs::read(stage.path().join("outbox.db-wal")).unwrap_or_default().is_empty());
    let after = dump(&stage.database);
    let left = Vec::from_iter(after.lines().filter(|row| row.contains(NAME)));
    assert!(left.is_empty(), "{left:#?}");
}

#[test]
fn no_record_has_a_credential_that_a_response_hands_out() {
    const RESPONSES: [&str; 7] = [
        "{\n  \"refresh_token\" : \"canary-jackson\"\n}",
        "<Credentials><SessionToken>canary-in-xml</SessionToken></Credentials>",
        r#"{"SecretString":"{\"password\":\"canary-nested\"}"}"#,
        r#"{"private_key":"-----BEGIN PRIVATE KEY-----\ncanary-pem"}"#,
        r#"{"jwt":"eyJhbGciOiJIUzI1NiJ9.e30.canary-signature"}"#,
        r#"{"upload":"https://a.example/u/canary0123456789abcdefgh"}"#,
        "eyJhbGciOiJIUzI1NiJ9.e30.canary-last-of-all",
    ];
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|request| {
        Answer::status(200).body(RESPONSES[request.json().as_u64().unwrap() as usize])
    });
    for (name, record) in [("summary", ""), ("full", FULL)] {
        manifest(&stage, &format!("plugins/{name}"), &target, record);
        handler(&stage, &format!("plugins/{name}"), "for (let n = 0; n < 7; n++) o.post(url, n);");
        stage.publish(name, "{}");
    }

    run(&stage, "run --once");

    let stored = dump(&stage.database);
    assert!(
        target.count() == 14
            && stored.matches("[secret]").count() >= 14
            && !stored.contains("canary"),
        "{stored}"
    );
}

fn the_audit_log_loses_the_filters_that_found_an_erased_message(stage: Stage) {
    const KEY: &str = "สมศักดิ์";
    let payload = json!({ "to": ADDRESS });
    run(
        &stage,
        &format!(
            "publish mail --key {KEY} --dedup-key hi-{NAME} --header cc=@{NAME} --payload {payload}"
        ),
    );
    for filter in [
        ["--key", KEY],
        ["--text", &format!("hi-{NAME}")],
        ["--header", &format!("cc=@{NAME}")],
        ["--text", &format!(r#""to": "{ADDRESS}""#)],
        ["--text", "somebody.else"],
    ] {
        stage.outboxd(&[&["redrive"][..], &filter[..]].concat()).ok();
    }

    run(&stage, &format!("purge --key {KEY} --include-waiting --yes"));

    let log = run(&stage, "changes --json");
    assert!(
        log.matches("(erased)").count() == 4
            && log.contains("somebody.else")
            && !log.contains(NAME),
        "{log}"
    );
}

#[test]
fn a_dead_letter_event_is_erased_after_retention_has_deleted_its_endpoints_copy() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|_| Answer::status(422));
    super::events::hooks(&stage, &target, &["/a"], "retry.dead_letter_topic = 'dead'");
    for key in ["ann", "bob"] {
        run(&stage, &format!("publish orders --key {key} --header tenant=acme --payload 1"));
    }
    run(&stage, "run --once");
    execute(&stage.database, "delete from outbox where state = 'dead'");
    assert_eq!(list(&stage, &["--topic", "dead"]).len(), 2);

    run(&stage, "purge --key ann --yes");

    assert_eq!(list(&stage, &["--topic", "dead"]).len(), 1);
}

#[test]
fn the_api_erases_and_a_running_relay_forgets_the_errors() {
    let stage = Stage::any();
    stage.install_verbs("");
    for name in ["somebody.else", NAME] {
        run(
            &stage,
            &format!(
                "publish verbs --key {name} --payload {}",
                json!({ "do": "cancel", "reason": name })
            ),
        );
    }
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    wait_until(&admin, "/api/failures", NAME);
    let erase = |request| post(&admin, "/api/erase", &request);

    for request in [
        json!({}),
        json!({ "key": "" }),
        json!({ "topic": "verbs", "key": null }),
        json!({ "topic": "ver*" }),
        json!({ "tenant": "acme" }),
    ] {
        assert_contains(&erase(request), &["400 Bad Request"]);
    }
    assert_contains(&erase(json!({ "key": NAME, "dry_run": true })), &[r#""count":1,"changed":0"#]);
    assert_contains(&erase(json!({ "key": NAME })), &[r#""count":1,"changed":1"#]);

    // The overview's counts and the recent failures are refreshed independently.
    let pages = ["/", "/failures", "/api/failures", "/api/causes", "/api/plugins"];
    let shown = || pages.map(|path| get(&admin, path)).concat() + &dump(&stage.database);
    assert!(wait_for(PATIENCE, || !shown().contains(NAME)), "{}", shown());
    assert_contains(
        &get(&admin, "/api/activity"),
        &["cancelled: somebody.else", "cancelled (erased "],
    );
}

#[test]
fn a_relay_that_stops_right_after_an_erasure_leaves_no_erased_error_in_the_counts() {
    let leaves_none = || {
        let stage = Stage::any();
        stage.install_verbs("");
        let id = stage.publish("verbs", &json!({ "do": "cancel", "reason": NAME }).to_string());
        let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
        stage.wait_until(&id, "dead");

        assert_contains(
            &post(&relay.admin(), "/api/erase", &json!({ "topic": "verbs" })),
            &[r#""changed":1"#],
        );
        relay.terminate();

        let stored = dump(&stage.database);
        stored.contains("cancelled (erased ") && !stored.contains(NAME)
    };

    // A relay gives its tasks one second to end, which a busy machine may miss.
    assert!((0..3).any(|_| leaves_none()), "the counts have the erased error");
}
