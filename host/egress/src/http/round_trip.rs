//! One admitted request on the network: from choosing a connection to the head of the response.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, HeaderValue};
use http::{Method, Request, Response};
use http_body::Body;
use http_body_util::BodyExt;
use outboxd_core::in_doubt::Arrival;
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use super::authenticate::Chosen;
use super::aws::sigv4::AwsSigner;
use super::body::{IncomingBody, RequestBody, empty};
use super::carrier::Carrier;
use super::connection::{Connection, SendError, to_origin_form};
use super::connector::Connector;
use super::endpoint::ToEndpoint;
use super::pool::Pool;
use super::receipt::{is_receipt, mark_cut};
use super::timeouts::Waits;
use super::{aws, early_response, failure, resend};
use crate::call::budget::CallEgress;
use crate::call::error::EgressError;
use crate::call::gateway::Transport;
use crate::call::target_health::is_target_failure;
use crate::call::writes::{Sending, arrival_without_response};
use crate::guard::destination::Destination;

/// The result of sending a request on one connection.
enum Sent {
    Response(Response<IncomingBody>),
    /// The head is invalid or incomplete, but its status is a receipt.
    StatusOnly(Response<IncomingBody>, EgressError),
    /// None of the request was written.
    Unwritten(Box<Request<RequestBody>>, EgressError),
    Failed(EgressError),
}

impl Sent {
    fn end(&self, sending: Sending<'_>) {
        match self {
            Sent::Response(response) | Sent::StatusOnly(response, _) => sending.end_with_response(response),
            Sent::Unwritten(..) => sending.end(|| Arrival::No),
            Sent::Failed(error) if failure::is_rejected_certificate(error) => sending.end(|| Arrival::No),
            Sent::Failed(error) => sending.end(|| arrival_without_response(error)),
        }
    }
}

impl CallEgress {
    pub(crate) async fn round_trip(
        &self,
        destination: &Destination,
        mut request: Request<RequestBody>,
        waits: Waits,
    ) -> Result<Response<IncomingBody>, EgressError> {
        let may_be_customers_text = request.extensions().get::<ToEndpoint>().is_some() && self.marker.lock().is_none();
        if self.may_have_placeholders() && !may_be_customers_text {
            request = Box::pin(self.check_body(request)).await?;
        }
        if self.gateway.at_most_once && !request.method().is_safe() {
            request = Box::pin(Self::identified(request)).await?;
        }
        let pool = match &self.gateway.transport {
            Transport::Network(pool) => pool,
            Transport::Script(script) => {
                let credential = request.extensions().get::<Chosen>().map(|chosen| chosen.grant.name.clone());
                let sending = self.begin_request(&request, destination)?;
                let sent = Box::pin(script.answer(request, credential, self.gateway.endpoint_signature.as_ref())).await;
                match &sent {
                    Ok(response) => sending.end_with_response(response),
                    Err(EgressError::Dns(_) | EgressError::Connect(_) | EgressError::Tls(_)) => {
                        sending.end(|| Arrival::No)
                    }
                    Err(error) => sending.end(|| arrival_without_response(error)),
                }
                return sent;
            }
        };
        if let Some(ToEndpoint(endpoint)) = request.extensions_mut().remove::<ToEndpoint>() {
            request = Box::pin(self.signed_for(&endpoint, request)).await?;
            let route = self.gateway.endpoint_route.as_ref();
            let (pool, connector) =
                route.map_or((pool, &self.gateway.connector), |route| (&route.pool, &route.connector));
            return Box::pin(self.exchange(pool, connector, destination, request, waits)).await;
        }
        let chosen = request.extensions_mut().remove::<Chosen>();
        if let Some(signer) = request.extensions_mut().remove::<AwsSigner>() {
            request = Box::pin(aws::signed(request, &signer)).await?;
        }
        match chosen {
            Some(chosen) => Box::pin(self.send_authenticated(pool, destination, request, chosen, waits)).await,
            None => self.exchange(pool, &self.gateway.connector, destination, request, waits).await,
        }
    }

