//! NATS JetStream, by async-nats. A message is a request, and a stream's acknowledgement is its reply.

mod replies;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use async_nats::client::RequestErrorKind;
use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, HeaderMap, HeaderName, HeaderValue, Request};
use async_trait::async_trait;
use bytes::Bytes;
use secrecy::ExposeSecret as _;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::sync::broadcast::{self, error::RecvError};

use crate::connection::Connection;
use crate::message::{NATS_ID, Outgoing, SendError};
use crate::options::{Login, Protocol, Server};
use crate::rejections::LOGIN_REFUSED;
use crate::route::Route;

/// A send that falls further behind misses events, and ends by its timeout.
const EVENTS_MAX: usize = 256;
/// The client ends a connection after two pings without a response, at the third interval.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(3);
/// Lists the streams of a subject.
const STREAM_NAMES: &str = "$JS.API.STREAM.NAMES";
/// One try in about 100 succeeds for the worst message.
const SHUFFLES_MAX: usize = 10_000;

pub(super) struct Nats {
    client: Client,
    events: broadcast::Sender<Event>,
    /// The server denies the subscription for replies only once, though no later reply arrives either.
    inbox_denial: Arc<OnceLock<SendError>>,
    may_list_streams: AtomicBool,
    /// The server accepts larger messages than it announced to this connection.
    is_outdated: AtomicBool,
    limit_asked_at: Mutex<Instant>,
    route: Route,
}

pub(super) async fn connect(route: &Route) -> Result<Nats, SendError> {
    route.first(|server, address| open(route, server, address)).await
}

/// The client gets one checked address, and learns no other from the server.
async fn open(route: &Route, server: Server, address: SocketAddr) -> Result<Nats, SendError> {
    let (events, inbox_denial) = (broadcast::Sender::new(EVENTS_MAX), Arc::new(OnceLock::new()));
    let (listener, denied) = (events.clone(), inbox_denial.clone());
    let inbox = route.options.nats.inbox_prefix.clone();
    let mut options = login(&route.options.current_login())?
        .name("outboxd")
        .custom_inbox_prefix(&inbox)
        // The caller's limit ends first.
        .connection_timeout(route.response_limit() * 2)
        .ignore_discovered_servers()
        .max_reconnects(1)
        .ping_interval(PING_INTERVAL_MIN.max(route.options.timeout * 3 / 8))
        .request_timeout(None)
        .event_callback(move |event| {
            if let Some(denial) = denial(&event, "subscription to", &inbox) {
                denied.set(denial).ok();
            }
            listener.send(event).ok();
            std::future::ready(())
        });
    if let Some(tls) = route.tls()? {
        options = options.require_tls(true).tls_server_name(server.host).tls_client_config(tls.config);
    }
    if route.options.nats.tls_first {
        options = options.tls_first();
    }
    let client = options.connect(format!("nats://{address}")).await.map_err(|error| match error.kind() {
        ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
            SendError::Denied(format!("{LOGIN_REFUSED}: {}", error.kind()))
        }
        // The client's own text names its functions.
        ConnectErrorKind::Tls if error.to_string().contains("does not offer") => {
            SendError::Unavailable("the server does not offer TLS".into())
        }
        _ => SendError::Unavailable(error.to_string()),
    })?;
    Ok(Nats {
        client,
        events,
        inbox_denial,
        may_list_streams: true.into(),
        is_outdated: false.into(),
        limit_asked_at: Instant::now().into(),
        route: route.clone(),
    })
}

fn login(login: &Login) -> Result<ConnectOptions, SendError> {
    Ok(match login {
        Login { credentials: Some(text), .. } => {
            ConnectOptions::with_credentials(&format!("{}\n", text.expose_secret()))
                .map_err(|_| SendError::Denied("credentials must be a .creds file, with a JWT and a seed".into()))?
        }
        Login { nkey: Some(seed), .. } => ConnectOptions::with_nkey(seed.expose_secret().into()),
        Login { token: Some(token), .. } => ConnectOptions::with_token(token.expose_secret().into()),
        Login { user: Some(user), password: Some(password), .. } => {
            ConnectOptions::with_user_and_password(user.clone(), password.expose_secret().into())
        }
        _ => ConnectOptions::new(),
    })
}

impl Nats {
    /// Returns the reply, or None if nobody listens to the subject.
    async fn request(&self, subject: &str, request: Request) -> Result<Option<Bytes>, SendError> {
        let events = self.events.subscribe();
        if let Some(denial) = self.inbox_denial.get() {
            return Err(denial.clone());
        }
        let reply = tokio::select! {
            biased;
            reply = self.client.send_request(subject.to_owned(), request) => reply,
            error = bad_news(events, subject, &self.route.options.nats.inbox_prefix) => return Err(error),
        };
        let error = match reply {
            Ok(reply) => return Ok(Some(reply.payload)),
            Err(error) => error,
        };
        match error.kind() {
            RequestErrorKind::NoResponders => Ok(None),
            RequestErrorKind::MaxPayloadExceeded if self.has_higher_limit().await => {
                Err(SendError::Unavailable("the server has raised max_payload, which needs a new connection".into()))
            }
            RequestErrorKind::InvalidSubject | RequestErrorKind::MaxPayloadExceeded => {
                Err(SendError::Refused(error.to_string()))
            }
            _ => Err(SendError::Unknown(error.to_string())),
        }
    }

