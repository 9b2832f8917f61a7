//! The NATS JetStream client, built on async-nats. Each message is sent as a request, whose reply
//! is the stream's acknowledgement.

mod replies;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use async_nats::client::RequestErrorKind;
use async_nats::connection::State;
use async_nats::{
    Client, ConnectErrorKind, ConnectOptions, Event, HeaderMap, HeaderName, HeaderValue, Request,
};
use async_trait::async_trait;
use bytes::Bytes;
use secrecy::ExposeSecret as _;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::sync::broadcast::{self, error::RecvError};

use crate::connection::Connection;
use crate::error::BrokerError;
use crate::message::Outgoing;
use crate::options::{Login, Protocol, Server};
use crate::route::Route;

/// The header by which JetStream detects a duplicate.
const NATS_ID: &str = "Nats-Msg-Id";

/// The capacity of the channel that passes the connection's events to the sends. A send that falls
/// further behind misses events, and ends by its timeout.
const EVENTS_MAX: usize = 256;
/// The shortest ping interval. The client closes a connection at the third interval, after two
/// pings without a response.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(3);
/// The API subject that lists the streams of a subject.
const STREAM_NAMES: &str = "$JS.API.STREAM.NAMES";
/// How often `headers` rebuilds its map to get a usable order. For the worst message, about one try
/// in 100 succeeds.
const SHUFFLES_MAX: usize = 10_000;

pub(super) struct Nats {
    client: Client,
    events: broadcast::Sender<Event>,
    /// Set if the server has denied the subscription for replies. The server says so only once, but
    /// no later send gets a reply either.
    inbox_denial: Arc<OnceLock<BrokerError>>,
    /// False once the server has denied a request to [`STREAM_NAMES`].
    may_list_streams: AtomicBool,
    /// Whether the server now accepts larger messages than it announced to this connection.
    has_outdated_limit: AtomicBool,
    /// When the last check for a higher `max_payload` started.
    limit_checked_at: Mutex<Instant>,
    route: Route,
}

/// Connects to the first server that responds.
pub(super) async fn connect(route: &Route) -> Result<Nats, BrokerError> {
    route.connect_first(|server, address| open(route, server, address)).await
}

/// Connects to one address, which SSRF protection has checked. The client ignores other addresses
/// that the server announces.
async fn open(route: &Route, server: Server, address: SocketAddr) -> Result<Nats, BrokerError> {
    let events = broadcast::Sender::new(EVENTS_MAX);
    let inbox_denial = Arc::new(OnceLock::new());
    let callback_events = events.clone();
    let callback_denial = inbox_denial.clone();
    let inbox = route.options.nats.inbox_prefix.clone();
    let mut options = options_with_login(&route.options.current_login())?
        .name("outboxd")
        .custom_inbox_prefix(&inbox)
        // Longer than the caller's limit, so that the caller's applies.
        .connection_timeout(route.response_limit() * 2)
        .ignore_discovered_servers()
        .max_reconnects(1)
        // Three intervals exceed a send's timeout, so pings don't close the connection of a send
        // that could still succeed.
        .ping_interval(PING_INTERVAL_MIN.max(route.options.timeout * 3 / 8))
        .request_timeout(None)
        .event_callback(move |event| {
            if let Some(denial) = permission_denial(&event, "subscription to", &inbox) {
                callback_denial.set(denial).ok();
            }
            callback_events.send(event).ok();
            std::future::ready(())
        });
    if let Some(tls) = route.tls()? {
        options =
            options.require_tls(true).tls_server_name(server.host).tls_client_config(tls.config);
    }
    if route.options.nats.tls_first {
        options = options.tls_first();
    }
    let client =
        options.connect(format!("nats://{address}")).await.map_err(|error| match error.kind() {
            ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
                BrokerError::login_refused(error.kind())
            }
            // Replace the client's message, which names its own functions.
            ConnectErrorKind::Tls if error.to_string().contains("does not offer") => {
                BrokerError::Unavailable("the server does not offer TLS".into())
            }
            _ => BrokerError::Unavailable(error.to_string()),
        })?;
    Ok(Nats {
        client,
        events,
        inbox_denial,
        may_list_streams: true.into(),
        has_outdated_limit: false.into(),
        limit_checked_at: Instant::now().into(),
        route: route.clone(),
    })
}

