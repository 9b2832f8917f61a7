//! Kafka, by librdkafka: an idempotent producer with `acks=all`. It makes batches, follows leaders and keeps its
//! connections by itself.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_trait::async_trait;
use futures::future::join_all;
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use rdkafka::{ClientConfig, ClientContext};
use secrecy::ExposeSecret as _;
use tokio::sync::{OnceCell, oneshot, watch};

use crate::brokers::connection::Connection;
use crate::brokers::message::{Outgoing, SendError};
use crate::brokers::options::{Protocol, Server};
use crate::brokers::route::Route;

/// Room for key, headers and framing beside the largest body. Bytes.
const ENVELOPE_BYTES: u64 = 128 << 10;

pub(super) struct Kafka {
    route: Route,
    config: ClientConfig,
    batching: Producer,
    /// Sends each message in a batch of its own. Made when it is first needed.
    single: OnceCell<Producer>,
    /// The last topic that took a message. Checks ask for it alone: the list of all topics is long in a large cluster.
    known_topic: Mutex<Option<String>>,
}

pub(super) async fn connect(route: &Route) -> Result<Kafka, SendError> {
    admit(route, &route.options.servers).await?;
    let config = config(route)?;
    let batching = Producer::new(&config)?;
    let mut trouble = batching.trouble.subscribe();
    let kafka =
        Kafka { route: route.clone(), config, batching, single: OnceCell::new(), known_topic: Mutex::default() };
    // librdkafka tries again until the time is over, also after a wrong password.
    let hopeless = async {
        trouble.wait_for(|trouble| trouble.all_down).await.ok();
    };
    tokio::select! {
        checked = kafka.check() => checked?,
        () = hopeless => return Err(kafka.batching.cause("no server answers")),
    }
    Ok(kafka)
}

/// Checks servers with the guard. Names without an address are no error as long as another has one: a cluster works
/// while one of its machines is gone.
async fn admit(route: &Route, servers: &[Server]) -> Result<(), SendError> {
    let found = join_all(servers.iter().map(|server| Route::in_time(route.addresses(server)))).await;
    let has_address = found.iter().any(Result::is_ok);
    let mut errors = found.into_iter().zip(servers).filter_map(|(found, server)| Some(found.err()?.at(server)));
    errors.find(|error| !has_address || matches!(error, SendError::Denied(_))).map_or(Ok(()), Err)
}

fn config(route: &Route) -> Result<ClientConfig, SendError> {
    let (options, tls, login) = (&route.options, route.tls()?, route.options.login.load());
    let timeout_ms = options.timeout.as_millis();
    let security = if tls.is_some() { "ssl" } else { "plaintext" };
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", options.server_list())
        .set("security.protocol", security)
        .set("client.id", "outboxd")
        .set("acks", "all")
        .set("enable.idempotence", "true")
        // The partitioner of Java's client.
        .set("partitioner", "murmur2_random")
        // Each caller waits for its confirmation, so a longer wait gathers no more messages.
        .set("linger.ms", "0")
        .set("socket.nagle.disable", "true")
        .set("socket.keepalive.enable", "true")
        .set("reconnect.backoff.max.ms", "1000")
        .set("enable.metrics.push", "false")
        .set("message.max.bytes", (options.message_bytes_max + ENVELOPE_BYTES).to_string())
        // Both end before the relay's own limit, so that the error has its reason.
        .set("message.timeout.ms", (timeout_ms * 3 / 4).to_string())
        .set("topic.metadata.propagation.max.ms", (timeout_ms / 4).to_string());
    if let Some(tls) = tls {
        config.set("ssl.ca.pem", tls.authorities_pem);
        if let Some((certificate, key)) = tls.identity_pem {
            config.set("ssl.certificate.pem", certificate).set("ssl.key.pem", key);
        }
    }
    if let (Some(user), Some(password)) = (&login.user, &login.password) {
        config
            .set("security.protocol", format!("sasl_{security}"))
            .set("sasl.mechanism", options.mechanism.to_ascii_uppercase())
            .set("sasl.username", user)
            .set("sasl.password", password.expose_secret());
    }
    Ok(config)
}

#[async_trait]
impl Connection for Kafka {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        match self.batching.send(message).await {
            // Kafka refuses a whole batch for one record, or for its total size. A message is judged only alone.
            Err(SendError::Refused(_)) => {
                let single = || async { Producer::new(self.config.clone().set("batch.num.messages", "1")) };
                self.single.get_or_try_init(single).await?.send(message).await?;
            }
            sent => sent?,
        }
        let mut known = self.known_topic.lock();
        if known.as_ref() != Some(&message.destination) {
            *known = Some(message.destination.clone());
        }
        Ok(())
    }

    async fn check(&self) -> Result<(), SendError> {
        let topic = self.known_topic.lock().clone();
        let servers = self.batching.servers(topic).await?;
        admit(&self.route, &servers).await.map_err(|error| error.at("the cluster's advertised.listeners"))
    }

    fn is_lost(&self) -> bool {
        self.batching.is_spent() || self.single.get().is_some_and(Producer::is_spent)
    }
}

