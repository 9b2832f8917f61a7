//! The JavaScript engine: its globals, the SDK, TypeScript and stack traces.

use std::collections::BTreeSet;
use std::time::Duration;

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Value, json};

use outboxd_test_support::stage::Stage;

/// Writes a source plugin that may reach `target`, and whose messages have one attempt.
fn install(file: &str, source: &str, target: &str) -> Stage {
    let stage = Stage::sqlite();
    let manifest = format!(
        "[grants]\nhosts = [\"http://127.0.0.1:*\"]\n[limits]\ncpu = \"5s\"\n[retry]\nmax_attempts = 1\n[settings]\nurl = {target:?}\n"
    );
    std::fs::write(stage.plugins().join("orders.toml"), manifest).expect("written");
    std::fs::write(stage.plugins().join(file), source).expect("written");
    stage
}

/// Installs `engine/does.js`, which runs the action that its payload's field `do` names.
fn install_actions(target: &Receiver) -> Stage {
    install("orders.js", include_str!("engine/does.js"), &target.url(""))
}

/// Returns the outcome and the error of one call.
fn invoke(stage: &Stage, file: &str, action: &str) -> String {
    let file = format!("plugins/{file}");
    let payload = json!({ "do": action }).to_string();
    let finished = stage.outboxd(&["plugin", "invoke", &file, "--payload", &payload, "--json"]);
    let Ok(result) = serde_json::from_str::<Value>(&finished.stdout) else {
        return finished.stderr;
    };
    format!(
        "{}: {}",
        result["outcome"].as_str().expect("an outcome"),
        result["error"].as_str().unwrap_or_default()
    )
}

#[test]
fn the_globals_follow_the_standards() {
    let stage = install("orders.js", include_str!("engine/standards.js"), "");

    assert_eq!(invoke(&stage, "orders.js", ""), "success: ");
}

#[test]
fn large_collections_of_numbers_and_short_strings_fit_into_the_cpu_limit() {
    let source = "export function handle() {
        const numbers = Array.from({ length: 45_000 }, (_, number) => number);
        const words = numbers.map((number) => number.toString(36));
        const sizes = [new Set(numbers).size, new Set(words).size, Object.keys(Object.groupBy(words, String)).length];
        if (sizes.some((size) => size !== numbers.length)) throw new Error(`${sizes}`);
    }";
    let stage = install("orders.js", source, "");

    assert_eq!(invoke(&stage, "orders.js", ""), "success: ");
}

#[test]
fn a_source_file_runs_with_the_smallest_memory_limit_of_earlier_releases() {
    let stage = install("orders.js", "export function handle() {}", "");
    std::fs::write(stage.plugins().join("orders.toml"), "limits.memory = '2MiB'").expect("written");

    assert_eq!(invoke(&stage, "orders.js", ""), "success: ");
}

#[test]
fn typescript_behaves_as_with_tsc() {
    let stage = install("orders.ts", include_str!("engine/types.ts"), "");

    assert_eq!(invoke(&stage, "orders.ts", ""), "cancel: 3 High box 6 false @x orders@");
}

#[test]
fn a_source_that_cannot_run_is_rejected_with_its_line() {
    for (source, words) in [
        (
            "namespace Tax { export const rate = 19; }",
            "orders.ts:2:1: a namespace that contains values",
        ),
        (
            "namespace Init { register() }",
            "orders.ts:2:1: a namespace that contains values or statements",
        ),
        (
            "namespace Init { type Id = string\n register() }",
            "orders.ts:2:1: a namespace that contains",
        ),
        (
            "namespace Init { interface Order {} register() }",
            "orders.ts:2:1: a namespace that contains",
        ),
        (
            "namespace Shop { namespace Init { register() } }",
            "orders.ts:2:18: a namespace that contains",
        ),
        ("type Text = `a\nb`; throw new Error('late');", "Error: late at orders.ts:3"),
        ("@sealed class Order {}", "orders.ts:2:1: decorators are not supported"),
        ("let total: number; let total: number;", "orders.ts:2: SyntaxError: invalid redefinition"),
        (
            "import { post } from './outboxd.js'; post;",
            "orders.ts:2:22: cannot import \"./outboxd.js\": import from",
        ),
        ("import { put } from 'outboxd'; put;", "Could not find export 'put' in module 'outboxd'"),
        (
            "await fetch('http://127.0.0.1:1');",
            "only available inside handle, not at the top level of a module at orders.ts:2",
        ),
        ("await new Promise(() => {});", "the top level waits for a promise that never settles"),
        ("Promise.reject(new Error('forgotten'));", "Error: forgotten at orders.ts:2"),
    ] {
        let stage = install("orders.ts", &format!("export function handle() {{}}\n{source}\n"), "");

        let error = invoke(&stage, "orders.ts", "");

        assert!(error.contains(words), "{source}: {error}");
    }
}

