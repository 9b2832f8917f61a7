//! The RabbitMQ client, built on lapin. It sends persistent messages with publisher confirms.
//!
//! RabbitMQ *returns* a message that no queue accepts, and then confirms it all the same. AMQP does
//! not say which publish a return belongs to, and lapin attaches it to the channel's next confirm.
//! On a shared channel, an unroutable message could therefore look delivered. So a channel carries
//! one send at a time. This also limits a missing exchange or permission, which closes the channel,
//! to one send.
//!
//! The messages of a batch share a channel if they have the same destination. A return is then
//! matched by its message ID.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use futures::future::join_all;
use futures::{Stream, StreamExt as _};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::protocol::{AMQPErrorKind, AMQPHardError, AMQPSoftError};
use lapin::tcp::RustlsConnector;
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::uri::AMQPUri;
use lapin::{
    AsyncTcpStream, BasicProperties, Channel, Confirmation, ConnectionProperties, ErrorKind, Event,
};
use outboxd_core::safe_text;
use parking_lot::Mutex;
use secrecy::ExposeSecret as _;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::connection::{Connection, Pending, send_each};
use crate::error::BrokerError;
use crate::message::{AmqpProperty, Outgoing};
use crate::options::{Protocol, Server};
use crate::route::Route;

/// The shortest heartbeat interval, in seconds. A connection is closed after two missed heartbeats.
const HEARTBEAT_S_MIN: u16 = 5;
/// The most channels in use at a time. Further messages wait for one. The server may allow fewer.
const CHANNELS_MAX: u16 = 256;
/// The delivery mode of a message that a durable queue writes to its disk.
const PERSISTENT: u8 = 2;

pub(super) struct RabbitMq {
    connection: lapin::Connection,
    idle: Mutex<Vec<Channel>>,
    channel_permits: Semaphore,
    /// The number of channels opened so far. lapin numbers channels in sequence and wraps around,
    /// but cannot reuse a number that the server has closed. So the connection is renewed once this
    /// exceeds `opened_max`, which leaves numbers for the sends in flight.
    opened: AtomicUsize,
    opened_max: usize,
    /// Whether the server returns a message that no queue accepts, instead of dropping it.
    mandatory: bool,
    /// The server's reason, while a memory or disk alarm blocks this connection. The server reports
    /// an alarm only after a publish.
    alarm: watch::Receiver<Option<String>>,
    _alarm_watcher: AbortOnDropHandle<()>,
}

pub(super) async fn connect(route: &Route) -> Result<RabbitMq, BrokerError> {
    let connection = route.connect_first(|server, address| open(route, server, address)).await?;
    let channel_numbers = connection.configuration().channel_max();
    // Use at most half of the channel numbers at a time, so that closed channels can use up the
    // rest.
    let in_flight_max = (channel_numbers / 2).clamp(1, CHANNELS_MAX);
    let spare_numbers = channel_numbers.saturating_sub(in_flight_max);
    let (alarm_sender, alarm) = watch::channel(None);
    let watcher = tokio::spawn(watch_alarms(connection.events_listener(), alarm_sender));
    Ok(RabbitMq {
        connection,
        idle: Mutex::default(),
        channel_permits: Semaphore::new(in_flight_max.into()),
        opened: AtomicUsize::new(0),
        opened_max: spare_numbers.max(in_flight_max).into(),
        mandatory: route.options.mandatory,
        alarm,
        _alarm_watcher: AbortOnDropHandle::new(watcher),
    })
}

async fn watch_alarms(events: impl Stream<Item = Event>, alarm: watch::Sender<Option<String>>) {
    let mut events = std::pin::pin!(events);
    while let Some(event) = events.next().await {
        match event {
            Event::ConnectionBlocked(reason) => alarm.send_replace(Some(reason)),
            Event::ConnectionUnblocked => alarm.send_replace(None),
            _ => None,
        };
    }
}

