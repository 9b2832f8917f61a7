//! The relay's connections to Kafka, RabbitMQ, NATS, Redis and SMTP servers. Plugins send through them and never see
//! credentials.
//!
//! ```text
//! options.rs, url.rs     one entry of `[brokers]`; kafka_properties.rs is the allowlist of its `properties`
//! message.rs             a message, and the checks that keep it from breaking a shared connection
//! kafka_record/          a message for Kafka, with its partition, timestamp and converters
//! mail/                  a message for an SMTP server, as an email
//! broker.rs              sends one message or many, and counts the results
//! link.rs, session.rs    the current connection, and one send over it
//! keeper.rs, renewal.rs  connect, check and reconnect; replace a connection that still works
//! rejections.rs          what follows a rejected login; login_backoff.rs has the delays
//! route.rs               lookups, SSRF protection and the time limit for connecting
//! login.rs, tls.rs       credentials and certificates, read for each new connection; token.rs for named credentials
//! clients/               one module for each protocol, behind the trait of connection.rs (most have a build feature)
//! ```

mod broker;
mod clients;
mod connection;
#[doc(hidden)]
pub mod fuzzing;
mod kafka_properties;
mod kafka_record;
mod keeper;
mod link;
mod login;
#[doc(hidden)]
pub mod login_backoff;
mod mail;
mod message;
mod options;
mod rejections;
mod renewal;
mod route;
mod session;
mod throttling;
mod tls;
mod token;
mod url;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use broker::{Broker, BrokerInfo};
pub use clients::connect;
pub use connection::{Connection, Pending};
pub use kafka_properties::check_kafka_property;
pub use message::{Outgoing, SendError};
pub use options::{
    BrokerOptions, KafkaOptions, Login, LoginFile, LoginPart, NatsOptions, Protocol, RedisOptions, Server, SmtpOptions,
};
pub use route::{Guard, Route};
pub use tls::{Tls, TlsFiles};
pub use token::{Token, TokenSource};

/// The brokers of a relay, by name. Clones share their connections.
#[derive(Clone, Default)]
pub struct Brokers(Arc<BTreeMap<String, Broker>>);

impl Brokers {
    /// Prepares the brokers on the current runtime. Each connects at its first message, or at [`Brokers::connect`].
    pub fn new(routes: impl IntoIterator<Item = (String, Route)>) -> Brokers {
        Brokers(Arc::new(routes.into_iter().map(|(name, route)| (name.clone(), Broker::new(name, route))).collect()))
    }

    /// Begins to connect to all brokers, so that an outage shows before a message meets it.
    pub fn connect(&self) {
        self.0.values().for_each(Broker::connect);
    }

    pub fn get(&self, name: &str) -> Option<&Broker> {
        self.0.get(name)
    }

    #[doc(hidden)]
    pub fn forget_last_errors(&self) {
        self.0.values().for_each(|broker| *broker.last_error.lock() = None);
    }

    pub fn list(&self) -> Vec<BrokerInfo> {
        self.0.values().map(Broker::info).collect()
    }
}
