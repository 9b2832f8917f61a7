//! `outboxd run --capture` runs a project's production manifests, without secrets or connections.

use std::fs;
use std::net::TcpListener;

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::{dump, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::json;

const CONFIGURATION: &str = "
[secrets]
CHAT_URL = { env = 'MISSING' }
KEY = { file = 'missing' }
PRESENT = { env = 'PRESENT' }
[credentials]
crm = { oauth2 = 'http://VENDOR/token', client_id = 'shop', client_secret = { env = 'MISSING' } }
erp = { oauth2 = 'http://VENDOR/token', client_id = 'shop', client_secret = { env = 'PRESENT' } }
[brokers]
events = { url = 'kafka://VENDOR', user = 'shop', password = { env = 'MISSING' } }
mail.url = 'smtp://VENDOR'
hidden.url = { env = 'MISSING' }";

const WEBHOOK: &str = "component = 'builtin:webhook'\ngrants.hosts = ['http://127.0.0.1:*']";
const EMAIL: &str = "component = 'builtin:smtp'\nsettings.from = 'shop@example.com'";
const AWS: &str = "component = 'builtin:aws'\ngrants.hosts = ['http://VENDOR']\nsettings.endpoint = 'http://VENDOR'
grants.secrets = { AWS_ACCESS_KEY_ID = ['http://VENDOR'], AWS_SECRET_ACCESS_KEY = [] }";
const QUEUE: &str =
    "settings.queue_url = 'https://sqs.eu-west-1.amazonaws.com/123456789012/orders'";
const TOPIC: &str = "settings.topic_arn = 'arn:aws:sns:eu-west-1:123456789012:orders'";

const MANIFESTS: [(&str, &[&str]); 12] = [
    (
        "chat",
        &[
            WEBHOOK,
            "grants.secrets.CHAT_URL = ['http://VENDOR']",
            "settings.url = '{{secret:CHAT_URL}}'",
        ],
    ),
    (
        "erp",
        &[
            WEBHOOK,
            "grants.credentials.erp = ['http://VENDOR']",
            "settings.url = 'http://VENDOR/erp'",
            "retry.at_most_once = true",
        ],
    ),
    ("application", &[WEBHOOK, "settings.url = 'http://APPLICATION/'"]),
    ("customers", &[WEBHOOK, "endpoints.tenant = '{key}'"]),
    ("crm", &["grants.hosts = ['http://VENDOR']", "grants.credentials.crm = ['http://VENDOR']"]),
    ("email", &[EMAIL, "grants.brokers.mail = ['*']", "settings.broker = 'mail'"]),
    ("hidden", &[EMAIL, "grants.brokers.hidden = ['*']", "settings.broker = 'hidden'"]),
    (
        "kafka",
        &[
            "component = 'builtin:broker'",
            "ordered = false",
            "batch.count = 5",
            "grants.brokers.events = ['*']",
            "settings.broker = 'events'",
        ],
    ),
    ("sqs", &[AWS, QUEUE]),
    ("sqs-batch", &[AWS, QUEUE, "batch.count = 5"]),
    ("sns", &[AWS, TOPIC]),
    ("sns-batch", &[AWS, TOPIC, "batch.count = 5"]),
];

const HANDLER: &str = "export async function handle({ key }) {
  const { id } = await (await fetch(`http://VENDOR/contacts/${key}`)).json();
  await fetch(`http://VENDOR/notes`, { method: 'POST', body: `for ${id} ${'.'.repeat(50000)} hunter2-canary the end` });
}";

const TEST_CASE: &str = r#"{"message": {"key": "7"}, "replies": [{"body": {"id": "c_42"}}, {"status": 201}],
    "expect": {"outcome": "success", "requests": [
        {"method": "GET", "url": "http://VENDOR/contacts/7"}, {"method": "POST", "url": "http://VENDOR/notes"}]}}"#;

