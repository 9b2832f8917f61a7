//! The plugin `aws` and the host's signatures, with an emulator that checks them.

mod batches;
mod moto;

use serde_json::{Value, json};

use self::moto::Moto;
use outboxd_test_support::docs::block;
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{RelayProcess, Stage};

const README: &str = include_str!("../../plugins/builtin/aws/README.md");
const NUMBER: &str = "\"number.version\" = \"-2.5\"\n";
const PAYLOAD: &str =
    r#"{"b": 1.10,  "a": "é 😀 &x=1+2%41 <\"> {{secret:AWS_SECRET_ACCESS_KEY}}"}"#;

/// The README's manifest, with the emulator in the place of AWS, and without order.
fn manifest(moto: &Moto, queue: &str) -> String {
    let manifest =
        block(README, "aws").replace("https://sqs.eu-west-1.amazonaws.com", &moto.account.endpoint);
    let manifest = manifest.replace("ordered = true", "ordered = false");
    manifest.replace("orders.fifo", queue) + "region = \"eu-west-1\"\n" + NUMBER
}

/// Starts a relay with key id, secret key and perhaps a session token.
fn relay(stage: &Stage, manifest: &str, keys: &[String]) -> RelayProcess {
    let token = if keys.len() == 3 { "TOKEN = { env = \"TOKEN\" }" } else { "" };
    stage.configure(&[block(README, "Keys"), token].concat());
    std::fs::write(stage.plugins().join("aws.toml"), manifest).expect("the manifest is written");
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "TOKEN"];
    stage.relay_in(&names.into_iter().zip(keys.iter().map(String::as_str)).collect::<Vec<_>>())
}

fn publish_order(stage: &Stage) -> String {
    let args =
        ["publish", "orders", "--payload", PAYLOAD, "--key", "c-7", "--header", "tenant=ä&b"];
    stage.outboxd(&args).ok().trim().to_owned()
}

fn publish_bytes(stage: &Stage, bytes: usize) -> String {
    stage.publish_lines("orders", &[format!("\"{}\"", "x".repeat(bytes - 2))]).remove(0)
}

fn assert_only_order(received: &[Value], id: &str) {
    assert_eq!(received.len(), 1, "{received:?}");
    assert_eq!(received[0]["Body"], PAYLOAD);
    for (name, value) in
        [("outboxd-id", id), ("outboxd-topic", "orders"), ("outboxd-key", "c-7"), ("tenant", "ä&b")]
    {
        assert_eq!(received[0]["MessageAttributes"][name]["StringValue"], value);
    }
    assert_eq!(
        received[0]["MessageAttributes"]["version"],
        json!({"DataType": "Number", "StringValue": "-2.5"})
    );
}

fn assert_dead(stage: &Stage, id: &str, attempts: u32, said: &str) {
    let message = stage.wait_until(id, "dead");
    assert!(message["last_error"].to_string().contains(said), "{}", message["last_error"]);
    assert_eq!(message["attempts"], attempts);
}

#[test]
fn a_queue_gets_the_payload_byte_for_byte_with_its_attributes() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let id = publish_order(&stage);

    let _relay = relay(&stage, &manifest(moto, "plain"), &moto.account.user);

    stage.wait_until(&id, "delivered");
    assert_only_order(&moto.receive("plain"), &id);
}

#[test]
fn a_queue_gets_a_binary_payload_in_base64_with_its_content_type() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let id = stage.publish_binary("orders", b"\0\x07\xff", "application/x-protobuf");

    let _relay = relay(&stage, &manifest(moto, "binary"), &moto.account.user);

    stage.wait_until(&id, "delivered");
    let received = moto.receive("binary").remove(0);
    let attribute = |name: &str| &received["MessageAttributes"][name]["StringValue"];
    assert_eq!(
        [&received["Body"], attribute("content-type"), attribute("content-transfer-encoding")],
        ["AAf/", "application/x-protobuf", "base64"]
    );
}

#[test]
fn a_fifo_queue_keeps_the_order_of_a_key_and_drops_duplicates() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let ids = stage.publish_lines_of_key("orders", "c-7", &vec!["{}".to_owned(); 4]);
    let _relay = relay(
        &stage,
        &manifest(moto, "ordered.fifo").replace("ordered = false", "ordered = true"),
        &moto.account.user,
    );
    stage.wait_until_delivered(4);

    // This is the state after a relay died before it could settle the messages.
    execute(
        &stage.database,
        "update outbox set state = 'pending', delivered_at = null, available_at = 0, history = '[]'",
    );
    stage.wait_until_delivered(4);

    let received = moto.receive("ordered.fifo");
    let all = |name: &str| {
        Vec::from_iter(received.iter().map(|message| message["Attributes"][name].clone()))
    };
    assert_eq!(all("MessageDeduplicationId"), ids);
    assert_eq!(all("MessageGroupId"), ["c-7"; 4]);
}

#[test]
fn a_fifo_queue_stores_a_replay_again() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let id = publish_order(&stage);
    let _relay = relay(&stage, &manifest(moto, "replayed.fifo"), &moto.account.user);
    stage.wait_until(&id, "delivered");

    stage.outboxd(&["replay", &id]).ok();
    stage.wait_until(&id, "delivered");

    let received = moto.receive("replayed.fifo");
    assert_eq!(received.len(), 2);
    assert_eq!(received[0]["MessageAttributes"], received[1]["MessageAttributes"]);
}

