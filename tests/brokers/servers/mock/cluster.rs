//! The mock's side of the requests. It uses librdkafka's C interface, because the crate wraps only a part of the mock.

use std::ffi::{CStr, CString};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::bindings::*;
use rdkafka::producer::{BaseProducer, Producer as _};
use rdkafka::types::RDKafkaRespErr::{self, RD_KAFKA_RESP_ERR_NO_ERROR};

use super::Request;

/// The client that owns the cluster.
pub struct Cluster(BaseProducer);

impl Cluster {
    pub fn start(brokers: u32) -> Cluster {
        Cluster(ClientConfig::new().set("test.mock.num.brokers", brokers.to_string()).create().expect("a mock cluster"))
    }

    /// Returns the port that was asked for, 1 for "yes", or else 0.
    #[allow(unsafe_code, reason = "the cluster lives as long as its client, and copies its arguments")]
    pub(super) fn serve(&self, request: Request) -> u16 {
        let text = |text: String| CString::new(text).expect("a name");
        let error = |code: i32| RDKafkaRespErr::try_from(code).expect("an error code");
        let check = |result: RDKafkaRespErr| assert_eq!(result, RD_KAFKA_RESP_ERR_NO_ERROR);
        unsafe {
            let cluster = rd_kafka_handle_mock_cluster(self.0.client().native_ptr());
            match request {
                Request::Port => {
                    let addresses = CStr::from_ptr(rd_kafka_mock_cluster_bootstraps(cluster)).to_string_lossy();
                    return addresses.split([':', ',']).nth(1).and_then(|port| port.parse().ok()).expect("a port");
                }
                Request::HasTopic(topic) => {
                    let metadata = self.0.client().fetch_metadata(None, Duration::from_secs(60)).expect("metadata");
                    return metadata.topics().iter().any(|known| known.name() == topic).into();
                }
                Request::HasReceived(kind) => {
                    let mut count = 0;
                    let requests = rd_kafka_mock_get_requests(cluster, &raw mut count);
                    let found = (0..count).any(|index| rd_kafka_mock_request_api_key(*requests.add(index)) == kind);
                    if count > 0 {
                        rd_kafka_mock_request_destroy_array(requests, count);
                    }
                    return found.into();
                }
                Request::CreateTopic { topic, partitions, replicas } => {
                    check(rd_kafka_mock_topic_create(cluster, text(topic).as_ptr(), partitions, replicas));
                }
                Request::DeleteTopic(topic) => check(rd_kafka_mock_topic_delete(cluster, text(topic).as_ptr())),
                Request::TopicError(topic, code) => {
                    rd_kafka_mock_topic_set_error(cluster, text(topic).as_ptr(), error(code));
                }
                Request::PartitionLeader { topic, partition, broker } => {
                    let broker = broker.unwrap_or(-1);
                    check(rd_kafka_mock_partition_set_leader(cluster, text(topic).as_ptr(), partition, broker));
                }
                Request::FailNext(kind, codes) => {
                    let errors: Vec<_> = codes.into_iter().map(error).collect();
                    rd_kafka_mock_push_request_errors_array(cluster, kind, errors.len(), errors.as_ptr());
                }
                Request::StopFailing(kind) => rd_kafka_mock_clear_request_errors(cluster, kind),
                Request::LimitVersion(kind, version) => check(rd_kafka_mock_set_apiversion(cluster, kind, 0, version)),
                Request::TrackRequests => rd_kafka_mock_start_request_tracking(cluster),
                Request::BrokerDown(broker) => check(rd_kafka_mock_broker_set_down(cluster, broker)),
                Request::BrokerUp(broker) => check(rd_kafka_mock_broker_set_up(cluster, broker)),
                Request::RoundTripTime(broker, time) => {
                    check(rd_kafka_mock_broker_set_rtt(cluster, broker, time.as_millis() as i32));
                }
                Request::Advertise { broker, host, port } => {
                    rd_kafka_mock_broker_set_host_port(cluster, broker, text(host).as_ptr(), port.into());
                }
            }
        }
        0
    }
}
