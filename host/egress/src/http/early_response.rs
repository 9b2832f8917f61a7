//! Handles an *early response*, which arrives before the target has the whole request body.
//!
//! If it is a success, the upload continues, and the guest gets the response only after the upload
//! has ended. Otherwise a shutdown, a crash or the deadline could leave a message that counts as
//! delivered although half of its body is missing. Any other status ends the upload (RFC 9112,
//! 9.5).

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
use tokio::time::{Instant, timeout_at};

use super::body::{IncomingBody, empty, take};
use super::connection::Connection;
use super::timeouts::Waits;
use crate::call::error::EgressError;

/// Continues the upload until it is complete or the target no longer wants it, and returns the
/// response.
pub(crate) async fn finish_upload(
    connection: &mut Connection,
    response: Response<IncomingBody>,
    download_left: Arc<AtomicU64>,
    waits: Waits,
) -> Result<Response<IncomingBody>, EgressError> {
    let (head, body) = response.into_parts();
    let mut ahead =
        ReadAhead { unread: Some(body), bytes: BytesMut::new(), error: None, download_left };
    if head.status.is_success() {
        ahead
            .drive(connection, waits.upload_until(), |_, connection| connection.is_uploading())
            .await;
        if connection.is_uploading() {
            // The time ran out, or the connection closed, before the upload was complete.
            return Err(connection
                .progress()
                .body_error()
                .unwrap_or(EgressError::UploadCut(head.status.as_u16())));
        }
        // Read the response to its end too. Closing a socket that is still receiving resets it, and
        // the kernel would drop the end of the upload.
        ahead.drive(connection, waits.read_ahead_until(), |ahead, _| ahead.unread.is_some()).await;
    } else {
        // Keep the connection going only until the body of the response has arrived.
        let should_continue = |ahead: &ReadAhead, connection: &Connection| {
            connection.is_uploading() && !ahead.has_ended()
        };
        ahead.drive(connection, waits.read_ahead_until(), should_continue).await;
        if should_continue(&ahead, connection) {
            ahead.error = Some(EgressError::BetweenBytesTimeout);
        }
    }
    Ok(Response::from_parts(head, ahead.into_body()))
}

/// Buffers the part of a response body that arrives during the upload. A target that echoes the
/// request would stop reading it if we didn't read the echo.
struct ReadAhead {
    /// The part of the body that is still to be read. `None` once it has ended.
    unread: Option<IncomingBody>,
    bytes: BytesMut,
    /// If set, the guest gets this error after `bytes`. Any later data is discarded.
    error: Option<EgressError>,
    /// The call's download budget. `bytes` count against it while they are buffered here.
    download_left: Arc<AtomicU64>,
}

impl ReadAhead {
    /// Writes and reads while `continues` holds, the connection is open and there is time.
    async fn drive(
        &mut self,
        connection: &mut Connection,
        until: Instant,
        continues: impl Fn(&Self, &Connection) -> bool,
    ) {
        let driven = poll_fn(|cx| {
            connection.drive(cx);
            self.read(cx);
            if continues(self, connection) && !connection.is_closed() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        });
        timeout_at(until, driven).await.ok();
    }

    fn read(&mut self, cx: &mut Context<'_>) {
        while let Some(unread) = &mut self.unread {
            match Pin::new(unread).poll_frame(cx) {
                Poll::Pending => return,
                Poll::Ready(Some(Ok(frame))) => self.buffer(&frame.into_data().unwrap_or_default()),
                Poll::Ready(Some(Err(error))) => {
                    self.error.get_or_insert(error);
                    self.unread = None;
                }
                Poll::Ready(None) => self.unread = None,
            }
        }
    }

    fn buffer(&mut self, data: &[u8]) {
        if self.error.is_some() {
            return;
        }
        let mut length = data.len();
        let fits_budget = take(&self.download_left, length);
        if !fits_budget {
            self.error = Some(EgressError::DownloadSpent);
            let bytes_that_fit = self.download_left.swap(0, Ordering::AcqRel);
            length = length.min(usize::try_from(bytes_that_fit).unwrap_or(usize::MAX));
        }
        self.bytes.extend_from_slice(&data[..length]);
    }

    fn has_ended(&self) -> bool {
        self.unread.is_none() || self.error.is_some()
    }

    /// Returns a body that yields the buffered bytes, and then the error or the unread part.
    fn into_body(self) -> IncomingBody {
        let ReadAhead { unread, bytes, error, download_left } = self;
        let buffered = stream::once(async move {
            // Refund the bytes, because they are charged again when the guest reads them.
            download_left.fetch_add(bytes.len() as u64, Ordering::AcqRel);
            Ok(Frame::data(bytes.freeze()))
        });
        let unread = match unread {
            Some(unread) if error.is_none() => unread,
            _ => empty(),
        };
        let error_if_any = stream::iter(error.map(Err));
        StreamBody::new(buffered.chain(error_if_any).chain(BodyStream::new(unread))).boxed_unsync()
    }
}
