//! Builds a plugin in each language with the commands of its guide, and checks it through a relay.
//! The template's handler is wrapped in one that runs the action that the payload's field `do`
//! names.

mod batches;
mod pages;
mod steps;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::tools::{program, tool};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use self::pages::{C, GO, JS, PYTHON, RUST, commands};
use outboxd_test_support::redis::Redis;
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage, cache};

const MESSAGES: usize = 1000;
const LARGE_RESPONSES: usize = 50;

struct Language {
    page: String,
    /// Folders with the tools of the language, for the path.
    tools: Vec<PathBuf>,
    /// The path of the template's handler, and the path that it is moved to. The test's own handler
    /// calls it there.
    template: (&'static str, &'static str),
    /// The paths and contents of the files of the test's own handler.
    handler: &'static [(&'static str, &'static str)],
    /// The largest response, in bytes, that the template's handler can read in time.
    response_bytes: usize,
    /// Messages that must fail: payload, outcome and a part of the error.
    mistakes: &'static [(&'static str, &'static str, &'static str)],
}

/// A size above the limit for strings in a call.
const LARGE: usize = 4 << 20;
/// QuickJS needs too much of a call's CPU budget for a response of megabytes.
const QUICKJS_RESPONSE_BYTES: usize = 16 << 10;

#[test]
fn rust() {
    check_language(&Language {
        page: RUST.into(),
        tools: vec![],
        template: ("src/lib.rs", "src/template.rs"),
        handler: &[
            ("src/lib.rs", include_str!("guides/lib.rs")),
            ("src/invoice.rs", include_str!("guides/invoice.rs")),
            ("src/payment.rs", include_str!("guides/payment.rs")),
            ("src/rows.rs", include_str!("guides/rows.rs")),
        ],
        response_bytes: LARGE,
        mistakes: &[
            ("panic", "fault", "panic: boom, at src/lib.rs:"),
            ("print", "fault", "the end of the output"),
            ("ping", "cancel", "+PONG"),
            ("sign-a-token", "cancel", "22RG3VlPscZr with a key of 11 bytes"),
            ("exit", "fault", "called exit(0) before returning"),
            ("elsewhere", "retry", "denied: https://elsewhere.example"),
        ],
    });
}

const JS_HANDLER: &str =
    "export { handle } from './does.ts';\nexport { handleBatch } from './rows.js';\n";
const JS_MISTAKES: &[(&str, &str, &str)] = &[
    ("return-a-cancel", "cancel", "no order"),
    ("return-a-retry", "retry", "not now"),
    (
        "return-an-error",
        "fault",
        "handle returned an error instead of throwing it: Error: no order",
    ),
    (
        "return-a-value",
        "fault",
        "handle returned {\"ok\":true}: return nothing when the message is delivered",
    ),
    ("throw-a-text", "fault", "handle threw \"boom\": throw an Error"),
    ("throw-an-object", "fault", "handle threw {\"code\":7}: throw an Error"),
    ("throw-nothing", "fault", "handle threw nothing: throw an Error"),
    ("wait-for-ever", "fault", "handle waits for a promise that never settles"),
    ("fail-after-the-answer", "retry", "ignored a failed request to elsewhere.example"),
    (
        "fail-in-a-timer",
        "fault",
        "TypeError: cannot read property 'total' of null\n    at never (does.ts:",
    ),
    (
        "fail-by-itself",
        "fault",
        "TypeError: cannot read property 'total' of null\n    at never (does.ts:",
    ),
    ("wrap-an-error", "retry", "Error: billing is down"),
    ("ask-elsewhere", "retry", "TypeError: fetch failed: no response: denied"),
    ("send-nothing", "fault", "the body is of type undefined, which JSON cannot hold"),
    ("forget-a-send", "retry", "denied: "),
    ("misspell-an-option", "fault", "unknown option \"dealy\"; known: key, headers, delay"),
    ("save-a-promise", "fault", "the checkpoint is a promise: write `await` before it"),
    ("publish-a-map", "fault", "the payload contains a Map, which JSON would turn into {}"),
    ("post-a-set", "fault", "the body contains a Set, which JSON would turn into {}"),
    ("import-contract-1.0", "cancel", "time is left: true"),
];

