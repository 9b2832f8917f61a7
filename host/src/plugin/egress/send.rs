use std::time::{Duration, SystemTime};

use http::header::{HeaderMap, HeaderValue, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use outboxd_core::Target;
use secrecy::ExposeSecret;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::aws;
use super::body::{AnswerBody, BodyWaits, RequestBody, ResponseBody};
use super::call::CallEgress;
use super::connection::to_origin_form;
use super::destination::Destination;
use super::error::EgressError;
use super::exchanges::PendingExchange;
use super::gateway::Transport;
use super::origin::Asked;
use super::policy::{self, Piece};
use super::receipt::is_receipt;
use super::script::WrittenUrl;
use super::sigv4::AwsSigner;
use super::target::{Awaited, Signal};
use super::url::Url;

const CONNECT_MAX: Duration = Duration::from_secs(10);
pub(super) const WAIT_MIN: Duration = Duration::from_millis(1);

/// The waits of one exchange: as long as the guest wishes, within its call's deadline.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Waits {
    connect: Duration,
    first_byte: Duration,
    between_bytes: Duration,
}

impl Waits {
    /// A target has two thirds of the deadline if the guest names no time: the rest is left to report its silence.
    fn within(
        deadline: Duration,
        connect: Option<Duration>,
        first_byte: Option<Duration>,
        between_bytes: Option<Duration>,
    ) -> Self {
        let answer = |wish: Option<Duration>| wish.unwrap_or(deadline * 2 / 3).min(deadline).max(WAIT_MIN);
        Waits {
            connect: connect.unwrap_or(CONNECT_MAX).clamp(WAIT_MIN, CONNECT_MAX),
            first_byte: answer(first_byte),
            between_bytes: answer(between_bytes),
        }
    }
}

/// A request that passed the guard and may be sent.
pub(crate) struct Ticket {
    destination: Destination,
    request: Request<()>,
    under_way: OwnedSemaphorePermit,
    listed: Option<PendingExchange>,
}

impl Ticket {
    pub(super) fn method(&self) -> &Method {
        self.request.method()
    }

    /// Gives the request up.
    pub(super) fn end(self, error: &EgressError) {
        end(self.listed, error);
    }
}

impl CallEgress {
    /// Admits a request by its URL, its headers, the grant and the budget; the network is not asked. Secrets are filled
    /// in last.
    pub(crate) fn admit(&self, method: Method, url: Url, headers: HeaderMap) -> Result<Ticket, EgressError> {
        self.last_response.ask(&method, &url.written);
        let listed = self.gateway.exchanges.as_ref().map(|exchanges| exchanges.begin(&method, &url.written));
        match self.try_admit(method, url, headers) {
            Ok((destination, request, under_way)) => Ok(Ticket { destination, request, under_way, listed }),
            Err(error) => {
                end(listed, &error);
                Err(error)
            }
        }
    }