    /// Sends a finished request on a connection from `pool`, or on a new one from `connector`.
    pub(crate) async fn exchange(
        &self,
        pool: &Arc<Pool>,
        connector: &Connector,
        destination: &Destination,
        mut request: Request<RequestBody>,
        waits: Waits,
    ) -> Result<Response<IncomingBody>, EgressError> {
        to_origin_form(&mut request, destination);
        announce_empty_body(&mut request);
        // Without this header a target may compress its response (RFC 9110, 12.5.3), and not every plugin decompresses.
        request.headers_mut().entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("identity"));
        let is_resendable = resend::is_resendable(&request);
        // Rare paths are boxed, or each request would copy their state along with its own.
        let connect = || connector.connect(destination, waits.connect).boxed();
        let reconnect = || {
            debug!(%destination, "a reused connection to {destination} is dead; resending on a new one");
            pool.clear(destination);
            connect()
        };
        loop {
            // On a reused connection, a write that was lost looks the same as one that has arrived.
            let needs_new_connection = self.gateway.at_most_once && !request.method().is_safe();
            let kept = pool.take(destination, is_resendable).filter(|_| !needs_new_connection);
            let was_kept = kept.is_some();
            let mut connection = match kept {
                Some(connection) => connection,
                None => Box::pin(Connection::over(connect().await?)).await?,
            };
            let sending = self.begin_request(&request, destination)?;
            self.effects.fetch_add(u32::from(!request.method().is_safe()), Ordering::Relaxed);
            let reconnect = (was_kept && is_resendable).then_some(&reconnect);
            let sent = send_on(&mut connection, request, reconnect, waits).await;
            sent.end(sending);
            let (mut response, is_reusable) = match sent {
                Sent::Response(response) => (response, true),
                Sent::StatusOnly(response, error) => {
                    self.remember(&error);
                    (response, false)
                }
                // The target had closed the idle connection.
                Sent::Unwritten(unwritten, _) if was_kept => {
                    self.effects.fetch_sub(u32::from(!unwritten.method().is_safe()), Ordering::Relaxed);
                    request = *unwritten;
                    continue;
                }
                Sent::Unwritten(_, error) | Sent::Failed(error) => {
                    if was_kept && is_target_failure(&error) {
                        pool.clear(destination);
                    }
                    return Err(error);
                }
            };
            if connection.progress().may_be_early() {
                let download_left = self.download_left.clone();
                response =
                    Box::pin(early_response::finish_upload(&mut connection, response, download_left, waits)).await?;
            }
            if is_reusable && !connection.is_uploading() {
                // The call must time out first, or it would blame its target for the closed connection.
                pool.put_back(destination.clone(), connection, self.call_deadline().later_by(self.deadline));
            }
            return Ok(response);
        }
    }
}

/// hyper sends no length for an empty body, and some servers respond 411 to such a POST (RFC 9110, 8.6).
fn announce_empty_body(request: &mut Request<RequestBody>) {
    if request.body().is_end_stream() && !request.method().is_safe() && request.method() != Method::DELETE {
        request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
}

async fn send_on<'a>(
    connection: &mut Connection,
    request: Request<RequestBody>,
    reconnect: Option<impl FnOnce() -> BoxFuture<'a, Result<Carrier, EgressError>>>,
    waits: Waits,
) -> Sent {
    let method = request.method().clone();
    let progress = connection.progress();
    let receipt = || progress.status().filter(|status| is_receipt(&method, *status));
    let until = waits.head_until(Instant::now());
    let mut head = pin!(connection.send(request, reconnect));
    let head = match timeout_at(until.min(waits.receipt_until), &mut head).await {
        Err(_) if receipt().is_none() && waits.receipt_until < until => timeout_at(until, head).await,
        head => head,
    };
    let error = match head {
        // The host asks for no upgrade, and a handler that checks `status < 300` would take 101 for a success.
        Ok(Ok(response)) if response.status().is_informational() => {
            return Sent::Failed(EgressError::Protocol("the target switched protocols (status 101)".into()));
        }
        Ok(Ok(response)) => {
            let broken = |error: hyper::Error| failure::of_exchange(&error, "in the middle of its response");
            return Sent::Response(response.map(|body| body.map_err(broken).boxed_unsync()));
        }
        Ok(Err(SendError::Unwritten(request, error))) => return Sent::Unwritten(request, error),
        Ok(Err(SendError::Failed(error))) => error,
        Err(_) => EgressError::FirstByteTimeout,
    };
    match receipt().filter(|_| is_target_failure(&error)) {
        Some(status) => {
            let mut response = Response::new(empty());
            *response.status_mut() = status;
            mark_cut(response.headers_mut(), &error);
            Sent::StatusOnly(response, error)
        }
        None => Sent::Failed(error),
    }
}
