//! Tests of single messages that apply to every broker.

use outboxd_brokers::Protocol;
use outboxd_test_support::proxy::Behavior;
use outboxd_test_support::wait_for;

use crate::broker_stage::{BrokerStage as _, MANIFEST};
use crate::servers::TestBroker;
use outboxd_test_support::stage::{PATIENCE, Stage};

pub fn a_message_arrives_with_its_id_key_and_headers(peer: &TestBroker) {
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    let payload = r#"{"name": "Zoë",  "n": 1.0}"#;
    let id = stage
        .outboxd(&[
            "publish",
            &topic,
            "--key",
            "c-7",
            "--header",
            "tenant=a b",
            "--payload",
            payload,
        ])
        .ok();
    let relay = stage.relay();

    stage.wait_until(id.trim(), "delivered");

    let stored = peer.read(&topic).remove(0);
    assert_eq!(
        (&*stored.id, stored.key.as_deref(), stored.body.as_deref()),
        (id.trim(), Some("c-7"), Some(payload))
    );
    assert_eq!(stored.headers["tenant"], "a b");
    assert!(relay.terminate().0.success());
}

pub fn each_replay_is_stored_again_with_the_same_id(peer: &TestBroker) {
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    let _relay = stage.relay();
    let id = stage.deliver(&topic);

    for _ in 0..2 {
        stage.outboxd(&["replay", &id]).ok();
        stage.wait_until(&id, "delivered");
    }

    assert_eq!(peer.ids(&topic), [&*id; 3]);
}

pub fn a_binary_payload_arrives_with_its_content_type(peer: &TestBroker) {
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    // The reader escapes bytes that are not UTF-8.
    let payloads = [(&b"\0\r\n\x08\x96\xff"[..], "\0\r\n\x08\\x96\\xff"), (b"", "")];
    let ids = payloads
        .map(|(payload, _)| stage.publish_binary(&topic, payload, "application/x-protobuf"));
    let _relay = stage.relay();

    stage.wait_until_delivered(2);

    let all = peer.read(&topic);
    for (id, (_, body)) in ids.iter().zip(payloads) {
        let stored = all.iter().find(|stored| stored.id == *id).expect("stored");
        let header = stored.headers.get("content-type").map(String::as_str);
        assert_eq!(stored.body.as_deref(), Some(body));
        assert_eq!(header.or(stored.more["content_type"].as_str()), Some("application/x-protobuf"));
    }
}

pub fn a_cut_between_send_and_confirmation_causes_at_most_duplicates_with_the_same_id(
    peer: &TestBroker,
) {
    let topic = peer.destination();
    let proxy = peer.proxy();
    let stage = Stage::sending_to(&peer.url_at(proxy.port()), "");
    let _relay = stage.relay();
    let first = stage.deliver(&topic);

    let opened = proxy.opened();
    proxy.behave(Behavior::SwallowReplies { after_bytes: 0 });
    let id = stage.publish(&topic, "{}");
    assert!(wait_for(PATIENCE, || proxy.opened() > opened + 1), "the relay does not connect again");
    assert_ne!(stage.show(&id)["state"], "delivered");
    proxy.behave(Behavior::Forward);
    stage.wait_until(&id, "delivered");

    let copies: Vec<String> =
        peer.ids(&topic).into_iter().filter(|stored| *stored != first).collect();
    assert!(!copies.is_empty() && copies.iter().all(|copy| *copy == id), "{copies:?}");
    assert!(
        copies.len() == 1 || matches!(peer.protocol, Protocol::Kafka | Protocol::Amqp),
        "{copies:?}"
    );
}

pub fn a_recreated_destination_gets_its_messages(peer: &TestBroker) {
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    // With one key, Kafka's new partition gets a sequence number that doesn't start at 0.
    stage.manifest(&format!("{MANIFEST}key = 'c-7'\n"));
    let _relay = stage.relay();
    stage.deliver(&topic);

    peer.delete(&topic);
    peer.create(&topic);

    let id = stage.deliver(&topic);
    assert_eq!(peer.ids(&topic), [id]);
}

pub fn a_message_to_a_forbidden_destination_waits_while_others_are_delivered(peer: &TestBroker) {
    let (forbidden, words) = match peer.protocol {
        Protocol::Kafka => ("forbidden", "authorization failed"),
        Protocol::Amqp => ("amq.fanout/any", "ACCESS_REFUSED"),
        Protocol::Nats => ("forbidden", "allow the relay's user to publish"),
        Protocol::Redis => ("forbidden", "permissions"),
        Protocol::Smtp => unreachable!("email has tests of its own"),
    };
    let stage = Stage::sending_to(&peer.url(), "");
    let topic = peer.destination();
    let _relay = stage.relay();

    stage.wait_for_retry(&stage.publish(forbidden, "{}"), &["denied", words]);

    let other = stage.deliver(&topic);
    assert!(peer.ids(&topic).contains(&other));
}

pub fn a_private_address_is_not_dialled_unless_it_is_allowed(peer: &TestBroker) {
    let proxy = outboxd_test_support::proxy::Proxy::for_port(peer.port);
    let stage = Stage::sending_to(&peer.url_at(proxy.port()), "private_networks = []");
    let _relay = stage.relay();

    let id = stage.publish("orders", "{}");

    stage.wait_for_retry(
        &id,
        &["denied", "add \"127.0.0.1\" to private_networks of brokers.events"],
    );
    assert_eq!(proxy.opened(), 0);
}

/// `create` makes the destination `orders-later`.
pub fn a_message_waits_for_its_destination(
    peer: &TestBroker,
    words: &str,
    create: impl FnOnce(&str),
) {
    let stage = Stage::sending_to(&peer.url(), "");
    let _relay = stage.relay();
    let id = stage.publish("orders-later", "{}");

    stage.wait_for_retry(&id, &["denied", words]);
    create("orders-later");

    stage.wait_until(&id, "delivered");
    assert!(peer.ids("orders-later").contains(&id));
}

/// The broker must refuse a message of 200 kB, by itself or because of the configuration `keys`.
/// The error must contain `words`.
pub fn only_the_message_that_is_too_large_is_dead_lettered(
    peer: &TestBroker,
    keys: &str,
    words: &str,
) {
    let stage = Stage::sending_to(&peer.url(), keys);
    let topic = peer.destination();
    let ids = stage
        .publish_lines(&topic, &["1".into(), format!("{:?}", "x".repeat(200_000)), "3".into()]);
    let _relay = stage.relay();

    let dead = stage.wait_until(&ids[1], "dead");
    stage.wait_until_delivered(2);

    assert!(dead["last_error"].as_str().unwrap().contains(words), "{}", dead["last_error"]);
    let stored = peer.ids(&topic);
    assert_eq!(ids.iter().map(|id| stored.contains(id)).collect::<Vec<_>>(), [true, false, true]);
}