#[test]
fn js() {
    program("npm", "npm");
    check_language(&Language {
        page: JS.into(),
        tools: vec![],
        template: ("plugin.js", "template.js"),
        handler: &[
            ("plugin.js", JS_HANDLER),
            ("does.ts", include_str!("guides/does.ts")),
            ("invoice.js", include_str!("guides/invoice.js")),
            ("payment.js", include_str!("guides/payment.js")),
            ("rows.js", include_str!("guides/rows.js")),
        ],
        response_bytes: QUICKJS_RESPONSE_BYTES,
        mistakes: JS_MISTAKES,
    });
}

/// JavaScript and TypeScript share a page.
#[test]
fn ts() {
    program("npm", "npm");
    check_language(&Language {
        page: JS.replace("--lang js", "--lang ts"),
        tools: vec![],
        template: ("plugin.ts", "template.ts"),
        handler: &[
            ("plugin.ts", JS_HANDLER),
            ("does.ts", include_str!("guides/does.ts")),
            ("invoice.js", include_str!("guides/invoice.js")),
            ("payment.js", include_str!("guides/payment.js")),
            ("rows.js", include_str!("guides/rows.js")),
        ],
        response_bytes: QUICKJS_RESPONSE_BYTES,
        mistakes: &[],
    });
}

#[test]
fn python() {
    program("python3", "python3");
    check_language(&Language {
        page: PYTHON.into(),
        tools: vec![],
        template: ("app.py", "template.py"),
        handler: &[
            ("app.py", include_str!("guides/app.py")),
            ("invoice.py", include_str!("guides/invoice.py")),
            ("payment.py", include_str!("guides/payment.py")),
            ("rows.py", include_str!("guides/rows.py")),
            ("runtime.py", include_str!("guides/runtime.py")),
            ("shop/prices.py", "TOTAL = 12.5\n"),
            ("templates/mail.html", "Grüße\n"),
            ("templates/draft.html", ""),
            (".env", "KEY=secret\n"),
            ("build.ignore", "draft.*\n"),
        ],
        response_bytes: LARGE,
        mistakes: &[
            ("return-a-cancel", "cancel", "no order"),
            ("return-a-retry", "retry", "not now"),
            (
                "return-an-error",
                "fault",
                "handle returned an error instead of raising it: ValueError: no order",
            ),
            (
                "return-a-value",
                "fault",
                "handle returned {'ok': True}: return nothing when the message is delivered",
            ),
            ("wait-for-ever", "fault", "handle waits for something that never comes"),
            ("fail-after-the-answer", "fault", "LookupError: too late\n  File \"app.py\", line "),
            ("fail-by-itself", "fault", "KeyError: 'total'\n  File \"app.py\", line "),
            ("wrap-an-error", "retry", "RuntimeError: billing is down"),
            ("ask-elsewhere", "retry", "no response: denied"),
            (
                "forget-an-await",
                "fault",
                "coroutine 'two' was never awaited; write `await` before its call",
            ),
            (
                "forget-a-raise",
                "fault",
                "was discarded: raise it, or return it from the handler, at app.py:",
            ),
            ("loop-for-ever", "fault", "(limits.cpu), last seen at app.py:"),
            ("read-the-environment", "cancel", "True"),
            ("exit", "fault", "SystemExit: 0"),
            ("sign-a-token", "cancel", "4uf27E8eqwMf with a key of 11 bytes"),
            ("lose-a-thread", "fault", "cannot start the thread"),
            ("sign-with-a-placeholder", "fault", "the key is a placeholder, not the secret"),
            (
                "use-the-runtime",
                "cancel",
                "checked; the key is 4ce72e36-7680-5297-9bb7-2c7085056e85",
            ),
        ],
    });
}

#[test]
fn go() {
    let go = tool("go");
    check_language(&Language {
        page: GO.into(),
        tools: vec![go.join("bin")],
        template: ("plugin.go", "template/template.go"),
        handler: &[
            ("plugin.go", include_str!("guides/plugin.go")),
            ("bare/bare.go", include_str!("guides/bare.go")),
            ("invoice.go", include_str!("guides/invoice.go")),
            ("payment.go", include_str!("guides/payment.go")),
        ],
        response_bytes: LARGE,
        mistakes: &[
            ("elsewhere", "retry", "denied: https://elsewhere.example"),
            ("dial", "retry", "a plugin has no sockets: import _ \"outboxd/nethttp\""),
            (
                "forget-a-request",
                "fault",
                "a goroutine sent a request after the handler had returned",
            ),
            ("forget-a-send", "fault", "a goroutine sent a message after the handler had returned"),
            (
                "forget-a-sleeper",
                "fault",
                "the handler returned while a goroutine of its own still ran",
            ),
            (
                "panic",
                "fault",
                "panic: runtime error: index out of range [14] with length 0, at plugin.go:",
            ),
            ("exit", "fault", "called exit(0) before returning"),
            ("unregistered", "fault", "the plugin has no handler: call outboxd.Handle in init"),
        ],
    });
}

