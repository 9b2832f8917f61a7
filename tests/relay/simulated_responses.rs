//! `plugin try` and `messages record` confirm a handler that reads its response, and plugin
//! commands deny what a relay does.

use outboxd_test_support::guests;
use outboxd_test_support::incidents::set_up_two_charges;
use outboxd_test_support::receiver::Receiver;
use serde_json::{Value, json};

use outboxd_test_support::stage::Stage;

const PLUGIN: &str = "plugins/verbs.wasm";

#[test]
fn a_dry_run_offers_the_response_of_a_delivered_message_and_accepts_any_other() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let [delivered, dead] = set_up_two_charges(&stage, &target, "{\r\n  \"id\": \"ch_1\"\r\n}");
    std::fs::write(stage.path().join("body.json"), r#"{"id": "ch_2"}"#).expect("written");
    let try_with = |flags: &[&str]| stage.outboxd(&[&["plugin", "try", PLUGIN], flags].concat());

    let offer = try_with(&["--answer", "200"]).fails(1);

    assert!(offer.contains("--response-from delivered") && offer.contains("ch_1"), "{offer}");
    assert!(try_with(&["--response-from", "delivered"]).ok().contains("201 Created (assumed)"));
    try_with(&["--response-from", &delivered[28..]]).ok();
    try_with(&["--response-body", "@body.json"]).ok();
    assert!(try_with(&["--response-from", &dead]).stdout.contains("has no successful response"));
    assert!(try_with(&["--response-body", "@none.json"]).fails(2).contains("none.json"));
    assert!(try_with(&["--response-header", "a b=c"]).fails(2).contains("\"a b\""));
    try_with(&["--response-body", "{}", "--live"]).fails(2);
    assert_eq!(target.count(), 2);

    let echo =
        stage.publish("verbs", &json!({ "do": "echo-http", "url": target.url("/") }).to_string());
    let tried = try_with(&[
        &echo,
        "--json",
        "--answer",
        "202",
        "--response-header",
        "Location=/1",
        "--response-body",
        "[1]",
    ]);
    let tried: Value = serde_json::from_str(&tried.stdout).expect("JSON");
    let seen: Value =
        serde_json::from_str(tried[0]["error"].as_str().expect("the echo")).expect("JSON");
    let headers = json!({ "content-type": "application/json", "location": "/1" });
    assert_eq!(seen, json!({ "status": 202, "headers": headers, "body": "[1]" }));
}

#[test]
fn a_recorded_test_case_passes_with_the_offered_response_and_redacts_it() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let [_, dead] =
        set_up_two_charges(&stage, &target, r#"{"id": "ch_1", "email": "canary@a.example"}"#);
    let record = |flags: &[&str]| stage.outboxd(&[&["messages", "record", &dead], flags].concat());
    let file = "plugins/verbs.tests/charge.json";

    assert!(record(&[]).stderr.contains("--response-from delivered"));
    record(&["--response-from", "delivered", "--redact", "-o", file]).ok();

    stage.outboxd(&["plugin", "test", PLUGIN]).ok();
    let test_case = std::fs::read_to_string(stage.path().join(file)).expect("the test case");
    assert!(test_case.contains("ch_1") && !test_case.contains("canary"), "{test_case}");
    let two: Value =
        serde_json::from_str(&record(&["--response-body", "a", "--response-body", "b"]).ok())
            .expect("JSON");
    assert_eq!(
        two["replies"],
        json!([{ "status": 200, "body": "a" }, { "status": 200, "body": "b" }])
    );
}

#[test]
fn the_first_fields_of_a_truncated_response_are_used_with_a_warning() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let body = json!({ "id": "ch_1", "note": "x".repeat(2000) }).to_string();
    let [delivered, dead] = set_up_two_charges(&stage, &target, &body);

    let recorded = stage.outboxd(&["messages", "record", &dead, "--response-from", "delivered"]);

    assert!(recorded.stderr.contains("truncated"), "{}", recorded.stderr);
    let test_case: Value = serde_json::from_str(&recorded.ok()).expect("JSON");
    assert_eq!(test_case["replies"][0]["body"], json!({ "id": "ch_1" }));
    assert!(
        stage
            .outboxd(&["plugin", "try", PLUGIN, &delivered])
            .ok()
            .contains("201 Created (recorded)")
    );
}

#[test]
fn plugin_commands_deny_the_database_as_a_relay_does() {
    let stage = Stage::sqlite();
    let database = Receiver::start();
    stage.configure(&format!("tcp = [\"{}\"]", database.address()));
    let grants =
        format!("[grants]\nhosts = [\"http://127.0.0.1:*\"]\ntcp = [\"{}\"]", database.address());
    stage.install("verbs", &guests::guest("verbs"), &grants);
    let payload = json!({ "do": "http", "url": database.url("/") }).to_string();
    let url = format!("postgres://shop@{}/shop", database.address());
    let run =
        |command: &[&str], url: &str| stage.outboxd(&[command, &["--database", url]].concat());
    let invoke = ["plugin", "invoke", PLUGIN, "--payload", &payload];
    let check = ["plugin", "check", PLUGIN];
    run(&invoke, &stage.database).ok();

    let invoked = run(&invoke, &url);
    let checked = run(&check, &url).ok();

    assert!(invoked.stdout.contains("its database") && database.count() == 1, "{}", invoked.stdout);
    assert!(checked.contains(&format!("denied    tcp://{}", database.address())), "{checked}");
}
