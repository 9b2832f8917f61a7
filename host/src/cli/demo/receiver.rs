//! The demo's target: a small webhook receiver that sometimes fails.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Runtime;
use uuid::Uuid;

use super::setup::Setup;

/// The receiver's simulated work per message, which keeps some requests in flight at all times.
const RESPONSE_DELAY: Duration = Duration::from_millis(10);
/// The first attempt of every twentieth message gets status 500.
const REFUSE_EVERY: usize = 20;

/// The requests that the receiver has recorded. It records each one before it responds.
#[derive(Clone, Debug, Default)]
pub(super) struct Deliveries {
    /// How often each message was accepted, by its `webhook-id`. More than once means duplicates.
    pub(super) accepted: BTreeMap<Uuid, usize>,
    /// The time at which each message was first accepted.
    pub(super) arrivals: Vec<Instant>,
    /// The number of requests with an invalid signature or ID.
    pub(super) bad_signatures: usize,
}

pub(super) struct Receiver {
    address: SocketAddr,
    shared: Arc<Shared>,
    runtime: Option<Runtime>,
}

struct Shared {
    key: Vec<u8>,
    records: Mutex<Records>,
}

#[derive(Default)]
struct Records {
    deliveries: Deliveries,
    /// Messages that have had their first attempt.
    tried: BTreeSet<Uuid>,
}

impl Receiver {
    pub(super) fn new(setup: &Setup) -> Self {
        Receiver {
            address: ([127, 0, 0, 1], setup.receiver_port).into(),
            shared: Arc::new(Shared { key: setup.key.clone(), records: Mutex::default() }),
            runtime: None,
        }
    }

    /// Starts listening, on the same port each time. The receiver has its own runtime, because
    /// shutting that down also closes its open connections.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let listener = TcpListener::bind(self.address)
            .with_context(|| format!("{} is taken", self.address))?;
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("receiver")
            .enable_all()
            .build()?;
        let app = Router::new().route("/orders", post(receive)).with_state(self.shared.clone());
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, app).await
        });
        self.runtime = Some(runtime);
        Ok(())
    }

    /// Closes the port and all connections abruptly, like a killed process. The records are kept.
    pub(super) async fn stop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // The shutdown blocks, so it runs on its own thread. An error means that the thread
            // panicked, which has dropped the runtime too.
            let _ = tokio::task::spawn_blocking(move || {
                runtime.shutdown_timeout(Duration::from_secs(2))
            })
            .await;
        }
    }

    /// Counts the accepted messages, without duplicates.
    pub(super) fn delivered(&self) -> usize {
        self.shared.records().deliveries.accepted.len()
    }

    pub(super) fn deliveries(&self) -> Deliveries {
        self.shared.records().deliveries.clone()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn receive(State(shared): State<Arc<Shared>>, headers: HeaderMap, body: Bytes) -> StatusCode {
    tokio::time::sleep(RESPONSE_DELAY).await;
    let Some(id) = verified_id(&shared.key, &headers, &body) else {
        shared.records().deliveries.bad_signatures += 1;
        return StatusCode::UNAUTHORIZED;
    };
    shared.records().record_attempt(id)
}

impl Shared {
    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock()
    }
}

impl Records {
    /// Records an attempt to deliver a message, and returns the status to respond with.
    fn record_attempt(&mut self, id: Uuid) -> StatusCode {
        if self.tried.insert(id) && self.tried.len().is_multiple_of(REFUSE_EVERY) {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        let times = self.deliveries.accepted.entry(id).or_default();
        *times += 1;
        // A duplicate gets the same response and has no effect, as
        // docs/guides/idempotent-receivers.md advises.
        if *times == 1 {
            self.deliveries.arrivals.push(Instant::now());
        }
        StatusCode::NO_CONTENT
    }
}

/// Verifies the Standard Webhooks signature and returns the message ID.
fn verified_id(key: &[u8], headers: &HeaderMap, body: &[u8]) -> Option<Uuid> {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    let id = header("webhook-id")?;
    let timestamp = header("webhook-timestamp")?;
    let signature = STANDARD.decode(header("webhook-signature")?.strip_prefix("v1,")?).ok()?;
    let mac = Hmac::<sha2::Sha256>::new_from_slice(key).ok()?;
    mac.chain_update(format!("{id}.{timestamp}."))
        .chain_update(body)
        .verify_slice(&signature)
        .ok()?;
    Uuid::parse_str(id).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_twentieth_message_fails_once_and_is_then_accepted() {
        let mut records = Records::default();
        let ids: Vec<Uuid> = (0..100).map(Uuid::from_u128).collect();

        let refused: Vec<Uuid> = ids
            .iter()
            .copied()
            .filter(|id| records.record_attempt(*id).is_server_error())
            .collect();
        let again: Vec<StatusCode> = refused.iter().map(|id| records.record_attempt(*id)).collect();

        assert_eq!(refused.len(), 5);
        assert!(again.iter().all(StatusCode::is_success));
        assert_eq!(records.deliveries.accepted.len(), 100);
    }

    #[test]
    fn a_message_accepted_twice_is_counted_twice() {
        let mut records = Records::default();
        records.record_attempt(Uuid::from_u128(1));
        records.record_attempt(Uuid::from_u128(1));

        assert_eq!(records.deliveries.accepted[&Uuid::from_u128(1)], 2);
    }

    #[test]
    fn only_a_request_signed_with_the_key_is_accepted() {
        // This is the example of the Standard Webhooks libraries with another id.
        let key = b"key";
        let id = "0190a5b0-0000-7000-8000-000000000001";
        let body = b"{\"order\":1}";
        let mac = Hmac::<sha2::Sha256>::new_from_slice(key).unwrap();
        let mac = mac
            .chain_update(format!("{id}.1700000000."))
            .chain_update(body)
            .finalize()
            .into_bytes();
        let mut headers = HeaderMap::new();
        headers.insert("webhook-id", id.parse().unwrap());
        headers.insert("webhook-timestamp", "1700000000".parse().unwrap());
        headers
            .insert("webhook-signature", format!("v1,{}", STANDARD.encode(mac)).parse().unwrap());

        assert_eq!(verified_id(key, &headers, body), Uuid::parse_str(id).ok());
        assert_eq!(verified_id(key, &headers, b"{\"order\":2}"), None);
        assert_eq!(verified_id(b"another", &headers, body), None);
        headers.remove("webhook-timestamp");
        assert_eq!(verified_id(key, &headers, body), None);
    }
}