#[test]
fn c() {
    let programs = tool("clang");
    check_language(&Language {
        page: C.into(),
        tools: vec![programs],
        template: ("handler.c", "template.inc"),
        handler: &[
            ("handler.c", include_str!("guides/handler.c")),
            ("invoice.inc", include_str!("guides/invoice.c")),
            ("payment.inc", include_str!("guides/payment.c")),
        ],
        response_bytes: LARGE,
        mistakes: &[
            ("forget-a-cancel", "cancel", "an order cannot cost less than nothing"),
            ("forget-a-request", "retry", "no response: "),
            ("forget-a-send", "fault", "denied: "),
            ("no-reason", "fault", "deliver returned false, but nothing says why"),
            ("no-url", "retry", "there is no URL; is it in [settings] of the manifest?"),
            ("assert", "fault", "Assertion failed: url == NULL"),
            ("exit", "fault", "called exit(0) before returning"),
        ],
    });
}

/// Builds one language's plugin, and runs every check on it.
fn check_language(language: &Language) {
    let redis = Redis::start();
    let stage = Stage::postgres();
    let receiver = Receiver::start();
    std::fs::write(stage.path().join("jwt-key"), "signing-key").expect("written");
    let peers = format!(
        "read_secrets = ['JWT_KEY']\ntcp = [\"{0}\"]\n[brokers]\nevents = {{ url = \"redis://{0}\" }}\n",
        redis.address()
    );
    stage.configure(
        &(peers
            + "[secrets]\nJWT_KEY = { file = 'jwt-key' }\nBILLING_KEY = { env = \"BILLING_KEY\" }"),
    );
    follow_the_guide(language, &stage, &receiver);
    grant_more(&stage, &receiver, (language.page == RUST).then_some(&redis));
    mistakes_are_named(&stage, language.mistakes);
    steps::options_arrive_and_only_a_refusal_cancels(&stage, &receiver);
    // binary.rs covers JavaScript and TypeScript.
    if [RUST, PYTHON, GO, C].contains(&language.page.as_str()) {
        steps::binary_payloads_are_read_and_published(&stage);
    }
    let relay: RelayProcess = stage.relay_in(&[("BILLING_KEY", "key-7")]);

    two_requests_of_each_message_arrive_once(&stage, &receiver);
    the_api_with_a_token_gets_one_invoice(&stage, &receiver);
    a_payload_that_is_not_an_order_is_cancelled(&stage);
    unusual_response_bodies_appear_in_the_error(&stage, &receiver, language.response_bytes);
    steps::a_resumed_call_repeats_only_its_last_step(&stage, &receiver, &redis);
    if ![GO, C].contains(&language.page.as_str()) {
        relay.terminate();
        batches::only_the_wrong_messages_of_a_batch_fail(&stage, &receiver);
    }
}

/// Runs every command of the guide except the last, which starts the relay. The plugin is then in
/// the relay's folder.
fn follow_the_guide(language: &Language, stage: &Stage, receiver: &Receiver) {
    let mut commands = commands(&language.page);
    assert_eq!(commands.pop().as_deref(), Some("outboxd run"), "the page ends with the relay");

    for command in commands {
        run(
            stage,
            &language.tools,
            &command.replace("127.0.0.1:9000", &receiver.address().to_string()),
        );
        if command.starts_with("outboxd plugin new") {
            replace_handler(language, &stage.path().join("orders"));
        }
    }
    // `plugin invoke` has sent a request.
    assert_eq!(
        receiver.received().last().expect("a request").json(),
        json!({ "id": 7, "total": 12.5 })
    );
}

