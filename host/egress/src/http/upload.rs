//! Streams a guest's request body to the target.
//!
//! [`pump`] runs in a task of its own. It reads the guest's body, and sends the chunks through a
//! channel to [`UploadBody`], which the HTTP connection reads. An empty chunk marks the end of a
//! complete body. If the channel closes before the body is complete, the request fails, so a target
//! never mistakes part of a body for all of it.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::body::take;
use crate::call::error::EgressError;
use crate::call::state::CallEgress;

/// How many bytes of a guest's body are read and discarded after the target has responded or the
/// request was refused. Guests in several languages fail if their body is closed early.
const DRAIN_BYTES_MAX: u64 = 8 << 20;

/// Reads the guest's body, charges it to the upload budget, and sends its chunks to `sender`. Once
/// the target stops reading, further chunks are discarded.
///
/// An empty chunk marks a complete body. It isn't sent if `call_ended` is cancelled, because the
/// end of the call may have truncated the body.
pub async fn pump<B>(
    mut body: B,
    call: CallEgress,
    sender: mpsc::Sender<Result<Bytes, EgressError>>,
    call_ended: CancellationToken,
) where
    B: Body<Data = Bytes> + Unpin,
{
    let fail = async |error: EgressError| {
        call.note(&error);
        // Sending fails if the target has already responded.
        sender.send(Err(error)).await.ok();
    };
    let mut drained = 0u64;
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            // The guest dropped its body without ending it, or ended it at another length than it
            // announced.
            return fail(EgressError::BodyLength).await;
        };
        // Trailers are not forwarded, and neither are empty frames.
        let Ok(data) = frame.into_data() else { continue };
        if data.is_empty() {
            continue;
        }
        let bytes = data.len();
        if !sender.is_closed() {
            if !take(&call.upload_left, bytes) {
                return fail(EgressError::UploadSpent).await;
            }
            if sender.send(Ok(data)).await.is_ok() {
                continue;
            }
        }
        // The target has stopped reading, so the chunk is discarded.
        drained += bytes as u64;
        if drained > DRAIN_BYTES_MAX {
            return;
        }
    }
    if !call_ended.is_cancelled() {
        // Sending fails if the length was known: the target has stopped reading at the last byte.
        sender.send(Ok(Bytes::new())).await.ok();
    }
}

/// A body made of the chunks that [`pump`] sends. A known length is sent as `content-length`.
/// Otherwise the request uses chunked encoding.
pub struct UploadBody {
    chunks: mpsc::Receiver<Result<Bytes, EgressError>>,
    /// How many more bytes the announced length requires. `None` if the length is unknown.
    length_left: Option<u64>,
}

impl UploadBody {
    pub fn new(chunks: mpsc::Receiver<Result<Bytes, EgressError>>, length: Option<u64>) -> Self {
        UploadBody { chunks, length_left: length }
    }
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = EgressError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        let polled = self.chunks.poll_recv(cx);
        let is_short = self.length_left.is_some_and(|left| left > 0);
        Poll::Ready(match std::task::ready!(polled) {
            Some(Ok(end)) if end.is_empty() && !is_short => None,
            Some(Ok(end)) if end.is_empty() => Some(Err(EgressError::BodyLength)),
            Some(Ok(data)) => match self.length_left {
                // The guest wrote more than it announced.
                Some(left) if left < data.len() as u64 => Some(Err(EgressError::BodyLength)),
                length_left => {
                    self.length_left = length_left.map(|left| left - data.len() as u64);
                    Some(Ok(Frame::data(data)))
                }
            },
            Some(Err(error)) => Some(Err(error)),
            None if self.length_left == Some(0) => None,
            // The call ended before the body did. The target must not treat the partial body as
            // complete.
            None => Some(Err(EgressError::BodyLength)),
        })
    }

    fn size_hint(&self) -> SizeHint {
        self.length_left.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
