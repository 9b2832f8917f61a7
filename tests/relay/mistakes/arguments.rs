//! Tries every command and route that deletes, sends or marks messages: on another environment's
//! outbox, with an empty or null argument, and twice. None may change more than its arguments name.
//!
//! The outbox has the messages and endpoints of two customers, Ann and Joann. In the tables, `<…>`
//! is the argument that selects Ann's.

use outboxd_test_support::http::{get, post};
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::Stage;
use serde_json::Value;

use super::run_as;

const DELIVERED: &str = "00000000-0000-7000-8000-0000000000a1";
const DEAD: &str = "00000000-0000-7000-8000-0000000000a2";
const WAITING: &str = "00000000-0000-7000-8000-0000000000a3";

const COMMANDS: [&str; 30] = [
    "purge --topic <ann> --yes",
    "purge --key <ann> --include-waiting --yes",
    "purge --header tenant=<ann> --include-waiting --yes",
    "purge --tenant <ann> --include-waiting --yes",
    "purge --text payload.to=<ann@example.com> --include-waiting --yes",
    "purge --id <DEAD> --yes",
    "messages discard <WAITING>",
    "messages discard --topic <ann>",
    "messages discard --key <ann>",
    "messages retry-now <WAITING>",
    "messages retry-now --topic <ann> --yes",
    "messages repair <DEAD> --payload 7",
    "redrive <DEAD>",
    "redrive --topic <ann>",
    "redrive --key <ann>",
    "redrive --stop --topic <ann>",
    "replay <DELIVERED>",
    "replay --topic <ann>",
    "replay --key <ann>",
    "replay --endpoint <ep_ann> --since 1d",
    "replay --endpoint <ep_ann> --missed",
    "keys skip blocked <ann>",
    "keys resume paused <ann>",
    "endpoints update <ep_ann> --topic other",
    "endpoints update ep_ann --url <https://ann.example/new>",
    "endpoints rotate <ep_ann>",
    "endpoints disable <ep_ann>",
    "endpoints enable <ep_ann> --resend",
    "endpoints delete <ep_ann> --yes",
    "endpoints test <ep_ann>",
];