/// Replaces the template's handler by the test's own, which calls the template's for orders.
fn replace_handler(language: &Language, project: &Path) {
    let (from, to) = language.template;
    let template = std::fs::read_to_string(project.join(from)).expect("the template's handler");
    let exported = [
        ("package main", "package template"),
        ("outboxd_plugin::handler!(deliver);\n\nfn", "pub fn"),
        ("\nstruct Order", "\npub struct Order"),
    ];
    let template =
        exported.iter().fold(template, |text, (own, exported)| text.replace(own, exported));
    let cases = [
        (
            "orders.tests/waits-until-a-date.json",
            include_str!("guides/cases/waits-until-a-date.json"),
        ),
        (
            "orders.tests/waits-without-a-time.json",
            include_str!("guides/cases/waits-without-a-time.json"),
        ),
    ];
    for (file, text) in std::iter::once(&(to, &*template)).chain(language.handler).chain(&cases) {
        let file = project.join(file);
        std::fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        std::fs::write(file, text).expect("written");
    }
}

/// Runs a command of a guide in the stage's folder, with `tools` on the path.
fn run(stage: &Stage, tools: &[PathBuf], command: &str) {
    let bin = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().expect("a folder").to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders =
        std::iter::once(bin).chain(tools.iter().cloned()).chain(std::env::split_paths(&path));
    let path = std::env::join_paths(folders).expect("a path");
    let mut shell = Command::new("sh");
    shell.args(["-euc", command]).current_dir(stage.path()).env("PATH", path);
    shell.env("OUTBOXD_CACHE", cache());
    let output = shell.output().expect("sh starts");
    let said = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(
        output.status.success(),
        "{command}\n{}\n{}",
        said(&output.stdout),
        said(&output.stderr)
    );
}

/// Extends the guide's manifest: an instance serves many messages, each message has one attempt,
/// and the examples get their settings and grants.
fn grant_more(stage: &Stage, receiver: &Receiver, tcp_peer: Option<&Redis>) {
    let file = stage.plugins().join("orders.toml");
    let grants = "[grants]\nread_secrets = ['JWT_KEY']\npublish = [\"mail.*\"]\nbrokers = { events = [\"payments\"] }\n";
    let mut manifest =
        std::fs::read_to_string(&file).expect("the manifest").replace("[grants]\n", grants);
    let target = receiver.url("");
    // The manifest ends with `[settings]`.
    if let Some(address) = tcp_peer.map(Redis::address) {
        manifest = manifest.replace("[grants]\n", &format!("[grants]\ntcp = [\"{address}\"]\n"));
        manifest += &format!("redis = \"{address}\"\n");
    }
    manifest += &format!(
        "api = {target:?}\n[grants.secrets]\nBILLING_KEY = [{target:?}]\n[retry]\nmax_attempts = 1\n"
    );
    if !manifest.contains("[instances]") {
        manifest += "[instances]\nreuse = 100\n";
    }
    std::fs::write(file, manifest).expect("written");
}