fn options_with_login(login: &Login) -> Result<ConnectOptions, BrokerError> {
    Ok(match login {
        Login { credentials: Some(text), .. } => ConnectOptions::with_credentials(&format!(
            "{}\n",
            text.expose_secret()
        ))
        .map_err(|_| {
            BrokerError::Denied("credentials must be a .creds file, with a JWT and a seed".into())
        })?,
        Login { nkey: Some(seed), .. } => ConnectOptions::with_nkey(seed.expose_secret().into()),
        Login { token: Some(token), .. } => {
            ConnectOptions::with_token(token.expose_secret().into())
        }
        Login { user: Some(user), password: Some(password), .. } => {
            ConnectOptions::with_user_and_password(user.clone(), password.expose_secret().into())
        }
        _ => ConnectOptions::new(),
    })
}

impl Nats {
    /// Returns the reply, or None if nobody listens to the subject.
    async fn request(&self, subject: &str, request: Request) -> Result<Option<Bytes>, BrokerError> {
        let events = self.events.subscribe();
        if let Some(denial) = self.inbox_denial.get() {
            return Err(denial.clone());
        }
        let reply = tokio::select! {
            biased;
            reply = self.client.send_request(subject.to_owned(), request) => reply,
            error = wait_for_failure(events, subject, &self.route.options.nats.inbox_prefix) => return Err(error),
        };
        let error = match reply {
            Ok(reply) => return Ok(Some(reply.payload)),
            Err(error) => error,
        };
        match error.kind() {
            RequestErrorKind::NoResponders => Ok(None),
            RequestErrorKind::MaxPayloadExceeded if self.has_higher_limit().await => {
                Err(BrokerError::Unavailable(
                    "the server has raised max_payload, which needs a new connection".into(),
                ))
            }
            RequestErrorKind::InvalidSubject | RequestErrorKind::MaxPayloadExceeded => {
                Err(BrokerError::Refused(error.to_string()))
            }
            _ => Err(BrokerError::Unknown(error.to_string())),
        }
    }

    /// Opens a second connection to find out whether the server has raised `max_payload`. The
    /// client enforces the value in the server's greeting, so only a new connection learns of a
    /// change.
    async fn has_higher_limit(&self) -> bool {
        let since = Instant::now();
        let mut checked_at = self.limit_checked_at.lock().await;
        // Skip the check if another one started while this message waited for the lock.
        if *checked_at < since {
            *checked_at = Instant::now();
            let is_higher = connect(&self.route)
                .await
                .is_ok_and(|new| new.client.max_payload() > self.client.max_payload());
            if is_higher {
                self.has_outdated_limit.store(true, Ordering::Relaxed);
            }
        }
        self.has_outdated_limit.load(Ordering::Relaxed)
    }

    /// Finds out why nobody listens to a subject: no stream has it, or its stream is electing a
    /// leader.
    async fn explain_no_responders(&self, subject: &str) -> BrokerError {
        if self.may_list_streams.load(Ordering::Relaxed) {
            let request = Request::new().payload(json!({ "subject": subject }).to_string().into());
            match tokio::time::timeout(
                self.route.options.timeout / 4,
                self.request(STREAM_NAMES, request),
            )
            .await
            {
                Ok(Ok(Some(names))) => return replies::explain_no_responders(subject, &names),
                // Nobody serves JetStream's API either.
                Ok(Ok(None)) => return replies::no_stream(subject),
                Ok(Err(BrokerError::Denied(_))) => {
                    self.may_list_streams.store(false, Ordering::Relaxed)
                }
                // The request failed or timed out, so there is no list of streams.
                Ok(Err(_)) | Err(_) => return replies::explain_no_responders(subject, b""),
            }
        }
        // This user may not list streams, so name both causes.
        BrokerError::Denied(format!(
            "{}, or wait if its stream is electing a leader",
            replies::no_stream(subject)
        ))
    }
}