fn set_environment(stage: &Stage, name: &str) {
    stage.replace_setting("[relay]", &format!("environment = '{name}'\n[relay]"));
}

#[test]
fn only_a_passed_target_sees_a_connection() {
    let stage = Stage::any();
    let vendor = TcpListener::bind("127.0.0.1:0").unwrap();
    let application = Receiver::start();
    let fill = |text: &str| {
        text.replace("VENDOR", &vendor.local_addr().unwrap().to_string())
            .replace("APPLICATION", &application.address().to_string())
    };
    let write = |file: &str, text: &str| fs::write(stage.plugins().join(file), fill(text)).unwrap();
    stage.configure(&fill(CONFIGURATION));
    set_environment(&stage, "development");
    stage.outboxd(&["environment", "stamp"]).ok();
    fs::create_dir(stage.plugins().join("crm.tests")).unwrap();
    write("crm.tests/found.json", TEST_CASE);
    write("crm.js", HANDLER);
    write("denied.js", HANDLER);
    let denied = stage.publish_lines_of_key("denied", "acme", &["{}".into()]).remove(0);
    let payload = json!({ "to": "ada@example.com", "subject": "Hello", "text": "It has shipped." })
        .to_string();
    let ids = MANIFESTS.map(|(name, lines)| {
        write(&format!("{name}.toml"), &lines.join("\n"));
        (
            name,
            stage.publish_lines_of_key(name, "acme", &[payload.clone(), payload.clone()]).remove(0),
        )
    });
    stage.outboxd(&["endpoints", "add", "acme", &fill("http://VENDOR/acme")]).ok();

    let relay = stage
        .start(&["--capture", "--pass", &application.url("")], &[("PRESENT", "hunter2-canary")]);

    let unfinished = "select count(*) from outbox where state <> 'delivered' and (topic <> 'denied' or last_error is null)";
    assert!(wait_for(PATIENCE, || number(&stage.database, unfinished) == 0), "{}", relay.log());
    vendor.set_nonblocking(true).unwrap();
    assert!(vendor.accept().is_err());
    assert_eq!(application.count(), 2);
    assert!(stage.show(&denied).to_string().contains("is not granted"));
    assert!(!dump(&stage.database).contains("canary"));
    for (name, id) in ids.iter().filter(|(name, _)| *name != "customers") {
        let message = stage.show(id);
        let last = message["records"][0]["exchanges"].as_array().unwrap().last().unwrap();
        let body = last["content"]["body"].as_str().unwrap();
        assert_eq!(last["captured"] == true, *name != "application", "{name}");
        let is_from_crm =
            body.starts_with("for c_42") && body.ends_with("the end") && last["http_status"] == 201;
        assert!(body.contains("shipped") || is_from_crm, "{name}: {last}");
    }
    for line in
        ["captured POST http://VENDOR/acme", "for mail: ada@example.com", "for events: kafka"]
    {
        assert_eq!(relay.log().matches(&fill(line)).count(), 2, "{}", relay.log());
    }
    assert!(relay.log().contains("other relays on this outbox still send"));
}

#[test]
fn it_needs_a_stamp_for_development_and_never_makes_one() {
    let stage = Stage::sqlite();
    stage.install_webhook("http://127.0.0.1:1/");
    let id = stage.publish("orders", "{}");
    let capture = || stage.outboxd(&["run", "--capture", "--once"]);

    assert!(capture().fails(2).contains("environment stamp"));
    set_environment(&stage, "test");
    assert!(capture().fails(1).contains("has no stamp"));
    assert!(
        stage
            .outboxd(&["run", "--capture", "--pass", "localhost"])
            .fails(2)
            .contains("http://localhost:3000")
    );
    stage.replace_setting("'test'", "'production'");
    stage.outboxd(&["environment", "stamp"]).ok();
    capture().fails(2);
    stage.replace_setting("'production'", "'test'");
    assert!(capture().fails(1).contains("production"));

    assert_eq!(stage.show(&id)["history"], json!([]));
}