#[test]
fn a_topic_takes_a_message_signed_with_temporary_keys_and_refuses_a_large_one() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let endpoint = &moto.account.endpoint;
    let id = publish_order(&stage);
    let large = publish_bytes(&stage, 270_000);
    let for_a_queue = manifest(moto, "");
    let (grants, _) = for_a_queue.split_once("[settings]").expect("settings");
    let manifest = format!(
        "{grants}TOKEN = [{endpoint:?}]\n[settings]\nsession_token = \"TOKEN\"\nendpoint = {endpoint:?}\n\
         topic_arn = \"arn:aws:sns:eu-west-1:123456789012:news.fifo\"\n{NUMBER}"
    );

    let _relay = relay(&stage, &manifest, &moto.account.role);

    stage.wait_until(&id, "delivered");
    assert_dead(&stage, &large, 1, "Message too long");
    assert_only_order(&moto.receive("subscriber.fifo"), &id);
}

#[test]
fn a_message_that_is_too_large_is_dead_at_once() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let large = publish_bytes(&stage, 2_000);
    let largest = publish_bytes(&stage, 1 << 20);

    let _relay = relay(&stage, &manifest(moto, "small"), &moto.account.user);

    assert_dead(&stage, &large, 1, "Message must be shorter than 1024 bytes");
    assert_dead(&stage, &largest, 1, "with its attributes, and AWS takes 1048576");
}

#[test]
fn a_wrong_key_and_a_missing_queue_are_tried_again() {
    let moto = Moto::shared();
    let wrong = [moto.account.user[0].clone(), "another-secret-key".into()];
    for (queue, keys, said) in [
        ("plain", &wrong, "SignatureDoesNotMatch"),
        ("absent", &moto.account.user, "does not exist"),
    ] {
        let stage = Stage::sqlite();
        let id = publish_order(&stage);

        let relay = relay(&stage, &manifest(moto, queue), keys);

        assert_dead(&stage, &id, 3, said);
        assert!(!relay.log().contains(&keys[1]));
    }
}

#[test]
fn the_host_signs_only_with_granted_keys() {
    let moto = Moto::shared();
    let whole = manifest(moto, "plain");
    for (manifest, said) in [
        (
            whole.replace("AWS_ACCESS_KEY_ID = ", "AWS_ACCESS_KEY_ID = [] # "),
            "to AWS_ACCESS_KEY_ID in [grants.secrets]",
        ),
        (whole.replace("AWS_SECRET_ACCESS_KEY = []", ""), "add `AWS_SECRET_ACCESS_KEY = []`"),
        (
            format!("{whole}access_key_id = \"AWS_SECRET_ACCESS_KEY\""),
            "to AWS_SECRET_ACCESS_KEY in [grants.secrets]",
        ),
        (
            format!("{whole}access_key_id = \"A:B\""),
            "the header authorization must read {{aws-sigv4:",
        ),
    ] {
        let stage = Stage::sqlite();

        relay(&stage, &manifest, &moto.account.user).wait_for_log(said);
    }
}

#[test]
fn a_role_from_sts_signs_for_the_plugin() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let endpoint = moto.account.endpoint.as_str();
    stage
        .configure(&block(README, "Roles").replace(" }", &format!(", endpoint = {endpoint:?} }}")));
    let grant = README
        .split("```toml\n")
        .find(|block| block.starts_with("[grants.credentials]"))
        .expect("a grant");
    let grant = grant
        .split("```")
        .next()
        .expect("a block")
        .replace("https://sqs.eu-west-1.amazonaws.com", endpoint);
    let manifest = manifest(moto, "by-role");
    let before = manifest.split_once("[grants.secrets]");
    let after = manifest.split_once("[settings]");
    let manifest =
        [before.expect("secrets").0, &grant, "[settings]", after.expect("settings").1].concat();
    std::fs::write(stage.plugins().join("aws.toml"), manifest).expect("the manifest is written");
    std::fs::write(stage.path().join("token"), "a projected token").expect("written");
    let id = publish_order(&stage);

    let role = ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/relay");
    let _relay = stage.relay_in(&[role, ("AWS_WEB_IDENTITY_TOKEN_FILE", "token")]);

    stage.wait_until(&id, "delivered");
    assert_only_order(&moto.receive("by-role"), &id);
}

#[test]
fn a_fifo_queue_needs_a_choice_of_order() {
    let target = outboxd_test_support::receiver::Receiver::start();
    let ordered = block(README, "aws")
        .replace("https://sqs.eu-west-1.amazonaws.com", &target.url(""))
        + "region = 'eu-west-1'";
    let unordered = ordered.replace("ordered = true", "");
    let stage = Stage::sqlite();
    let standard = unordered.replace(".fifo", "");
    for (manifest, is_refused) in [(&ordered, false), (&unordered, true), (&standard, false)] {
        std::fs::write(stage.plugins().join("aws.toml"), manifest).unwrap();

        let checked = stage.outboxd(&["plugin", "check", "plugins"]);

        let said = checked.stdout + &checked.stderr;
        assert_eq!(said.contains("set ordered = true"), is_refused, "{said}");
    }
}
