//! A message for a broker, its errors, and the checks that keep it from breaking a shared
//! connection.

use std::borrow::Cow;

use crate::BrokerError;
use bytes::Bytes;
use outboxd_base::queue_time::QueueTime;
use outboxd_core::safe_text;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;

use super::kafka_record::{OPTION_PREFIX, Record};
use super::options::Protocol;

/// The longest destination, ID and header name, in bytes. AMQP has no room for more.
const NAME_BYTES_MAX: usize = 255;
const KAFKA_TOPIC_BYTES_MAX: usize = 249;
/// The start of a header that stands for one of RabbitMQ's message properties.
const AMQP_PREFIX: &str = "amqp:";
const HEADERS_MAX: usize = 100;
/// The most bytes of the key and all headers together. RabbitMQ closes the whole connection if they
/// do not fit into one frame.
const HEADER_BYTES_MAX: usize = 60 << 10;

/// A message for a broker.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    pub destination: String,
    pub key: Option<String>,
    /// The message's ID, which is the same in every redelivery.
    pub id: String,
    pub headers: Vec<(String, String)>,
    /// `None` is a tombstone on Kafka, and an empty body on other brokers.
    pub body: Option<Bytes>,
    pub dedup: Dedup,
    /// Identifies its run among the messages that are sent together. A run's messages are stored in
    /// order, and none is sent after one has failed.
    pub run: Option<usize>,
    /// Whether the body is a list of commands for Redis.
    pub is_commands: bool,
    pub feedback: Option<Arc<Feedback>>,
}

/// What a broker's client tells a call about its sends, apart from their results.
#[derive(Debug)]
pub struct Feedback {
    pub queue_time: QueueTime,
    /// The IDs of the confirmed messages that the broker has skipped as duplicates.
    pub duplicates: Mutex<HashSet<String>>,
}

/// Why NATS or Redis must store a message although it may know its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dedup {
    /// See [`outboxd_core::Claim::replay`].
    pub replay: Option<String>,
    /// The call has deleted a key that these commands write, and so undone their earlier run.
    pub is_undone: bool,
}

impl Outgoing {
    pub fn body(&self) -> &[u8] {
        self.body.as_deref().unwrap_or_default()
    }

    /// The ID by which a broker recognizes a duplicate. Each replay has its own.
    pub fn dedup_id(&self) -> Cow<'_, str> {
        match &self.dedup.replay {
            Some(replay) => format!("{}:replay-{replay}", self.id).into(),
            None => Cow::from(&self.id),
        }
    }

    #[cfg(any(feature = "nats", feature = "redis"))]
    pub(crate) fn note_duplicate(&self) {
        if let Some(feedback) = &self.feedback {
            feedback.duplicates.lock().insert(self.id.clone());
        }
    }

    /// Returns whether the broker has skipped the last send of this message as a duplicate.
    pub fn take_duplicate(&self) -> bool {
        self.feedback.as_ref().is_some_and(|feedback| feedback.duplicates.lock().remove(&self.id))
    }

    /// Returns what measures this message's waits inside outboxd.
    pub(crate) fn queue_time(&self) -> QueueTime {
        self.feedback
            .as_ref()
            .map_or_else(QueueTime::default, |feedback| feedback.queue_time.clone())
    }

    /// The bytes of key and headers.
    pub fn header_bytes(&self) -> usize {
        let headers: usize =
            self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        headers + self.key.as_ref().map_or(0, String::len)
    }

    /// The part of [`Outgoing::check`] that looks at destination, ID and headers.
    pub(crate) fn check_envelope(&self, protocol: Protocol) -> Result<(), BrokerError> {
        if self.is_commands {
            return match protocol {
                Protocol::Redis if (1..=NAME_BYTES_MAX).contains(&self.id.len()) => Ok(()),
                Protocol::Redis => refuse("id", &self.id, "must have 1 to 255 bytes"),
                _ => Err(BrokerError::Denied("it is not Redis, so it takes no commands".into())),
            };
        }
        if self.headers.len() > HEADERS_MAX || self.header_bytes() > HEADER_BYTES_MAX {
            let kib = HEADER_BYTES_MAX >> 10;
            let why = format!(
                "a message has at most {HEADERS_MAX} headers, and {kib} KiB of key and headers"
            );
            return Err(BrokerError::Refused(why));
        }
        let header_names = self.headers.iter().map(|(name, _)| ("header name", name));
        for (what, name) in
            [("destination", &self.destination), ("id", &self.id)].into_iter().chain(header_names)
        {
            if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
                return refuse(
                    what,
                    name,
                    &format!("must have 1 to {NAME_BYTES_MAX} bytes and no control character"),
                );
            }
        }
        if let Some(rule) = broken_destination_rule(protocol, &self.destination) {
            return refuse("destination", &self.destination, rule);
        }
        if let Some((name, _)) =
            self.headers.iter().find(|(name, _)| name.starts_with(OPTION_PREFIX))
        {
            if protocol != Protocol::Kafka {
                return refuse("option", &name[OPTION_PREFIX.len()..], "is only for Kafka");
            }
            // Building the record checks its options.
            Record::of(self)?;
        }
        match protocol {
            Protocol::Amqp => self.check_amqp_properties(),
            Protocol::Nats => self.check_nats_headers(),
            Protocol::Kafka | Protocol::Redis | Protocol::Smtp => Ok(()),
        }
    }

    fn check_amqp_properties(&self) -> Result<(), BrokerError> {
        for (name, value) in &self.headers {
            if let Some(rule) =
                AmqpProperty::of_header(name).and_then(|property| property.broken_rule(value))
            {
                return refuse(&format!("property {}", &name[AMQP_PREFIX.len()..]), value, rule);
            }
        }
        Ok(())
    }

    fn check_nats_headers(&self) -> Result<(), BrokerError> {
        for (name, value) in self.wire_headers(Protocol::Nats) {
            let is_valid_name = name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':');
            if !is_valid_name || value.contains(['\r', '\n']) {
                let rule = "needs an ASCII name without space or colon, and a value without a line break, for NATS";
                return refuse("header", &name, rule);
            }
        }
        Ok(())
    }

    /// Returns the headers that are sent to the broker. If the protocol has no other place for the
    /// message's ID or key, the ID is added as the first header and the key as the last.
    ///
    /// A message's own header gets the prefix `header-` if it could be mistaken for one of those
    /// two, or if it would command the broker. Otherwise a producer's `Nats-Rollup` would purge a
    /// stream, and its `CC` would reach queues beyond the grant.
    pub fn wire_headers(&self, protocol: Protocol) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
        let (id_name, key_name) = match protocol {
            Protocol::Kafka => (Some("outboxd-id"), None),
            Protocol::Amqp => (None, Some("outboxd-key")),
            Protocol::Nats => (Some("outboxd-id"), Some("outboxd-key")),
            Protocol::Redis => (Some("id"), Some("key")),
            // An email has rules of its own.
            Protocol::Smtp => (None, None),
        };
        let is_reserved = move |name: &str| match protocol {
            Protocol::Kafka => Some(name) == id_name,
            Protocol::Amqp => Some(name) == key_name || matches!(name, "CC" | "BCC"),
            Protocol::Nats => {
                [id_name, key_name].contains(&Some(name))
                    || name.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("nats-"))
            }
            Protocol::Redis if Some(name) == key_name => self.key.is_some(),
            Protocol::Redis => matches!(name, "id" | "payload"),
            Protocol::Smtp => false,
        };
        // The options of a Kafka record only travel as headers, and are not sent.
        let own_headers = self.headers.iter().filter(|(name, _)| !name.starts_with(OPTION_PREFIX));
        let own_headers = own_headers.map(move |(name, value)| {
            let name = if is_reserved(name) {
                Cow::from(format!("header-{name}"))
            } else {
                Cow::from(name)
            };
            (name, value.as_str())
        });
        let id_header = id_name.map(|name| (Cow::from(name), self.id.as_str()));
        let key_header = key_name.map(Cow::from).zip(self.key.as_deref());
        id_header.into_iter().chain(own_headers).chain(key_header)
    }
}

