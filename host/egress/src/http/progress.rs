//! The progress of a connection's current request, which hyper does not report: how much of it was written, and the
//! status of its response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use super::body::RequestBody;
use super::carrier::Carrier;
use super::receipt::RawStatus;
use super::resend::REQUEST_BYTES_MAX;
use crate::call::error::EgressError;

/// The length of the header of an HTTP/2 frame.
const FRAME_HEADER_BYTES: usize = 9;

/// A request of more bytes may wait in socket buffers long after it was written.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// Shared by a connection, its stream and the body of its request.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Current>>);

#[derive(Default)]
struct Current {
    upload: Upload,
    written_bytes: usize,
    /// None until the first byte of the request is written: earlier bytes are no response to it.
    response: Option<RawStatus>,
    is_reset: bool,
    /// The first bytes that the target sent on this connection.
    opening: Vec<u8>,
    resend: Resend,
    /// The bytes of the request so far, while a resend is possible. The allocation is reused.
    copy: Vec<u8>,
    /// The connection that the copy was resent on, until the stream takes it.
    replacement: Option<Carrier>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Resend {
    #[default]
    Impossible,
    /// The copy is complete, and the target has not sent a byte.
    Possible,
    /// The connection is dead.
    Needed,
}

#[derive(Default)]
enum Upload {
    /// More of the body is to come.
    Open,
    /// The end of the request waits in a buffer of hyper or TLS.
    Buffered,
    /// The operating system has the whole request.
    #[default]
    Written,
    /// The guest's body failed.
    Failed(EgressError),
}

impl Progress {
    /// Begins the next request.
    pub(crate) fn track(&self, request: Request<RequestBody>, may_resend: bool) -> Request<TrackedBody> {
        let sends_no_body = match request.body().size_hint().exact() {
            Some(length) => length == 0,
            // hyper never reads such a body.
            None => matches!(*request.method(), Method::GET | Method::HEAD),
        };
        let mut current = self.0.lock();
        current.upload = if sends_no_body { Upload::Buffered } else { Upload::Open };
        current.written_bytes = 0;
        current.response = None;
        current.resend = if may_resend { Resend::Possible } else { Resend::Impossible };
        current.copy.clear();
        request.map(|body| TrackedBody { body, progress: self.clone() })
    }

    /// Returns whether the request can still be resent.
    pub(crate) fn note_write(&self, bytes: &[u8]) -> bool {
        let mut current = self.0.lock();
        current.written_bytes = current.written_bytes.saturating_add(bytes.len());
        current.response.get_or_insert_default();
        let is_resendable = current.resend == Resend::Possible && current.written_bytes <= REQUEST_BYTES_MAX;
        if is_resendable {
            current.copy.extend_from_slice(bytes);
        } else {
            current.resend = Resend::Impossible;
        }
        is_resendable
    }

    /// Notes that the connection has ended. Returns whether the request will be resent.
    pub(crate) fn ask_for_resend(&self) -> bool {
        let mut current = self.0.lock();
        let is_needed = current.resend == Resend::Possible && current.written_bytes > 0;
        current.resend = if is_needed { Resend::Needed } else { Resend::Impossible };
        is_needed
    }

    /// Returns the bytes to resend, once, if the connection is dead.
    pub(crate) fn take_copy(&self) -> Option<Vec<u8>> {
        let mut current = self.0.lock();
        (current.resend == Resend::Needed).then(|| {
            current.resend = Resend::Impossible;
            std::mem::take(&mut current.copy)
        })
    }

    /// Continues the request on a connection that the copy was written to.
    pub(crate) fn replace(&self, carrier: Carrier) {
        let mut current = self.0.lock();
        current.replacement = Some(carrier);
        current.is_reset = false;
    }

    pub(crate) fn take_replacement(&self) -> Option<Carrier> {
        self.0.lock().replacement.take()
    }

    /// All buffers above the socket are empty.
    pub(crate) fn note_flush(&self) {
        let mut current = self.0.lock();
        if matches!(current.upload, Upload::Buffered) && current.response.is_some() {
            current.upload = Upload::Written;
        }
    }

    pub(crate) fn note_read(&self, bytes: &[u8]) {
        let mut current = self.0.lock();
        current.resend = Resend::Impossible;
        let missing = FRAME_HEADER_BYTES - current.opening.len();
        current.opening.extend(bytes.iter().take(missing));
        if let Some(response) = &mut current.response {
            response.scan(bytes);
        }
    }

    pub(crate) fn note_reset(&self) {
        self.0.lock().is_reset = true;
    }

    /// The target has closed the connection and accepts no more bytes.
    pub(crate) fn is_reset(&self) -> bool {
        self.0.lock().is_reset
    }

    /// Closing the connection now would cut the request short.
    pub(crate) fn is_uploading(&self) -> bool {
        let current = self.0.lock();
        !matches!(current.upload, Upload::Written) && !current.is_reset
    }

    /// The response may have overtaken the request, even if the operating system has all of it.
    pub(crate) fn may_be_early(&self) -> bool {
        self.is_uploading() || self.0.lock().written_bytes > SMALL_BYTES_MAX
    }

    /// The error of the guest's body, if it had one.
    pub(crate) fn body_error(&self) -> Option<EgressError> {
        match &self.0.lock().upload {
            Upload::Failed(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// Returns whether the target began with HTTP/2's frame SETTINGS or GOAWAY.
    pub(crate) fn is_http2(&self) -> bool {
        matches!(self.0.lock().opening[..], [0, _, _, 4 | 7, 0, 0, 0, 0, 0])
    }

    /// The final status of the response, even if the rest of its head is invalid.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        self.0.lock().response.as_ref()?.status()
    }
}

/// A request body that reports its end.
pub(crate) struct TrackedBody {
    body: RequestBody,
    progress: Progress,
}

impl TrackedBody {
    pub(crate) fn into_inner(self) -> RequestBody {
        self.body
    }
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = EgressError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.progress.0.lock().upload = match &frame {
            Some(Err(error)) => Upload::Failed(error.clone()),
            // hyper stops polling at the announced length.
            Some(Ok(_)) if self.body.size_hint().exact() != Some(0) => Upload::Open,
            Some(Ok(_)) | None => Upload::Buffered,
        };
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
