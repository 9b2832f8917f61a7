//! Named credentials for Kafka, SMTP and the database. AWS's own libraries verify the IAM tokens.

use std::collections::BTreeSet;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_brokers::Protocol::Kafka;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::tools::tool;
use outboxd_test_support::{repository, wait_for};
use serde_json::json;

use super::auth::tls_keys;
use super::smtp::MailSetup;
use crate::broker_stage::BrokerStage as _;
use crate::servers::TestBroker;
use outboxd_test_support::daemon::{Daemon, certificate};
use outboxd_test_support::stage::{PATIENCE, Stage};

const AWS_KEYS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "ASIAEXAMPLE"),
    ("AWS_SECRET_ACCESS_KEY", "secret/canary+1"),
    ("AWS_SESSION_TOKEN", "session/canary+1=="),
];
const AWS: &str = "[credentials.role]\naws = 'keys'\naccess_key_id = { env = 'AWS_ACCESS_KEY_ID' }\n\
    secret_access_key = { env = 'AWS_SECRET_ACCESS_KEY' }\nsession_token = { env = 'AWS_SESSION_TOKEN' }";

fn oauth2(issuer: &Receiver) -> String {
    let client = "client_id = 'shop'\nclient_secret = { env = 'PATH' }";
    format!(
        "credential = 'login'\n[credentials.login]\noauth2 = {:?}\n{client}",
        issuer.url("/token")
    )
}

fn issued(token: &str, seconds: u64) -> Answer {
    Answer::status(200).body(
        json!({"access_token": token, "token_type": "Bearer", "expires_in": seconds}).to_string(),
    )
}

/// A new token with this prefix. Kafka accepts those that start with "valid-".
fn short_lived(prefix: &str) -> Answer {
    issued(&format!("{prefix}-canary-{}", fastrand::u64(..)), 3)
}

/// The tokens with this prefix that a server has printed.
fn tokens(server: &Daemon, prefix: &str) -> Vec<String> {
    let output = server.output();
    let all = output.lines().filter_map(|line| line.strip_prefix("token "));
    all.filter(|token| token.starts_with(prefix)).map(str::to_owned).collect()
}

fn last_token(server: &Daemon, prefix: &str) -> String {
    tokens(server, prefix).pop().expect("a token")
}

