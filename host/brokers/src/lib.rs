//! The relay's connections to Kafka, RabbitMQ, NATS, Redis and SMTP servers. Plugins send through
//! them and never see credentials.
//!
//! A send passes through these layers:
//!
//! 1. A [`Broker`] (`broker.rs`) checks the message and counts the result. It sends a batch in
//!    waves (`runs.rs`).
//! 2. Its *link* (`link.rs`) provides the current connection. If that was dead, it sends again on
//!    the next one.
//! 3. A *session* (`session.rs`) wraps one connection, and applies the time limit.
//! 4. A *connection* (`connection.rs`) speaks the protocol. `clients/` has one for each protocol,
//!    and most of them are behind a build feature.
//!
//! The other files:
//!
//! ```text
//! options.rs, url.rs   one entry of `[brokers]`
//! kafka_properties.rs  the allowlist of that entry's `properties`
//! message.rs           a message, and the checks that keep it from breaking a shared connection
//! kafka_record/        a message for Kafka, with its partition, timestamp and converters
//! mail/                a message for an SMTP server, as an email
//! supervisor.rs        the task that connects, checks the connection and reconnects
//! renewal.rs           replaces a connection that still works
//! rejections.rs        when to retry a rejected login; login_backoff.rs has the delays
//! route.rs             DNS lookups, SSRF protection and the time limit for connecting
//! login.rs, tls.rs     credentials and certificates, which are read for each new connection
//! token.rs             access tokens from named credentials
//! error.rs             why a connection or a send has failed
//! ```

mod broker;
mod clients;
mod connection;
mod error;
pub mod fuzzing;
mod kafka_properties;
mod kafka_record;
mod link;
mod login;
pub mod login_backoff;
mod mail;
mod message;
mod options;
pub mod redis_write;
mod rejections;
mod renewal;
mod route;
mod runs;
mod session;
mod supervisor;
#[path = "../../../plugins/libraries/placeholders/src/surrogates.rs"]
pub mod surrogates;
mod tls;
mod token;
mod url;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use broker::{Broker, BrokerInfo};
pub use clients::connect;
pub use connection::{Connection, Pending};
pub use error::BrokerError;
pub use kafka_properties::check_kafka_property;
pub use message::{Dedup, Feedback, Outgoing};
pub use options::{
    BrokerOptions, KafkaOptions, Login, LoginFile, LoginPart, NatsOptions, Protocol, RedisOptions,
    Server, SmtpOptions,
};
pub use route::{Guard, Route};
pub use runs::StoppedRuns;
pub use tls::{Tls, TlsFiles};
pub use token::{Token, TokenSource};

/// The brokers of a relay, by name. Clones share their connections.
#[derive(Clone, Default)]
pub struct Brokers(Arc<BTreeMap<String, Broker>>);

impl Brokers {
    /// Prepares the brokers on the current runtime. Each connects at its first message, or at
    /// [`Brokers::connect`].
    pub fn new(routes: impl IntoIterator<Item = (String, Route)>) -> Brokers {
        Brokers(Arc::new(
            routes
                .into_iter()
                .map(|(name, route)| (name.clone(), Broker::new(name, route)))
                .collect(),
        ))
    }

    /// Starts connecting to all brokers, so that an outage is reported before a message needs the
    /// broker.
    pub fn connect(&self) {
        self.0.values().for_each(Broker::connect);
    }

    pub fn get(&self, name: &str) -> Option<&Broker> {
        self.0.get(name)
    }

    pub fn forget_last_errors(&self) {
        self.0.values().for_each(|broker| *broker.last_error.lock() = None);
    }

    pub fn list(&self) -> Vec<BrokerInfo> {
        self.0.values().map(Broker::info).collect()
    }
}
