//! The requests that a guest has started and not yet collected.
//!
//! They are polled in the order of their start, so mock responses and connections are handed out in that order too.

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

type Sent<T> = Result<T, EgressError>;

pub(crate) struct Requests<T> {
    at_once: usize,
    /// The room for further unfinished requests. Bytes.
    bytes_left: usize,
    last_id: u32,
    /// The first `at_once` are in flight once they have been polled, and the others wait.
    unfinished: VecDeque<Unfinished<T>>,
    finished: VecDeque<(u32, Sent<T>)>,
}

struct Unfinished<T> {
    id: u32,
    bytes: usize,
    is_in_flight: bool,
    has_waited: bool,
    send: BoxFuture<'static, Sent<T>>,
}

impl<T> Requests<T> {
    pub(crate) fn new(limits: &Limits) -> Self {
        let bytes_left = usize::try_from(limits.upload).unwrap_or(usize::MAX).saturating_add(HEADS_BYTES_MAX);
        let (unfinished, finished) = Default::default();
        Requests { at_once: limits.requests_at_once as usize, bytes_left, last_id: 0, unfinished, finished }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unfinished.is_empty() && self.finished.is_empty()
    }

    /// Moves the requests out.
    pub(crate) fn take(&mut self) -> Self {
        let (unfinished, finished) = (std::mem::take(&mut self.unfinished), std::mem::take(&mut self.finished));
        Requests { unfinished, finished, ..*self }
    }

    /// Queues a request of this size, and returns its ID.
    pub(crate) fn start(
        &mut self,
        bytes: usize,
        send: BoxFuture<'static, Sent<T>>,
        egress: &CallEgress,
    ) -> wasmtime::Result<u32> {
        let outstanding = self.unfinished.len() + self.finished.len();
        wasmtime::ensure!(outstanding < OUTSTANDING_MAX, "more than {OUTSTANDING_MAX} requests were started at once");
        self.last_id = self.last_id.wrapping_add(1);
        let id = self.last_id;
        if let Some(left) = self.bytes_left.checked_sub(bytes) {
            self.bytes_left = left;
            let has_waited = self.unfinished.len() >= self.at_once;
            self.unfinished.push_back(Unfinished { id, bytes, is_in_flight: false, has_waited, send });
        } else {
            egress.note(&EgressError::UploadSpent);
            self.finished.push_back((id, Err(EgressError::UploadSpent)));
        }
        Ok(id)
    }

    /// Forgets a request, and records why it got no response.
    pub(crate) fn abort(&mut self, id: u32, egress: &CallEgress) {
        self.finished.retain(|(finished, _)| *finished != id);
        let at = self.unfinished.iter().position(|request| request.id == id);
        match at.and_then(|at| self.remove(at)) {
            Some(Unfinished { has_waited: true, .. }) => egress.remember(&EgressError::Closed(
                "a request was aborted after waiting for a free slot (limits.requests_at_once)".into(),
            )),
            Some(Unfinished { is_in_flight: true, .. }) => egress.note(&EgressError::Timeout),
            _ => {}
        }
    }

    /// Sends requests until the one with this ID, or any, has finished. Returns `None` after the timeout, or if none is left.
    pub(crate) async fn next(&mut self, id: Option<u32>, timeout: Option<Duration>) -> Option<(u32, Sent<T>)> {
        let mut timer = std::pin::pin!(timeout.filter(|timeout| !timeout.is_zero()).map(tokio::time::sleep));
        poll_fn(|cx| {
            self.poll_in_order(cx);
            let at = self.finished.iter().position(|(finished, _)| id.is_none_or(|id| id == *finished));
            let has_timed_out =
                timer.as_mut().as_pin_mut().map_or(timeout.is_some(), |timer| timer.poll(cx).is_ready());
            match at.is_some() || self.unfinished.is_empty() || has_timed_out {
                true => Poll::Ready(at.and_then(|at| self.finished.remove(at))),
                false => Poll::Pending,
            }
        })
        .await
    }

    fn poll_in_order(&mut self, cx: &mut Context<'_>) {
        let mut at = 0;
        while let Some(request) = self.unfinished.get_mut(at).filter(|_| at < self.at_once) {
            request.is_in_flight = true;
            match request.send.poll_unpin(cx) {
                Poll::Ready(sent) => {
                    self.finished.push_back((request.id, sent));
                    self.remove(at);
                }
                Poll::Pending => at += 1,
            }
        }
    }

    fn remove(&mut self, at: usize) -> Option<Unfinished<T>> {
        self.unfinished.remove(at).inspect(|request| self.bytes_left += request.bytes)
    }
}
