//! Wraps one librdkafka client, and converts its results to our errors.
//!
//! librdkafka reports connection errors and throttling through callbacks, apart from any message.
//! They are collected in `ClientStatus`, so that a send that times out can name the cause.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, Message as _, OwnedHeaders};
use rdkafka::metadata::Metadata;
use rdkafka::producer::future_producer::OwnedDeliveryResult;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use rdkafka::{ClientContext, Offset};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::config::Config;
use super::errors::{NO_RESPONSE, connection_error, describe_code, is_no_response, logged_error};
use super::statistics::Statistics;
use super::tokens::Tokens;
use super::window::SharedThrottle;
use crate::error::BrokerError;
use crate::kafka_record::Record;
use crate::options::Protocol;

/// A connection error counts as current for this long. librdkafka repeats an error every 30 s while
/// it lasts.
const ERROR_LIFETIME: Duration = Duration::from_secs(40);
/// How long a failed request waits for the log line that explains it. That comes from another
/// thread, and may be late.
const CAUSE_FOLLOWS_WITHIN: Duration = Duration::from_secs(1);
/// How often the wait for the first connection checks whether its caller has given up.
const CONNECTION_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Producer {
    /// `None` only while the producer is being dropped.
    client: Option<FutureProducer<Callbacks>>,
    status: watch::Sender<ClientStatus>,
    /// The cluster has forgotten this producer's ID, or no longer accepts it. librdkafka does not
    /// always ask for a new one, and every later message would fail.
    is_fenced: AtomicBool,
    /// The client logs in with SASL, and no metadata has been requested yet.
    awaits_login: AtomicBool,
    sends_records_alone: bool,
}

/// The reason why a record was not acknowledged.
pub(super) enum Failure {
    MissingTopic,
    /// This partition did not acknowledge it in time.
    TimedOut(i32, BrokerError),
    Other(BrokerError),
}

/// What librdkafka has reported through its callbacks.
#[derive(Default)]
struct ClientStatus {
    last_error: Option<(Instant, BrokerError)>,
    /// Whether librdkafka has reported that all brokers are down.
    all_down: bool,
    /// The last time that a request or a handshake got no response.
    silent_at: Option<Instant>,
    statistics: Arc<Statistics>,
}

impl ClientStatus {
    fn recent_error(&self) -> Option<BrokerError> {
        self.last_error
            .as_ref()
            .filter(|(at, _)| at.elapsed() < ERROR_LIFETIME)
            .map(|(_, error)| error.clone())
    }
}

impl Producer {
    pub(super) fn new(config: &Config) -> Result<Producer, BrokerError> {
        let status = watch::Sender::default();
        let callbacks = Callbacks {
            status: status.clone(),
            tokens: config.tokens.clone(),
            throttle: config.throttle.clone(),
        };
        let client =
            config.properties.create_with_context(callbacks).map_err(|error| match error {
                // The whole error would quote the value, which may be a password.
                KafkaError::ClientConfig(_, _, key, _) => {
                    BrokerError::Denied(format!("the client refuses its setting {key}"))
                }
                error => BrokerError::Unavailable(error.to_string()),
            })?;
        let awaits_login = AtomicBool::new(config.properties.get("sasl.mechanism").is_some());
        Ok(Producer {
            client: Some(client),
            status,
            is_fenced: AtomicBool::new(false),
            awaits_login,
            sends_records_alone: config.properties.get("batch.num.messages") == Some("1"),
        })
    }

    fn client(&self) -> &FutureProducer<Callbacks> {
        self.client.as_ref().expect("taken only when this is dropped")
    }

    /// Returns the partition that stored the message. Without a `partition`, the client chooses
    /// one.
    pub(super) async fn send(
        &self,
        record: &Record<'_>,
        partition: Option<i32>,
    ) -> Result<i32, Failure> {
        self.enqueue(record, partition)?.await
    }

