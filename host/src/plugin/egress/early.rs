//! Responses that arrive before their request has been written.
//!
//! The guest sees an early success only after the upload has ended. A stop, a crash or the deadline therefore cannot
//! leave a message delivered with half a body. Any other early status ends the upload (RFC 9112, 9.5).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::BytesMut;
use futures::{StreamExt, stream};
use http::Response;
use http_body::{Body, Frame};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use tokio::time::timeout_at;

use super::body::{AnswerBody, empty, take};
use super::connection::Connection;
use super::error::EgressError;
use super::waits::Waits;

/// Continues the upload until it is complete or no longer wanted, and returns the response.
pub(super) async fn finish_upload(
    connection: &mut Connection,
    response: Response<AnswerBody>,
    download_left: Arc<AtomicU64>,
    waits: Waits,
) -> Result<Response<AnswerBody>, EgressError> {
    let (head, body) = response.into_parts();
    let is_accepted = head.status.is_success();
    let mut ahead = ReadAhead { rest: Some(body), bytes: BytesMut::new(), error: None, download_left };
    let progress = connection.progress();
    let upload = poll_fn(|cx| {
        connection.drive(cx);
        ahead.read(cx);
        let is_wanted = is_accepted || !ahead.has_ended();
        if is_wanted && progress.is_uploading() && !connection.is_closed() { Poll::Pending } else { Poll::Ready(()) }
    });
    let until = if is_accepted { waits.upload_until() } else { waits.rejection_until() };
    let timed_out = timeout_at(until, upload).await.is_err();
    if is_accepted && progress.is_uploading() {
        return Err(progress.body_error().unwrap_or(EgressError::UploadCut(head.status.as_u16())));
    }
    if timed_out && !ahead.has_ended() {
        ahead.error = Some(EgressError::BetweenBytesTimeout);
    }
    Ok(Response::from_parts(head, ahead.into_body()))
}

/// The part of a response body that arrives during the upload. A target that echoes the request stops reading unless
/// somebody reads the echo.
struct ReadAhead {
    /// None after its end.
    rest: Option<AnswerBody>,
    bytes: BytesMut,
    /// Ends the body after `bytes`. Whatever follows it is discarded.
    error: Option<EgressError>,
    /// `bytes` count against this budget while they wait here.
    download_left: Arc<AtomicU64>,
}

impl ReadAhead {
    fn read(&mut self, cx: &mut Context<'_>) {
        while let Some(rest) = &mut self.rest {
            match Pin::new(rest).poll_frame(cx) {
                Poll::Pending => return,
                Poll::Ready(Some(Ok(frame))) => self.keep(&frame.into_data().unwrap_or_default()),
                Poll::Ready(Some(Err(error))) => {
                    self.error.get_or_insert(error);
                    self.rest = None;
                }
                Poll::Ready(None) => self.rest = None,
            }
        }
    }

    fn keep(&mut self, data: &[u8]) {
        if self.error.is_some() {
            return;
        }
        let mut length = data.len();
        if !take(&self.download_left, length) {
            self.error = Some(EgressError::DownloadSpent);
            length = length.min(usize::try_from(self.download_left.swap(0, Ordering::AcqRel)).unwrap_or(usize::MAX));
        }
        self.bytes.extend_from_slice(&data[..length]);
    }

    fn has_ended(&self) -> bool {
        self.rest.is_none() || self.error.is_some()
    }

    fn into_body(self) -> AnswerBody {
        let ReadAhead { rest, bytes, error, download_left } = self;
        let start = stream::once(async move {
            // The body that the guest reads counts these bytes again.
            download_left.fetch_add(bytes.len() as u64, Ordering::AcqRel);
            Ok(Frame::data(bytes.freeze()))
        });
        let rest = rest.filter(|_| error.is_none()).unwrap_or_else(empty);
        StreamBody::new(start.chain(stream::iter(error.map(Err))).chain(BodyStream::new(rest))).boxed_unsync()
    }
}
