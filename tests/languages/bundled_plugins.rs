//! The built-in and example plugins in `plugins/`. Each loads with its own manifest, and passes its
//! test cases. The plugins for Slack, Elasticsearch and email also deliver to a target that
//! responds like the real one.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use outboxd_core::{
    Attempt, Claim, LeaseId, Message, MessageId, Order, Outcome, Payload, RetryPolicy,
};
use outboxd_plugin::egress::TcpPeer;
use outboxd_plugin::{
    Ceiling, Content, Invoked, Manifest, OnePlugin, PluginHost, PluginOptions, SandboxOptions,
    Secrets,
};
use outboxd_test_support::guests;
use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::json;
use uuid::Uuid;

use outboxd_test_support::stage::{Stage, cache};

/// The folder of a built-in or an example plugin.
fn folder(name: &str) -> PathBuf {
    let plugins = outboxd_test_support::repository().join("plugins");
    let builtin = plugins.join("builtin").join(name);
    if builtin.is_dir() { builtin } else { plugins.join("examples").join(name) }
}

/// Loads a plugin with its manifest and test cases, and returns the reason if it is rejected. This
/// also puts it in the relay's cache, since compiling takes longer than a test waits for a message.
fn load(name: &str, component: &Path, secrets: &[(&str, &str)]) -> Result<(), String> {
    // One plugin compiles at a time, so that the next test of the same plugin finds it in the
    // cache.
    static COMPILING: Mutex<()> = Mutex::new(());
    let _lock = COMPILING.lock().unwrap_or_else(PoisonError::into_inner);
    let source = folder(name);
    let dir = tempfile::TempDir::new().expect("a temporary folder");
    let place = |file: &str| dir.path().join(file);
    std::fs::copy(component, place(&format!("{name}.wasm"))).expect("the component is copied");
    std::fs::copy(source.join(format!("{name}.toml")), place(&format!("{name}.toml")))
        .expect("a manifest");
    let messages = place(&format!("{name}.tests"));
    std::fs::create_dir(&messages).expect("a folder");
    for entry in std::fs::read_dir(source.join(format!("{name}.tests"))).expect("test cases") {
        let file = entry.expect("an entry").path();
        std::fs::copy(&file, messages.join(file.file_name().expect("a name"))).expect("copied");
    }
    let secrets = secrets
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect::<Secrets>();
    let options = PluginOptions {
        dir: dir.path().into(),
        // The relay of the same test uses this cache too, so a large component is compiled once.
        cache_dir: Some(cache().join("compiled")),
        ceiling: Ceiling {
            tcp: vec![TcpPeer::parse("redis.internal:6379").expect("a peer")],
            ..Ceiling::default()
        },
        sandbox: SandboxOptions { slots: 2, secrets, ..SandboxOptions::default() },
        ..PluginOptions::default()
    };

    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let list = runtime.block_on(async {
        let host = PluginHost::start(options).expect("a host of plugins");
        host.scan_once().await;
        host.list()
    });
    match &list[..] {
        [plugin] if plugin.state == "live" && plugin.error.is_none() => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

#[test]
fn webhook() {
    assert_eq!(
        load("webhook", &guests::plugin("webhook"), &[("SHOP_KEY", "whsec_c2hvcA==")]),
        Ok(())
    );
}

#[test]
fn aws() {
    let secrets = [("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy")];

    assert_eq!(load("aws", &guests::plugin("aws"), &secrets), Ok(()));
}

#[test]
fn redis() {
    assert_eq!(load("redis", &guests::plugin("redis"), &[]), Ok(()));
}

#[test]
fn broker() {
    assert_eq!(load("broker", &guests::plugin("broker"), &[]), Ok(()));
}

#[test]
fn smtp() {
    assert_eq!(load("smtp", &guests::plugin("smtp"), &[]), Ok(()));
}

#[test]
fn print() {
    assert_eq!(load("print", &guests::plugin("print"), &[]), Ok(()));
}

#[test]
fn a_plugin_that_fails_its_test_cases_is_rejected() {
    let refusal = load("webhook", &guests::plugin("webhook"), &[]).unwrap_err();

    assert!(refusal.contains("test case"), "{refusal}");
}

#[test]
fn slack() {
    let component = guests::example("slack");
    assert_eq!(
        load(
            "slack",
            &component,
            &[("SLACK_URL", "https://hooks.slack.com/services/T000/B000/XXXX")]
        ),
        Ok(())
    );

    let receiver = Receiver::start();
    receiver.script([Answer::status(500).body("rollup_error"), Answer::status(200).body("ok")]);
    let stage = Stage::sqlite();
    stage.configure("[secrets]\nSLACK_URL = { env = \"SLACK_URL\" }");
    let manifest = std::fs::read_to_string(folder("slack").join("slack.toml")).expect("a manifest");
    stage.install(
        "slack",
        &component,
        &manifest.replace("https://hooks.slack.com", &receiver.url("")),
    );
    let id = stage.publish("alerts.disk", r#"{"title": "disk full", "detail": {"host": "db-1"}}"#);
    let _relay = stage.relay_in(&[("SLACK_URL", &receiver.url("/services/T000/B000/XXXX"))]);
    let message = stage.wait_until(&id, "delivered");

    assert_eq!(
        message["history"][0]["error"], "Slack responded with 500: rollup_error",
        "{message:#}"
    );
    let received = receiver.received();
    assert_eq!(received.len(), 2);
    assert_eq!(received[1].path, "/services/T000/B000/XXXX");
    assert_eq!(
        received[1].json(),
        json!({ "text": ":rotating_light: alerts.disk: disk full (db-1)" })
    );
}

/// Calls the Slack plugin with the setting `text`, for a message without a key.
fn invoke_slack(component: &Path, receiver: &Receiver, text: &str, payload: &[u8]) -> Invoked {
    receiver.answer(|_| Answer::status(200).body("ok"));
    let target = receiver.url("");
    let manifest = format!(
        "topics = [\"alerts.*\"]\n[grants]\nhosts = [\"{target}\"]\n[settings]\nurl = \"{target}/\"\ntext = \"{text}\"\n"
    );
    let ceiling = Ceiling {
        private_networks: vec!["127.0.0.0/8".parse().expect("a network")],
        ..Ceiling::default()
    };
    let parsed =
        Manifest::parse("slack.toml", &manifest, "slack", &ceiling, &RetryPolicy::default())
            .expect("valid");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after the epoch");
    let message = Message {
        id: MessageId(Uuid::now_v7()),
        topic: "alerts.disk".into(),
        key: None,
        payload: Payload::Bytes(payload.into()),
        headers: vec![],
        created_at_ms: now.as_millis() as u64,
    };
    let lease_id = LeaseId(Uuid::new_v4());
    let claim = Claim {
        message,
        lease_id,
        attempt: Attempt(1),
        lapses: 0,
        lapsed: false,
        expired: false,
        order: Order::None,
        key_failures: 0,
        replay: None,
    };
    let component = std::fs::read(component).expect("the component");
    let content = Content::new(component.into(), Some(manifest));

    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let options = SandboxOptions { slots: 1, ..SandboxOptions::default() };
        let compiled = cache().join("compiled");
        let plugin = OnePlugin::load(options, Some(&compiled), "slack", content, parsed)
            .await
            .expect("it loads");
        plugin.invoke(&claim).await.expect("it runs")
    })
}

#[test]
fn slack_never_fills_the_key_placeholder_from_the_payload() {
    let component = guests::example("slack");
    let receiver = Receiver::start();

    let invoked =
        invoke_slack(&component, &receiver, "{topic} ({key})", br#"{"key": "the payload's"}"#);

    assert_eq!(invoked.outcome, Outcome::Success);
    assert_eq!(receiver.received()[0].json(), json!({ "text": "alerts.disk ()" }));
}

#[test]
fn slack_cancels_a_payload_that_is_not_json_only_if_the_text_needs_a_field() {
    let component = guests::example("slack");
    let receiver = Receiver::start();

    let whole = invoke_slack(&component, &receiver, "{payload}", b"disk full");
    let field = invoke_slack(&component, &receiver, "{title}", b"disk full");

    assert_eq!(whole.outcome, Outcome::Success);
    assert_eq!(receiver.received()[0].json(), json!({ "text": "disk full" }));
    let Outcome::Cancel { error } = field.outcome else { panic!("{field:?}") };
    assert!(error.starts_with("the payload is in an unexpected format: "), "{error}");
}

#[test]
fn clickhouse() {
    let component = guests::example("clickhouse");

    assert_eq!(load("clickhouse", &component, &[("CLICKHOUSE_KEY", "secret")]), Ok(()));
}

#[test]
fn elasticsearch() {
    let component = guests::example("elasticsearch");
    assert_eq!(load("elasticsearch", &component, &[("SEARCH_KEY", "a2V5")]), Ok(()));

    let receiver = Receiver::start();
    receiver.script([Answer::status(503), Answer::status(201).body(r#"{"result": "created"}"#)]);
    let stage = Stage::sqlite();
    stage.configure("[secrets]\nSEARCH_KEY = { env = \"SEARCH_KEY\" }");
    let manifest = include_str!("../../plugins/examples/elasticsearch/elasticsearch.toml");
    stage.install(
        "elasticsearch",
        &component,
        &manifest.replace("https://search.example.com:9200", &receiver.url("")),
    );
    let id = stage.publish("events.Order", r#"{"order": 7}"#);
    let _relay = stage.relay_in(&[("SEARCH_KEY", "a2V5")]);
    stage.wait_until(&id, "delivered");

    let received = receiver.received();
    assert_eq!(received.len(), 2);
    assert_eq!(
        (&*received[1].method, &*received[1].path),
        ("PUT", &*format!("/events.order/_create/{id}"))
    );
    assert_eq!(received[1].header("authorization"), Some("ApiKey a2V5"));
    assert_eq!(received[1].json(), json!({ "order": 7 }));
}

#[test]
fn email() {
    let component = guests::example("email");
    assert_eq!(load("email", &component, &[("RESEND_KEY", "re_123")]), Ok(()));

    let receiver = Receiver::start();
    receiver.script([
        Answer::status(500).body("internal_server_error"),
        Answer::status(200).body(r#"{"id": "7"}"#),
    ]);
    let stage = Stage::sqlite();
    stage.configure("[secrets]\nRESEND_KEY = { env = \"RESEND_KEY\" }");
    let manifest = std::fs::read_to_string(folder("email").join("email.toml")).expect("a manifest");
    let manifest = manifest.replace("https://api.resend.com", &receiver.url(""));
    stage.install(
        "email",
        &component,
        &format!("{manifest}url = \"{}\"\n", receiver.url("/emails")),
    );
    let id = stage.publish(
        "mail.welcome",
        r#"{"to": "ada@example.com", "subject": "Hello", "text": "Hello, Ada"}"#,
    );
    let _relay = stage.relay_in(&[("RESEND_KEY", "re_123")]);
    stage.wait_until(&id, "delivered");

    let received = receiver.received();
    assert_eq!(received.len(), 2);
    assert!(received.iter().all(|received| received.header("idempotency-key") == Some(&*id)));
    // Resend refuses requests without a user agent.
    assert!(received[1].header("user-agent").is_some_and(|agent| agent.starts_with("outboxd")));
    assert_eq!(
        (&*received[1].path, received[1].header("authorization")),
        ("/emails", Some("Bearer re_123"))
    );
    assert_eq!(received[1].json()["from"], "Shop <shop@example.com>");
}
