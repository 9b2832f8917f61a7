//! Accepts and serves the connections of the admin address and the portal. Their number and
//! duration are limited, so that slow clients can't lock others out.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tower_service::Service as _;
use tracing::warn;

use super::token_rate_limit::network;

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The most open connections. Further ones are closed at once.
    pub connections_max: usize,
    /// The most open connections from one IP address or IPv6 network.
    pub connections_per_peer_max: usize,
    /// The largest request line with its headers.
    pub head_bytes_max: usize,
    /// How long after [`CONNECTION_AGE_MAX`] a connection is closed, even if a request is in
    /// flight.
    pub close_timeout: Duration,
}

const ADMIN_LIMITS: Limits = Limits {
    connections_max: 128,
    connections_per_peer_max: 32,
    head_bytes_max: 408 << 10,
    close_timeout: Duration::from_secs(240),
};

/// How long a client may take to send a request's headers, counted from the end of the previous
/// request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Age at which a connection accepts no more requests.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(60);

/// The delay after accepting a connection has failed, for example because no file descriptor was
/// left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Address of the client that sent a request.
#[derive(Clone, Copy)]
pub struct Peer(pub IpAddr);

/// Serves requests until `end` is cancelled. `router` can be replaced meanwhile, and each request
/// uses the current one.
///
/// Requests in flight are dropped at the end. Their SQL statements still finish, because the store
/// runs them in its own tasks.
pub async fn serve(listener: TcpListener, router: Arc<ArcSwap<Router>>, end: CancellationToken) {
    serve_within(ADMIN_LIMITS, listener, router, end).await;
}

pub(crate) async fn serve_within(
    limits: Limits,
    listener: TcpListener,
    router: Arc<ArcSwap<Router>>,
    end: CancellationToken,
) {
    let counts = Arc::new(ConnectionCounts::default());
    while let Some(accepted) = end.run_until_cancelled(listener.accept()).await {
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn!("cannot accept an HTTP connection: {error}");
                let _ = end.run_until_cancelled(sleep(ACCEPT_RETRY_DELAY)).await;
                continue;
            }
        };
        let peer = address.ip().to_canonical();
        let Some(permit) = ConnectionPermit::acquire(&counts, peer, limits) else { continue };
        let router = router.clone();
        let end = end.clone();
        tokio::spawn(async move {
            end.run_until_cancelled(serve_connection(stream, Peer(peer), router, limits)).await;
            drop(permit);
        });
    }
}

async fn serve_connection(
    stream: TcpStream,
    peer: Peer,
    router: Arc<ArcSwap<Router>>,
    limits: Limits,
) {
    let handler = |request| handle_request(router.load_full(), peer, request);
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    http.max_buf_size(limits.head_bytes_max);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service_fn(handler)));
    // Connection errors are ignored: the client has seen them, or has disconnected.
    if timeout(CONNECTION_AGE_MAX, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _ = timeout(limits.close_timeout, connection).await;
    }
}

async fn handle_request(
    router: Arc<Router>,
    peer: Peer,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let mut request = request.map(Body::new);
    request.extensions_mut().insert(peer);
    Router::clone(&router).call(request).await
}

/// The number of open connections by peer.
#[derive(Default)]
struct ConnectionCounts(Mutex<HashMap<IpAddr, usize>>);

/// Counts one open connection until it is dropped.
struct ConnectionPermit {
    counts: Arc<ConnectionCounts>,
    network: IpAddr,
}

impl ConnectionPermit {
    /// Returns `None` if the peer or the server has reached its limit.
    fn acquire(
        counts: &Arc<ConnectionCounts>,
        peer: IpAddr,
        limits: Limits,
    ) -> Option<ConnectionPermit> {
        let mut open = counts.0.lock();
        let network = network(peer);
        let from_network = open.get(&network).copied().unwrap_or(0);
        if from_network >= limits.connections_per_peer_max
            || open.values().sum::<usize>() >= limits.connections_max
        {
            return None;
        }
        open.insert(network, from_network + 1);
        Some(ConnectionPermit { counts: counts.clone(), network })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut open = self.counts.0.lock();
        match open.get_mut(&self.network) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(open.remove(&self.network)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_use_every_connection_and_its_permits_are_released() {
        let counts = Arc::new(ConnectionCounts::default());
        let peer = |n: u8| IpAddr::from([192, 0, 2, n]);
        let take = |n| {
            std::iter::from_fn(|| ConnectionPermit::acquire(&counts, peer(n), ADMIN_LIMITS))
                .collect::<Vec<_>>()
        };

        let greedy = take(1);
        let others: Vec<ConnectionPermit> = (2..=9).flat_map(take).collect();

        assert_eq!(greedy.len(), ADMIN_LIMITS.connections_per_peer_max);
        assert_eq!(greedy.len() + others.len(), ADMIN_LIMITS.connections_max);
        drop((greedy, others));
        assert!(counts.0.lock().is_empty());
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_share_a_connection_limit() {
        let counts = Arc::new(ConnectionCounts::default());
        let peers = (0..=u16::MAX).map(|n| IpAddr::from([0x2001, 0xdb8, 0, 1, 0, 0, 0, n]));

        let permits: Vec<ConnectionPermit> = peers
            .map_while(|peer| ConnectionPermit::acquire(&counts, peer, ADMIN_LIMITS))
            .collect();

        assert_eq!(permits.len(), ADMIN_LIMITS.connections_per_peer_max);
    }
}
