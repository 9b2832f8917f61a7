//! `SendMessageBatch` and `PublishBatch`.

use std::collections::BTreeMap;

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Value, json};

use super::moto::Moto;
use super::{
    NUMBER, README, assert_dead, assert_only_order, manifest, publish_bytes, publish_order, relay,
};
use outboxd_test_support::docs::block;
use outboxd_test_support::stage::Stage;

fn batch(count: usize) -> String {
    format!("[batch]\ncount = {count}\nwait = \"10s\"\n")
}

/// Returns all messages of a queue by the outbox's ID. None may arrive twice.
fn receive_all(moto: &Moto, queue: &str) -> BTreeMap<String, Value> {
    let pages = std::iter::repeat_with(|| moto.receive(queue)).take_while(|page| !page.is_empty());
    let mut all = BTreeMap::new();
    for message in pages.flatten() {
        let id = message["MessageAttributes"]["outboxd-id"]["StringValue"]
            .as_str()
            .expect("an ID")
            .to_owned();
        assert_eq!(all.insert(id, message), None);
    }
    all
}

#[test]
fn a_batch_above_the_limits_of_a_request_arrives_with_each_messages_own_fifo_ids() {
    let moto = Moto::shared();
    let for_a_queue = manifest(moto, "batches.fifo");
    let endpoint = &moto.account.endpoint;
    let (grants, _) = for_a_queue.split_once("[settings]").expect("settings");
    let for_a_topic = format!(
        "{grants}[settings]\nendpoint = {endpoint:?}\ntopic_arn = \"arn:aws:sns:eu-west-1:123456789012:batches.fifo\"\n{NUMBER}"
    );
    for (manifest, queue) in
        [(&for_a_queue, "batches.fifo"), (&for_a_topic, "batch-subscriber.fifo")]
    {
        let stage = Stage::sqlite();
        let order = publish_order(&stage);
        let mut ids = stage.publish_lines("orders", &vec!["{}".to_owned(); 11]);
        ids.extend([(); 2].map(|()| publish_bytes(&stage, 150_000)));

        let _relay = relay(&stage, &format!("{manifest}{}", batch(14)), &moto.account.user);

        stage.wait_until_delivered(14);
        let mut received = receive_all(moto, queue);
        assert_only_order(&Vec::from_iter(received.remove(&order)), &order);
        for id in ids {
            let attributes = &received[&id]["Attributes"];
            assert!(
                attributes["MessageGroupId"] == id && attributes["MessageDeduplicationId"] == id,
                "{attributes}"
            );
        }
    }
}

#[test]
fn only_the_message_that_a_queue_rejects_is_dead_lettered() {
    let moto = Moto::shared();
    let stage = Stage::sqlite();
    let ids = [10, 2_000, 10].map(|bytes| publish_bytes(&stage, bytes));

    let _relay = relay(&stage, &(manifest(moto, "small-batches") + &batch(3)), &moto.account.user);

    assert_dead(&stage, &ids[1], 1, "Message must be shorter than 1024 bytes");
    for id in [&ids[0], &ids[2]] {
        assert_eq!(stage.wait_until(id, "delivered")["attempts"], 1);
    }
    assert_eq!(receive_all(moto, "small-batches").len(), 2);
}

#[test]
fn a_failure_inside_a_successful_response_fails_only_its_own_message() {
    let stage = Stage::sqlite();
    let sqs = Receiver::start();
    let receipt = |id| json!({ "Id": id, "MessageId": "m", "MD5OfMessageBody": "99914b932bd37a50b983c5e7c90ae93b" });
    let failed =
        |id, code| json!({ "Id": id, "Code": code, "SenderFault": code != "InternalError" });
    let first = json!({ "Successful": [receipt("2")], "Failed": [failed("1", "InternalError"), failed("0", "InvalidMessageContents")] });
    sqs.script([first, receipt("")].map(|body| Answer::status(200).body(body.to_string())));
    let manifest =
        block(README, "aws").replace("https://sqs.eu-west-1.amazonaws.com", &sqs.url(""));
    let ids = stage.publish_lines("orders", &vec!["{}".to_owned(); 3]);

    let manifest = format!("{manifest}region = \"eu-west-1\"\n[batch]\ncount = 3\nwait = \"2s\"\n");
    let _relay = relay(&stage, &manifest, &["dummy-key-id".into(), "dummy-secret-key".into()]);

    assert_dead(&stage, &ids[0], 1, "InvalidMessageContents");
    assert_eq!(
        [&ids[1], &ids[2]].map(|id| stage.wait_until(id, "delivered")["attempts"].clone()),
        [2, 1]
    );
    assert_eq!(sqs.count(), 2);
}
