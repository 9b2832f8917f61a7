//! The commands `plugin new`, `build`, `check`, `test` and `invoke`.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use outboxd_test_support::guests;
use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Value, json};

use outboxd_test_support::stage::{Finished, Stage};

/// Runs a project's build script. The path has only `programs` and the tools of every system.
fn build_with(stage: &Stage, programs: &[(&str, &str)]) -> String {
    let bin = stage.path().join("programs");
    std::fs::create_dir_all(&bin).unwrap();
    for (name, text) in programs {
        std::fs::write(bin.join(name), format!("#!/bin/sh\n{text}\n")).unwrap();
        std::fs::set_permissions(bin.join(name), std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    for name in ["bash", "dirname", "env", "rm"] {
        let path = std::env::var_os("PATH").expect("a path");
        let found = std::env::split_paths(&path)
            .map(|folder| folder.join(name))
            .find(|program| program.exists());
        let program = found.expect(name);
        std::os::unix::fs::symlink(program, bin.join(name)).ok();
    }
    let build = Command::new(bin.join("bash"))
        .arg("orders/build")
        .current_dir(stage.path())
        .env("PATH", &bin)
        .env_remove("OUTBOXD")
        .output();
    let build = build.unwrap();
    assert!(!build.status.success());
    String::from_utf8(build.stderr).unwrap()
}

#[test]
fn a_build_names_what_is_missing() {
    for (lang, programs, words) in [
        ("rust", &[][..], "cargo is missing: install Rust"),
        (
            "rust",
            &[("cargo", ""), ("rustc", "echo /nowhere")],
            "run `rustup target add wasm32-wasip2`",
        ),
        ("js", &[], "node is missing: install Node.js"),
        ("js", &[("node", "")], "esbuild is missing: run `npm install`"),
        ("python", &[], "componentize-py is missing: run `python3 -m venv .venv"),
        ("go", &[], "go is missing: install Go"),
        ("c", &[], "install clang, lld and wasi-libc"),
        ("c", &[("clang", "exit 1")], "\"clang\" does not build for WASI"),
    ] {
        let stage = Stage::sqlite();
        stage.outboxd(&["plugin", "new", "orders", "--lang", lang]).ok();

        assert!(build_with(&stage, &[]).contains("outboxd is missing: put it on your path"));
        let outboxd = concat!("exec '", env!("CARGO_BIN_EXE_outboxd"), "' \"$@\"");
        let complaint = build_with(&stage, &[programs, &[("outboxd", outboxd)]].concat());

        assert!(complaint.contains(words), "{lang}: {complaint}");
    }
}

/// The templates of the other languages run their own test case with a 401, in `tests/languages`.
#[test]
fn a_new_handler_cancels_only_if_the_target_rejects_the_message_itself() {
    let stage = Stage::sqlite();
    for (file, cases) in [("plugins/orders.ts", "orders.tests"), ("plugins/mail.js", "mail.tests")]
    {
        stage.outboxd(&["plugin", "new", file]).ok();
        for status in [302, 400, 401, 403, 404, 408, 409, 422, 429, 500] {
            let outcome = if matches!(status, 400 | 422) { "cancel" } else { "retry" };
            let message = json!({ "payload": { "id": 7, "total": 12.5 } });
            let case = json!({ "message": message, "replies": [{ "status": status }], "expect": { "outcome": outcome } });
            std::fs::write(
                stage.plugins().join(format!("{cases}/status-{status}.json")),
                case.to_string(),
            )
            .unwrap();
        }
    }

    let tested = stage.outboxd(&["plugin", "test", "plugins"]).ok();

    assert_eq!(tested.matches("ok      status-").count(), 20, "{tested}");
}

#[test]
fn a_core_module_that_cannot_become_a_plugin_fails_in_one_line() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let module = stage.path().join("orders.core.wasm");

    std::fs::copy(verbs(&stage), &module).unwrap();
    let complaint = stage.outboxd(&["plugin", "build", "orders.core.wasm"]).fails(1);

    let component = "\"orders.core.wasm\" cannot become a plugin: it is already a component";
    assert!(complaint.contains(component) && complaint.trim().lines().count() == 1, "{complaint}");
    assert!(!stage.path().join("orders.wasm").exists());
    std::fs::rename(&module, stage.path().join("orders.o")).unwrap();
    let complaint = stage.outboxd(&["plugin", "build", "orders.o"]).fails(2);
    assert!(complaint.contains("--output"), "{complaint}");
}

#[test]
fn plugin_new_rejects_an_existing_folder_and_an_invalid_name() {
    let stage = Stage::sqlite();
    std::fs::create_dir(stage.path().join("orders")).unwrap();

    let complaint = stage.outboxd(&["plugin", "new", "orders", "--lang", "rust"]).fails(1);

    assert!(complaint.contains("already exists"), "{complaint}");
    assert_eq!(std::fs::read_dir(stage.path().join("orders")).unwrap().count(), 0);
    let complaint = stage.outboxd(&["plugin", "new", "../orders", "--lang", "rust"]).fails(2);
    assert!(complaint.contains("cannot be the name of a plugin"), "{complaint}");
}

/// Installs the guest `verbs` with a test case that succeeds and expects `expected`.
fn verbs_expecting(expected: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    std::fs::create_dir(stage.plugins().join("verbs.tests")).unwrap();
    let golden =
        json!({ "message": { "payload": { "do": "succeed" } }, "expect": { "outcome": expected } });
    std::fs::write(stage.plugins().join("verbs.tests/first.json"), golden.to_string()).unwrap();
    stage
}

fn verbs(stage: &Stage) -> String {
    stage.plugins().join("verbs.wasm").display().to_string()
}

#[test]
fn plugin_check_prints_the_digest_that_a_relay_lists() {
    let stage = verbs_expecting("success");

    let checked = stage.outboxd(&["plugin", "check", &verbs(&stage), "--json"]).ok();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    let list = |more: &[&str]| {
        stage.outboxd(&[&["plugin", "list", "--admin", &admin], more].concat()).ok()
    };
    let listed = list(&["--json"]);
    let shown = list(&[]);

    let [checked, listed] =
        [checked, listed].map(|said| serde_json::from_str::<Value>(&said).expect("JSON"));
    let digest = checked["digest"].as_str().expect("a digest");
    assert_eq!((checked["goldens"].as_u64(), digest.len()), (Some(1), 64), "{checked:#}");
    assert_eq!(listed[0]["digest"], digest, "{listed:#}");
    assert_eq!((&listed[0]["name"], &listed[0]["state"]), (&json!("verbs"), &json!("live")));
    assert!(
        shown.contains("verbs") && shown.contains("live") && shown.contains(&digest[..12]),
        "{shown}"
    );
}

#[test]
fn plugin_check_fails_for_a_plugin_that_a_relay_would_reject() {
    let stage = verbs_expecting("cancel");
    let place = |file: &str| stage.plugins().join(file).display().to_string();
    std::fs::copy(verbs(&stage), place("two words.wasm")).unwrap();
    assert!(Command::new("mkfifo").arg(place("pipe.wasm")).status().unwrap().success());

    for (file, words) in [
        ("verbs.wasm", "test case first.json: expected cancel, got success"),
        ("two words.wasm", "a plugin's name has at most 100 characters"),
        ("pipe.wasm", "it is not a regular file"),
    ] {
        let complaint = stage.outboxd(&["plugin", "check", &place(file)]).fails(1);
        assert!(
            complaint.contains(&format!("a relay would refuse {:?}: {words}", place(file))),
            "{complaint}"
        );
    }
}

#[test]
fn plugin_check_reports_a_missing_or_wrong_pin() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let file = verbs(&stage);
    let check = |trust: &str, more: &[&str]| {
        stage.configure(trust);
        stage.outboxd(&[&["plugin", "check", &file], more].concat()).ok()
    };

    let unpinned: Value =
        serde_json::from_str(&check("[trust]\nrequire_pins = true", &["--json"])).expect("JSON");
    let pin = |digest: &str| format!("[trust.pins]\nverbs = [{digest:?}]");
    let pinned = check(&pin(unpinned["digest"].as_str().expect("a digest")), &[]);
    let changed = check(&pin(&"0".repeat(64)), &[]);

    assert!(
        unpinned["untrusted"].as_str().is_some_and(|why| why.starts_with("it has no pin")),
        "{unpinned:#}"
    );
    assert!(pinned.starts_with(&format!("a relay would load {file}\n")), "{pinned}");
    assert!(
        changed.starts_with(&format!("a relay would load {file} if it trusted it: its digest ")),
        "{changed}"
    );
}

