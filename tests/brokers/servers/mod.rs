//! Brokers for tests and for the benchmark, on loopback.

pub mod kafka;
pub mod programs;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Weak};

use kafka::{Kafka, PARTITIONS};
use outboxd_brokers::{BrokerOptions, Outgoing, Protocol, Route};
use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::repository;
use outboxd_test_support::tools::tool;
use parking_lot::Mutex;
use programs::{PASSWORD, RabbitMq};
use serde::Deserialize;
use serde_json::Value;

/// A running broker of any protocol.
pub struct TestBroker {
    pub protocol: Protocol,
    pub port: u16,
    pub server: Server,
}

pub enum Server {
    Kafka(Arc<Kafka>),
    RabbitMq(Arc<RabbitMq>),
    Other(Daemon),
}

/// A message as another client reads it.
#[derive(Debug, Deserialize)]
pub struct Stored {
    pub id: String,
    pub key: Option<String>,
    pub headers: BTreeMap<String, String>,
    pub body: Option<String>,
    /// Properties that only this protocol has.
    pub more: Value,
}

/// Returns a route that allows every address, for tests that use a client without a relay.
pub fn route(url: &str) -> Route {
    Route { options: BrokerOptions::from_url(url).expect("a URL"), guard: Arc::new(|_| Ok(())) }
}

pub fn message(destination: &str, id: impl ToString) -> Outgoing {
    Outgoing { destination: destination.into(), id: id.to_string(), ..Outgoing::default() }
}

/// Runs `client.py`, which creates, deletes or reads a destination with a client that isn't ours.
pub fn client(protocol: Protocol, port: u16, verb: &str, destination: &str) -> Vec<Stored> {
    let mut client = Command::new(tool("broker-readers").join("bin/python"));
    client
        .arg(repository().join("tests/brokers/servers/client.py"))
        .arg(format!("{protocol:?}").to_lowercase());
    let output = client.args([&port.to_string(), verb, destination]).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("messages")
}

impl TestBroker {
    /// Starts a broker for one test alone.
    pub fn start(protocol: Protocol) -> TestBroker {
        let server = match protocol {
            Protocol::Kafka => Server::Kafka(Kafka::cluster(1).remove(0)),
            Protocol::Amqp => Server::RabbitMq(Arc::new(programs::rabbitmq("1MB"))),
            Protocol::Nats => Server::Other(programs::nats(&programs::nats_users())),
            Protocol::Redis => Server::Other(programs::redis("")),
            Protocol::Smtp => unreachable!("email has tests of its own"),
        };
        TestBroker::of(protocol, server)
    }

    /// A broker that the test does not kill. Kafka and RabbitMQ take seconds to start, so tests
    /// share them.
    pub fn shared(protocol: Protocol) -> TestBroker {
        static RUNNING: Mutex<Weak<RabbitMq>> = Mutex::new(Weak::new());
        if protocol == Protocol::Kafka {
            return TestBroker::of(protocol, Server::Kafka(Kafka::shared()));
        }
        if protocol != Protocol::Amqp {
            return TestBroker::start(protocol);
        }
        let mut running = RUNNING.lock();
        let server = running.upgrade().unwrap_or_else(|| Arc::new(programs::rabbitmq("1MB")));
        *running = Arc::downgrade(&server);
        TestBroker::of(protocol, Server::RabbitMq(server))
    }

    pub fn of(protocol: Protocol, server: Server) -> TestBroker {
        let port = match &server {
            Server::Kafka(kafka) => kafka.server.port,
            Server::RabbitMq(rabbitmq) => rabbitmq.server.port,
            Server::Other(daemon) => daemon.port,
        };
        TestBroker { protocol, port, server }
    }

    pub fn scheme(&self) -> String {
        format!("{:?}", self.protocol).to_lowercase()
    }

    pub fn url(&self) -> String {
        self.url_at(self.port)
    }

    /// Returns the URL, with credentials, for a port that leads to the broker.
    pub fn url_at(&self, port: u16) -> String {
        let login = if self.protocol == Protocol::Kafka {
            String::new()
        } else {
            format!("shop:{PASSWORD}@")
        };
        format!("{}://{login}127.0.0.1:{port}", self.scheme())
    }

    /// Puts a proxy in front of the broker.
    pub fn proxy(&self) -> Arc<Proxy> {
        match &self.server {
            Server::Kafka(kafka) => kafka.proxy(),
            _ => Arc::new(Proxy::for_port(self.port)),
        }
    }

    pub fn kafka(&self) -> &Kafka {
        let Server::Kafka(kafka) = &self.server else { panic!("it is not Kafka") };
        kafka
    }

    /// Creates a topic, queue or stream with a new name.
    pub fn destination(&self) -> String {
        let name = format!("orders{}", fastrand::u32(..));
        self.create(&name);
        name
    }

    pub fn create(&self, destination: &str) {
        match &self.server {
            Server::Kafka(kafka) => {
                kafka.create(destination, &[&[1][..]; PARTITIONS as usize], &[])
            }
            _ if self.protocol == Protocol::Redis => {}
            _ => drop(client(self.protocol, self.port, "create", destination)),
        }
    }

    /// Deletes a topic, queue or stream with its messages.
    pub fn delete(&self, destination: &str) {
        match &self.server {
            Server::Kafka(kafka) => kafka.delete(destination),
            _ => drop(client(self.protocol, self.port, "delete", destination)),
        }
    }

    pub fn read(&self, destination: &str) -> Vec<Stored> {
        client(self.protocol, self.port, "read", destination)
    }

    pub fn ids(&self, destination: &str) -> Vec<String> {
        self.read(destination).into_iter().map(|stored| stored.id).collect()
    }

    pub fn kill(&self) {
        match &self.server {
            Server::Kafka(kafka) => kafka.server.kill(),
            Server::RabbitMq(rabbitmq) => rabbitmq.server.kill(),
            Server::Other(daemon) => daemon.kill(),
        }
    }

    pub fn restart(&self) {
        match &self.server {
            Server::Kafka(kafka) => kafka.start(),
            Server::RabbitMq(rabbitmq) => rabbitmq.server.start(),
            Server::Other(daemon) => daemon.start(),
        }
    }
}
