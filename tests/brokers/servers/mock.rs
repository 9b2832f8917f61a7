//! librdkafka's mock of a Kafka cluster, in a process of its own.
//!
//! The mock aborts its process if it can't bind a port again that it has just closed. In a process that also starts
//! children, one of them may hold that port between `fork` and `exec`.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use outboxd_test_support::process::Starter;
use parking_lot::Mutex;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use serde::{Deserialize, Serialize};

mod cluster;

pub const PARTITIONS: i32 = 7;

/// Makes this program run a cluster with that many brokers.
const BROKERS: &str = "OUTBOXD_TEST_KAFKA_BROKERS";
/// Marks a response among whatever else the test harness prints.
const RESPONSE: &str = "mock: ";

/// A request to the cluster's process. Brokers are counted from 1, and API keys and errors are Kafka's numbers.
#[derive(Serialize, Deserialize)]
enum Request {
    Port,
    CreateTopic { topic: String, partitions: i32, replicas: i32 },
    DeleteTopic(String),
    HasTopic(String),
    TopicError(String, i32),
    PartitionLeader { topic: String, partition: i32, broker: Option<i32> },
    FailNext(i16, Vec<i32>),
    StopFailing(i16),
    LimitVersion(i16, i16),
    TrackRequests,
    HasReceived(i16),
    BrokerDown(i32),
    BrokerUp(i32),
    RoundTripTime(i32, Duration),
    Advertise { broker: i32, host: String, port: u16 },
}

/// Ends when it is dropped.
pub struct Mock {
    process: Mutex<(Child, Lines<BufReader<ChildStdout>>)>,
    _starter: Starter,
}

impl Mock {
    pub fn start(brokers: u32) -> Mock {
        let (starter, mut command) = (Starter::new(), Command::new(std::env::current_exe().expect("this program")));
        command.args(["--ignored", "--nocapture", "mock::the_cluster"]).env(BROKERS, brokers.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = starter.start(command).expect("the mock starts");
        let output = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Mock { process: Mutex::new((child, output)), _starter: starter }
    }

    fn send(&self, request: Request) -> u16 {
        let (child, output) = &mut *self.process.lock();
        let line = serde_json::to_string(&request).expect("JSON");
        writeln!(child.stdin.as_mut().expect("a pipe"), "{line}").expect("the mock runs");
        let response = output.map_while(Result::ok).find_map(|line| line.split_once(RESPONSE)?.1.parse().ok());
        response.unwrap_or_else(|| panic!("the mock has failed at {line}"))
    }

    /// The port of the first broker.
    pub fn port(&self) -> u16 {
        self.send(Request::Port)
    }

    pub fn create_topic(&self, topic: &str, partitions: i32, replicas: i32) {
        self.send(Request::CreateTopic { topic: topic.into(), partitions, replicas });
    }

    pub fn delete_topic(&self, topic: &str) {
        self.send(Request::DeleteTopic(topic.into()));
    }

    pub fn has_topic(&self, topic: &str) -> bool {
        self.send(Request::HasTopic(topic.into())) == 1
    }

    pub fn topic_error(&self, topic: &str, error: RDKafkaRespErr) {
        self.send(Request::TopicError(topic.into(), error as i32));
    }

    pub fn partition_leader(&self, topic: &str, partition: i32, broker: Option<i32>) {
        self.send(Request::PartitionLeader { topic: topic.into(), partition, broker });
    }

    /// Fails the next requests of this kind, each with one of `errors`.
    pub fn request_errors(&self, kind: RDKafkaApiKey, errors: &[RDKafkaRespErr]) {
        self.send(Request::FailNext(kind as i16, errors.iter().map(|error| *error as i32).collect()));
    }

    pub fn clear_request_errors(&self, kind: RDKafkaApiKey) {
        self.send(Request::StopFailing(kind as i16));
    }

    pub fn limit_version(&self, kind: RDKafkaApiKey, version_max: i16) {
        self.send(Request::LimitVersion(kind as i16, version_max));
    }

    pub fn track_requests(&self) {
        self.send(Request::TrackRequests);
    }

    /// Whether such a request has arrived since [`Mock::track_requests`].
    pub fn has_received(&self, kind: RDKafkaApiKey) -> bool {
        self.send(Request::HasReceived(kind as i16)) == 1
    }

    /// Closes the broker's connections, and refuses new ones.
    pub fn broker_down(&self, broker: i32) {
        self.send(Request::BrokerDown(broker));
    }

    pub fn broker_up(&self, broker: i32) {
        self.send(Request::BrokerUp(broker));
    }

    pub fn broker_round_trip_time(&self, broker: i32, time: Duration) {
        self.send(Request::RoundTripTime(broker, time));
    }

    /// Makes the cluster name another address for one of its brokers.
    pub fn advertise(&self, broker: i32, host: &str, port: u16) {
        self.send(Request::Advertise { broker, host: host.into(), port });
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        let (child, _) = self.process.get_mut();
        let _ = child.kill();
        let _ = child.wait();
    }
}

/// Runs the cluster and never returns, if [`Mock::start`] has started this process. A program without the test harness
/// calls this first.
pub fn serve_if_asked() {
    let Some(brokers) = outboxd_test_support::setting(BROKERS) else { return };
    let cluster = cluster::Cluster::start(brokers);
    for line in std::io::stdin().lines().map_while(Result::ok) {
        println!("{RESPONSE}{}", cluster.serve(serde_json::from_str(&line).expect("a request")));
    }
    std::process::exit(0)
}

#[test]
#[ignore = "started by other tests"]
fn the_cluster() {
    serve_if_asked();
}
