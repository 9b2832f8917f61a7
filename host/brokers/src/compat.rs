//! The released interface for Rust programs, whose errors are [`SendError`]s. That type can't grow,
//! so outboxd itself uses [`BrokerError`].

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::TryFutureExt as _;
use futures::future::join_all;
use tokio::time::Instant;

use crate::route::with_timeout;
use crate::{Broker, BrokerError, Outgoing, Route, SendError, Server, clients, connection};

/// One of many messages that are sent together.
pub struct Pending<'a> {
    pub message: &'a Outgoing,
    /// Set as soon as it is known, so that a timeout fails only the messages that are still
    /// unconfirmed.
    pub result: Option<Result<(), SendError>>,
}

/// An open connection to a broker, shared by all calls. The caller limits the time of each
/// function, and may drop its future at any moment.
#[async_trait]
pub trait Connection: Send + Sync {
    /// Sends a message that passed [`Outgoing::check`], and returns when the broker has confirmed
    /// it.
    async fn send(&self, message: &Outgoing) -> Result<(), SendError>;

    /// Sends many messages without waiting in between, and sets the result of each.
    async fn send_all(&self, batch: &mut [Pending<'_>]) {
        let mut sends = Vec::new();
        for pending in batch {
            sends.push(async move { pending.result = Some(self.send(pending.message).await) });
        }
        join_all(sends).await;
    }

    /// Checks that the broker still responds. After an error, the connection is resumed or
    /// replaced.
    async fn check(&self) -> Result<(), SendError>;

    /// Whether the connection is known to be unusable. Messages then wait for the next connection.
    fn is_lost(&self) -> bool;

    /// Whether the client has closed an unresponsive socket since `instant`. Such a client opens
    /// another socket by itself and so is not lost, but a send that started at `instant` has still
    /// met a dead connection.
    fn fell_silent_after(&self, _instant: Instant) -> bool {
        false
    }

    /// Returns why the broker accepts no messages although the connection works, such as a memory
    /// alarm of RabbitMQ.
    fn obstacle(&self) -> Option<SendError> {
        None
    }

    /// Tests for an [obstacle](Self::obstacle) that the broker reveals only when something is
    /// published. No consumer receives the test message.
    async fn probe(&self) -> Result<(), SendError> {
        Ok(())
    }

    /// Whether the broker rejects a write that arrives after newer ones, provided that all came
    /// from this client. Replacing such a client too early could reorder a key's messages.
    fn fences_late_writes(&self) -> bool {
        false
    }

    /// Whether the connection should be replaced although the broker is available. Sends in flight
    /// finish on it.
    fn needs_renewal(&self) -> bool {
        false
    }

    /// Whether the client reconnects by itself, and should be kept after a failed check.
    fn can_resume(&self) -> bool {
        false
    }

    /// Waits until the client has reconnected.
    async fn resume(&self) -> Result<(), SendError> {
        self.check().await
    }
}

/// Opens a connection and logs in. The error is `Denied` or `Unavailable`.
pub async fn connect(route: &Route) -> Result<Arc<dyn Connection>, SendError> {
    Ok(Arc::new(Adapter(clients::connect(route).await?)))
}

struct Adapter(Arc<dyn connection::Connection>);

/// Copies a batch's results when it is dropped, since the caller may stop waiting at any moment.
struct CopyResults<'a, 'm> {
    from: Vec<connection::Pending<'m>>,
    to: &'a mut [Pending<'m>],
}

impl Drop for CopyResults<'_, '_> {
    fn drop(&mut self) {
        for (to, from) in self.to.iter_mut().zip(self.from.drain(..)) {
            to.result = from.result.map(|result| Ok(result?));
        }
    }
}

#[async_trait]
impl Connection for Adapter {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        Ok(self.0.send(message).await?)
    }

    async fn send_all(&self, batch: &mut [Pending<'_>]) {
        let from = batch
            .iter()
            .map(|pending| connection::Pending { message: pending.message, result: None })
            .collect();
        let mut results = CopyResults { from, to: batch };
        self.0.send_all(&mut results.from).await;
    }

    fn fell_silent_after(&self, instant: Instant) -> bool {
        self.0.fell_silent_after(instant)
    }

    fn obstacle(&self) -> Option<SendError> {
        self.0.obstacle().map(BrokerError::into)
    }

    async fn check(&self) -> Result<(), SendError> {
        Ok(self.0.check().await?)
    }

    async fn probe(&self) -> Result<(), SendError> {
        Ok(self.0.probe().await?)
    }

    async fn resume(&self) -> Result<(), SendError> {
        Ok(self.0.resume().await?)
    }

    fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    fn fences_late_writes(&self) -> bool {
        self.0.fences_late_writes()
    }

    fn needs_renewal(&self) -> bool {
        self.0.needs_renewal()
    }

    fn can_resume(&self) -> bool {
        self.0.can_resume()
    }
}

impl Broker {
    /// Sends one message, and returns when the broker has confirmed it.
    pub async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        Ok(self.deliver(message).await?)
    }

    /// Sends many messages without waiting in between. Returns a result for each, in their order.
    pub async fn send_all(&self, messages: &[&Outgoing]) -> Vec<Result<(), SendError>> {
        self.deliver_all(messages).await.into_iter().map(|sent| Ok(sent?)).collect()
    }
}

impl Route {
    /// Limits a wait for a server to [`Route::response_limit`].
    pub async fn limited<T>(
        &self,
        response: impl Future<Output = Result<T, SendError>>,
    ) -> Result<T, SendError> {
        Ok(self.within_limit(response.err_into()).await?)
    }

    #[deprecated = "ignores the broker's timeout; use `Route::limited`"]
    pub async fn in_time<T>(
        response: impl Future<Output = Result<T, SendError>>,
    ) -> Result<T, SendError> {
        Ok(with_timeout(Route::ANSWER_WITHIN, response.err_into()).await?)
    }

    /// Resolves a server's name to the addresses that SSRF protection allows.
    pub async fn addresses(&self, server: &Server) -> Result<Vec<SocketAddr>, SendError> {
        Ok(self.resolve(server).await?)
    }

    /// Tries each address of each server until `open` succeeds.
    pub async fn first<T, F>(&self, open: impl Fn(Server, SocketAddr) -> F) -> Result<T, SendError>
    where
        F: Future<Output = Result<T, SendError>>,
    {
        Ok(self.connect_first(|server, address| open(server, address).err_into()).await?)
    }
}
