//! Test cases, which a plugin's version must pass before it goes live.

use std::path::Path;
use std::sync::Arc;

use outboxd_plugin::{PluginHost, PluginOptions, TestCase};

use crate::guest::{REPORT_RESPONSE, build, sends_with};
use crate::harness::{cache, ceiling, load, options};

const MANIFEST: &str = "[grants]\nhosts = [\"https://hooks.example.com\"]\n[grants.secrets]\nAPI_KEY = [\"https://hooks.example.com\"]";

/// Returns a guest that POSTs to a granted host, and reports the response.
fn posts() -> String {
    sends_with(
        "POST",
        "https://hooks.example.com/orders",
        &[("x-key", "{{secret:API_KEY}}")],
        "{\"n\": 1}",
        REPORT_RESPONSE,
    )
}

const TEST_CASE: &str = r#"{
    "message": {"topic": "orders", "payload": {"id": 7}},
    "replies": [{"status": 422, "body": "no such order"}],
    "expect": {
        "outcome": "cancel",
        "error": "no such order",
        "requests": [{"method": "POST", "url": "https://hooks.example.com/orders", "headers": {"X-Key": "{{secret:API_KEY}}"}, "body": {"n": 1}}]
    }
}"#;

async fn run_test_case(test_case: &str) -> Result<(), String> {
    load(&posts(), MANIFEST).await.unwrap().rehearse(&TestCase::parse(test_case).unwrap()).await
}

#[tokio::test]
async fn a_test_case_mocks_the_targets_and_secrets_stay_placeholders() {
    assert_eq!(run_test_case(TEST_CASE).await, Ok(()));
}

#[tokio::test]
async fn a_failed_test_case_names_the_difference() {
    for (from, to, says) in [
        ("\"cancel\"", "\"success\"", "expected success, got cancel: no such order"),
        ("no such order\",\n", "other\",\n", "in the error text"),
        ("\"POST\"", "\"GET\"", "request 1: expected GET"),
        (
            "com/orders\", \"headers",
            "com/other\", \"headers",
            "request 1: expected POST https://hooks.example.com/other",
        ),
        ("{\"n\": 1}", "{\"n\": 2}", "unexpected body"),
        ("API_KEY}}", "OTHER}}", "expected header X-Key"),
        (
            "[{\"status\": 422, \"body\": \"no such order\"}]",
            "[{\"error\": \"timeout\"}]",
            "got retry: 4",
        ),
    ] {
        assert!(TEST_CASE.contains(from), "{from}");
        let error = run_test_case(&TEST_CASE.replace(from, to)).await.unwrap_err();
        assert!(error.contains(says), "{error}");
    }
    assert!(TestCase::parse("{}").is_err());
    for (from, to, says) in [
        ("422", "4290", "4290 is not between 200 and 599"),
        ("\"body\": \"no such order\"}]", "\"error\": \"timout\"}]", "\"timout\" is not one of"),
    ] {
        let error = TestCase::parse(&TEST_CASE.replace(from, to)).unwrap_err();
        assert!(error.contains(says), "{error}");
    }
    let slash = TEST_CASE.replace("com/orders\", \"headers", "com/orders/\", \"headers");
    assert!(
        run_test_case(&slash)
            .await
            .unwrap_err()
            .contains("expected POST https://hooks.example.com/orders/"),
        "{slash}"
    );
    assert!(TestCase::parse(&TEST_CASE.replace("replies", "answers")).is_err());
}

#[tokio::test]
async fn a_version_goes_live_only_if_its_test_cases_pass() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
    write("orders.wasm", &build(&posts()));
    write("orders.toml", MANIFEST.as_bytes());
    std::fs::create_dir(dir.path().join("orders.tests")).unwrap();
    write("orders.tests/no-such-order.json", TEST_CASE.as_bytes());
    let host = start(dir.path());
    host.scan_once().await;
    assert_eq!(host.list()[0].state, "live", "{:?}", host.list());
    let good = host.list()[0].digest.clone();

    write("orders.wasm", &build("(func $main (result i32) (call $ok))"));
    host.scan_once().await;

    let entry = &host.list()[0];
    assert_eq!(entry.digest, good);
    let error = entry.error.as_ref().expect("a complaint");
    assert!(
        error.starts_with("test case no-such-order.json: expected cancel, got success"),
        "{error}"
    );
}

#[tokio::test]
async fn test_cases_that_cannot_be_read_keep_a_version_from_going_live() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("orders.wasm"), build(&posts())).unwrap();
    std::fs::write(dir.path().join("orders.toml"), MANIFEST).unwrap();
    std::fs::write(dir.path().join("orders.tests"), "a file, not a folder").unwrap();
    let host = crate::folder::start(dir.path());

    host.scan_once().await;

    let entry = crate::folder::entry(&host, "orders");
    assert_eq!(entry.state, "bad");
    assert!(entry.error.unwrap().contains("cannot be read"));
}

#[tokio::test]
async fn a_rejection_is_reconsidered_when_its_test_case_changes() {
    let dir = tempfile::tempdir().unwrap();
    let test_case = dir.path().join("orders.tests/succeeds.json");
    std::fs::create_dir(dir.path().join("orders.tests")).unwrap();
    std::fs::write(dir.path().join("orders.wasm"), build("(func $main (result i32) (call $ok))"))
        .unwrap();
    std::fs::write(&test_case, r#"{"expect": {"outcome": "retry"}}"#).unwrap();
    let host = start(dir.path());
    host.scan_once().await;
    assert_eq!(host.list()[0].state, "bad");

    std::fs::write(&test_case, r#"{"expect": {"outcome": "success"}}"#).unwrap();
    host.scan_once().await;

    assert_eq!((host.list()[0].state, &host.list()[0].error), ("live", &None));
}

fn start(dir: &Path) -> Arc<PluginHost> {
    let options = PluginOptions {
        dir: dir.into(),
        cache_dir: Some(cache().into()),
        ceiling: ceiling(),
        sandbox: options(),
        ..PluginOptions::default()
    };
    PluginHost::start(options).unwrap()
}
