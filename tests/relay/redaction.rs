//! Credentials appear in no log, error, history, API response, page or recorded test case, and text
//! from a message stays text.

use std::collections::BTreeMap;

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::{guests, wait_for};
use proptest::prelude::*;
use serde_json::{Value, json};

use outboxd_test_support::http::get;
use outboxd_test_support::stage::{PATIENCE, Stage};

/// Random words of 8 characters, which the test searches for, joined by characters that get
/// escaped.
const SECRET: &str = "[a-z]{3}[0-9][A-Z]{4}([/+=&\"<][a-z]{3}[0-9][A-Z]{4}){2}";
/// The same without those characters, as in a URL.
const TOKEN: &str = "[a-z]{3}[0-9][A-Z]{4}(-[a-z]{3}[0-9][A-Z]{4}){2}";

/// The settings of each plugin. `TARGET` is the target's host and port, and `TOKEN` a token of that
/// plugin alone.
const SETTINGS: [&str; 14] = [
    "url = 'http://TARGET/hooks/TOKEN'",
    "url = 'http://TARGET/hooks?token=TOKEN'",
    "url = 'http://TARGET/hooks?v=TOKEN&page=2'",
    "url = 'http://TARGET/hooks/{key}/TOKEN'",
    "url = 'http://TARGET/'\n'header.authorization' = 'Bearer TOKEN'",
    "url = 'http://TARGET/'\n'header.x-key' = '{{secret:SENT}}'",
    "url = 'http://TARGET/bot{{secret:SENT}}/send?k={{secret:SENT}}'",
    "url = '{{secret:HOOK}}'",
    "url = 'http://shop:TOKEN@TARGET/'",
    "url = 'http://shop:TOKEN/x@TARGET/'",
    "url = 'http://shop:a TOKEN@TARGET/'",
    "url = 'http://TARGET/a b/TOKEN'",
    "url = 'htp://TARGET/hooks/TOKEN'",
    "url = 'TARGET/hooks/TOKEN'",
];

/// The ways in which the target echoes a request.
const ECHOES: [fn(&str) -> String; 5] = [
    str::to_owned,
    str::to_uppercase,
    |text| json!({ "error": text }).to_string().replace('/', "\\/").replace('&', "\\u0026"),
    |text| text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;"),
    |text| {
        text.chars()
            .map(|c| if c.is_alphanumeric() { c.into() } else { format!("%{:02X}", c as u8) })
            .collect()
    },
];

/// Responds with the request's credentials, and with `known`, which no request contained. The
/// padding moves them to where errors and excerpts are truncated.
fn echo(request: &Received, known: &str) -> Answer {
    let header = |name| request.header(name).unwrap_or_default();
    let text = format!("{} {} {} {known}", request.path, header("authorization"), header("x-key"));
    let number = |field: &str| request.json()[field].as_u64().expect("a number") as usize;
    Answer::status(404).body(format!(
        "{} {}",
        "*".repeat(number("padding")),
        ECHOES[number("echo")](&text)
    ))
}

/// Everything that a command prints.
fn printed(stage: &Stage, args: &[&str]) -> String {
    let finished = stage.outboxd(args);
    finished.stdout + &finished.stderr
}

fn body_of(response: &str) -> Value {
    serde_json::from_str(response.split_once("\r\n\r\n").expect(response).1).expect(response)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, failure_persistence: None, ..Default::default() })]

    #[test]
    fn credentials_appear_nowhere(
        secrets in prop::collection::vec(SECRET, 3),
        tokens in prop::collection::vec(TOKEN, SETTINGS.len() + 2),
        paddings in prop::collection::vec(prop_oneof![Just(0), 150..260usize, 960..1030usize], 3 * ECHOES.len()),
    ) {
        assert_nothing_leaks(&secrets, &tokens, &paddings);
    }
}