/// In a body, the argument is a JSON string or null.
const ROUTES: [(&str, &str); 25] = [
    ("erase", r#"{"topic": <ann>, "include_waiting": true}"#),
    ("erase", r#"{"key": <ann>, "since": "1d"}"#),
    ("erase", r#"{"tenant": <ann>, "since": "1d"}"#),
    ("erase", r#"{"id": <DEAD>, "since": "1d"}"#),
    ("messages/actions/discard", r#"{"ids": [<WAITING>]}"#),
    ("messages/actions/discard", r#"{"topic": <ann>, "where": {"since": "1d"}}"#),
    ("messages/actions/discard", r#"{"where": {"key": <ann>, "since": "1d"}}"#),
    ("messages/actions/retry-now", r#"{"where": {"topic": [<ann>], "since": "1d"}}"#),
    ("messages/actions/redrive", r#"{"topic": <ann>, "where": {"since": "1d"}}"#),
    ("messages/actions/stop-redrive", r#"{"topic": <ann>}"#),
    ("repair", r#"{"id": <DEAD>, "payload": "7"}"#),
    ("replay", r#"{"ids": [<DELIVERED>]}"#),
    ("replay", r#"{"topic": <ann>, "where": {"since": "1d"}}"#),
    ("replay", r#"{"endpoint": <ep_ann>, "where": {"since": "1d"}}"#),
    ("replay", r#"{"endpoint": "ep_ann", "tenant": <ann>, "missed": true}"#),
    ("keys/actions/skip", r#"{"topic": "blocked", "key": <ann>}"#),
    ("keys/actions/resume-key", r#"{"topic": "paused", "key": <ann>}"#),
    ("topics/actions/pause", r#"{"topic": <ann>}"#),
    ("plugins/actions/pause", r#"{"plugin": <hooks>}"#),
    ("endpoints/ep_ann/update?tenant=<ann>", r#"{"topics": ["other"]}"#),
    ("endpoints/ep_ann/rotate?tenant=<ann>", "{}"),
    ("endpoints/ep_ann/disable?tenant=<ann>", "{}"),
    ("endpoints/ep_ann/enable?tenant=<ann>", r#"{"resend": true}"#),
    ("endpoints/ep_ann/delete?tenant=<ann>", "{}"),
    ("endpoints/ep_ann/test?tenant=<ann>", "{}"),
];

const TABLES: [&str; 3] = ["outbox", "outbox_endpoints", "outbox_keys"];

fn two_customers() -> Stage {
    let stage = Stage::sqlite();
    let manifest = "component = 'builtin:webhook'\nsubscribe = ['shared']\nendpoints.tenant = '{header.tenant}'";
    std::fs::write(stage.plugins().join("hooks.toml"), manifest).unwrap();
    // No relay may send the copies that a replay makes.
    stage.outboxd(&["pause", "hooks/@endpoints"]).ok();
    for (name, mark) in [("ann", 'a'), ("joann", 'b')] {
        stage.outboxd(&["endpoints", "add", name, &format!("https://{name}.example")]).ok();
        let id = format!("00000000-0000-7000-8000-0000000000{mark}");
        let sql = format!(
            "update outbox_endpoints set id = 'ep_{name}' where tenant = '{name}';
            insert into outbox (id, topic, key, headers, payload, state, delivered_at, dead_at, available_at)
            select '{id}' || column1, column2, '{name}', json_object('tenant', '{name}'), json_object('to', '{name}@example.com'), column3,
                iif(column3 = 'delivered', now, null), iif(column3 = 'dead', now, null), now + 3600000
            from (values (1, '{name}', 'delivered'), (2, '{name}', 'dead'), (3, '{name}', 'pending'), (4, 'shared', 'delivered'), (5, 'blocked', 'dead')),
                (select unixepoch() * 1000 - 60000 as now);
            insert into outbox_keys (topic, key, head, free_at)
            values ('blocked', '{name}', '{id}5', 0), ('paused', '{name}', null, unixepoch() * 1000 + 3600000)"
        );
        execute(&stage.database, &sql);
    }
    copy_tables(&stage, "original");
    stage
}

fn copy_tables(stage: &Stage, copy: &str) {
    let sql = TABLES.map(|table| {
        format!("drop table if exists {copy}_{table}; create table {copy}_{table} as select * from {table}")
    });
    execute(&stage.database, &sql.join(";"));
}

/// Counts the rows that differ from those of a copy, and name the customer.
fn changes(stage: &Stage, copy: &str, customer: &str) -> i64 {
    let counts = TABLES.iter().zip(["headers", "url", "key"]).map(|(table, column)| {
        let rows = |table: &str| format!("select * from {table} where {column} like '%{customer}%'");
        let [now, before] = [table.to_string(), format!("{copy}_{table}")].map(|table| rows(&table));
        format!("(select count(*) from ({now} except {before})) + (select count(*) from ({before} except {now}))")
    });
    number(&stage.database, &format!("select {}", Vec::from_iter(counts).join(" + ")))
}

/// Replaces `<…>` with `argument`, or else with the text between the brackets.
fn fill(template: &str, argument: Option<&str>, encode: fn(&str) -> String) -> String {
    let Some((start, rest)) = template.split_once('<') else { return template.into() };
    let (own, end) = rest.split_once('>').unwrap();
    let ids = [("DELIVERED", DELIVERED), ("DEAD", DEAD), ("WAITING", WAITING)];
    let own = ids.iter().find(|(name, _)| *name == own).map_or(own, |(_, id)| id);
    format!("{start}{}{end}", encode(argument.unwrap_or(own)))
}

/// `run` takes the argument, and returns the output if it succeeds.
fn check(stage: &Stage, entry: &str, run: impl Fn(Option<&str>) -> Result<String, String>) {
    let restore =
        |table| format!("delete from {table}; insert into {table} select * from original_{table}");
    execute(&stage.database, &TABLES.map(restore).join(";"));
    for argument in ["", " ", "null"] {
        let output = run(Some(argument));
        assert_eq!(changes(stage, "original", ""), 0, "{entry} with {argument:?}: {output:?}");
    }

    let output = run(None).unwrap_or_else(|error| panic!("{entry}: {error}"));
    let has_nothing_to_do = ["stop", "enable", "actions/pause"].iter().any(|it| entry.contains(it));
    assert!(has_nothing_to_do || changes(stage, "original", "ann") > 0, "{entry}: {output}");
    copy_tables(stage, "once");
    let output = run(None);

    // Each of these publishes again, or gives the endpoint a new revision.
    let repeats = ["rotate", "test", "update", "enable"].iter().any(|name| entry.contains(name));
    assert!(repeats || changes(stage, "once", "") == 0, "{entry} twice: {output:?}");
    assert_eq!(changes(stage, "original", "joann"), 0, "{entry}");
}

#[test]
fn no_command_changes_more_than_its_arguments_name() {
    let stage = two_customers();
    run_as(&stage, "production", "environment stamp").ok();
    let run = |environment: &str, line: &str, argument: Option<&str>| {
        let words = Vec::from_iter(line.split(' ').map(|word| fill(word, argument, str::to_owned)));
        let mut command = stage.command(&Vec::from_iter(words.iter().map(String::as_str)));
        let output = command.env("OUTBOXD_ENVIRONMENT", environment).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    };

    let others = ["pause ann", "resume ann", "publish ann --payload 1", "run --once", "migrate"];
    for line in COMMANDS.iter().chain(&others).chain(&["run --once --capture", "environment stamp"])
    {
        let error = run("development", line, None).unwrap_err();
        assert!(error.contains("belongs to the environment"), "{line}: {error}");
    }
    assert_eq!(changes(&stage, "original", ""), 0);
    for line in COMMANDS {
        check(&stage, line, |argument| run("production", line, argument));
    }
}

#[test]
fn no_route_changes_more_than_its_arguments_name() {
    let stage = two_customers();
    run_as(&stage, "staging", "environment stamp").ok();
    let relay = stage.start(&["--admin", "127.0.0.1:0"], &[("OUTBOXD_ENVIRONMENT", "staging")]);
    let admin = relay.admin();
    let run = |path: &str, body: &str, argument: Option<&str>| {
        let path = format!("/api/{}", fill(path, argument, |text| text.replace(' ', "+")));
        let body = fill(body, argument, |text| format!("{text:?}").replace("\"null\"", "null"));
        let response = post(&admin, &path, &serde_json::from_str(&body).unwrap());
        if response.contains(" 200 OK") { Ok(response) } else { Err(response) }
    };

    for (path, body) in ROUTES {
        check(&stage, &format!("{path} {body}"), |argument| run(path, body, argument));
    }

    run_as(&stage, "production", "environment adopt --keep-sending --yes").ok();
    outboxd_test_support::http::wait_until(&admin, "/readyz", "belongs to the environment");
    for (path, body) in ROUTES {
        assert!(run(path, body, None).unwrap_err().contains(" 503 "), "{path}");
    }
    // A new route that changes something needs a row. Adding an endpoint changes no message.
    let response = get(&admin, "/api/openapi.json");
    let document: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    for (path, _) in
        document["paths"].as_object().unwrap().iter().filter(|(_, it)| it["post"].is_object())
    {
        let start = path["/api/".len()..].replace("{id}", "ep_ann").replace("{action}", "");
        assert!(ROUTES.iter().any(|(path, _)| path.starts_with(&start)), "{path}");
    }
}
