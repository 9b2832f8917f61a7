//! The versions that serve after a restart.

use std::path::Path;
use std::sync::Arc;

use outboxd_core::Outcome;
use outboxd_plugin::{PluginHost, PluginOptions, Trust};

use crate::folder::{cancels, deliver, entry, options_of};
use crate::guest::build;

/// Starts a host whose cache is the folder `state_dir`.
fn start(dir: &Path, state_dir: &Path) -> Arc<PluginHost> {
    PluginHost::start(PluginOptions { cache_dir: Some(state_dir.into()), ..options_of(dir) })
        .unwrap()
}

const TEST_CASE: &str =
    r#"{ "message": { "topic": "orders" }, "expect": { "outcome": "success" } }"#;

#[tokio::test]
async fn the_last_good_version_serves_after_a_restart_beside_a_bad_file() {
    for (what, file, bytes) in [
        ("half a component", "orders.wasm", "half a file"),
        ("nothing at all", "orders.wasm", ""),
        ("a manifest that is none", "orders.toml", "topics = ["),
        // This test case belongs to the next version, which is not there yet.
        ("a golden message that it does not pass", "orders.tests/succeeds.json", TEST_CASE),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("orders.tests")).unwrap();
        std::fs::write(dir.path().join("orders.wasm"), build(&cancels("good"))).unwrap();
        start(dir.path(), state_dir.path()).scan_once().await;
        std::fs::write(dir.path().join(file), bytes).unwrap();

        let host = start(dir.path(), state_dir.path());
        host.scan_once().await;

        assert_eq!(
            deliver(&host, "orders").await,
            Some(Outcome::Cancel { error: "good".into() }),
            "{what}"
        );
        assert!(entry(&host, "orders").error.is_some(), "{what}");
        // The next scan changes nothing.
        host.scan_once().await;
        assert_eq!(
            deliver(&host, "orders").await,
            Some(Outcome::Cancel { error: "good".into() }),
            "{what}"
        );
    }
}

#[tokio::test]
async fn a_plugin_that_was_removed_while_no_relay_ran_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let state_dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("orders.wasm");
    std::fs::write(&file, build(&cancels("old"))).unwrap();
    start(dir.path(), state_dir.path()).scan_once().await;
    std::fs::remove_file(&file).unwrap();
    let host = start(dir.path(), state_dir.path());
    host.scan_once().await;

    std::fs::write(&file, "half a file").unwrap();
    host.scan_once().await;

    assert!(host.handlers().route("orders").is_none());
    assert_eq!(entry(&host, "orders").state, "bad");
}

#[tokio::test]
async fn a_last_good_version_that_is_not_trusted_any_more_does_not_serve() {
    let dir = tempfile::tempdir().unwrap();
    let state_dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("orders.wasm"), build(&cancels("good"))).unwrap();
    start(dir.path(), state_dir.path()).scan_once().await;

    let trust = Trust { require_pins: true, ..Trust::default() };
    let options =
        PluginOptions { cache_dir: Some(state_dir.path().into()), trust, ..options_of(dir.path()) };
    let host = PluginHost::start(options).unwrap();
    host.scan_once().await;

    assert!(host.handlers().route("orders").is_none());
}
