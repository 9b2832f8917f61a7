//! NATS JetStream, by async-nats. A message is a request, and a stream's acknowledgement is its reply.

use std::net::SocketAddr;

use async_nats::client::RequestErrorKind;
use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, HeaderMap, HeaderName, HeaderValue, Request};
use async_trait::async_trait;
use secrecy::ExposeSecret as _;
use serde::Deserialize;
use tokio::sync::broadcast::{self, error::RecvError};

use crate::brokers::connection::Connection;
use crate::brokers::message::{Outgoing, SendError};
use crate::brokers::options::{Login, Protocol, Server};
use crate::brokers::route::Route;

/// JetStream's codes for a message, and for headers, above the stream's limit.
const TOO_LARGE: [u32; 2] = [10054, 10097];
/// A send that falls further behind misses events, and ends by its timeout.
const EVENTS_MAX: usize = 256;
/// The client ends a connection after two pings without an answer.
const PING_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

pub(super) struct Nats {
    client: Client,
    events: broadcast::Sender<Event>,
}

/// The reply of a stream. A repetition is acknowledged like the first copy.
#[derive(Deserialize)]
struct Ack {
    stream: Option<String>,
    seq: Option<u64>,
    error: Option<Rejection>,
}

#[derive(Deserialize)]
struct Rejection {
    #[serde(default)]
    err_code: u32,
    description: String,
}

pub(super) async fn connect(route: &Route) -> Result<Nats, SendError> {
    route.first(|server, address| open(route, server, address)).await
}

/// The client gets one checked address, and learns no other from the server.
async fn open(route: &Route, server: Server, address: SocketAddr) -> Result<Nats, SendError> {
    let events = broadcast::Sender::new(EVENTS_MAX);
    let listener = events.clone();
    let mut options = login(&route.options.login.load())?
        .name("outboxd")
        .ignore_discovered_servers()
        .max_reconnects(1)
        .ping_interval(PING_INTERVAL)
        .request_timeout(None)
        .event_callback(move |event| {
            listener.send(event).ok();
            std::future::ready(())
        });
    if let Some(tls) = route.tls()? {
        options = options.require_tls(true).tls_server_name(server.host).tls_client_config(tls.config);
    }
    let client = options.connect(format!("nats://{address}")).await.map_err(|error| match error.kind() {
        ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
            SendError::Denied(format!("the login is refused: {}", error.kind()))
        }
        _ => SendError::Unavailable(error.to_string()),
    })?;
    Ok(Nats { client, events })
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

#[async_trait]
impl Connection for Nats {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let (subject, events) = (&message.destination, self.events.subscribe());
        let request = Request::new().headers(headers(message)?).payload(message.body.clone().unwrap_or_default());
        let reply = tokio::select! {
            biased;
            reply = self.client.send_request(subject.clone(), request) => reply,
            error = bad_news(events, subject) => return Err(error),
        };
        let no_stream =
            || SendError::Denied(format!("no stream takes subject {subject:?}; add it to a stream of JetStream"));
        let reply = reply.map_err(|error| match error.kind() {
            RequestErrorKind::NoResponders => no_stream(),
            RequestErrorKind::InvalidSubject | RequestErrorKind::MaxPayloadExceeded => {
                SendError::Refused(error.to_string())
            }
            _ => SendError::Unknown(error.to_string()),
        })?;
        match serde_json::from_slice(&reply.payload) {
            Ok(Ack { error: Some(error), .. }) if TOO_LARGE.contains(&error.err_code) => {
                Err(SendError::Refused(error.description))
            }
            Ok(Ack { error: Some(error), .. }) => Err(SendError::Unavailable(error.description)),
            Ok(Ack { stream: Some(_), seq: Some(_), .. }) => Ok(()),
            _ => Err(SendError::Unknown(format!("a subscriber of {subject:?} answered, and not a stream"))),
        }
    }

    async fn check(&self) -> Result<(), SendError> {
        self.client.flush().await.map_err(|error| SendError::Unavailable(error.to_string()))
    }

    fn is_lost(&self) -> bool {
        self.client.connection_state() != State::Connected
    }
}

fn headers(message: &Outgoing) -> Result<HeaderMap, SendError> {
    let mut headers = HeaderMap::new();
    for (name, value) in message.wire_headers(Protocol::Nats) {
        let parsed = name.parse::<HeaderName>().ok().zip(value.parse::<HeaderValue>().ok());
        let (name, value) = parsed.ok_or_else(|| SendError::Refused(format!("NATS cannot carry header {name:?}")))?;
        headers.append(name, value);
    }
    Ok(headers)
}

/// Waits for an event after which no reply can come. The server reports a missing right to the connection, and leaves
/// the request unanswered.
async fn bad_news(mut events: broadcast::Receiver<Event>, subject: &str) -> SendError {
    loop {
        match events.recv().await {
            Ok(Event::Disconnected | Event::Closed) | Err(RecvError::Closed) => {
                return SendError::Unknown("the connection ended before the acknowledgement".into());
            }
            Ok(Event::ServerError(error)) => {
                let (said, own) = (error.to_string().to_lowercase(), format!("publish to {subject:?}").to_lowercase());
                if said.contains("permissions violation") && (said.contains(&own) || said.contains("subscription to")) {
                    let advice = "allow the relay's user to publish there, and to subscribe to _INBOX.>";
                    return SendError::Denied(format!("{error}; {advice}"));
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
        }
    }
}