async fn open(
    route: &Route,
    server: Server,
    address: SocketAddr,
) -> Result<lapin::Connection, BrokerError> {
    let login = route.options.current_login();
    let mut uri = AMQPUri { vhost: route.options.vhost.clone(), ..AMQPUri::default() };
    // Two intervals exceed a send's timeout, so missed heartbeats don't close the connection of a
    // send that could still succeed.
    uri.query.heartbeat =
        Some(HEARTBEAT_S_MIN.max((route.options.timeout * 5 / 8).as_secs() as u16));
    uri.query.connection_timeout = Some(route.response_limit().as_millis() as u64);
    if let (Some(user), Some(password)) = (&login.user, &login.password) {
        uri.authority.userinfo.username = user.clone();
        uri.authority.userinfo.password = password.expose_secret().into();
    }
    let runtime = lapin::runtime::default_runtime().map_err(unavailable)?;
    let mut stream = AsyncTcpStream::connect(&runtime, address).await.map_err(unavailable)?;
    if let Some(tls) = route.tls()? {
        stream = stream
            .into_rustls(&RustlsConnector::from(tls.config), &server.host)
            .await
            .map_err(unavailable)?;
    }
    // lapin gets only this one stream, so it can't reconnect. Its own recovery lets sends hang, and
    // would bypass SSRF protection.
    let stream = Mutex::new(Some(stream));
    let take_stream = async move |_, _| {
        stream.lock().take().ok_or_else(|| std::io::Error::other("the connection ended").into())
    };
    let properties = ConnectionProperties::default().with_connection_name("outboxd".into());
    lapin::Connection::connector(uri, runtime, take_stream, properties).await.map_err(|error| {
        match close_reason(&error) {
            Some((AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED), why)) => {
                BrokerError::login_refused(why)
            }
            // The password was accepted. The virtual host is missing, forbidden or at its limit of
            // connections.
            Some((AMQPErrorKind::Hard(AMQPHardError::NOTALLOWED), why)) => {
                BrokerError::Denied(format!("the connection is not allowed: {why}"))
            }
            _ if matches!(error.kind(), ErrorKind::ParsingError(_)) => {
                unavailable("the response is not AMQP")
            }
            _ => unavailable(error),
        }
    })
}

impl RabbitMq {
    /// Takes an idle channel, or opens a new one.
    async fn channel(&self) -> lapin::Result<Channel> {
        if let Some(channel) = self.idle.lock().pop().filter(|channel| channel.status().connected())
        {
            return Ok(channel);
        }
        self.opened.fetch_add(1, Ordering::Relaxed);
        let channel = self.connection.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok(channel)
    }

    async fn publish(
        &self,
        channel: &Channel,
        message: &Outgoing,
    ) -> Result<Confirmation, BrokerError> {
        let destination = &message.destination;
        let (exchange, routing_key) = destination.split_once('/').unwrap_or(("", destination));
        let exchange = short_string(exchange)?;
        let routing_key = short_string(routing_key)?;
        let properties = properties(message)?;
        let options = BasicPublishOptions { mandatory: self.mandatory, immediate: false };
        let published =
            channel.basic_publish(exchange, routing_key, options, message.body(), properties).await;
        let pending_confirm = published.map_err(classify_error)?;
        pending_confirm.await.map_err(classify_error)
    }

    /// Publishes messages with one destination on one channel, and returns their confirmations.
    async fn publish_all(
        &self,
        messages: &[&Outgoing],
    ) -> Result<Vec<Result<Confirmation, BrokerError>>, BrokerError> {
        if let Some(obstacle) = self.obstacle() {
            return Err(obstacle);
        }
        let _permit = self.channel_permits.acquire().await.map_err(unavailable)?;
        let channel = self.channel().await.map_err(unavailable)?;
        let mut publishes = Vec::with_capacity(messages.len());
        for message in messages {
            publishes.push(self.publish(&channel, message));
        }
        let confirmations = join_all(publishes).await;
        // After an error, the server may have closed the channel, so don't reuse it.
        if confirmations.iter().all(Result::is_ok) {
            self.idle.lock().push(channel);
        }
        Ok(confirmations)
    }

    /// Sends messages with the same destination on one channel, and sets their results.
    async fn send_together(&self, mut group: Vec<&mut Pending<'_>>) {
        let messages: Vec<&Outgoing> = group.iter().map(|pending| pending.message).collect();
        let results = match self.publish_all(&messages).await {
            Ok(confirmations) => classify_confirmations(&messages, confirmations),
            Err(error) => vec![Err(error); messages.len()],
        };
        // A message that is too large closes the channel, and all unconfirmed messages get its
        // error. To find the real cause, each failed message is then sent again on its own.
        let has_refusal = group.len() > 1
            && results.iter().any(|result| matches!(result, Err(BrokerError::Refused(_))));
        for (pending, result) in group.iter_mut().zip(results) {
            let must_resend = has_refusal && result.is_err();
            pending.result = if must_resend { None } else { Some(result) };
        }
        group.retain(|pending| pending.result.is_none());
        send_each(self, group).await;
    }
}