    /// Puts a record behind the earlier ones in the client's queue. The future is that of
    /// [`Producer::send`].
    pub(super) fn enqueue(
        &self,
        record: &Record<'_>,
        partition: Option<i32>,
    ) -> Result<impl Future<Output = Result<i32, Failure>> + use<'_>, Failure> {
        let message = record.message;
        // Kafka refuses a whole batch for one timestamp, so a refusal must be checked alone. A
        // record without its own timestamp that fails alone shows that the relay's clock is wrong.
        let may_have_bad_timestamp = record.timestamp_ms.is_some() || !self.sends_records_alone;
        let mut headers = OwnedHeaders::new_with_capacity(message.headers.len() + 1);
        for (name, value) in message.wire_headers(Protocol::Kafka) {
            headers = headers.insert(Header { key: &name, value: Some(value) });
        }
        let kafka_record = FutureRecord {
            topic: &message.destination,
            partition,
            key: record.key.as_deref(),
            payload: record.value.as_deref(),
            timestamp: record.timestamp_ms,
            headers: Some(headers),
        };
        let delivery = self.client().send_result(kafka_record).map_err(|(error, failed)| {
            self.classify_error(&error, failed.partition.unwrap_or(-1))
        })?;
        Ok(async move {
            let closed = |_| Failure::Other(BrokerError::Unknown("the client was closed".into()));
            self.interpret(delivery.await.map_err(closed)?, may_have_bad_timestamp)
        })
    }

    fn interpret(
        &self,
        delivery: OwnedDeliveryResult,
        may_have_bad_timestamp: bool,
    ) -> Result<i32, Failure> {
        match delivery {
            // A success without an offset is only a guess. If batch 1 fails and batch 2 succeeds,
            // librdkafka reports both as stored, since Kafka normally accepts no gap in their
            // sequence numbers. But a partition that does not know the producer yet accepts one.
            Ok(delivery) if Offset::from_raw(delivery.offset) == Offset::Invalid => {
                Err(Failure::Other(BrokerError::Unknown(
                    "Kafka acknowledged a later record, but not this one".into(),
                )))
            }
            Ok(delivery) => Ok(delivery.partition),
            Err((KafkaError::MessageProduction(Code::InvalidTimestamp), _))
                if may_have_bad_timestamp =>
            {
                Err(Failure::Other(BrokerError::Refused(
                    "the timestamp is outside the range that the topic allows".into(),
                )))
            }
            Err((error, failed)) => Err(self.classify_error(&error, failed.partition())),
        }
    }

    /// Whether the client has failed permanently, and must be replaced.
    pub(super) fn is_unusable(&self) -> bool {
        self.is_fenced.load(Ordering::Relaxed) || self.client().client().fatal_error().is_some()
    }

    /// Whether a request or a handshake has gone without a response since `instant`.
    pub(super) fn fell_silent_after(&self, instant: Instant) -> bool {
        self.status.borrow().silent_at.is_some_and(|at| at > instant)
    }

    /// Returns the client's latest statistics.
    pub(super) fn statistics(&self) -> Arc<Statistics> {
        self.status.borrow().statistics.clone()
    }

    fn classify_error(&self, error: &KafkaError, partition: i32) -> Failure {
        let Some(code) = error.rdkafka_error_code() else {
            return Failure::Other(BrokerError::Unknown(error.to_string()));
        };
        if matches!(
            code,
            Code::ProducerFenced | Code::InvalidProducerEpoch | Code::UnknownProducerId
        ) {
            self.is_fenced.store(true, Ordering::Relaxed);
        }
        let why = describe_code(code);
        Failure::Other(match code {
            Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::UnknownPartition => {
                return Failure::MissingTopic;
            }
            Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed => {
                BrokerError::Denied(format!("{why}; allow the relay's user to write"))
            }
            Code::MessageSizeTooLarge
            | Code::MessageBatchTooLarge
            | Code::InvalidRecord
            | Code::InvalidDifferentRecord => BrokerError::Refused(why),
            // The name has passed our own check, so the topic is internal or collides with another.
            Code::InvalidTopic => BrokerError::Denied(format!("{why}; choose another topic")),
            // Azure Event Hubs throttles with a policy violation.
            Code::QueueFull | Code::ThrottlingQuotaExceeded | Code::PolicyViolation => {
                BrokerError::Throttled(why)
            }
            Code::MessageTimedOut | Code::OperationTimedOut | Code::TimedOutQueue => {
                // librdkafka retries after the responses that would name these causes, and reports
                // only the timeout.
                let advice = "check that the partition has a leader, and as many replicas as min.insync.replicas";
                let cause = self.status.borrow().recent_error();
                let cause = cause
                    .map_or_else(|| advice.into(), |last| format!("last connection error: {last}"));
                return Failure::TimedOut(
                    partition,
                    BrokerError::Unknown(format!("the acknowledgement timed out; {cause}")),
                );
            }
            _ => BrokerError::Unknown(why),
        })
    }

    /// Fetches the metadata of one topic, or of all. librdkafka's call blocks, and shutdown must
    /// not wait for it, so it runs on a thread outside the runtime.
    pub(super) async fn metadata(
        &self,
        topic: Option<String>,
        time_limit: Duration,
    ) -> Result<Metadata, BrokerError> {
        let producer = self.client().clone();
        let (sender, response) = oneshot::channel();
        let awaits_login = self.awaits_login.swap(false, Ordering::Relaxed);
        // Before its first request, a client with SASL gets half of the time to connect. The
        // channel is closed once the caller has given up.
        let fetch = move || {
            let started = std::time::Instant::now();
            if awaits_login {
                wait_for_connection(&producer, || {
                    sender.is_closed() || started.elapsed() > time_limit / 2
                });
            }
            if !sender.is_closed() {
                let time_left = time_limit.saturating_sub(started.elapsed());
                sender.send(producer.client().fetch_metadata(topic.as_deref(), time_left)).ok();
            }
        };
        std::thread::Builder::new()
            .spawn(fetch)
            .map_err(|error| BrokerError::Unavailable(error.to_string()))?;
        let deadline = Instant::now() + time_limit;
        if let Ok(Ok(metadata)) = response.await {
            return Ok(metadata);
        }
        // The request's own error says little, so wait briefly for a callback to report the cause.
        let mut status = self.status.subscribe();
        let cause_reported = status.wait_for(|status| status.recent_error().is_some());
        timeout_at(deadline.min(Instant::now() + CAUSE_FOLLOWS_WITHIN), cause_reported).await.ok();
        Err(self.last_cause())
    }

    /// Waits until the credentials are rejected, and returns the error. With `or_all_down`, it also
    /// returns once each server has failed. librdkafka itself would keep trying in both cases.
    pub(super) async fn wait_for_rejection(&self, or_all_down: bool) -> BrokerError {
        self.status.send_modify(|status| status.all_down = false);
        let is_final = |status: &ClientStatus| {
            (or_all_down && status.all_down)
                || status.recent_error().is_some_and(|error| error.is_denied())
        };
        self.status.subscribe().wait_for(is_final).await.ok();
        self.last_cause()
    }

    /// The last error of a connection, which says more than the timeout that follows it.
    fn last_cause(&self) -> BrokerError {
        self.status
            .borrow()
            .recent_error()
            .unwrap_or_else(|| BrokerError::Unavailable(NO_RESPONSE.into()))
    }
}

