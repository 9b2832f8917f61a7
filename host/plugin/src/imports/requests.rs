//! Queues the concurrent HTTP requests of a guest, from `http.start` until it collects their
//! results with `http.wait`.
//!
//! Requests make progress only while the guest waits for one. They are polled in the order in which
//! they were started, so they also get mock responses and connections in that order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use outboxd_egress::{CallEgress, EgressError};

use crate::limits::Limits;

/// The most requests that a guest may leave uncollected.
const OUTSTANDING_MAX: usize = 4096;
/// The allowance for the URLs and headers of queued requests. Bytes.
const HEADS_BYTES_MAX: usize = 4 << 20;

type SendResult<T> = Result<T, EgressError>;

/// The requests of one call. `T` is the type of a response.
pub(crate) struct Requests<T> {
    /// The most requests in flight (`limits.requests_at_once`).
    in_flight_max: usize,
    /// The bytes left for unfinished requests, out of `limits.upload` plus [`HEADS_BYTES_MAX`].
    bytes_left: usize,
    last_id: u32,
    /// The first `in_flight_max` are in flight once they have been polled, and the others wait.
    unfinished: VecDeque<UnfinishedRequest<T>>,
    finished: VecDeque<(u32, SendResult<T>)>,
}

struct UnfinishedRequest<T> {
    id: u32,
    bytes: usize,
    is_in_flight: bool,
    /// Whether it had to wait for other requests when it was started.
    was_queued: bool,
    send: BoxFuture<'static, SendResult<T>>,
}

impl<T> Requests<T> {
    pub(crate) fn new(limits: &Limits) -> Self {
        let bytes_left =
            usize::try_from(limits.upload).unwrap_or(usize::MAX).saturating_add(HEADS_BYTES_MAX);
        let (unfinished, finished) = Default::default();
        Requests {
            in_flight_max: limits.requests_at_once as usize,
            bytes_left,
            last_id: 0,
            unfinished,
            finished,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unfinished.is_empty() && self.finished.is_empty()
    }

    /// Moves the requests into a new queue, and leaves this one empty.
    pub(crate) fn take(&mut self) -> Self {
        let unfinished = std::mem::take(&mut self.unfinished);
        let finished = std::mem::take(&mut self.finished);
        Requests { unfinished, finished, ..*self }
    }

    /// Queues a request of this size, and returns its ID. One that doesn't fit into `bytes_left`
    /// fails at once. `egress` records the call's network errors, which explain its outcome.
    pub(crate) fn start(
        &mut self,
        bytes: usize,
        send: BoxFuture<'static, SendResult<T>>,
        egress: &CallEgress,
    ) -> wasmtime::Result<u32> {
        let outstanding = self.unfinished.len() + self.finished.len();
        wasmtime::ensure!(
            outstanding < OUTSTANDING_MAX,
            "more than {OUTSTANDING_MAX} requests were started at once"
        );
        self.last_id = self.last_id.wrapping_add(1);
        let id = self.last_id;
        if let Some(left) = self.bytes_left.checked_sub(bytes) {
            self.bytes_left = left;
            let was_queued = self.unfinished.len() >= self.in_flight_max;
            self.unfinished.push_back(UnfinishedRequest {
                id,
                bytes,
                is_in_flight: false,
                was_queued,
                send,
            });
        } else {
            egress.note(&EgressError::UploadSpent);
            self.finished.push_back((id, Err(EgressError::UploadSpent)));
        }
        Ok(id)
    }

    /// Forgets a request, and records why it got no response.
    pub(crate) fn abort(&mut self, id: u32, egress: &CallEgress) {
        self.finished.retain(|(finished, _)| *finished != id);
        let index = self.unfinished.iter().position(|request| request.id == id);
        match index.and_then(|index| self.remove(index)) {
            // The delay was ours. Unlike `note`, `remember` doesn't count the error against the
            // target.
            Some(UnfinishedRequest { was_queued: true, .. }) => {
                egress.remember(&EgressError::Closed(
                    "a request was aborted after waiting for a free slot (limits.requests_at_once)"
                        .into(),
                ))
            }
            // The guest gave up waiting for the target.
            Some(UnfinishedRequest { is_in_flight: true, .. }) => {
                egress.note(&EgressError::Timeout)
            }
            _ => {}
        }
    }

    /// Sends requests until the one with this ID has finished, or any one if `id` is `None`.
    /// Returns `None` after the timeout, or if no request is left.
    pub(crate) async fn next(
        &mut self,
        id: Option<u32>,
        timeout: Option<Duration>,
    ) -> Option<(u32, SendResult<T>)> {
        // A timeout of zero gets no timer, and ends the wait after one poll.
        let mut timer =
            std::pin::pin!(timeout.filter(|timeout| !timeout.is_zero()).map(tokio::time::sleep));
        poll_fn(|cx| {
            self.poll_in_order(cx);
            let wanted =
                self.finished.iter().position(|(finished, _)| id.is_none_or(|id| id == *finished));
            let has_timed_out = match timer.as_mut().as_pin_mut() {
                Some(timer) => timer.poll(cx).is_ready(),
                None => timeout == Some(Duration::ZERO),
            };
            match wanted {
                Some(index) => Poll::Ready(self.finished.remove(index)),
                None if self.unfinished.is_empty() || has_timed_out => Poll::Ready(None),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Polls the first `in_flight_max` requests. When one finishes, the next moves up and starts.
    fn poll_in_order(&mut self, cx: &mut Context<'_>) {
        let mut index = 0;
        while index < self.in_flight_max
            && let Some(request) = self.unfinished.get_mut(index)
        {
            request.is_in_flight = true;
            match request.send.poll_unpin(cx) {
                Poll::Ready(sent) => {
                    self.finished.push_back((request.id, sent));
                    self.remove(index);
                }
                Poll::Pending => index += 1,
            }
        }
    }

    fn remove(&mut self, index: usize) -> Option<UnfinishedRequest<T>> {
        let request = self.unfinished.remove(index)?;
        self.bytes_left += request.bytes;
        Some(request)
    }
}