#[test]
fn a_named_key_ignores_checkpoints_and_each_instance_has_its_own_random_values() {
    let target = Receiver::start();
    let stage = install_actions(&target);
    let mut random = BTreeSet::new();

    for round in 0..2 {
        stage.publish("orders", r#"{"do": "keys"}"#);
        stage.outboxd(&["run", "--once"]).ok();

        let received = &target.received()[round * 3..];
        let keys: Vec<&str> =
            received.iter().filter_map(|request| request.header("idempotency-key")).collect();
        assert!(keys.len() == 3 && keys[0] != keys[1] && keys[1] == keys[2], "{keys:?}");
        random.insert(keys[1].to_owned());
        random
            .extend(received[0].json().as_array().expect("an array").iter().map(Value::to_string));
    }

    assert_eq!(random.len(), 8, "{random:?}");
}

/// The other SDKs use the same formula.
#[test]
fn a_named_key_is_a_version_5_uuid_of_the_message_id() {
    let source = "import { cancel, idempotencyKey } from 'outboxd';\n\
                  export const handle = ({ id }) => cancel(`${id} ${idempotencyKey('chargé')}`);";
    let stage = install("orders.js", source, "");

    let result = invoke(&stage, "orders.js", "");

    let (id, key) = result.trim_start_matches("cancel: ").split_once(' ').expect("two UUIDs");
    let script =
        "import sys, uuid; print(uuid.uuid5(uuid.UUID(sys.argv[1]), 'charg\\xe9'), end='')";
    let python = std::process::Command::new("python3")
        .args(["-c", script, id])
        .output()
        .expect("python3 starts");
    assert_eq!(key, String::from_utf8_lossy(&python.stdout));
}

#[test]
fn fetch_uploads_a_form_and_returns_a_redirect_as_it_is() {
    let target = Receiver::start();
    let redirect = Answer::status(307).header("location", "/b").header("set-cookie", "a=1");
    target.script([redirect.body(vec![0xff; 3])]);

    assert_eq!(
        invoke(&install_actions(&target), "orders.js", "upload"),
        "cancel: 307,1,3 [redirected to /b]"
    );

    let [request] = &target.received()[..] else { panic!("{:?}", target.received()) };
    let boundary = request
        .header("content-type")
        .and_then(|value| value.strip_prefix("multipart/form-data; boundary="));
    let end =
        [b"\r\n\r\n\0\xff\r\n--", boundary.expect("a boundary").as_bytes(), b"--\r\n"].concat();
    assert!(request.body.ends_with(&end), "{request:?}");
    assert_eq!((&*request.method, &*request.path), ("PUT", "/a%20b"));
    assert_eq!(request.header("accept-encoding"), Some("identity"));
    assert_eq!(request.header("host"), Some(&*target.address().to_string()));
}

#[test]
fn fetch_sends_the_same_with_and_without_a_request_object() {
    let target = Receiver::start();

    assert_eq!(invoke(&install_actions(&target), "orders.js", "fetch-both-ways"), "success: ");

    let received = target.received();
    let sent: Vec<_> =
        received.iter().map(|sent| (&sent.method, &sent.path, &sent.headers, &sent.body)).collect();
    assert_eq!(sent.len(), 8);
    sent.chunks(2).for_each(|pair| assert_eq!(pair[0], pair[1]));
    assert_eq!(
        (received[0].header("x-padded"), received[0].header("7")),
        (Some("a b"), Some("1.5"))
    );
}

#[test]
fn the_timeout_of_a_signal_ends_a_request_with_a_retry() {
    let target = Receiver::start();
    target.script([Answer::status(200).after(Duration::from_secs(3600))]);

    let result = invoke(&install_actions(&target), "orders.js", "timeout");

    assert_eq!(
        result,
        "retry: TimeoutError: The operation was aborted due to timeout [the request timed out]"
    );
}

#[test]
fn a_forgotten_timeout_and_a_running_interval_fire_once() {
    let target = Receiver::start();

    assert_eq!(invoke(&install_actions(&target), "orders.js", "leave-timers"), "success: ");

    assert_eq!(
        target.received().iter().map(|request| request.json()).collect::<Vec<_>>(),
        ["forgotten", "interval"]
    );
}

#[test]
fn remaining_timers_keep_their_order() {
    let target = Receiver::start();

    assert_eq!(invoke(&install_actions(&target), "orders.js", "leave-a-chain"), "success: ");

    assert_eq!(
        target.received().iter().map(|request| request.json()).collect::<Vec<_>>(),
        [2, 3, 4]
    );
}

#[test]
fn an_ignored_error_response_fails_the_attempt_and_its_error_has_no_path() {
    for (export, batch) in [("handle", ""), ("handleBatch", "[batch]\ncount = 2")] {
        let target = Receiver::start();
        target.answer(|_| Answer::status(503));
        let source = format!(
            "export async function {export}() {{ console.log('chatter'); await fetch(process.env.url); }}"
        );
        let stage = install("orders.js", &source, &target.url("/confidential"));
        let manifest = stage.plugins().join("orders.toml");
        std::fs::write(&manifest, std::fs::read_to_string(&manifest).expect("read") + batch)
            .expect("written");
        let ids = [(); 3].map(|()| stage.publish("orders", "{}"));

        let log = stage.outboxd(&["run", "--once"]).stderr;

        for id in ids {
            let message = stage.show(&id);
            let error = message["last_error"].as_str().expect(&log);
            assert_ne!(message["state"], "delivered");
            assert!(
                error.contains(&format!("HTTP 503 from {}", target.address()))
                    && !error.contains("confidential"),
                "{error}"
            );
        }
    }
}

#[test]
fn an_imported_json_file_is_part_of_the_digest_and_must_be_valid() {
    let stage = install(
        "orders.ts",
        "import rates from './rates.json'; export function handle() { rates; }",
        "",
    );
    let write =
        |text: &str| std::fs::write(stage.plugins().join("rates.json"), text).expect("written");
    assert!(
        invoke(&stage, "orders.ts", "")
            .contains("cannot import \"./rates.json\": there is no such file")
    );

    let digests = ["[19]", "[20"].map(|text| {
        write(text);
        outboxd_plugin::read_one(&stage.plugins().join("orders.ts")).expect("read").1.digest
    });

    assert_ne!(digests[0], digests[1]);
    let error = invoke(&stage, "orders.ts", "");
    assert!(error.contains("rates.json:") && error.contains("line 1 column 4"), "{error}");
}

#[test]
fn post_sends_bytes_unchanged() {
    let target = Receiver::start();

    assert_eq!(invoke(&install_actions(&target), "orders.js", "forward"), "success: ");

    assert_eq!(target.received()[0].json(), json!({ "do": "forward" }));
}

#[test]
fn a_returned_response_is_named_by_its_class() {
    let result = invoke(&install_actions(&Receiver::start()), "orders.js", "return-a-response");

    assert!(
        result.starts_with("fault: ") && result.contains("returned an object of class Response"),
        "{result}"
    );
}

#[test]
fn mistakes_and_unsupported_calls_are_faults_that_name_their_line() {
    let target = Receiver::start();
    let stage = install_actions(&target);
    for (action, words) in [
        ("fail-in-a-microtask", "SyntaxError"),
        ("circular-cause", "Error: circular"),
        ("time-zone", "Invalid time zone specified: Asia/Atlantis"),
        ("date-locale", "a date with the locale \"de-DE\" needs a project"),
        ("locale", "a number with the locale"),
        ("intl", "Intl is not defined: the engine does not have it"),
        ("latin-1", "TextDecoder supports only UTF-8"),
        ("stream", "streams are unavailable"),
        ("rsa", "crypto.subtle does not support the algorithm RSA-PSS"),
        ("sign-with-a-placeholder", "the key is a placeholder, not the secret"),
        ("object-as-body", "convert an object with JSON.stringify"),
        (
            "post-parameters",
            "contains a URLSearchParams, which JSON would turn into {}: convert it first, or send",
        ),
        ("post-a-form", "the body contains a FormData"),
        ("post-a-blob", "the body contains a Blob"),
        ("post-headers", "the body contains a Headers"),
        ("object-as-binary", "must be a Uint8Array or a string"),
        ("key-without-a-name", "idempotencyKey needs a name"),
    ] {
        let result = invoke(&stage, "orders.js", action);

        let is_named = result.starts_with("fault: ")
            && result.contains(words)
            && result.contains("orders.js:");
        assert!(is_named, "{action}: {result}");
    }
    assert!(
        invoke(&stage, "orders.js", "poll-for-ever").contains("timers keep starting new timers")
    );
    assert_eq!(target.count(), 0);
}

#[test]
fn a_snapshot_keeps_no_random_state_or_missing_variable_and_maps_its_stack_traces() {
    // One line that comes from line 3 of a library, and from `export` on, from line 7 of the
    // handler.
    let bundle = "const a=Math.random();function b(){throw Error(Math.random()+' '+crypto.randomUUID())}\
                  export function handle(){b()}const c=process.env.REGION";
    let map = json!({ "version": 3, "sources": ["node_modules/b/index.js", "src/orders.ts"], "mappings": "AAEA,sFCIA" });
    let stage = install("bundle.txt", "", "");
    std::fs::write(stage.path().join("bundle.js"), bundle).expect("written");
    std::fs::write(stage.path().join("bundle.js.map"), map.to_string()).expect("written");
    stage.outboxd(&["plugin", "build", "bundle.js", "-o", "plugins/orders.wasm"]).ok();

    let results = [(); 2].map(|()| invoke(&stage, "orders.wasm", ""));

    let [first, second] =
        results.each_ref().map(|result| result.split_whitespace().collect::<Vec<_>>());
    assert!(first[2] != second[2] && first[3] != second[3], "{results:?}");
    assert_eq!(first[4..7], ["at", "handle", "(src/orders.ts:7)"], "{results:?}");
    std::fs::write(stage.plugins().join("orders.toml"), "settings.REGION = 'eu'").expect("written");
    let result = invoke(&stage, "orders.wasm", "");
    assert!(result.starts_with("fault: process.env.REGION was read at the top level"), "{result}");
    assert!(result.ends_with("src/orders.ts:7"), "{result}");
}