    /// The client enforces the `max_payload` of the server's greeting. After a reload, only a new connection learns of a change.
    async fn has_higher_limit(&self) -> bool {
        let since = Instant::now();
        let mut asked_at = self.limit_asked_at.lock().await;
        // Messages that have waited together share one connection.
        if *asked_at < since {
            *asked_at = Instant::now();
            let is_higher = |new: Nats| new.client.max_payload() > self.client.max_payload();
            self.is_outdated.fetch_or(connect(&self.route).await.is_ok_and(is_higher), Ordering::Relaxed);
        }
        self.is_outdated.load(Ordering::Relaxed)
    }

    /// Finds out why nobody listens to a subject: no stream has it, or its stream is electing a leader.
    async fn explain_silence(&self, subject: &str) -> SendError {
        if self.may_list_streams.load(Ordering::Relaxed) {
            let request = Request::new().payload(json!({ "subject": subject }).to_string().into());
            match tokio::time::timeout(self.route.options.timeout / 4, self.request(STREAM_NAMES, request)).await {
                Ok(Ok(Some(names))) => return replies::explain_silence(subject, &names),
                Ok(Ok(None)) => return replies::no_stream(subject),
                Ok(Err(SendError::Denied(_))) => self.may_list_streams.store(false, Ordering::Relaxed),
                Ok(Err(_)) | Err(_) => return replies::explain_silence(subject, b""),
            }
        }
        SendError::Denied(format!("{}, or wait if its stream is electing a leader", replies::no_stream(subject)))
    }
}

#[async_trait]
impl Connection for Nats {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let subject = &message.destination;
        let request = Request::new().headers(headers(message)?).payload(message.body.clone().unwrap_or_default());
        match self.request(subject, request).await? {
            Some(reply) => replies::judge(subject, &reply),
            None => Err(self.explain_silence(subject).await),
        }
    }

    async fn check(&self) -> Result<(), SendError> {
        self.client.flush().await.map_err(|error| SendError::Unavailable(error.to_string()))
    }

    fn is_lost(&self) -> bool {
        self.client.connection_state() != State::Connected
    }

    /// Only a new connection subscribes again, and so notices a permission that was added.
    fn needs_renewal(&self) -> bool {
        self.inbox_denial.get().is_some() || self.is_outdated.load(Ordering::Relaxed)
    }
}

/// Makes the headers, with the ID before any other mention of its name.
///
/// NATS 2.9 and 2.10 look only at the first mention, even inside another header's name or value, and otherwise store
/// duplicates. The client writes headers in the order of a hash map, which differs for each new map.
fn headers(message: &Outgoing) -> Result<HeaderMap, SendError> {
    for _ in 0..SHUFFLES_MAX {
        let headers = header_map(message)?;
        let first = headers.iter().map(|(name, values)| (AsRef::<str>::as_ref(name), values)).find(|(name, values)| {
            name.contains(NATS_ID) || values.iter().any(|value| value.as_str().contains(NATS_ID))
        });
        if first.is_some_and(|(name, _)| name == NATS_ID) {
            return Ok(headers);
        }
    }
    Err(SendError::Refused(format!("a header that contains {NATS_ID:?} would turn off deduplication; remove it")))
}

fn header_map(message: &Outgoing) -> Result<HeaderMap, SendError> {
    let mut headers = HeaderMap::new();
    for (name, value) in message.wire_headers(Protocol::Nats) {
        let parsed = name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok());
        let (name, value) = parsed.ok_or_else(|| SendError::Refused(format!("NATS cannot carry header {name:?}")))?;
        headers.append(name, value);
    }
    Ok(headers)
}

/// Waits for an event after which no reply can come. The server reports a missing permission to the connection, and leaves
/// the request unanswered.
async fn bad_news(mut events: broadcast::Receiver<Event>, subject: &str, inbox: &str) -> SendError {
    loop {
        match events.recv().await {
            Ok(Event::Disconnected | Event::Closed) | Err(RecvError::Closed) => {
                return SendError::Unknown("the connection ended before the acknowledgement".into());
            }
            Ok(event) => {
                let own = format!("publish to {subject:?}");
                if let Some(denial) = denial(&event, &own, inbox).or_else(|| denial(&event, "subscription to", inbox)) {
                    return denial;
                }
            }
            Err(RecvError::Lagged(_)) => {}
        }
    }
}

/// The error for an event that denies `action`, such as `subscription to`.
fn denial(event: &Event, action: &str, inbox: &str) -> Option<SendError> {
    let Event::ServerError(error) = event else { return None };
    let said = error.to_string().to_lowercase();
    let advice = format!("allow the relay's user to publish there, and to subscribe to {inbox}.> (see inbox_prefix)");
    (said.contains("permissions violation") && said.contains(&action.to_lowercase()))
        .then(|| SendError::Denied(format!("{error}; {advice}")))
}
