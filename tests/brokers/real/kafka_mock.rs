//! Errors that a real broker can't be made to return at a chosen request. librdkafka's mock cluster
//! returns them.

use std::time::Duration;

use outboxd_brokers::Protocol::Kafka;
use outboxd_brokers::connect;
use outboxd_test_support::stage::Stage;
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::RDKafkaApiKey::Produce;
use rdkafka::types::RDKafkaRespErr::*;

use crate::broker_stage::BrokerStage as _;
use crate::servers::{self, message, route};

const TOPIC: &str = "orders";

struct Mock(MockCluster<'static, DefaultProducerContext>);

impl Mock {
    fn start() -> Mock {
        let cluster = MockCluster::new(1).expect("a mock cluster");
        cluster.create_topic(TOPIC, 1, 1).expect("a topic");
        Mock(cluster)
    }

    fn url(&self) -> String {
        format!("kafka://{}", self.0.bootstrap_servers())
    }

    fn ids(&self) -> Vec<String> {
        let port =
            self.url().rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
        servers::client(Kafka, port, "read", TOPIC).into_iter().map(|stored| stored.id).collect()
    }
}

#[test]
fn an_error_that_does_not_blame_the_record_is_not_final() {
    let mock = Mock::start();
    let stage = Stage::sending_to(&mock.url(), "");
    let _relay = stage.relay();

    for error in
        [RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION, RD_KAFKA_RESP_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT]
    {
        mock.0.request_errors(Produce, &[error, error]);

        stage.deliver(TOPIC);
    }
}

#[test]
fn a_producer_that_is_fenced_or_out_of_sequence_is_replaced() {
    for error in [RD_KAFKA_RESP_ERR_PRODUCER_FENCED, RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER]
    {
        let mock = Mock::start();
        let stage = Stage::sending_to(&mock.url(), "");
        let relay = stage.relay();
        mock.0.request_errors(Produce, &[error]);

        let id = stage.deliver(TOPIC);

        relay.wait_for_log("works again");
        assert!(mock.ids().contains(&id));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_record_is_not_delivered_by_the_success_of_the_next() {
    let mock = Mock::start();
    let mut route = route(&mock.url());
    route.options.timeout = Duration::from_secs(120);
    let connection = connect(&route).await.unwrap();
    connection.send(&message(TOPIC, "first")).await.unwrap();
    // Both batches are in flight at once. Like a new partition, the mock accepts the second without
    // the first.
    mock.0.broker_round_trip_time(1, Duration::from_millis(800)).unwrap();
    mock.0.request_errors(Produce, &[RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS]);
    let rejected = message(TOPIC, "rejected");
    let next = message(TOPIC, "next");

    let results = tokio::join!(connection.send(&rejected), async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        connection.send(&next).await
    });

    mock.0.broker_round_trip_time(1, Duration::ZERO).unwrap();
    let stored = mock.ids();
    assert_eq!(
        (results.0.is_ok(), results.1.is_ok()),
        (stored.contains(&rejected.id), stored.contains(&next.id))
    );
}