#[test]
fn plugin_invoke_uses_a_secret_if_its_variable_is_set() {
    let stage = Stage::sqlite();
    stage.configure(
        "[secrets]\nSHOP_KEY = { env = \"SHOP_KEY\" }\nOTHER = { env = \"NOBODY_SETS_THIS\" }",
    );
    let manifest = "topics = [\"verbs\"]\n[grants.secrets]\nSHOP_KEY = []\n";
    stage.install("verbs", &guests::guest("verbs"), manifest);
    let order = json!({ "do": "sign", "secret": "SHOP_KEY", "data": "" }).to_string();
    let invoke = |environment: &[(&str, &str)]| {
        let file = verbs(&stage);
        let mut command =
            stage.command(&["plugin", "invoke", &file, "--payload", &order, "--json"]);
        let output = command
            .env_remove("SHOP_KEY")
            .envs(environment.iter().copied())
            .output()
            .expect("outboxd starts");
        serde_json::from_slice::<Value>(&output.stdout).expect("JSON")["error"].to_string()
    };

    let signed = invoke(&[("SHOP_KEY", "a key")]);

    assert!(invoke(&[]).contains("is not granted, or there is none of that name"));
    assert!(!signed.contains("not granted"), "{signed}");
}

#[test]
fn a_failing_test_case_fails_the_command_and_shows_the_actual_outcome() {
    let stage = verbs_expecting("cancel");

    let finished = stage.outboxd(&["plugin", "test", stage.plugins().to_str().unwrap()]);

    assert!(
        finished.stdout.contains("FAILED  first.json: expected cancel, got"),
        "{}",
        finished.stdout
    );
    assert!(finished.fails(1).contains("1 of 1 test cases failed"));
}