#[async_trait]
impl Connection for Nats {
    async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        let subject = &message.destination;
        let request = Request::new()
            .headers(headers(message)?)
            .payload(message.body.clone().unwrap_or_default());
        let Some(reply) = self.request(subject, request).await? else {
            return Err(self.explain_no_responders(subject).await);
        };
        if replies::classify_ack(subject, &reply)? {
            message.note_duplicate();
        }
        Ok(())
    }

    async fn check(&self) -> Result<(), BrokerError> {
        self.client.flush().await.map_err(|error| BrokerError::Unavailable(error.to_string()))
    }

    fn is_lost(&self) -> bool {
        self.client.connection_state() != State::Connected
    }

    /// Only a new connection subscribes again, and so notices a permission that was added.
    fn needs_renewal(&self) -> bool {
        self.inbox_denial.get().is_some() || self.has_outdated_limit.load(Ordering::Relaxed)
    }
}

/// Builds the headers so that `Nats-Msg-Id` comes before any other header that mentions this name.
///
/// NATS 2.9 and 2.10 look only at the first mention, even inside another header's name or value,
/// and otherwise store duplicates. The client writes headers in the order of a hash map, which is
/// random for each new map. So this builds new maps until one has the right order.
fn headers(message: &Outgoing) -> Result<HeaderMap, BrokerError> {
    for _ in 0..SHUFFLES_MAX {
        let headers = header_map(message)?;
        let first_mention = headers
            .iter()
            .map(|(name, values)| (AsRef::<str>::as_ref(name), values))
            .find(|(name, values)| {
                name.contains(NATS_ID)
                    || values.iter().any(|value| value.as_str().contains(NATS_ID))
            });
        if first_mention.is_some_and(|(name, _)| name == NATS_ID) {
            return Ok(headers);
        }
    }
    Err(BrokerError::Refused(format!(
        "a header that contains {NATS_ID:?} would turn off deduplication; remove it"
    )))
}

fn header_map(message: &Outgoing) -> Result<HeaderMap, BrokerError> {
    let mut headers = HeaderMap::new();
    let dedup_id = message.dedup_id();
    for (name, value) in message.wire_headers(Protocol::Nats).chain([(NATS_ID.into(), &*dedup_id)])
    {
        let parsed = name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok());
        let (name, value) = parsed
            .ok_or_else(|| BrokerError::Refused(format!("NATS cannot carry header {name:?}")))?;
        headers.append(name, value);
    }
    Ok(headers)
}

/// Waits for an event after which no reply can come. For a missing permission, the server sends an
/// error to the connection, and never replies to the request.
async fn wait_for_failure(
    mut events: broadcast::Receiver<Event>,
    subject: &str,
    inbox: &str,
) -> BrokerError {
    loop {
        match events.recv().await {
            Ok(Event::Disconnected | Event::Closed) | Err(RecvError::Closed) => {
                return BrokerError::Unknown(
                    "the connection ended before the acknowledgement".into(),
                );
            }
            Ok(event) => {
                let publish_action = format!("publish to {subject:?}");
                let denial = permission_denial(&event, &publish_action, inbox)
                    .or_else(|| permission_denial(&event, "subscription to", inbox));
                if let Some(denial) = denial {
                    return denial;
                }
            }
            Err(RecvError::Lagged(_)) => {}
        }
    }
}

/// Returns an error if the event denies `action`, such as `subscription to`.
fn permission_denial(event: &Event, action: &str, inbox: &str) -> Option<BrokerError> {
    let Event::ServerError(error) = event else { return None };
    let text = error.to_string().to_lowercase();
    let advice = format!(
        "allow the relay's user to publish there, and to subscribe to {inbox}.> (see inbox_prefix)"
    );
    (text.contains("permissions violation") && text.contains(&action.to_lowercase()))
        .then(|| BrokerError::Denied(format!("{error}; {advice}")))
}
