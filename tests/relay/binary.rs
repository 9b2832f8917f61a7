//! Binary payloads, from `outboxd publish` and from handlers to webhooks, and in what operators
//! see.

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};

use crate::on_every_database;
use outboxd_test_support::http::get;
use outboxd_test_support::stage::{PATIENCE, Stage};

const PROTOBUF: &str = "application/x-protobuf";
const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// `id: 150, name: "<b>\x1b[2J", signature: "\0\xff"` in Protobuf.
const ORDER: &[u8] = b"\x08\x96\x01\x12\x07<b>\x1b[2J\x1a\x02\x00\xff";
const ORDER_BASE64: &str = "CJYBEgc8Yj4bWzJKGgIA/w==";

on_every_database! {
    bytes_reach_webhooks_signed_through_fan_out_and_follow_ups,
}

/// Every byte value in turn.
fn bytes(count: usize) -> Vec<u8> {
    (0..=255).cycle().take(count).collect()
}

/// Installs a webhook that posts to `/NAME`. `head` begins its manifest, and `settings` ends it.
fn install_webhook(stage: &Stage, name: &str, head: &str, receiver: &Receiver, settings: &str) {
    let host = receiver.url("");
    let url = receiver.url(&format!("/{name}"));
    let manifest = format!(
        "component = \"builtin:webhook\"\n{head}\ngrants.hosts = [{host:?}]\n[settings]\nurl = {url:?}\n{settings}"
    );
    std::fs::write(stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
}

fn install_publisher(stage: &Stage) {
    stage.install("verbs", &guests::guest("verbs"), "grants.publish = [\"orders\"]\n");
}

fn bytes_reach_webhooks_signed_through_fan_out_and_follow_ups(stage: Stage) {
    let receiver = Receiver::start();
    stage.configure("[secrets]\nKEY = { env = \"KEY\" }");
    for name in ["billing", "audit"] {
        install_webhook(
            &stage,
            name,
            "subscribe = [\"orders\"]\ngrants.secrets.KEY = []",
            &receiver,
            "secret = \"KEY\"",
        );
    }
    install_publisher(&stage);
    let mut payloads = vec![vec![], ORDER.to_vec(), bytes(1 << 20)];
    for payload in &payloads {
        stage.publish_binary("orders", payload, PROTOBUF);
    }
    stage.publish(
        "verbs",
        &json!({ "do": "publish", "topic": "orders", "bytes": 1 << 20, "content_type": PROTOBUF })
            .to_string(),
    );
    payloads.push(bytes(1 << 20));

    let _relay = stage.relay_in(&[("KEY", SECRET)]);

    assert!(wait_for(PATIENCE, || receiver.count() == 8), "{} requests", receiver.count());
    for path in ["/billing", "/audit"] {
        let mut received: Vec<_> =
            receiver.received().into_iter().filter(|request| request.path == path).collect();
        received.sort_by_key(|request| request.body.len());
        for (request, payload) in received.iter().zip(&payloads) {
            assert!(request.body == *payload, "{path}: {} bytes differ", payload.len());
            assert_eq!(
                (request.header("content-type"), request.verify(SECRET)),
                (Some(PROTOBUF), Ok(()))
            );
        }
    }
}

#[test]
fn a_binary_dead_letter_can_be_shown_safely_recorded_dry_run_and_redriven() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.script([Answer::status(410)]);
    install_webhook(&stage, "orders", "", &receiver, "");
    let id = stage.publish_binary("orders", ORDER, PROTOBUF);
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let dead = stage.wait_until(&id, "dead");

    let fields = json!([
        dead["payload"],
        dead["payload_base64"],
        dead["content_type"],
        dead["payload_bytes"]
    ]);
    assert_eq!(fields, json!([null, ORDER_BASE64, PROTOBUF, 16]));
    let shown = stage.outboxd(&["messages", "show", &id]).ok();
    assert!(
        shown.contains("application/x-protobuf, 16 bytes") && shown.contains("|.....<b>.[2J....|"),
        "{shown}"
    );
    let page = get(&relay.admin(), &format!("/messages/{id}"));
    assert!(page.contains("08 96 01 12") && page.contains("|.....&lt;b&gt;.[2J....|"), "{page}");
    assert!(get(&relay.admin(), "/messages?text=protobuf").contains(&id));

    let mut case: Value =
        serde_json::from_str(&stage.outboxd(&["messages", "record", &id]).ok()).unwrap();
    assert_eq!(
        [&case["message"]["payload_base64"], &case["message"]["content_type"]],
        [ORDER_BASE64, PROTOBUF]
    );
    assert!(
        stage
            .outboxd(&["messages", "record", &id, "--redact"])
            .fails(1)
            .contains("binary and cannot be redacted")
    );
    std::fs::create_dir(stage.plugins().join("orders.tests")).unwrap();
    for (body, passes) in [("AA==", false), (ORDER_BASE64, true)] {
        let headers = json!({ "content-type": PROTOBUF });
        case["expect"]["requests"] = json!([{ "method": "POST", "url": receiver.url("/orders"), "headers": headers, "body_base64": body }]);
        std::fs::write(stage.plugins().join("orders.tests/order.json"), case.to_string()).unwrap();
        assert_eq!(
            stage.outboxd(&["plugin", "test", "plugins/orders.toml"]).status.success(),
            passes
        );
    }

    stage.outboxd(&["plugin", "try", "plugins/orders.toml", &id, "--live", "--yes"]).ok();
    stage
        .outboxd(&[
            "plugin",
            "invoke",
            "plugins/orders.toml",
            "--payload-file",
            "payload.bin",
            "--content-type",
            PROTOBUF,
        ])
        .ok();
    stage.outboxd(&["redrive", &id]).ok();
    stage.wait_until(&id, "delivered");
    let received = receiver.received();
    assert_eq!(received.len(), 4);
    assert!(
        received.iter().all(
            |request| request.body == ORDER && request.header("content-type") == Some(PROTOBUF)
        )
    );
}