/// Checks that each request arrives once, with its own idempotency key and its own random values.
fn two_requests_of_each_message_arrive_once(stage: &Stage, receiver: &Receiver) {
    stage.publish_lines("orders", &vec![r#"{"do": "two"}"#.to_owned(); MESSAGES]);

    let mut delivered = Value::Null;
    let all = wait_for(PATIENCE * 4, || {
        let stats: Value =
            serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");
        delivered = stats[0]["delivered"].clone();
        // A command of the guide has published a message before.
        delivered == MESSAGES + 1
    });
    assert!(all, "{delivered} of {MESSAGES} messages were delivered");

    let received = receiver.received().into_iter();
    let received: Vec<Received> =
        received.filter(|request| request.json()["random"].is_array()).collect();
    let keys = BTreeSet::from_iter(received.iter().map(steps::idempotency_key));
    assert_eq!([received.len(), keys.len()], [2 * MESSAGES; 2]);
    let random = received
        .iter()
        .map(|request| request.json()["random"].as_array().expect("an array").clone());
    let random: Vec<String> = random.flatten().map(|value| value.to_string()).collect();
    assert_eq!(random.iter().collect::<BTreeSet<_>>().len(), random.len());
    assert!(random.len() > received.len());
}

/// Checks that mistakes do not count as deliveries, and that their errors name the reason.
fn mistakes_are_named(stage: &Stage, mistakes: &[(&str, &str, &str)]) {
    for (mistake, outcome, words) in mistakes {
        let payload = json!({ "do": mistake }).to_string();
        let finished = stage.outboxd(&[
            "plugin",
            "invoke",
            "plugins/orders.wasm",
            "--payload",
            &payload,
            "--json",
        ]);

        let said: Value = serde_json::from_str(&finished.stdout).expect("JSON");
        let error = said["error"].as_str().unwrap_or_default();
        assert!(said["outcome"] == *outcome && error.contains(words), "{mistake}: {said:#}");
    }
}

/// Runs the guides' invoice example: two requests with a secret, each with its own idempotency key.
/// It also checks a 200 response that contains an error, and a 422.
fn the_api_with_a_token_gets_one_invoice(stage: &Stage, receiver: &Receiver) {
    receiver.answer(|request| match (request.path.as_str(), request.json()["customer"].as_str()) {
        ("/customers", _) if request.json()["email"] == "error@shop.example" => {
            Answer::status(200).body(r#"{"error": "try later"}"#)
        }
        ("/customers", _) if request.json()["email"] == "wrong" => {
            Answer::status(422).body("no address")
        }
        ("/customers", _) => Answer::status(201).body(r#"{"id": "c-7"}"#),
        ("/invoices", Some("c-7")) => Answer::status(201).body(r#"{"id": "i-7"}"#),
        _ => Answer::status(200),
    });
    let order = |email: &str| {
        json!({ "do": "invoice", "id": "7", "email": email, "total": 12.5 }).to_string()
    };
    let before = receiver.count();

    stage.wait_until(&stage.publish("orders", &order("me@shop.example")), "delivered");

    let received = &receiver.received()[before..];
    let paths: Vec<&str> = received.iter().map(|request| request.path.as_str()).collect();
    assert_eq!(paths, ["/customers", "/invoices"]);
    assert!(received.iter().all(|request| request.header("authorization") == Some("Bearer key-7")));
    assert_eq!(
        received[1].headers.get_all("idempotency-key").iter().collect::<Vec<_>>(),
        ["invoice-7"]
    );
    assert_eq!(received[1].json(), json!({ "customer": "c-7", "total": 12.5 }));
    let ids = stage.publish_lines("orders", &[order("error@shop.example"), order("wrong")]);
    for (id, reason, words) in [
        (&ids[0], "retry", r#"{"error": "try later"}"#),
        (&ids[1], "cancelled", "HTTP 422: no address"),
    ] {
        let message = stage.wait_until(id, "dead");
        let error = message["last_error"].as_str().unwrap_or_default();
        assert!(message["reason"] == reason && error.contains(words), "{message:#}");
    }
}

/// Checks that the template's handler gives up on a payload that is not an order, and names the
/// reason.
fn a_payload_that_is_not_an_order_is_cancelled(stage: &Stage) {
    let payloads = ["null", "7", r#""order""#, "[1]", "{}"];
    let ids = stage.publish_lines("orders", &payloads.map(str::to_owned));
    for (id, payload) in ids.iter().zip(payloads) {
        let message = stage.wait_until(id, "dead");

        let has_expected_error = message["last_error"]
            .as_str()
            .is_some_and(|error| error.starts_with("the payload is "));
        assert!(has_expected_error && message["reason"] == "cancelled", "{payload}: {message:#}");
    }
}

/// Checks responses that are not UTF-8, or whose text is cut within a character. They must not
/// count as a fault of the plugin.
fn unusual_response_bodies_appear_in_the_error(
    stage: &Stage,
    receiver: &Receiver,
    response_bytes: usize,
) {
    // These are Latin-1, an overlong encoding, a surrogate, a character beyond the last, and half a
    // character.
    let no_utf8 = b"told: \xe9 \xc0\xaf \xed\xa0\x80 \xf4\x90\x80\x80 \xe2\x82".to_vec();
    for body in [no_utf8, format!("told: {}", "€".repeat(response_bytes / "€".len())).into_bytes()]
    {
        receiver.script([Answer::status(400).body(body)]);

        let id = stage.publish("orders", r#"{"id": 7, "total": 1.5}"#);

        let message = stage.wait_until(&id, "dead");
        let has_expected_error = message["last_error"]
            .as_str()
            .is_some_and(|error| error.starts_with("HTTP 400: told: "));
        assert!(has_expected_error, "{message:#}");
    }

    // Many large responses would fill the memory of an instance that does not free it after each
    // message.
    let long = Answer::status(400).body("x".repeat(response_bytes / 3));
    receiver.script(vec![long; LARGE_RESPONSES]);
    for id in stage
        .publish_lines("orders", &vec![r#"{"id": 7, "total": 1.5}"#.to_owned(); LARGE_RESPONSES])
    {
        let message = stage.wait_until(&id, "dead");
        assert_eq!(message["reason"], "cancelled", "{message:#}");
    }
}