    fn try_admit(
        &self,
        method: Method,
        url: Url,
        headers: HeaderMap,
    ) -> Result<(Destination, Request<()>, OwnedSemaphorePermit), EgressError> {
        let destination = self.gateway.policy.admit(&method, &url.uri).map_err(|error| {
            // A host that a secret names does not come from the message.
            let host = url.uri.host().filter(|_| url.secrets.is_empty());
            self.noted_about(error, Asked::Host(host.unwrap_or_default()))
        })?;
        let admitted = self.try_admit_to(&destination, headers).map_err(|error| self.noted(error));
        let (mut headers, under_way) = admitted?;
        let signer = self.aws_signer(&headers, &destination).map_err(|error| self.noted(error))?;
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(concat!("outboxd/", env!("CARGO_PKG_VERSION"))));
        let mut request = Request::new(());
        *request.method_mut() = method;
        *request.uri_mut() = url.uri;
        *request.headers_mut() = headers;
        if let Transport::Script(_) = self.gateway.transport {
            request.extensions_mut().insert(WrittenUrl(url.written));
        }
        if let Some(signer) = signer {
            request.extensions_mut().insert(signer);
        }
        Ok((destination, request, under_way))
    }

    /// The checks that follow once the destination is granted.
    fn try_admit_to(
        &self,
        destination: &Destination,
        headers: HeaderMap,
    ) -> Result<(HeaderMap, OwnedSemaphorePermit), EgressError> {
        let mut headers = policy::strip(headers)?;
        self.spend()?;
        let under_way = self.under_way.clone().try_acquire_owned().map_err(|_| EgressError::RequestsSpent)?;
        for value in headers.values_mut() {
            if let Some(filled) = self.fill_in(value, destination)? {
                *value = filled;
            }
        }
        Ok((headers, under_way))
    }

    /// The value with its secrets filled in. None if it has no placeholder.
    fn fill_in(&self, value: &HeaderValue, destination: &Destination) -> Result<Option<HeaderValue>, EgressError> {
        let Some(pieces) = value.to_str().ok().and_then(policy::placeholders) else { return Ok(None) };
        let mut filled = String::new();
        for piece in pieces {
            match piece {
                Piece::Text(text) => filled.push_str(text),
                Piece::Secret(name) => {
                    self.may_carry(name, destination)?;
                    let secret = self.secret(name)?;
                    if let Transport::Script(_) = self.gateway.transport {
                        return Ok(None);
                    }
                    self.redactor.watch(&secret);
                    filled.push_str(secret.expose_secret());
                }
            }
        }
        let mut filled = HeaderValue::from_str(&filled).map_err(|_| {
            EgressError::Denied("a secret with line breaks or control characters fits in no header".into())
        })?;
        filled.set_sensitive(true);
        Ok(Some(filled))
    }

    /// The waits of an exchange, by the guest's wishes.
    pub(super) fn waits(
        &self,
        connect: Option<Duration>,
        first_byte: Option<Duration>,
        between_bytes: Option<Duration>,
    ) -> Waits {
        Waits::within(self.deadline, connect, first_byte, between_bytes)
    }

    /// Sends an admitted request and waits for the head of the answer.
    pub(super) async fn send(
        &self,
        ticket: Ticket,
        body: RequestBody,
        waits: Waits,
    ) -> Result<Response<ResponseBody>, EgressError> {
        let Ticket { destination, request, under_way, listed } = ticket;
        let started = Instant::now();
        let method = request.method().clone();
        let awaited = Awaited::new(&self.target_status);
        let sent = self.exchange(&destination, request.map(|()| body), waits).await;
        match &sent {
            Ok(response) => {
                let status = response.status().as_u16();
                awaited.end(Signal::of(response.status(), response.headers(), SystemTime::now()));
                end(listed, response.status());
                debug!(%method, %destination, status, ms = started.elapsed().as_millis() as u64, "{method} {destination} answered {status}");
            }
            Err(error) => {
                // The guard refuses an address, and the message can only have named the host.
                self.note_about(error, Asked::Host(&destination.host.to_string()));
                // A refusal tells nothing about this target, and takes back nothing that another one showed.
                awaited.end(Target::Unseen);
                end(listed, error);
                debug!(%method, %destination, "{method} {destination} brought no answer: {error}");
            }
        }
        let response = sent?;
        self.last_response.begin(response.status().as_u16());
        // A target that has the message but lets its answer drip must not hold the call until it counts as failed.
        let until = is_receipt(&method, response.status()).then(|| self.ends - self.deadline / 6);
        let waits = BodyWaits { between_bytes: waits.between_bytes, until };
        let (left, record) = (self.download_left.clone(), self.last_response.clone());
        let target_status = self.target_status.clone();
        Ok(response.map(|body| ResponseBody::new(body, left, record, target_status, waits, under_way)))
    }

    async fn exchange(
        &self,
        destination: &Destination,
        mut request: Request<RequestBody>,
        waits: Waits,
    ) -> Result<Response<AnswerBody>, EgressError> {
        let pool = match &self.gateway.transport {
            Transport::Network(pool) => pool,
            Transport::Script(script) => return Box::pin(script.answer(request)).await,
        };
        if let Some(signer) = request.extensions_mut().remove::<AwsSigner>() {
            request = Box::pin(aws::signed(request, &signer)).await?;
        }
        to_origin_form(&mut request, destination);
        let method = request.method().clone();
        loop {
            let kept = pool.take(destination);
            let was_kept = kept.is_some();
            let mut connection = match kept {
                Some(connection) => connection,
                // The rare ways are boxed: each request would otherwise copy their state along with its own.
                None => Box::pin(timeout(waits.connect, self.gateway.connector.connect(destination)))
                    .await
                    .map_err(|_| EgressError::ConnectTimeout)??,
            };
            let error = match timeout(waits.first_byte, connection.send(request)).await {
                Ok(Ok(response)) => {
                    pool.put_back(destination.clone(), connection, self.ends);
                    let broken = |error: hyper::Error| EgressError::Protocol(format!("the answer broke off: {error}"));
                    return Ok(response.map(|body| body.map_err(broken).boxed_unsync()));
                }
                Ok(Err(mut error)) => match error.take_message().filter(|_| was_kept) {
                    // The target had closed the idle connection. Only a request that was never written is sent again.
                    Some(unwritten) => {
                        request = unwritten;
                        continue;
                    }
                    None => cause(error.error()),
                },
                Err(_) => EgressError::FirstByteTimeout,
            };
            return self.receipt_in_spite_of(error, &method, connection.status());
        }
    }

    /// An answer without headers and body, if its status came before the error and tells enough.
    fn receipt_in_spite_of(
        &self,
        error: EgressError,
        method: &Method,
        status: Option<StatusCode>,
    ) -> Result<Response<AnswerBody>, EgressError> {
        let may_count = matches!(error, EgressError::Protocol(_) | EgressError::FirstByteTimeout);
        let Some(status) = status.filter(|status| may_count && is_receipt(method, *status)) else { return Err(error) };
        self.remember(&error);
        let mut response = Response::new(Empty::new().map_err(|never| match never {}).boxed_unsync());
        *response.status_mut() = status;
        Ok(response)
    }
}

/// Completes a request in the list of exchanges, if there is a list.
fn end(listed: Option<PendingExchange>, answer: impl ToString) {
    if let Some(listed) = listed {
        listed.end(answer);
    }
}

/// Finds our own error inside the client's.
fn cause(error: &(dyn std::error::Error + 'static)) -> EgressError {
    let mut next = Some(error);
    let mut last = error.to_string();
    while let Some(error) = next {
        if let Some(ours) = error.downcast_ref::<EgressError>() {
            return ours.clone();
        }
        if error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse_too_large) {
            return EgressError::Protocol("the head of the answer is too large".into());
        }
        last = error.to_string();
        next = error.source();
    }
    EgressError::Protocol(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_target_has_as_long_as_the_call_may_take() {
        let seconds = Duration::from_secs;
        let first_byte =
            |deadline, wish: Option<u64>| Waits::within(deadline, None, wish.map(seconds), None).first_byte;

        assert_eq!(first_byte(seconds(15), None), seconds(10));
        assert_eq!(first_byte(seconds(60), None), seconds(40));
        assert_eq!(first_byte(seconds(60), Some(55)), seconds(55));
        assert_eq!(first_byte(seconds(60), Some(70)), seconds(60));
        assert_eq!(first_byte(seconds(60), Some(0)), WAIT_MIN);
    }
}