/// Fails with an error such as `destination "a b" is not a valid Kafka topic`.
fn refuse(what: &str, text: &str, rule: &str) -> Result<(), BrokerError> {
    Err(BrokerError::Refused(format!("{what} {:?} {rule}", safe_text(text, 100))))
}

/// A message property of RabbitMQ. The plugin contract has no field for it, so it travels as the
/// header `amqp:NAME`.
#[derive(Clone, Copy)]
pub(crate) enum AmqpProperty {
    Type,
    CorrelationId,
    Priority,
    Expiration,
}

impl AmqpProperty {
    pub(crate) fn of_header(name: &str) -> Option<AmqpProperty> {
        match name.strip_prefix(AMQP_PREFIX)? {
            "type" => Some(AmqpProperty::Type),
            "correlation_id" => Some(AmqpProperty::CorrelationId),
            "priority" => Some(AmqpProperty::Priority),
            "expiration" => Some(AmqpProperty::Expiration),
            _ => None,
        }
    }

    /// Returns the rule that `value` breaks, if any. An empty value is valid, and leaves the
    /// property unset.
    fn broken_rule(self, value: &str) -> Option<&'static str> {
        match self {
            _ if value.is_empty() => None,
            _ if value.len() > NAME_BYTES_MAX => Some("must have at most 255 bytes"),
            AmqpProperty::Priority => {
                value.parse::<u8>().is_err().then_some("must be a whole number from 0 to 255")
            }
            AmqpProperty::Expiration => value
                .parse::<u32>()
                .is_err()
                .then_some("must be a whole number of milliseconds, up to 4294967295"),
            AmqpProperty::Type | AmqpProperty::CorrelationId => None,
        }
    }
}

/// Returns the protocol's naming rule that `destination` breaks, if any.
fn broken_destination_rule(protocol: Protocol, destination: &str) -> Option<&'static str> {
    match protocol {
        Protocol::Kafka => {
            let is_plain = destination
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            let is_invalid = !is_plain
                || destination.len() > KAFKA_TOPIC_BYTES_MAX
                || matches!(destination, "." | "..");
            is_invalid.then_some("is not a valid Kafka topic; use at most 249 letters, digits, dots, hyphens and underscores")
        }
        // NATS would execute a message to a subject such as `$JS.API.STREAM.DELETE.NAME` as a
        // command.
        Protocol::Nats if destination.starts_with('$') || destination.starts_with("_INBOX.") => {
            Some("is a subject of NATS itself; use one that a stream listens to")
        }
        Protocol::Nats => {
            let is_invalid =
                |word: &str| matches!(word, "" | "*" | ">") || word.contains(char::is_whitespace);
            (destination.split('.').any(is_invalid)).then_some(
                "is not a valid NATS subject; use words between dots, without spaces and wildcards",
            )
        }
        Protocol::Amqp | Protocol::Redis | Protocol::Smtp => None,
    }
}