fn verify(arguments: &[&str]) {
    let signers = tool("aws-signers");
    let mut python = Command::new(signers.join("bin/python"));
    python.arg(repository().join("tests/brokers/aws/verify.py")).args(arguments);
    let output = python
        .env_clear()
        .envs(AWS_KEYS)
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn kafka_gets_a_fresh_token_for_each_new_connection() {
    let peer = TestBroker::shared(Kafka);
    let issuer = Receiver::start();
    let topic = peer.destination();
    let kafka = peer.kafka();
    issuer.answer(|_| Answer::status(503));
    let stage = Stage::sending_to(
        &peer.url_at(kafka.secured_proxy.port()),
        &(tls_keys() + &oauth2(&issuer)),
    );
    let relay = stage.relay();
    let id = stage.publish(&topic, "{}");

    stage.wait_for_retry(&id, &["credential \"login\"", "503"]);
    issuer.answer(|_| short_lived("valid-fresh"));
    assert_eq!(stage.wait_until(&id, "delivered")["attempts"], 1);
    let first = last_token(&kafka.server, "valid-fresh");
    let fetches = issuer.count();
    assert!(wait_for(PATIENCE, || issuer.count() >= fetches + 3));
    kafka.secured_proxy.cut();

    stage.deliver(&topic);
    assert_ne!(last_token(&kafka.server, "valid-fresh"), first);
    assert!(!relay.log().contains("canary"), "{}", relay.log());
}

#[test]
fn delivery_continues_while_kafka_ends_sessions_with_their_tokens() {
    let peer = TestBroker::shared(Kafka);
    let issuer = Receiver::start();
    let topic = peer.destination();
    let kafka = peer.kafka();
    issuer.answer(|_| short_lived("valid-brief"));
    let stage =
        Stage::sending_to(&peer.url_at(kafka.ports.secured), &(tls_keys() + &oauth2(&issuer)));
    let _relay = stage.relay();
    let mut ids = BTreeSet::new();

    let has_logged_in_again = wait_for(PATIENCE, || {
        ids.insert(stage.deliver(&topic));
        BTreeSet::from_iter(tokens(&kafka.server, "valid-brief")).len() >= 3
    });

    ids.insert(stage.deliver(&topic));
    assert!(has_logged_in_again);
    assert_eq!(BTreeSet::from_iter(peer.ids(&topic)), ids);
}

#[test]
fn a_token_that_kafka_rejects_is_replaced() {
    let peer = TestBroker::shared(Kafka);
    let issuer = Receiver::start();
    let topic = peer.destination();
    let kafka = peer.kafka();
    issuer.answer(|_| issued("revoked-canary", 3600));
    let stage =
        Stage::sending_to(&peer.url_at(kafka.ports.secured), &(tls_keys() + &oauth2(&issuer)));
    let _relay = stage.relay();
    let id = stage.publish(&topic, "{}");

    stage.wait_for_retry(&id, &["the login is refused"]);
    issuer.answer(|_| short_lived("valid-replaced"));

    stage.wait_until(&id, "delivered");
}

#[test]
fn smtp_logs_in_with_xoauth2_and_replaces_a_rejected_token() {
    let mail = MailSetup::start("auth=XOAUTH2");
    let issuer = Receiver::start();
    issuer.answer(|_| issued("revoked-canary", 3600));
    let keys = format!("user = 'shop'\nca = {:?}\n{}", certificate("ca.pem"), oauth2(&issuer));
    mail.stage.broker(&format!("smtp://127.0.0.1:{}", mail.server.port), &keys);
    let relay = mail.stage.relay();
    let id = mail.publish(json!("ada@a.test"), "Hi");

    mail.stage.wait_for_retry(&id, &["the server rejected the login: 535"]);
    issuer.answer(|_| issued("token-canary", 3600));

    let shown = mail.stage.wait_until(&id, "delivered");
    assert!(!format!("{shown}{}", relay.log()).contains("canary"));
}

#[test]
fn an_msk_token_equals_that_of_the_aws_signer() {
    let peer = TestBroker::shared(Kafka);
    let topic = peer.destination();
    let kafka = peer.kafka();
    let keys = format!("{}credential = 'role'\nregion = 'eu-west-1'\n{AWS}", tls_keys());
    let stage = Stage::sending_to(&peer.url_at(kafka.ports.secured), &keys);
    let _relay = stage.relay_in(&AWS_KEYS);

    stage.deliver(&topic);

    verify(&["msk", &last_token(&kafka.server, &STANDARD.encode("https:"))]);
}

#[test]
fn an_rds_token_equals_that_of_botocore_and_travels_only_over_tls() {
    let mut stage = Stage::postgres();
    let socket = TestPostgres::shared().socket();
    let front = Daemon::new("/usr/bin/python3", &format!("rds.py {{port}} {}", socket.display()));
    let front = front.file("rds.py", include_str!("../servers/rds.py")).started();
    let name = stage.database.split('?').next().unwrap().rsplit('/').next().unwrap();
    stage.database = format!("postgres://postgres@127.0.0.1:{}/{name}?sslmode=disable", front.port);
    stage.configure(AWS);
    stage.manifest("component = 'builtin:print'\ntopics = ['*']");
    let text = std::fs::read_to_string(stage.config()).unwrap();
    std::fs::write(
        stage.config(),
        format!("database_credential = 'role'\ndatabase_region = 'eu-west-1'\n{text}"),
    )
    .unwrap();

    for (command, expected) in
        [("publish orders --payload {}", ""), ("run --once", "1 delivered"), ("stats", "orders")]
    {
        let output =
            stage.command(&Vec::from_iter(command.split(' '))).envs(AWS_KEYS).output().unwrap();

        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            output.status.success() && said.contains(expected) && !said.contains("X-Amz"),
            "{command}: {said}"
        );
    }
    verify(&["rds", &last_token(&front, ""), &front.port.to_string(), "postgres"]);
}

#[test]
fn each_wrong_use_of_a_credential_gets_one_line() {
    let stage = Stage::sqlite();
    let defined = "[credentials]\napi = { bearer = { env = 'PATH' } }\nold = { basic = 'a', password = { env = 'PATH' } }\n\
        role = { aws = 'instance', endpoint = 'http://127.0.0.1:9' }";
    for (keys, words) in [
        ("brokers.a = { url = 'kafka://a', credential = 'apl' }", "\"apl\" is not defined"),
        ("brokers.a = { url = 'kafka://a', credential = 'old' }", "must be an OAuth2"),
        ("brokers.a = { url = 'kafka://a', credential = 'role' }", "region: is required"),
        ("brokers.a = { url = 'kafka://u:p@a', credential = 'api' }", "replaces password"),
        ("brokers.a = { url = 'smtp://a', credential = 'api' }", "user: is required"),
        (
            "brokers.a = { url = 'smtp://u@a', credential = 'role' }",
            "must be an OAuth2, Google or bearer",
        ),
        ("brokers.a = { url = 'nats://a', credential = 'api' }", "unknown key"),
        ("database_credential = 'api'", "must be an AWS credential"),
        ("database = 'mysql://a/b'\ndatabase_credential = 'role'", "only for PostgreSQL"),
    ] {
        std::fs::write(stage.config(), format!("{keys}\n{defined}")).unwrap();

        let error = stage.outboxd(&["run", "--check"]).fails(2);

        assert!(error.lines().count() == 1 && error.contains(words), "{keys}: {error}");
    }
}
