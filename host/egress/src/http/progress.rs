//! Tracks the progress of a connection's current request, which hyper doesn't report.
//!
//! `stream.rs` reports each read and write on the socket, and [`TrackedBody`] reports the end of
//! the request's body. That tells us:
//!
//! - whether the upload has finished, for `early_response.rs`
//! - the status of a response whose head is invalid or incomplete, for `receipt.rs`
//! - whether the request can be resent after its connection has died, and with which bytes, for
//!   `resend.rs`

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use super::body::RequestBody;
use super::receipt::RawStatus;
use super::resend::REQUEST_BYTES_MAX;
use super::socket::Socket;
use crate::call::error::EgressError;

/// The length of the header of an HTTP/2 frame.
const FRAME_HEADER_BYTES: usize = 9;

/// A larger request may wait in socket buffers long after it was written.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// A handle to the progress. A connection, its stream and the body of its request share it.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    upload: Upload,
    written_bytes: usize,
    /// Parses the response's status. `None` until the first byte of the request is written, because
    /// earlier bytes aren't a response to it.
    response: Option<RawStatus>,
    is_reset: bool,
    /// The first bytes that the target sent on this connection, to recognize HTTP/2.
    first_bytes: Vec<u8>,
    resend: Resend,
    /// The bytes of the request so far, while a resend is possible. The allocation is reused.
    copy: Vec<u8>,
    /// The new socket that the copy was resent on, until the stream takes it.
    replacement: Option<Socket>,
}

/// Whether the current request can be sent again on a new socket.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Resend {
    #[default]
    Impossible,
    /// The copy has every byte that was written, and the target hasn't sent a byte.
    Possible,
    /// The connection is dead, and the copy is waiting to be resent.
    Needed,
}

/// How far the request has been written.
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
    /// Resets the progress for the next request, and wraps its body.
    pub(crate) fn track(
        &self,
        request: Request<RequestBody>,
        may_resend: bool,
    ) -> Request<TrackedBody> {
        let sends_no_body = match request.body().size_hint().exact() {
            Some(length) => length == 0,
            // hyper never reads a body of unknown length for these methods.
            None => matches!(*request.method(), Method::GET | Method::HEAD),
        };
        let mut state = self.0.lock();
        state.upload = if sends_no_body { Upload::Buffered } else { Upload::Open };
        state.written_bytes = 0;
        state.response = None;
        state.resend = if may_resend { Resend::Possible } else { Resend::Impossible };
        state.copy.clear();
        request.map(|body| TrackedBody { body, progress: self.clone() })
    }

    /// Records bytes that were written to the socket. Returns whether the request can still be
    /// resent.
    pub(crate) fn note_write(&self, bytes: &[u8]) -> bool {
        let mut state = self.0.lock();
        state.written_bytes = state.written_bytes.saturating_add(bytes.len());
        // From now on, whatever the target sends is the response to this request.
        state.response.get_or_insert_default();
        let is_resendable =
            state.resend == Resend::Possible && state.written_bytes <= REQUEST_BYTES_MAX;
        if is_resendable {
            state.copy.extend_from_slice(bytes);
        } else {
            state.resend = Resend::Impossible;
        }
        is_resendable
    }

    /// Records that the connection has ended, and requests a resend if one is possible. Returns
    /// whether it is.
    pub(crate) fn ask_for_resend(&self) -> bool {
        let mut state = self.0.lock();
        let is_needed = state.resend == Resend::Possible && state.written_bytes > 0;
        state.resend = if is_needed { Resend::Needed } else { Resend::Impossible };
        is_needed
    }

    /// Returns the bytes to resend if a resend was requested. It returns them only once.
    pub(crate) fn take_copy(&self) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        if state.resend != Resend::Needed {
            return None;
        }
        state.resend = Resend::Impossible;
        Some(std::mem::take(&mut state.copy))
    }

    /// Gives the stream the new socket, after the copy was written to it.
    pub(crate) fn replace(&self, socket: Socket) {
        let mut state = self.0.lock();
        state.replacement = Some(socket);
        state.is_reset = false;
    }

    pub(crate) fn take_replacement(&self) -> Option<Socket> {
        self.0.lock().replacement.take()
    }

    /// Records that the buffers of hyper and TLS were flushed to the socket.
    pub(crate) fn note_flush(&self) {
        let mut state = self.0.lock();
        // A flush before the request's first write says nothing about this request.
        let has_begun_writing = state.response.is_some();
        if matches!(state.upload, Upload::Buffered) && has_begun_writing {
            state.upload = Upload::Written;
        }
    }

    /// Records bytes from the target. It may have seen the request, so they rule out a resend.
    pub(crate) fn note_read(&self, bytes: &[u8]) {
        let mut state = self.0.lock();
        state.resend = Resend::Impossible;
        let missing = FRAME_HEADER_BYTES - state.first_bytes.len();
        state.first_bytes.extend(bytes.iter().take(missing));
        if let Some(response) = &mut state.response {
            response.scan(bytes);
        }
    }

    pub(crate) fn note_reset(&self) {
        self.0.lock().is_reset = true;
    }

    /// Returns whether the target has closed the connection and accepts no more bytes.
    pub(crate) fn is_reset(&self) -> bool {
        self.0.lock().is_reset
    }

    /// Returns whether closing the connection now would truncate the request.
    pub(crate) fn is_uploading(&self) -> bool {
        let state = self.0.lock();
        !matches!(state.upload, Upload::Written) && !state.is_reset
    }

    /// Returns whether the response may have arrived before the target had the whole request. With
    /// a large request, that is possible even if the operating system has all of it.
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

    /// Returns whether the target began with an HTTP/2 frame of the type SETTINGS (4) or GOAWAY
    /// (7).
    pub(crate) fn is_http2(&self) -> bool {
        // A frame's header has 3 bytes of length, the type, the flags, and 4 bytes of stream ID.
        matches!(self.0.lock().first_bytes[..], [0, _, _, 4 | 7, 0, 0, 0, 0, 0])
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

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.progress.0.lock().upload = match &frame {
            Some(Err(error)) => Upload::Failed(error.clone()),
            // hyper stops polling at the announced length, so `None` may never come. A frame that
            // leaves no bytes to send is therefore the end too.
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
