//! Copies a streamed request body into its record while it is sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;

use super::body::RequestBody;
use crate::call::error::EgressError;
use crate::call::request_record::RequestRecord;

/// Wraps a body so that `record` captures what is read from it.
pub(super) fn recorded(body: RequestBody, record: &Arc<RequestRecord>) -> RequestBody {
    let body = RecordedBody { body, record: record.clone() };
    // An empty body may never be polled, so its end is recorded now.
    body.capture(&[]);
    body.boxed_unsync()
}

struct RecordedBody {
    body: RequestBody,
    record: Arc<RequestRecord>,
}

impl RecordedBody {
    /// Captures a chunk. It also checks for the end, because a body of known length is not polled
    /// after its last byte.
    fn capture(&self, data: &[u8]) {
        self.record.capture_request_body(data, self.size_hint().exact() == Some(0));
    }
}

impl Body for RecordedBody {
    type Data = Bytes;
    type Error = EgressError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => frame.data_ref().into_iter().for_each(|data| self.capture(data)),
            Some(Err(_)) => {}
            None => self.record.capture_request_body(&[], true),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