/// Blocks until a new client has connected. A request for metadata would wait too, but cannot be
/// cancelled, and the client would repeat a rejected login until that request times out.
fn wait_for_connection(producer: &FutureProducer<Callbacks>, should_stop: impl Fn() -> bool) {
    while !should_stop() {
        let started = std::time::Instant::now();
        // This sends nothing, and returns early once the client is connected and has metadata. So
        // an early return shows a connection even if the cluster has no ID.
        let id = producer.client().fetch_cluster_id(CONNECTION_POLL_INTERVAL);
        if id.is_some() || started.elapsed() < CONNECTION_POLL_INTERVAL / 2 {
            return;
        }
    }
}

impl Drop for Producer {
    /// Drops the client on another thread, because librdkafka waits for its own threads, which may
    /// hang in a DNS lookup.
    fn drop(&mut self) {
        let client = self.client.take();
        std::thread::Builder::new().spawn(move || drop(client)).ok();
    }
}

/// Receives librdkafka's logs, statistics and errors, and its requests for a token.
struct Callbacks {
    status: watch::Sender<ClientStatus>,
    tokens: Option<Arc<Tokens>>,
    throttle: Arc<SharedThrottle>,
}

impl ClientContext for Callbacks {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(
        &self,
        _config: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        Ok(self.tokens.as_ref().ok_or("the broker has no credential")?.current()?)
    }

    fn log(&self, _level: RDKafkaLogLevel, facility: &str, line: &str) {
        tracing::debug!("librdkafka: {facility} {line}");
        let Some(error) = logged_error(facility, line) else { return };
        self.status.send_modify(|status| {
            status.last_error = Some((Instant::now(), error));
            if is_no_response(facility, line) {
                status.silent_at = Some(Instant::now());
            }
        });
    }

    fn stats_raw(&self, json: &[u8]) {
        let Ok(statistics) = serde_json::from_slice::<Statistics>(json) else { return };
        if let Some(time) = statistics.throttle_time() {
            self.throttle.note(time);
        }
        self.status.send_modify(|status| status.statistics = statistics.into());
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let error = match error.rdkafka_error_code() {
            Some(Code::AllBrokersDown) => {
                self.status.send_modify(|status| status.all_down = true);
                return;
            }
            // `Denied` would end the producer, which must outlive an outage of the token endpoint.
            // So a missing token counts as `Unavailable`.
            Some(Code::Authentication)
                if reason.contains("Failed to acquire SASL OAUTHBEARER token") =>
            {
                BrokerError::Unavailable(
                    reason.split_once("token: ").map_or(reason, |(_, why)| why).into(),
                )
            }
            code => connection_error(reason, code == Some(Code::Authentication)),
        };
        self.status.send_modify(|status| status.last_error = Some((Instant::now(), error)));
    }
}
