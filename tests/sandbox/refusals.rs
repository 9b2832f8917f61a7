//! Who is blamed when the host denies a request. If the denied part came from the message, it is
//! the message. Otherwise it is the plugin, which gets parked.

use std::sync::Arc;

use outboxd_core::Blame;
use outboxd_plugin::{OnePlugin, SandboxOptions};

use crate::guest::{REPORT_RESPONSE, gets_its_payload, sends, sends_with};
use crate::harness::{blame, call, error, load, load_with, options, outcome_name};
use crate::resolver::FakeResolver;

/// Returns the outcome, the blame and the error of a call. The version has never succeeded, so a
/// single fault that is blamed on the plugin parks it.
async fn outcome(plugin: &OnePlugin, payload: &str) -> (&'static str, Option<Blame>, String) {
    let handled = call(plugin, payload).await;
    (outcome_name(&handled.outcome), blame(&handled.outcome), error(&handled.outcome).to_string())
}

const GRANT: &str = "[grants]\nhosts = [\"https://hooks.example.com\"]";

#[tokio::test]
async fn a_denied_destination_from_the_payload_is_blamed_on_the_message() {
    let plugin = load(&gets_its_payload(), GRANT).await.unwrap();

    let (word, blame, error) = outcome(&plugin, "https://tenant.example.com/hook").await;

    assert_eq!((word, blame), ("retry", None), "{error}");
}

#[tokio::test]
async fn a_denied_destination_from_the_plugins_code_is_blamed_on_the_plugin() {
    let plugin =
        load(&sends("POST", "https://api.example.com/", REPORT_RESPONSE), GRANT).await.unwrap();

    let (word, blame, error) = outcome(&plugin, "{\"site\": \"https://www.example.com\"}").await;

    assert_eq!((word, blame), ("denied", Some(Blame::Plugin)));
    assert!(
        error.contains("add \"https://api.example.com\" to [grants] hosts of guest.toml"),
        "{error}"
    );
}

#[tokio::test]
async fn an_invalid_header_from_the_payload_does_not_park_the_plugin() {
    let headers = [("x-note", "two\nlines")];
    let manifest = format!("retry.max_attempts = 1\n{GRANT}");
    let plugin = load(
        &sends_with("POST", "https://hooks.example.com", &headers, "", REPORT_RESPONSE),
        &manifest,
    )
    .await
    .unwrap();

    let spoiled = outcome(&plugin, r#"{"note": "two\nlines"}"#).await;
    let by_itself = outcome(&plugin, "{}").await;

    assert_eq!((spoiled.0, spoiled.1), ("retry", None), "{spoiled:?}");
    assert_eq!(by_itself.1, Some(Blame::Plugin), "{by_itself:?}");
}

#[tokio::test]
async fn a_trap_after_exceeding_the_upload_limit_is_blamed_on_the_message() {
    let trap = "(if (i32.load8_u (i32.const 128)) (then unreachable)) (call $ok)";
    let manifest = format!("[limits]\nupload = \"10B\"\n{GRANT}");
    let plugin = load(
        &sends_with("POST", "https://hooks.example.com", &[], "a body too long", trap),
        &manifest,
    )
    .await
    .unwrap();

    let (word, blame, error) = outcome(&plugin, "{}").await;

    assert_eq!((word, blame), ("trap", Some(Blame::Message)), "{error}");
}

#[tokio::test]
async fn a_name_that_leads_to_a_private_address_is_refused_with_the_line_that_would_allow_it() {
    let names = Arc::new(FakeResolver::default());
    names.set("localhost", &[&["127.0.0.1"]]);
    let options = SandboxOptions { resolver: names, ..options() };
    let manifest = "[grants]\nhosts = [\"http://localhost:9\"]";
    let plugin =
        load_with(options, &sends("POST", "http://localhost:9", REPORT_RESPONSE), manifest)
            .await
            .unwrap();

    let (_, _, error) = outcome(&plugin, "{}").await;

    assert!(
        error.contains("add \"127.0.0.0/8\" to private_networks in [grants] of guest.toml"),
        "{error}"
    );
}
