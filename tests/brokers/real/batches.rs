//! Many messages in one send.

use std::collections::BTreeSet;

use outboxd_brokers::{Brokers, Outgoing, Protocol};
use outboxd_test_support::proxy::Behavior;
use outboxd_test_support::wait_for;

use crate::broker_stage::{BrokerStage as _, MANIFEST, numbered};
use crate::servers::{TestBroker, message, route};
use outboxd_test_support::stage::{PATIENCE, Stage};

pub fn each_message_of_a_batch_gets_its_own_result(peer: &TestBroker) {
    let topic = peer.destination();
    let forbidden = if peer.protocol == Protocol::Amqp { "no-queue" } else { "forbidden" };
    // RabbitMQ and NATS enforce a limit of their own, below the relay's.
    let too_large =
        if matches!(peer.protocol, Protocol::Amqp | Protocol::Nats) { 200_000 } else { 9 << 20 };
    let (messages, expected): (Vec<_>, Vec<_>) = (0..60)
        .map(|n| match n {
            20 => (
                Outgoing { body: Some(vec![b'x'; too_large].into()), ..message(&topic, n) },
                Some("refused"),
            ),
            _ if n % 7 == 3 => (message(forbidden, n), Some("denied")),
            _ => (message(&topic, n), None),
        })
        .unzip();

    let results = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let brokers = Brokers::new([("events".into(), route(&peer.url()))]);
        brokers.get("events").unwrap().send_all(&messages.iter().collect::<Vec<_>>()).await
    });

    let kinds: Vec<_> =
        results.iter().map(|result| result.as_ref().err().map(|error| error.kind())).collect();
    assert_eq!(kinds, expected, "{results:?}");
    let confirmed = messages.iter().zip(&results).filter(|(_, result)| result.is_ok());
    assert_eq!(
        BTreeSet::from_iter(peer.ids(&topic)),
        confirmed.map(|(message, _)| message.id.clone()).collect()
    );
}

pub fn a_batch_whose_confirmations_are_lost_is_sent_again(peer: &TestBroker) {
    let topic = peer.destination();
    let proxy = peer.proxy();
    let stage = Stage::sending_to(&peer.url_at(proxy.port()), "timeout = \"2s\"");
    stage.manifest(&format!("{MANIFEST}[batch]\ncount = 40\n"));
    let _relay = stage.relay();
    let mut ids = vec![stage.deliver(&topic)];

    let opened = proxy.opened();
    proxy.behave(Behavior::SwallowReplies { after_bytes: 0 });
    ids.extend(stage.publish_lines(&topic, &numbered(0..100)));
    assert!(wait_for(PATIENCE, || proxy.opened() > opened), "the relay does not connect again");
    assert_ne!(stage.show(&ids[50])["state"], "delivered");
    proxy.behave(Behavior::Forward);
    stage.wait_until_delivered(ids.len());

    let stored = peer.ids(&topic);
    assert!(stored.len() == ids.len() || matches!(peer.protocol, Protocol::Kafka | Protocol::Amqp));
    assert_eq!(BTreeSet::from_iter(stored), BTreeSet::from_iter(ids));
}