fn assert_nothing_leaks(secrets: &[String], tokens: &[String], paddings: &[usize]) {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let hook = target.url(&format!("/services/{}", tokens[SETTINGS.len()]));
    for (name, value) in
        [("SENT", &secrets[0]), ("UNUSED", &secrets[1]), ("BROKER", &secrets[2]), ("HOOK", &hook)]
    {
        std::fs::write(stage.path().join(name), value).expect("written");
    }
    stage.configure(
        "[secrets]\nSENT = { file = 'SENT' }\nUNUSED = { file = 'UNUSED' }\nHOOK = { file = 'HOOK' }\n\
         [brokers]\nevents = { url = 'smtp://shop@127.0.0.1:1', password = { file = 'BROKER' } }",
    );
    let known = secrets[1..].join(" ");
    target.answer(move |request| echo(request, &known));
    let write = |name: &str, host: &str, settings: &str| {
        let manifest = format!(
            "[retry]\nmax_attempts = 1\n[grants]\nhosts = ['{host}']\n\
             [grants.secrets]\nSENT = ['http://127.0.0.1:*']\nHOOK = ['http://127.0.0.1:*']\n[settings]\n{settings}"
        );
        // A built-in plugin rejects a bad URL when it loads, and its component as a file rejects it
        // for each message.
        stage.install(name, &outboxd_test_support::guests::plugin("webhook"), &manifest);
        let built_in = format!("component = 'builtin:webhook'\n{manifest}");
        std::fs::write(stage.plugins().join(format!("built-in-{name}.toml")), built_in)
            .expect("written");
    };
    write("invalid", &format!("https://shop:{0}@a.example/{0}", tokens[SETTINGS.len() + 1]), "");
    let mut ids = Vec::new();
    for (number, (settings, token)) in SETTINGS.iter().zip(tokens).enumerate() {
        let name = format!("p{number}");
        let address = target.address().to_string();
        write(
            &name,
            "http://127.0.0.1:*",
            &settings.replace("TARGET", &address).replace("TOKEN", token),
        );
        let payload = |(echo, padding)| json!({ "echo": echo, "padding": padding }).to_string();
        let payloads: Vec<String> = (0..ECHOES.len()).cycle().zip(paddings).map(payload).collect();
        // The requests from `http://shop:` on are never sent, so one message is enough.
        ids.push(stage.publish_lines_of_key(
            &name,
            "k",
            &payloads[..if number < 8 { payloads.len() } else { 1 }],
        ));
    }

    let relay = stage
        .start(&["--admin", "127.0.0.1:0"], &[("OUTBOXD_LOG", "info,outboxd=trace,guest=trace")]);
    let admin = relay.admin();
    let mut shown = BTreeMap::new();
    for id in ids.iter().flatten() {
        let path = format!("/api/messages/{id}");
        assert!(
            wait_for(PATIENCE, || body_of(&get(&admin, &path))["last_error"].is_string()),
            "{}",
            get(&admin, &path)
        );
        shown.extend(
            [path, format!("/messages/{id}")].map(|path| (path.clone(), get(&admin, &path))),
        );
    }
    let paths = "/ /messages /failures /metrics /api/stats /api/plugins /api/brokers /api/failures /api/causes /api/messages";
    shown.extend(paths.split(' ').map(|path| (path.into(), get(&admin, path))));
    shown.insert("the log".into(), relay.log());
    drop(relay);
    let mut commands: Vec<String> =
        ["ls --json -n 1000", "failures", "stats", "run --check"].map(Into::into).into();
    for ids in &ids {
        commands.extend([
            format!("messages show {}", ids[0]),
            format!("messages record {} --expect retry", ids[0]),
        ]);
    }
    commands
        .push(r#"plugin invoke plugins/p0.toml --json --payload {"echo":0,"padding":0}"#.into());
    commands.push(format!("plugin try plugins/p10.toml {}", ids[10][0]));
    commands.push("plugin check plugins/invalid.toml".into());
    for command in commands {
        shown.insert(command.clone(), printed(&stage, &command.split(' ').collect::<Vec<_>>()));
    }

    assert!(target.count() >= 8 * paddings.len(), "only {} requests were echoed", target.count());
    for place in [
        "the log",
        "/api/plugins",
        "/api/messages",
        "ls --json -n 1000",
        "plugin check plugins/invalid.toml",
    ] {
        assert!(
            shown[place].contains("[secret]"),
            "{place} had nothing to redact: {}",
            shown[place]
        );
    }
    let words = secrets
        .iter()
        .chain(tokens)
        .flat_map(|secret| secret.split(|char: char| !char.is_alphanumeric()));
    let words: Vec<String> = words.map(str::to_lowercase).collect();
    for (place, text) in shown {
        for line in text.to_lowercase().lines() {
            let leaked = words.iter().find(|word| line.contains(*word));
            assert!(leaked.is_none(), "{place} shows {leaked:?}: {line}");
        }
    }
}

#[test]
fn a_mistyped_database_url_does_not_show_its_password() {
    let stage = Stage::sqlite();
    for args in [
        &["stats", "postgres://shop:canary-1@db/shop"][..],
        &["stats", "--database", "postgres://shop@127.0.0.1:1/shop?pass=canary-1"],
        &["run", "--check", "--database", "host=db user=shop password=canary-1"],
        &["stats", "--database", "shop:canary-1@tcp(db)/shop"],
    ] {
        let shown = printed(&stage, args);

        assert!(!shown.is_empty() && !shown.contains("canary"), "{args:?}: {shown}");
    }
}

#[test]
fn a_token_that_a_handler_fetches_is_not_kept() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    target.answer(|_| {
        Answer::status(200).body(r#"{"access_token":"canary-1234","token_type":"bearer"}"#)
    });
    stage.install_verbs("requests = 1");
    let quoted = stage
        .publish("verbs", &json!({ "do": "echo-http", "url": target.url("/token") }).to_string());
    let followed = stage
        .publish("verbs", &json!({ "do": "requests", "url": target.url("/token") }).to_string());

    let log = printed(&stage, &["run", "--once"]);

    let quoted = stage.show(&quoted);
    let followed = stage.show(&followed);
    assert_eq!(
        quoted["history"][0]["response"],
        r#"{"access_token":"[secret]","token_type":"bearer"}"#
    );
    // The second request was refused, so the attempt has no response.
    assert_eq!(
        json!([followed["history"][0]["http_status"], followed["history"][0]["response"]]),
        json!([null, null])
    );
    assert!(!format!("{log}{quoted}{followed}").contains("canary"), "{log}{quoted}{followed}");
}

#[test]
fn a_payload_is_shown_as_stored_unless_redaction_is_requested() {
    let stage = Stage::sqlite();
    std::fs::write(stage.path().join("KEY"), "canary-configured-1").expect("written");
    stage.configure("[secrets]\nKEY = { file = 'KEY' }");
    let payload = json!({
        "inner": json!({ "user": 7, "password": "canary-2" }).to_string(),
        "link": "https://shop:canary-3@a.example/reset?page=2&token=canary-4",
        "hook": "https://a.example/T01/canary0123456789ABCDEF",
        "email": "canary@a.example",
        "form": "user=7&client_secret=canary-5",
        "note": "the key is canary-configured-1",
    });
    let id = stage.publish("orders", &payload.to_string());
    let recorded = |more: &[&str]| {
        let text = stage.outboxd(&[&["messages", "record", &id], more].concat()).ok();
        serde_json::from_str::<Value>(&text).expect("JSON")["message"]["payload"].take()
    };

    assert_eq!(stage.show(&id)["payload"], payload.to_string());
    assert_eq!(recorded(&[]), payload);
    assert_eq!(
        recorded(&["--redact"]),
        json!({
            "inner": r#"{"password":"redacted","user":7}"#,
            "link": "https://shop:redacted@a.example/reset?page=2&token=redacted",
            "hook": "https://a.example/T01/redacted",
            "email": "redacted@example.com",
            "form": "user=7&client_secret=redacted",
            "note": "the key is redacted",
        })
    );
}

#[test]
fn a_recorded_test_case_hands_the_plugin_the_same_numbers() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let numbers = "[25000000000000000001,0.123456789012345678901]";
    let id = stage.publish("verbs", &format!(r#"{{"do":"echo","numbers":{numbers}}}"#));

    let recorded = stage.outboxd(&["messages", "record", &id, "--expect", "cancel"]).ok();

    // The guest cancels with the payload that it received.
    let case = recorded.replace(r#""outcome""#, &format!(r#""error": "{numbers}", "outcome""#));
    std::fs::create_dir(stage.plugins().join("verbs.tests")).expect("a folder");
    std::fs::write(stage.plugins().join("verbs.tests/numbers.json"), case).expect("written");
    assert!(stage.outboxd(&["plugin", "test", "plugins/verbs.wasm"]).ok().contains("numbers.json"));
}

#[test]
fn a_message_cannot_forge_a_log_line_or_control_a_terminal() {
    const CONTROLS: [char; 5] = ['\x1b', '\x07', '\u{9b}', '\u{202e}', '\u{2028}'];
    const FORGED: &str = "2030-01-01T00:00:00.000000Z ERROR forged";
    let hostile = format!("x{}\n{FORGED}\nx", String::from_iter(CONTROLS));
    let stage = Stage::sqlite();
    stage.install("verbs", &guests::guest("verbs"), "topics = ['*']\n[retry]\nmax_attempts = 1");
    let insert = |verb: &str| {
        let payload = json!({ "do": verb, "reason": hostile, "text": hostile });
        format!(
            "insert into outbox (topic, key, payload) values ('{hostile}', '{hostile}', '{payload}');"
        )
    };

    for format in ["text", "json"] {
        outboxd_test_support::sql::execute(
            &stage.database,
            &["log", "cancel", "panic"].map(insert).concat(),
        );
        let relay = stage.start(&["--admin", "127.0.0.1:0"], &[("OUTBOXD_LOG_FORMAT", format)]);
        let admin = relay.admin();
        let is_done =
            |message: &Value| matches!(message["state"].as_str(), Some("dead" | "delivered"));
        let all = || body_of(&get(&admin, "/api/messages")).as_array().expect("a list").clone();
        assert!(wait_for(PATIENCE, || all().iter().all(is_done)), "{}", relay.log());
        outboxd_test_support::http::wait_until(&admin, "/metrics", "outboxd_settled_total");

        let id = all()[0]["id"].as_str().expect("an id").to_owned();
        let mut shown = vec![relay.log()];
        shown.extend(
            ["/metrics", "/api/messages", "/api/stats", "/api/failures"]
                .map(|path| get(&admin, path)),
        );
        for command in ["ls", "stats", "failures", &format!("messages show {id}")] {
            let args: Vec<&str> = command.split(' ').collect();
            shown.extend([
                printed(&stage, &args),
                printed(&stage, &[&args[..], &["--json"]].concat()),
            ]);
        }

        assert_eq!(all()[0]["topic"], hostile, "escaping must not change what JSON means");
        for text in shown {
            assert!(text.contains("2030-01-01"), "the hostile text is missing: {text}");
            assert!(
                !text.contains(CONTROLS) && !text.lines().any(|line| line.starts_with(FORGED)),
                "{text:?}"
            );
        }
    }
}