#[async_trait]
impl Connection for RabbitMq {
    async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        if let Some(obstacle) = self.obstacle() {
            return Err(obstacle);
        }
        let _permit = self.channel_permits.acquire().await.map_err(unavailable)?;
        let channel = self.channel().await.map_err(unavailable)?;
        let confirmation = self.publish(&channel, message).await?;
        self.idle.lock().push(channel);
        match confirmation {
            Confirmation::Ack(None) => Ok(()),
            Confirmation::Ack(Some(_returned)) => Err(unroutable(message)),
            Confirmation::Nack(_) | Confirmation::NotRequested => Err(rejected(message)),
        }
    }

    async fn send_all(&self, batch: &mut [Pending<'_>]) {
        let mut groups: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for pending in batch {
            let message = pending.message;
            groups.entry(message.destination.as_str()).or_default().push(pending);
        }
        let mut sends = Vec::with_capacity(groups.len());
        for group in groups.into_values() {
            sends.push(self.send_together(group));
        }
        join_all(sends).await;
    }

    /// Sends nothing, because the heartbeats already close a connection that doesn't respond.
    async fn check(&self) -> Result<(), BrokerError> {
        if self.is_lost() { Err(unavailable("the connection was closed")) } else { Ok(()) }
    }

    fn is_lost(&self) -> bool {
        !self.connection.status().connected()
    }

    /// Returns the error for a memory or disk alarm, during which the server accepts no messages.
    fn obstacle(&self) -> Option<BrokerError> {
        let reason = self.alarm.borrow().clone()?;
        Some(unavailable(format!(
            "RabbitMQ blocks publishers ({}); free memory or disk space on its nodes, or raise their limits",
            safe_text(&reason, 100)
        )))
    }

    /// Tests for an alarm, which the server reports only after a publish. So this publishes one
    /// byte to the default exchange with an empty routing key, which no queue can have as its name.
    /// A user who may not write there is blocked all the same, since the server checks the alarm
    /// first.
    async fn probe(&self) -> Result<(), BrokerError> {
        let channel = self.channel().await.map_err(unavailable)?;
        let mut alarm = self.alarm.clone();
        let options = BasicPublishOptions::default();
        let properties = BasicProperties::default();
        let exchange = short_string("")?;
        let routing_key = short_string("")?;
        let published = async {
            channel.basic_publish(exchange, routing_key, options, b"0", properties).await?.await
        };
        tokio::select! {
            _ = published => {}
            _ = alarm.wait_for(Option::is_some) => {}
        }
        self.obstacle().map_or(Ok(()), Err)
    }

    fn needs_renewal(&self) -> bool {
        self.opened.load(Ordering::Relaxed) > self.opened_max
    }
}

/// Returns the result of each message that was published on one channel.
///
/// A return precedes its message's confirm, and lapin attaches it to whichever confirm comes next.
/// So all returns are known once all confirms have arrived. If there was a return and some confirms
/// are missing, further returns may be missing too, and the other acknowledged messages count as
/// unknown.
fn classify_confirmations(
    messages: &[&Outgoing],
    confirmations: Vec<Result<Confirmation, BrokerError>>,
) -> Vec<Result<(), BrokerError>> {
    // The IDs of the returned messages. `None` stands for a return without an ID.
    let mut returned = HashSet::new();
    for confirmation in confirmations.iter().flatten() {
        if let Confirmation::Ack(Some(message)) | Confirmation::Nack(Some(message)) = confirmation {
            returned.insert(
                message.delivery.properties.message_id().as_ref().map(|id| id.as_str().to_owned()),
            );
        }
    }
    let has_return_without_id = returned.contains(&None);
    let may_miss_returns = !returned.is_empty() && confirmations.iter().any(Result::is_err);
    // A publish on a channel that the server has just closed fails without the reason, so take the
    // reason from another message.
    let denial = confirmations
        .iter()
        .filter_map(|confirmation| confirmation.as_ref().err())
        .find(|error| error.is_denied())
        .cloned();
    let classify = |(message, confirmation): (&&Outgoing, Result<Confirmation, BrokerError>)| {
        match confirmation {
            Ok(Confirmation::Ack(_)) if returned.is_empty() => Ok(()),
            Ok(Confirmation::Ack(_)) if returned.contains(&Some(message.id.clone())) => {
                Err(unroutable(message))
            }
            Ok(Confirmation::Ack(_)) if has_return_without_id || may_miss_returns => {
                Err(BrokerError::Unknown(unroutable(message).to_string()))
            }
            Ok(Confirmation::Ack(_)) => Ok(()),
            Ok(Confirmation::Nack(_) | Confirmation::NotRequested) => Err(rejected(message)),
            Err(error @ BrokerError::Unknown(_)) => Err(denial.clone().unwrap_or(error)),
            Err(error) => Err(error),
        }
    };
    messages.iter().zip(confirmations).map(classify).collect()
}