#[test]
fn invoke_prints_a_binary_follow_up_and_names_a_wrong_one() {
    let stage = Stage::sqlite();
    install_publisher(&stage);
    let invoke = |bytes: usize, content_type: &str| -> Value {
        let order = json!({ "do": "publish", "topic": "orders", "bytes": bytes, "content_type": content_type });
        let args =
            ["plugin", "invoke", "plugins/verbs.wasm", "--json", "--payload", &order.to_string()];
        serde_json::from_str(&stage.outboxd(&args).stdout).unwrap()
    };

    let published = &invoke(3, PROTOBUF)["published"][0];

    assert_eq!([&published["payload_base64"], &published["content_type"]], ["AAEC", PROTOBUF]);
    assert!(invoke(3, "protobuf")["error"].to_string().contains("use a media type such as"));
    assert!(
        invoke((1 << 20) + 1, PROTOBUF)["error"]
            .to_string()
            .contains("the payload has 1048577 bytes")
    );
}

#[test]
fn a_javascript_handler_reads_and_publishes_bytes() {
    let stage = Stage::sqlite();
    let source = "import { publish } from 'outboxd';
        export const handle = ({ payload, contentType }) => publish('next', payload, { contentType });";
    std::fs::write(stage.plugins().join("orders.js"), source).unwrap();
    std::fs::write(stage.plugins().join("orders.toml"), "grants.publish = [\"next\"]").unwrap();
    std::fs::write(stage.path().join("order.bin"), ORDER).unwrap();

    let args = [
        "plugin",
        "invoke",
        "plugins/orders.js",
        "--payload-file",
        "order.bin",
        "--content-type",
        PROTOBUF,
        "--json",
    ];
    let said: Value = serde_json::from_str(&stage.outboxd(&args).ok()).unwrap();

    assert_eq!(
        [&said["published"][0]["payload_base64"], &said["published"][0]["content_type"]],
        [ORDER_BASE64, PROTOBUF]
    );
}

#[test]
fn a_wrong_publish_fails_with_a_line_that_says_what_to_do() {
    let stage = Stage::sqlite();
    std::fs::write(stage.path().join("order.bin"), ORDER).unwrap();
    std::fs::write(stage.path().join("large.bin"), bytes((1 << 20) + 1)).unwrap();

    for (args, code, words) in [
        (&["--file", "order.bin"][..], 1, "to publish bytes, pass --content-type"),
        (&["--file", "order.bin", "--content-type", "protobuf"], 2, "expected a media type"),
        (&["--file", "large.bin", "--content-type", PROTOBUF], 1, "payload_max is 1048576"),
        (&["--lines", "--content-type", PROTOBUF], 2, "cannot be used with"),
        (&["--payload", "1", "--header", "outboxd-content-type=a/b"], 1, "is reserved"),
    ] {
        let error = stage.outboxd(&[&["publish", "orders"], args].concat()).fails(code);

        assert!(error.contains(words), "{error}");
    }
}
