//! A connection of HTTP/1.1 that has no task of its own: the task that sends a request also reads its answer.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use http::header::{HOST, HeaderValue};
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1};
use hyper::rt::Write as _;
use hyper_util::rt::TokioIo;
use tokio::sync::OwnedSemaphorePermit;

use super::body::RequestBody;
use super::destination::Destination;
use super::error::EgressError;
use super::progress::{Progress, TrackedBody};
use super::stream::Stream;

const RESPONSE_HEADERS_MAX: usize = 128;
const RESPONSE_HEAD_BYTES_MAX: usize = 64 << 10;

pub(super) struct Connection {
    sender: http1::SendRequest<TrackedBody>,
    /// Reads and writes when it is polled. None once the connection has closed.
    io: Option<Box<http1::Connection<TokioIo<Stream>, TrackedBody>>>,
    progress: Progress,
    /// A connection without a permit is closed after its first request.
    permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    pub(super) async fn over(stream: Stream, permit: Option<OwnedSemaphorePermit>) -> Result<Connection, EgressError> {
        let progress = stream.progress();
        let handshake = http1::Builder::new()
            .max_headers(RESPONSE_HEADERS_MAX)
            .max_buf_size(RESPONSE_HEAD_BYTES_MAX)
            // An odd line in the head does not tell whether the message has arrived.
            .allow_obsolete_multiline_headers_in_responses(true)
            .allow_spaces_after_header_name_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .handshake(TokioIo::new(stream));
        let (sender, io) = handshake.await.map_err(|error| EgressError::Protocol(error.to_string()))?;
        Ok(Connection { sender, io: Some(Box::new(io)), progress, permit })
    }

    /// Sends a request and waits for the head of its answer. The error gives a request back if none of it was written.
    pub(super) async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, TrySendError<Request<TrackedBody>>> {
        let mut answer = pin!(self.sender.try_send_request(self.progress.track(request)));
        poll_fn(|cx| {
            self.drive(cx);
            answer.as_mut().poll(cx)
        })
        .await
    }

    /// Reads the rest of a response, until it is complete or the connection closes.
    pub(super) async fn finish(&mut self) {
        poll_fn(|cx| {
            self.drive(cx);
            if self.is_closed() || self.sender.is_ready() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Tells whether a request can be sent. The connection wakes no task afterwards.
    pub(super) fn is_idle(&mut self) -> bool {
        self.drive(&mut Context::from_waker(Waker::noop()));
        !self.is_closed() && self.sender.is_ready() && !self.progress.is_reset()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.io.is_none()
    }

    pub(super) fn may_be_kept(&self) -> bool {
        self.permit.is_some()
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// hyper is ready for another request as soon as a response is complete, even if this is still true.
    pub(super) fn is_uploading(&self) -> bool {
        self.progress.is_uploading()
    }

    /// An error reaches the request or the body that it concerns by itself.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>) {
        self.io.take_if(|io| Pin::new(io).poll(cx).is_ready());
    }
}

impl Drop for Connection {
    /// TLS announces its end if that needs no wait: targets would log an error otherwise.
    fn drop(&mut self) {
        if let Some(io) = self.io.take() {
            let _ = Pin::new(&mut io.into_parts().io).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        }
    }
}

/// Moves the authority of a request's URL into the header `host`. The request line keeps path and query.
pub(super) fn to_origin_form<B>(request: &mut Request<B>, destination: &Destination) {
    let uri = std::mem::take(request.uri_mut());
    let is_default_port = destination.port == destination.scheme.default_port();
    let host = if is_default_port { uri.host() } else { uri.authority().map(|authority| authority.as_str()) };
    if let Some(host) = host.and_then(|host| HeaderValue::from_str(host).ok()) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    if let Some(path) = uri.into_parts().path_and_query.filter(|path| path != "/") {
        *request.uri_mut() = Uri::from(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_line_has_path_and_query_and_the_header_has_the_host() {
        for (url, line, host) in [
            ("http://a.example", "/", "a.example"),
            ("http://a.example:80/x?y", "/x?y", "a.example"),
            ("https://a.example:443?y", "/?y", "a.example"),
            ("https://a.example:80//x", "//x", "a.example:80"),
            ("http://[::1]:9000/", "/", "[::1]:9000"),
        ] {
            let mut request = Request::get(url).body(()).unwrap();
            let destination = Destination::of(request.uri()).unwrap();

            to_origin_form(&mut request, &destination);

            assert_eq!((request.uri().to_string().as_str(), &request.headers()[HOST]), (line, &host.parse().unwrap()));
        }
    }
}
