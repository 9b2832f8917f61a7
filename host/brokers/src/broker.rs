//! One broker of `[brokers]`: checks a message against its limits, sends it, and counts the result.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Histogram};
use outboxd_base::queue_time::QueueTime;
use outboxd_base::redact;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::error::BrokerError;
use super::link::{Link, State};
use super::mail::Mail;
use super::message::Outgoing;
use super::options::{BrokerOptions, Protocol};
use super::redis_write::RedisWrite;
use super::route::Route;
use super::runs::Waves;
use super::supervisor::supervise;

/// One broker of a relay.
pub struct Broker {
    name: String,
    /// The current connection, and the *route* for opening one: the broker's settings and the SSRF
    /// check of its addresses.
    link: Arc<Link>,
    /// The runtime that the connection runs on. It is not the plugins' runtime, where a plugin that
    /// computes could delay a heartbeat.
    runtime: Handle,
    /// The task that keeps the link connected. It starts on first use.
    supervisor: OnceLock<AbortOnDropHandle<()>>,
    confirmed: AtomicU64,
    failed: AtomicU64,
    pub(crate) last_error: Mutex<Option<String>>,
    /// The counter and the latency histogram of confirmed sends. They are kept here to save a
    /// lookup for each send.
    success_metrics: (Counter, Histogram),
}

/// A broker as the admin UI and the API show it.
#[derive(Clone, Debug, Serialize)]
pub struct BrokerInfo {
    pub name: String,
    pub protocol: Protocol,
    /// The URL without its credentials.
    pub url: String,
    /// `connecting`, `up` or `down`.
    pub state: &'static str,
    /// The reason why it is down.
    pub error: Option<String>,
    /// The number of confirmed sends since the relay started.
    pub confirmed: u64,
    pub failed: u64,
    /// The error of the last send that failed.
    pub last_error: Option<String>,
}

impl Outgoing {
    /// Refuses a message that the protocol cannot carry.
    pub fn check(&self, protocol: Protocol) -> Result<(), BrokerError> {
        if protocol == Protocol::Smtp {
            Mail::of(self)?;
        }
        self.check_envelope(protocol)
    }

    /// Returns the name by which this message is paced within its broker. That is its destination,
    /// or the first recipient of an email, because a mail server may defer only some recipients.
    pub fn paced_as(&self, protocol: Protocol) -> Cow<'_, str> {
        if protocol == Protocol::Smtp
            && let Ok(mail) = Mail::of(self)
            && let Some(recipient) = mail.recipients.first()
        {
            return Cow::Owned(recipient.to_string());
        }
        Cow::Borrowed(&self.destination)
    }
}

impl Broker {
    pub(crate) fn new(name: String, route: Route) -> Broker {
        let seconds = metrics::histogram!("outboxd_broker_send_seconds", "broker" => name.clone());
        Broker {
            success_metrics: (sends_counter(&name, "confirmed"), seconds),
            name,
            link: Arc::new(Link::new(route)),
            runtime: Handle::current(),
            supervisor: OnceLock::new(),
            confirmed: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            last_error: Mutex::default(),
        }
    }

    pub fn options(&self) -> &BrokerOptions {
        &self.link.route.options
    }

    /// Starts the supervisor, unless it is already running.
    pub(crate) fn connect(&self) {
        let spawn = || self.runtime.spawn(supervise(self.link.clone(), self.name.clone()));
        self.supervisor.get_or_init(|| AbortOnDropHandle::new(spawn()));
    }

    /// Sends one message, and returns when the broker has confirmed it.
    pub async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        let started = Instant::now();
        let sent = self.try_send(message).await;
        self.record_result(sent, started.elapsed())
    }

    /// Sends many messages, and waits in between only within a [run](Outgoing::run). Returns a
    /// result for each, in their order.
    pub async fn send_all(&self, messages: &[&Outgoing]) -> Vec<Result<(), BrokerError>> {
        let started = Instant::now();
        let can_pipeline = self.options().protocol == Protocol::Kafka;
        let mut waves = Waves::new(messages, |message| self.check_message(message), can_pipeline);
        self.connect();
        // The later waves wait behind earlier messages, so they extend the call's deadline.
        let mut queue_time = QueueTime::default();
        while let wave @ [first, ..] = &waves.next()[..] {
            let wave = Vec::from_iter(wave.iter().map(|position| messages[*position]));
            waves.record(queue_time.count(self.link.send_all(&wave)).await);
            queue_time = messages[*first].queue_time();
        }
        let took = started.elapsed();
        waves.into_results().into_iter().map(|sent| self.record_result(sent, took)).collect()
    }

    /// Counts the result of a send and returns it. An error gets the broker's name as a prefix.
    fn record_result(
        &self,
        sent: Result<(), BrokerError>,
        took: Duration,
    ) -> Result<(), BrokerError> {
        if sent == Err(BrokerError::Skipped) {
            return sent;
        }
        if let Err(error) = sent {
            sends_counter(&self.name, error.kind()).increment(1);
            self.failed.fetch_add(1, Ordering::Relaxed);
            *self.last_error.lock() = Some(redact::text(&error.to_string()).into_owned());
            return Err(error.at(format_args!("broker {:?}", self.name)));
        }
        let (count, seconds) = &self.success_metrics;
        count.increment(1);
        seconds.record(took);
        self.confirmed.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn try_send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        self.check_message(message)?;
        self.connect();
        self.link.send(message).await
    }

    /// Checks a message against the protocol's rules, and the broker's allowed destinations and
    /// size limit.
    fn check_message(&self, message: &Outgoing) -> Result<(), BrokerError> {
        let BrokerOptions { protocol, destinations, message_bytes_max, .. } = self.options();
        let name = &self.name;
        let bytes = message.body().len();
        message.check(*protocol)?;
        let is_forbidden =
            |name: &&String| !destinations.iter().any(|pattern| pattern.matches(name));
        let forbidden = match message.is_commands {
            true => RedisWrite::parse(message.body())?.keys.keys().find(is_forbidden).cloned(),
            false => Some(&message.destination).filter(is_forbidden).cloned(),
        };
        if let Some(destination) = forbidden {
            return Err(BrokerError::Denied(format!(
                "{destination:?} is not allowed by brokers.{name}.destinations of outboxd.toml; to allow it, add it there and restart the relay"
            )));
        }
        if bytes as u64 > *message_bytes_max {
            return Err(BrokerError::Refused(format!(
                "the body has {bytes} bytes, and brokers.{name}.message_max of outboxd.toml allows {message_bytes_max}"
            )));
        }
        Ok(())
    }

    pub fn info(&self) -> BrokerInfo {
        let (state, error) = match self.link.state() {
            State::Connecting => ("connecting", None),
            // A broker can be connected and still accept nothing, as during a memory alarm.
            State::Up(session) => match session.connection.obstacle() {
                Some(error) => ("down", Some(error)),
                None => ("up", None),
            },
            State::Down(error) | State::Rejected(error, _) => ("down", Some(error)),
        };
        BrokerInfo {
            name: self.name.clone(),
            protocol: self.options().protocol,
            url: self.options().url(),
            state,
            error: error.map(|error| redact::text(&error.to_string()).into_owned()),
            confirmed: self.confirmed.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
            last_error: self.last_error.lock().clone(),
        }
    }
}

fn sends_counter(broker: &str, result: &'static str) -> Counter {
    metrics::counter!("outboxd_broker_sends_total", "broker" => broker.to_owned(), "result" => result)
}