fn invoke(stage: &Stage, payload: &Value, more: &[&str]) -> Finished {
    stage.outboxd(
        &[&["plugin", "invoke", &verbs(stage), "--payload", &payload.to_string()], more].concat(),
    )
}

#[test]
fn plugin_invoke_prints_the_outcome_and_the_request() {
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let receiver = Receiver::start();
    receiver.script([Answer::status(503)]);
    let url = receiver.url("/hooks");
    let payload = json!({ "do": "http", "url": url });

    let retried = invoke(&stage, &payload, &[]);
    let delivered = invoke(&stage, &payload, &["--json"]).ok();

    assert!(retried.stdout.starts_with("outcome   retry: answered 503\n"), "{}", retried.stdout);
    let request = format!("\nrequest   POST {url} -> 503 Service Unavailable in ");
    assert!(retried.stdout.contains(&request), "{}", retried.stdout);
    assert!(retried.fails(1).contains("the message was not delivered"));
    let delivered: Value = serde_json::from_str(&delivered).expect("JSON");
    assert_eq!(
        (&delivered["outcome"], &delivered["error"]),
        (&json!("success"), &Value::Null),
        "{delivered:#}"
    );
    let requests = delivered["requests"].as_array().expect("requests");
    assert_eq!(
        (requests.len(), &requests[0]["url"], &requests[0]["answer"]),
        (1, &json!(url), &json!("200 OK"))
    );
}

#[test]
fn plugin_invoke_lists_a_tcp_connection_like_a_request() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let peer = receiver.address().to_string();
    stage.configure(&format!("tcp = [\"{peer}\"]"));
    let manifest = format!("topics = [\"verbs\"]\n[grants]\ntcp = [\"{peer}\"]\n");
    stage.install("verbs", &guests::guest("verbs"), &manifest);

    for (address, answer) in
        [(&*peer, "allowed"), ("127.0.0.1:9", "denied: TCP to 127.0.0.1:9 is not granted")]
    {
        let finished = invoke(&stage, &json!({ "do": "tcp", "address": address }), &["--json"]);

        let said: Value = serde_json::from_str(&finished.stdout).expect("JSON");
        let request = &said["requests"][0];
        assert_eq!(
            (&request["method"], &request["url"]),
            (&json!("CONNECT"), &json!(address)),
            "{said:#}"
        );
        assert!(
            request["answer"].as_str().is_some_and(|said| said.starts_with(answer)),
            "{said:#}"
        );
    }
    let checked = stage.outboxd(&["plugin", "check", &verbs(&stage)]).ok();
    assert!(checked.contains(&format!("reaches   tcp://{peer}\n")), "{checked}");
}

#[test]
fn plugin_invoke_lists_a_request_that_got_no_response() {
    let stage = Stage::sqlite();
    stage.install_verbs("deadline = \"2s\"");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port that nobody answers at");
    let url = format!("http://{}/", silent.local_addr().expect("its address"));

    for (payload, outcome, answer) in [
        (json!({ "do": "echo-http", "url": url, "ms": 50 }), "cancel", "the request timed out"),
        (json!({ "do": "http", "url": url }), "retry", "the request timed out"),
        (json!({ "do": "http", "url": "https://elsewhere.example/" }), "retry", "denied: "),
    ] {
        let finished = invoke(&stage, &payload, &["--json"]);

        let said: Value = serde_json::from_str(&finished.stdout).expect("JSON");
        assert_eq!(said["outcome"], outcome, "{said:#}");
        let requests = said["requests"].as_array().expect("requests");
        assert_eq!((requests.len(), &requests[0]["url"]), (1, &payload["url"]), "{said:#}");
        assert!(
            requests[0]["answer"].as_str().is_some_and(|said| said.starts_with(answer)),
            "{said:#}"
        );
        finished.fails(1);
    }
}
