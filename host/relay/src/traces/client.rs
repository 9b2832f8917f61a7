//! The HTTP client of the OTLP exporter. It logs outages, which the exporter itself doesn't report.
//! Like the relay's other connections, its connection has a maximum age, and is replaced after a
//! failure.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use opentelemetry_http::{HttpClient, HttpError};
use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use outboxd_core::Jitter;
use outboxd_core::connection::age_max;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::runtime::Handle;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

type PooledClient = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// How to reach a collector over HTTPS.
#[derive(Clone, Debug)]
pub struct CollectorTls {
    pub config: Arc<ClientConfig>,
    /// Describes a TLS error for the log.
    pub describe: fn(&rustls::Error) -> String,
}

impl CollectorTls {
    /// Trusts Mozilla's certificate authorities.
    #[expect(
        deprecated,
        reason = "it lacks post-quantum keys, and the other provider compiles C for minutes"
    )]
    pub(super) fn public() -> Result<CollectorTls, String> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned());
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| format!("TLS cannot be set up: {error}"))?
                .with_root_certificates(roots)
                .with_no_client_auth();
        Ok(CollectorTls { config: Arc::new(config), describe: ToString::to_string })
    }
}

#[derive(Debug)]
pub(super) struct CollectorClient {
    tls: CollectorTls,
    /// The client whose last request succeeded, and the time at which it is replaced.
    pooled: Mutex<Option<(PooledClient, Instant)>>,
    /// Runs the requests, since the exporter's thread has no runtime.
    runtime: Handle,
    outage: Mutex<Outage>,
}

impl CollectorClient {
    /// Must be called within a Tokio runtime.
    pub(super) fn new(tls: CollectorTls) -> Self {
        let outage = Mutex::new(Outage::reported(
            Reports::of_process().add_on_demand("traces"),
            "sending spans to the collector",
        ));
        CollectorClient { tls, pooled: Mutex::default(), runtime: Handle::current(), outage }
    }

    /// Takes the cached client, or makes a new one if there is none or it is too old. It is put
    /// back only after a successful request.
    fn take_pooled(&self) -> (PooledClient, Instant) {
        self.pooled
            .lock()
            .take()
            .filter(|(_, expires_at)| Instant::now() < *expires_at)
            .unwrap_or_else(|| {
                let mut tcp = HttpConnector::new();
                tcp.enforce_http(false);
                let client = Client::builder(TokioExecutor::new())
                    .build((tcp, self.tls.config.clone()).into());
                // A single connection needs no jitter.
                (client, Instant::now() + age_max(Jitter::new(0.0)))
            })
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, String> {
        let (client, expires_at) = self.take_pooled();
        let sent = self
            .runtime
            .spawn(exchange(client.clone(), request))
            .await
            .map_err(|error| error.to_string())?;
        let response = sent.map_err(|error| self.describe(&*error))?;
        if response.status().is_success() {
            *self.pooled.lock() = Some((client, expires_at));
        }
        Ok(response)
    }

    /// Describes the innermost error, which says the most.
    fn describe(&self, error: &(dyn Error + 'static)) -> String {
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return format!("TLS failed: {}", (self.tls.describe)(error));
        }
        // The `source` of an I/O error skips the error that it wraps.
        match (error.downcast_ref::<io::Error>().and_then(io::Error::get_ref), error.source()) {
            (Some(wrapped), _) => self.describe(wrapped),
            (None, Some(source)) => self.describe(source),
            (None, None) => error.to_string(),
        }
    }
}

async fn exchange(
    client: PooledClient,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, HttpError> {
    let exchange = async {
        let (head, body) = client.request(request.map(Full::new)).await?.into_parts();
        // The status is enough if the body is too large or incomplete.
        let body =
            Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map(|body| body.to_bytes());
        Ok(Response::from_parts(head, body.unwrap_or_default()))
    };
    let timed_out = |_| format!("no response within {} s", REQUEST_TIMEOUT.as_secs());
    timeout(REQUEST_TIMEOUT, exchange).await.map_err(timed_out)?
}

/// Describes an error response. The body is left out, since collectors quote rejected credentials
/// there.
fn describe_status(status: StatusCode) -> String {
    let advice = match status.as_u16() {
        401 | 403 => " (check the credentials in OTEL_EXPORTER_OTLP_HEADERS)",
        404 | 405 => " (check that traces is the collector's OTLP/HTTP endpoint)",
        415 => " (the collector must accept OTLP as JSON)",
        _ => "",
    };
    format!("it responded {status}{advice}")
}

#[async_trait]
impl HttpClient for CollectorClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let sent = self.send(request).await;
        let failure = match &sent {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(describe_status(response.status())),
            Err(error) => Some(error.clone()),
        };
        let mut outage = self.outage.lock();
        if let Some(failure) = failure {
            outage.note(&failure);
        } else {
            outage.over();
        }
        Ok(sent?)
    }
}
