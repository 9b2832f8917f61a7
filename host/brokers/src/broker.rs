//! One broker of `[brokers]`: checks a message against its limits, sends it, and counts the result.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Histogram};
use outboxd_base::redact;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::keeper::keep;
use super::link::{Link, State};
use super::mail::Mail;
use super::message::{Outgoing, SendError};
use super::options::{BrokerOptions, Protocol};
use super::route::Route;

/// One broker of a relay.
pub struct Broker {
    name: String,
    link: Arc<Link>,
    /// The connection lives here, and not on the guests' threads: a guest that computes must not delay a heartbeat.
    runtime: Handle,
    keeper: OnceLock<AbortOnDropHandle<()>>,
    confirmed: AtomicU64,
    failed: AtomicU64,
    pub(crate) last_error: Mutex<Option<String>>,
    /// The metrics of every confirmed send, looked up once.
    meters: (Counter, Histogram),
}

/// A broker as the admin UI and the API show it.
#[derive(Clone, Debug, Serialize)]
pub struct BrokerInfo {
    pub name: String,
    pub protocol: Protocol,
    /// Without credentials.
    pub url: String,
    /// `connecting`, `up` or `down`.
    pub state: &'static str,
    /// The reason why it is down.
    pub error: Option<String>,
    /// Sends since the relay started.
    pub confirmed: u64,
    pub failed: u64,
    /// The error of the last send that failed.
    pub last_error: Option<String>,
}

impl Outgoing {
    /// Refuses a message that the protocol cannot carry.
    pub fn check(&self, protocol: Protocol) -> Result<(), SendError> {
        if protocol == Protocol::Smtp {
            Mail::of(self)?;
        }
        self.check_head(protocol)
    }
}

impl Broker {
    pub(crate) fn new(name: String, route: Route) -> Broker {
        let seconds = metrics::histogram!("outboxd_broker_send_seconds", "broker" => name.clone());
        Broker {
            meters: (sends(&name, "confirmed"), seconds),
            name,
            link: Arc::new(Link::new(route)),
            runtime: Handle::current(),
            keeper: OnceLock::new(),
            confirmed: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            last_error: Mutex::default(),
        }
    }

    pub fn options(&self) -> &BrokerOptions {
        &self.link.route.options
    }

    pub(crate) fn connect(&self) {
        let spawn = || self.runtime.spawn(keep(self.link.clone(), self.name.clone()));
        self.keeper.get_or_init(|| AbortOnDropHandle::new(spawn()));
    }

    /// Sends one message, and returns when the broker has confirmed it.
    pub async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let started = Instant::now();
        let sent = self.try_send(message).await;
        self.count(sent, started.elapsed())
    }

    /// Sends many messages without waiting in between. Returns a result for each, in their order.
    pub async fn send_all(&self, messages: &[&Outgoing]) -> Vec<Result<(), SendError>> {
        let started = Instant::now();
        let mut results: Vec<_> = messages.iter().map(|message| self.admit(message)).collect();
        let (slots, admitted): (Vec<_>, Vec<_>) =
            results.iter_mut().zip(messages.iter().copied()).filter(|(result, _)| result.is_ok()).unzip();
        self.connect();
        let sent = self.link.send_all(&admitted).await;
        slots.into_iter().zip(sent).for_each(|(slot, sent)| *slot = sent);
        let took = started.elapsed();
        results.into_iter().map(|sent| self.count(sent, took)).collect()
    }

    fn count(&self, sent: Result<(), SendError>, took: Duration) -> Result<(), SendError> {
        if let Err(error) = sent {
            sends(&self.name, error.kind()).increment(1);
            self.failed.fetch_add(1, Ordering::Relaxed);
            *self.last_error.lock() = Some(redact::text(&error.to_string()).into_owned());
            return Err(error.at(format_args!("broker {:?}", self.name)));
        }
        let (count, seconds) = &self.meters;
        count.increment(1);
        seconds.record(took);
        self.confirmed.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn try_send(&self, message: &Outgoing) -> Result<(), SendError> {
        self.admit(message)?;
        self.connect();
        self.link.send(message).await
    }

    fn admit(&self, message: &Outgoing) -> Result<(), SendError> {
        let BrokerOptions { protocol, destinations, message_bytes_max, .. } = self.options();
        let (name, destination, bytes) = (&self.name, &message.destination, message.body().len());
        message.check(*protocol)?;
        if !destinations.iter().any(|pattern| pattern.matches(destination)) {
            return Err(SendError::Denied(format!(
                "{destination:?} is not allowed by brokers.{name}.destinations of outboxd.toml; to allow it, add it there and restart the relay"
            )));
        }
        if bytes as u64 > *message_bytes_max {
            return Err(SendError::Refused(format!(
                "the body has {bytes} bytes, and brokers.{name}.message_max of outboxd.toml allows {message_bytes_max}"
            )));
        }
        Ok(())
    }

    pub fn info(&self) -> BrokerInfo {
        let (state, error) = match self.link.state() {
            State::Connecting => ("connecting", None),
            State::Up(session) => session.connection.obstacle().map_or(("up", None), |error| ("down", Some(error))),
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

fn sends(broker: &str, result: &'static str) -> Counter {
    metrics::counter!("outboxd_broker_sends_total", "broker" => broker.to_owned(), "result" => result)
}