fn unroutable(message: &Outgoing) -> BrokerError {
    BrokerError::Denied(format!("no queue accepts {:?}; declare or bind one", message.destination))
}

/// The error for a negative confirm. It is `Unknown`, because other queues of the exchange may have
/// taken the message.
fn rejected(message: &Outgoing) -> BrokerError {
    BrokerError::Busy(format!("a queue of {:?} is full or has failed", message.destination))
}

fn properties(message: &Outgoing) -> Result<BasicProperties, BrokerError> {
    let mut properties = BasicProperties::default()
        .with_delivery_mode(PERSISTENT)
        .with_message_id(short_string(&message.id)?);
    let mut headers = FieldTable::default();
    let mut seen_properties = vec![];
    // A table has one value for each name. Go backwards, so that the last header of a name keeps it
    // or sets its property, and earlier ones become other headers.
    for (mut name, value) in Vec::from_iter(message.wire_headers(Protocol::Amqp)).into_iter().rev()
    {
        if name.eq_ignore_ascii_case("content-type") && properties.content_type().is_none() {
            properties = properties.with_content_type(short_string(value)?);
            continue;
        }
        // A header such as `amqp:priority` stands for a property of the message.
        if let Some(property) = AmqpProperty::of_header(&name)
            && !seen_properties.contains(&name)
        {
            properties = with_property(properties, property, value)?;
            seen_properties.push(name);
            continue;
        }
        while headers.contains_key(&name) {
            name = format!("header-{name}").into();
        }
        headers.insert(short_string(&name)?, AMQPValue::LongString(value.into()));
    }
    Ok(properties.with_headers(headers))
}

fn with_property(
    all: BasicProperties,
    property: AmqpProperty,
    value: &str,
) -> Result<BasicProperties, BrokerError> {
    if value.is_empty() {
        return Ok(all);
    }
    Ok(match property {
        AmqpProperty::Type => all.with_type(short_string(value)?),
        AmqpProperty::CorrelationId => all.with_correlation_id(short_string(value)?),
        AmqpProperty::Priority => all.with_priority(value.parse().unwrap_or_default()),
        AmqpProperty::Expiration => all.with_expiration(short_string(value)?),
    })
}

fn short_string(text: &str) -> Result<ShortString, BrokerError> {
    ShortString::try_new(text)
        .map_err(|_| BrokerError::Refused(format!("AMQP allows only 255 bytes for {text:?}")))
}

fn classify_error(error: lapin::Error) -> BrokerError {
    match close_reason(&error) {
        Some((AMQPErrorKind::Soft(AMQPSoftError::PRECONDITIONFAILED), why))
            if why.contains("message size") =>
        {
            BrokerError::Refused(why.into())
        }
        // A soft error closes only the channel, as a missing exchange or permission does.
        Some((AMQPErrorKind::Soft(_), why)) => BrokerError::Denied(why.into()),
        _ => BrokerError::Unknown(error.to_string()),
    }
}

/// Returns the code and the text with which the server closed a channel or the connection.
fn close_reason(error: &lapin::Error) -> Option<(&AMQPErrorKind, &str)> {
    match error.kind() {
        ErrorKind::ProtocolError(error) => Some((error.kind(), error.get_message().as_str())),
        _ => None,
    }
}

fn unavailable(error: impl ToString) -> BrokerError {
    BrokerError::Unavailable(error.to_string())
}