struct Producer {
    /// None only while this is dropped.
    client: Option<FutureProducer<Listener>>,
    trouble: watch::Sender<Trouble>,
    confirmed: AtomicU64,
    /// The cluster may have forgotten or fenced this producer's id. librdkafka does not always ask for a new one, and
    /// every later message would fail.
    is_stuck: AtomicBool,
}

/// The errors that librdkafka reports apart from any message.
#[derive(Default)]
struct Trouble {
    last: Option<SendError>,
    all_down: bool,
}

impl Producer {
    fn new(config: &ClientConfig) -> Result<Producer, SendError> {
        let trouble = watch::Sender::default();
        let client = config.create_with_context(Listener(trouble.clone())).map_err(|error| match error {
            // The whole error would quote the value, which may be a password.
            KafkaError::ClientConfig(_, _, key, _) => {
                SendError::Denied(format!("the client refuses its setting {key}"))
            }
            error => SendError::Unavailable(error.to_string()),
        })?;
        Ok(Producer { client: Some(client), trouble, confirmed: AtomicU64::new(0), is_stuck: AtomicBool::new(false) })
    }

    fn client(&self) -> &FutureProducer<Listener> {
        self.client.as_ref().expect("taken only when this is dropped")
    }

    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let mut headers = OwnedHeaders::new_with_capacity(message.headers.len() + 1);
        for (name, value) in message.wire_headers(Protocol::Kafka) {
            headers = headers.insert(Header { key: &name, value: Some(value) });
        }
        let (topic, key, payload) = (&message.destination, message.key.as_deref(), message.body.as_deref());
        let record = FutureRecord { key, payload, ..FutureRecord::to(topic).headers(headers) };
        let confirmed_before = self.confirmed.load(Ordering::Relaxed);
        let Err((error, _)) = self.client().send(record, std::time::Duration::ZERO).await else {
            self.confirmed.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        };
        let is_stuck = match error.rdkafka_error_code() {
            Some(Code::ProducerFenced | Code::InvalidProducerEpoch | Code::UnknownProducerId) => true,
            // A single partition is to blame if other messages passed meanwhile.
            Some(Code::MessageTimedOut) => self.confirmed.load(Ordering::Relaxed) == confirmed_before,
            _ => false,
        };
        self.is_stuck.fetch_or(is_stuck, Ordering::Relaxed);
        Err(self.judge(&error).at(format_args!("topic {topic:?}")))
    }

    fn is_spent(&self) -> bool {
        self.is_stuck.load(Ordering::Relaxed) || self.client().client().fatal_error().is_some()
    }

    fn judge(&self, error: &KafkaError) -> SendError {
        let Some(code) = error.rdkafka_error_code() else { return SendError::Unknown(error.to_string()) };
        let why = code.to_string();
        match code {
            Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::UnknownPartition => {
                SendError::Denied(format!("{why}; create the topic"))
            }
            Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed | Code::PolicyViolation => {
                SendError::Denied(format!("{why}; allow the relay's user to write"))
            }
            Code::MessageSizeTooLarge | Code::MessageBatchTooLarge | Code::InvalidRecord | Code::InvalidTopic => {
                SendError::Refused(why)
            }
            Code::QueueFull => SendError::Unavailable(why),
            _ => match &self.trouble.borrow().last {
                Some(last) => SendError::Unknown(format!("{why}; the client's last error: {last}")),
                None => SendError::Unknown(why),
            },
        }
    }

    /// Asks the cluster for its servers. The question blocks, and the end of the program must not wait for it, so it
    /// has a thread outside the runtime.
    async fn servers(&self, topic: Option<String>) -> Result<Vec<Server>, SendError> {
        let (producer, (answer, answered)) = (self.client().clone(), oneshot::channel());
        let ask = move || answer.send(producer.client().fetch_metadata(topic.as_deref(), Route::ANSWER_WITHIN)).is_ok();
        std::thread::Builder::new().spawn(ask).map_err(|error| SendError::Unavailable(error.to_string()))?;
        let metadata = answered.await.map_err(|error| self.cause(error))?.map_err(|error| self.cause(error))?;
        let servers = metadata.brokers().iter();
        Ok(servers.map(|server| Server { host: server.host().into(), port: server.port() as u16 }).collect())
    }

    /// The last error of a connection, which says more than the timeout that follows it.
    fn cause(&self, otherwise: impl ToString) -> SendError {
        self.trouble.borrow().last.clone().unwrap_or_else(|| SendError::Unavailable(otherwise.to_string()))
    }
}

impl Drop for Producer {
    /// librdkafka waits for its threads, which may hang in a name look-up.
    fn drop(&mut self) {
        let client = self.client.take();
        std::thread::Builder::new().spawn(move || drop(client)).ok();
    }
}

struct Listener(watch::Sender<Trouble>);

impl ClientContext for Listener {
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, line: &str) {
        tracing::debug!("librdkafka: {facility} {line}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.0.send_modify(|trouble| match error.rdkafka_error_code() {
            Some(Code::AllBrokersDown) => trouble.all_down = true,
            Some(Code::Authentication) => {
                trouble.last = Some(SendError::Denied(format!("the login is refused: {reason}")));
            }
            _ => trouble.last = Some(SendError::Unavailable(reason.into())),
        });
    }
}
