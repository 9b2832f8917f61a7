//! The standard interface `wasi:http`, which streams request and response bodies.

use std::future::{Future, ready};
use std::sync::Arc;

use futures::StreamExt;
use http::header;
use http_body::Body;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use outboxd_egress::{
    CallEgress, EgressError, Timeouts, UploadBody, Waits, empty, is_receipt, is_reserved_header,
    pump,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use wasmtime_wasi_http::{Error, ForbiddenHeaderFilter, RequestOptions, WasiBody, WasiHttpHooks};

/// Guests write their bodies in chunks of at most this size. Bytes.
pub(crate) const BODY_CHUNK_BYTES: usize = 64 << 10;

type IoFuture = Box<dyn Future<Output = Result<(), Error>> + Send>;
type SendFuture =
    Box<dyn Future<Output = Result<(http::Response<WasiBody>, IoFuture), Error>> + Send>;

/// Sends the requests of `wasi:http` with the same checks and budgets as those of outboxd's own
/// interface `http`.
pub(crate) struct EgressHooks {
    call: CallEgress,
    /// The tasks that copy request bodies from the guest to their targets. They end with the call.
    pumps: JoinSet<()>,
    /// Cancelled at the end of the call.
    call_ended: CancellationToken,
}

impl EgressHooks {
    pub(crate) fn new(call: CallEgress) -> Self {
        EgressHooks { call, pumps: JoinSet::new(), call_ended: CancellationToken::new() }
    }
}

impl Drop for EgressHooks {
    fn drop(&mut self) {
        self.call_ended.cancel();
    }
}

impl WasiHttpHooks for EgressHooks {
    fn forbidden_header_filter(&mut self) -> ForbiddenHeaderFilter {
        // A guest may declare the length of its body, which is then enforced. It may not set the
        // other headers that the host reserves.
        Arc::new(|name| is_reserved_header(name) && *name != header::CONTENT_LENGTH)
    }

    fn set_host_header(&mut self) -> bool {
        false
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        BODY_CHUNK_BYTES
    }

    fn send_request(
        &mut self,
        request: http::Request<WasiBody>,
        options: Option<RequestOptions>,
        _io: IoFuture,
    ) -> SendFuture {
        let (head, body) = request.into_parts();
        let length = content_length(&head.headers);
        let has_body = !body.is_end_stream();
        // A task copies the guest's body into this channel, from which the upload reads it.
        let (chunk_sender, chunks) = mpsc::channel(1);
        // Remove the finished tasks, or they would pile up in a call with many requests.
        while self.pumps.try_join_next().is_some() {}
        self.pumps.spawn(pump(body, self.call.clone(), chunk_sender, self.call_ended.clone()));
        let method = head.method.clone();
        // Check the request against the plugin's grants and budgets, and fill in its secrets.
        let checked = self
            .call
            .read_url(head.uri)
            .inspect_err(|_| self.call.note_invalid(&method))
            .and_then(|url| self.call.admit(head.method, url, head.headers));
        let admitted = match checked {
            Ok(admitted) => admitted,
            Err(error) => return Box::new(async move { Err(to_wasi(&error)) }),
        };
        let options = options.unwrap_or_default();
        let call = self.call.clone();
        let timeouts = Timeouts {
            connect: options.connect_timeout,
            first_byte: options.first_byte_timeout,
            between_bytes: options.between_bytes_timeout,
            total: None,
        };
        let waits = Waits::new(timeouts, call.deadline, call.call_deadline().at());
        Box::new(async move {
            let body =
                if has_body { UploadBody::new(chunks, length).boxed_unsync() } else { empty() };
            let response =
                call.send(admitted, body, waits).await.map_err(|error| to_wasi(&error))?;
            // After a write such as a POST, or with an error status, the status alone says what has
            // happened. Only a successful read, such as a GET with 200, needs its whole body.
            let may_truncate_body = is_receipt(&method, response.status());
            // An error can also occur while the guest reads the body, long after the response's
            // headers have arrived. Record it for the call's outcome. Unlike `note`, `remember`
            // doesn't count it against the target's health.
            let record_error = move |error: EgressError| {
                if may_truncate_body {
                    call.remember(&error)
                } else {
                    call.note(&error)
                }
                to_wasi(&error)
            };
            let response = response.map(|body| {
                let body = body.map_err(record_error);
                if may_truncate_body {
                    // End the body early instead of failing.
                    let until_error =
                        BodyStream::new(body).take_while(|frame| ready(frame.is_ok()));
                    StreamBody::new(until_error).boxed_unsync()
                } else {
                    body.boxed_unsync()
                }
            });
            // wasmtime expects a future that drives the connection, but ours need none.
            let no_io: IoFuture = Box::new(async { Ok(()) });
            Ok((response, no_io))
        })
    }
}

/// Returns the length that the guest declared. Duplicate or malformed lengths are rejected before
/// they get here.
fn content_length(headers: &http::HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Converts an error to its `wasi:http` error code.
fn to_wasi(error: &EgressError) -> Error {
    match error {
        EgressError::Denied(_) | EgressError::Unavailable(_) => Error::HttpRequestDenied,
        EgressError::RequestsSpent => Error::ConnectionLimitReached,
        EgressError::UrlTooLong => Error::HttpRequestUriTooLong,
        EgressError::HeadersTooLarge => Error::HttpRequestHeaderSectionSize(None),
        EgressError::UploadSpent | EgressError::BodyLength => Error::HttpRequestBodySize(None),
        EgressError::DownloadSpent => Error::HttpResponseBodySize(None),
        EgressError::Dns(why) => Error::DnsError { rcode: Some(why.clone()), info_code: None },
        EgressError::Connect(_) => Error::ConnectionRefused,
        EgressError::ConnectTimeout => Error::ConnectionTimeout,
        EgressError::Tls(_) => Error::TlsProtocolError,
        EgressError::Certificate(_) => Error::TlsCertificateError,
        EgressError::FirstByteTimeout | EgressError::Timeout => Error::HttpResponseTimeout,
        EgressError::UploadCut(_) => Error::ConnectionWriteTimeout,
        EgressError::BetweenBytesTimeout => Error::ConnectionReadTimeout,
        EgressError::Closed(_) => Error::ConnectionTerminated,
        EgressError::Malformed(_) | EgressError::Protocol(_) => Error::HttpProtocolError,
    }
}
