use std::sync::Arc;

use futures::future::join_all;
use outboxd::brokers::Protocol::Amqp;
use outboxd::brokers::{BrokerOptions, Outgoing, Route, connect};
use serde_json::json;

use super::each;
use crate::servers::Peer;
use crate::stage::Stage;

super::as_every_broker!(Amqp);

#[test]
fn a_message_waits_for_its_queue() {
    let Some(peer) = Peer::shared(Amqp) else { return };
    each::a_message_waits_for_its_destination(&peer, "no queue takes", |queue| peer.create(queue));
}

#[test]
fn a_message_that_is_too_large_dies_alone() {
    let Some(peer) = Peer::shared(Amqp) else { return };
    each::a_message_that_is_too_large_dies_alone(&peer, "", "message size");
}

#[test]
fn a_message_passes_an_exchange_as_persistent_and_no_header_routes_it() {
    let Some(peer) = Peer::shared(Amqp) else { return };
    let (stage, queue) = (Stage::sending_to(&peer.url(), ""), peer.destination());
    let topic = format!("amq.topic/{queue}.paid");
    stage.outboxd(&["publish", &topic, "--header", "content-type=a/b", "--header", "CC=x", "--payload", "1"]).ok();
    let _relay = stage.relay();

    stage.wait_until_delivered(1);

    let stored = peer.read(&queue).remove(0);
    assert_eq!(stored.more, json!({"content_type": "a/b", "delivery_mode": 2}));
    assert_eq!(stored.headers["header-CC"], "x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_gets_its_own_answer_among_unroutable_ones_and_missing_exchanges() {
    let Some(peer) = Peer::shared(Amqp) else { return };
    let route = Route { options: BrokerOptions::from_url(&peer.url()).unwrap(), guard: Arc::new(|_| Ok(())) };
    let destinations = [peer.destination(), "no-queue".into(), "orders-no-exchange/key".into()];
    let message =
        |n: usize| Outgoing { destination: destinations[n % 3].clone(), id: n.to_string(), ..Outgoing::default() };
    let (connection, messages) = (connect(&route).await.unwrap(), Vec::from_iter((0..600).map(message)));

    let answers = join_all(messages.iter().map(|message| connection.send(message))).await;

    for (n, answer) in answers.iter().enumerate() {
        assert_eq!(answer.as_ref().err().map(|error| error.kind()), (n % 3 > 0).then_some("denied"), "{n}: {answer:?}");
    }
    assert_eq!(peer.read(&destinations[0]).len(), 200);
}
