//! The settings of a broker.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ipnet::IpNet;
use outboxd_core::TopicPattern;
use secrecy::SecretString;
use serde::{Deserialize, Serialize};

use super::tls::TlsFiles;
use super::token::TokenSource;

/// One entry of `[brokers]`.
#[derive(Clone, Debug)]
pub struct BrokerOptions {
    pub protocol: Protocol,
    /// At least one. The first that responds is used.
    pub servers: Vec<Server>,
    /// RabbitMQ's virtual host. Default `/`.
    pub vhost: String,
    /// None if connections are not encrypted.
    pub tls: Option<TlsFiles>,
    /// A reload replaces it, and the next connection uses the new one.
    pub login: Arc<ArcSwap<Login>>,
    /// Kafka and SMTP: the named credential whose tokens replace a password.
    pub credential: Option<Arc<dyn TokenSource>>,
    /// Kafka's SASL mechanism. Default `plain`.
    pub mechanism: &'static str,
    /// The longest wait for a confirmation, from which all other time limits are derived. The
    /// default of 8 s leaves time to connect within a call's usual deadline. For SMTP, connecting
    /// is part of this time, and the default is 12 s.
    pub timeout: Duration,
    /// The largest body. Bytes; default 8 MiB.
    pub message_bytes_max: u64,
    /// The allowed destinations. No plugin can send to others, whatever its manifest grants.
    /// Default: all.
    pub destinations: Vec<TopicPattern>,
    /// The networks in which servers may have addresses that are not public.
    pub private_networks: Vec<IpNet>,
    /// RabbitMQ returns a message that no queue accepts. If false, it confirms and drops it.
    /// Default true.
    pub mandatory: bool,
    pub kafka: KafkaOptions,
    pub nats: NatsOptions,
    pub redis: RedisOptions,
    pub smtp: SmtpOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Kafka,
    Amqp,
    Nats,
    Redis,
    Smtp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, Default)]
pub struct Login {
    pub user: Option<String>,
    pub password: Option<SecretString>,
    /// NATS: a token.
    pub token: Option<SecretString>,
    /// NATS: the seed of an NKey.
    pub nkey: Option<SecretString>,
    /// NATS: the text of a `.creds` file.
    pub credentials: Option<SecretString>,
    /// Redis: the user of the sentinels.
    pub sentinel_user: Option<String>,
    /// Redis: the password of the sentinels.
    pub sentinel_password: Option<SecretString>,
    /// The files that the parts above came from.
    pub files: Vec<LoginFile>,
}

#[derive(Clone, Debug)]
pub struct LoginFile {
    pub part: LoginPart,
    pub path: PathBuf,
    /// The file holds the broker's whole URL.
    pub is_url: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum LoginPart {
    User,
    Password,
    Token,
    Nkey,
    Credentials,
    SentinelPassword,
}

#[derive(Clone, Debug)]
pub struct KafkaOptions {
    /// Default `outboxd`.
    pub client_id: String,
    /// The codec of record batches. Default `none`.
    pub compression: &'static str,
    /// Properties of librdkafka that passed `check_kafka_property`.
    pub properties: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
pub struct NatsOptions {
    /// The start of the subjects on which acknowledgements arrive. Default `_INBOX`.
    pub inbox_prefix: String,
    /// The TLS handshake comes before the server's greeting. Default false.
    pub tls_first: bool,
}

#[derive(Clone, Debug)]
pub struct RedisOptions {
    /// Default 0.
    pub database: u16,
    /// A stream is trimmed to about this many entries, even if they are unread. By default, it
    /// keeps a million, and all that a consumer group has not acknowledged.
    pub length: Option<u64>,
    /// The deduplication window: a message whose ID was already added within this time is skipped.
    /// Default 1 day. Zero turns deduplication off.
    pub remember: Duration,
    /// The same for jobs and other writes. Default 1 hour.
    pub remember_writes: Duration,
    /// The name of the primary, if the servers are sentinels.
    pub sentinel: Option<String>,
}

#[derive(Clone, Debug)]
pub struct SmtpOptions {
    /// The TLS handshake comes before the server's greeting (`smtps://`), instead of after
    /// STARTTLS.
    pub tls_first: bool,
    /// The most connections, and so the most emails in flight. Default 4.
    pub connections: usize,
    /// The relay's name in EHLO. Default: its address.
    pub ehlo_name: Option<String>,
    /// An email goes to the other recipients if some are rejected permanently. Default false: it
    /// goes to nobody.
    pub partial_delivery: bool,
}

impl BrokerOptions {
    pub(crate) fn new(protocol: Protocol, servers: Vec<Server>, login: Login) -> BrokerOptions {
        BrokerOptions {
            protocol,
            servers,
            vhost: "/".into(),
            tls: None,
            login: Arc::new(ArcSwap::from_pointee(login)),
            credential: None,
            mechanism: "plain",
            timeout: Duration::from_secs(if protocol == Protocol::Smtp { 12 } else { 8 }),
            message_bytes_max: 8 << 20,
            destinations: vec![TopicPattern::Prefix(String::new())],
            private_networks: vec![],
            mandatory: true,
            kafka: KafkaOptions {
                client_id: "outboxd".into(),
                compression: "none",
                properties: BTreeMap::new(),
            },
            nats: NatsOptions { inbox_prefix: "_INBOX".into(), tls_first: false },
            redis: RedisOptions {
                database: 0,
                length: None,
                remember: Duration::from_secs(86_400),
                remember_writes: Duration::from_secs(3600),
                sentinel: None,
            },
            smtp: SmtpOptions {
                tls_first: false,
                connections: 4,
                ehlo_name: None,
                partial_delivery: false,
            },
        }
    }

    /// The servers as `a:9092,b:9092`.
    pub fn server_list(&self) -> String {
        self.servers.iter().map(Server::to_string).collect::<Vec<_>>().join(",")
    }
}

impl Protocol {
    /// The build feature that holds this protocol's client, if outboxd was built without it.
    pub fn missing_feature(self) -> Option<&'static str> {
        let (feature, is_built) = match self {
            Protocol::Kafka => ("kafka", cfg!(feature = "kafka")),
            Protocol::Amqp => ("rabbitmq", cfg!(feature = "rabbitmq")),
            Protocol::Nats => ("nats", cfg!(feature = "nats")),
            Protocol::Redis => ("redis", cfg!(feature = "redis")),
            Protocol::Smtp => return None,
        };
        (!is_built).then_some(feature)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Server { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
