//! Request and response body types, with size limits and read timeouts.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use outboxd_core::Target;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::call::error::EgressError;
use crate::call::request_record::RequestRecord;
use crate::call::target_health::{PendingResponse, TargetStatus};

/// An outgoing request body.
pub(crate) type RequestBody = UnsyncBoxBody<Bytes, EgressError>;

/// An incoming response body, before it is charged to the budget.
pub(crate) type IncomingBody = UnsyncBoxBody<Bytes, EgressError>;

/// A request or response body without bytes.
pub fn empty() -> UnsyncBoxBody<Bytes, EgressError> {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// A request body that is already in memory.
pub(crate) fn full(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Subtracts `bytes` from the budget `left`. If the budget is too small, leaves it unchanged and
/// returns false.
pub fn take(left: &AtomicU64, bytes: usize) -> bool {
    left.try_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(bytes as u64))
        .is_ok()
}

/// A response body that is streamed to the guest. Enforces the size limit and the timeout between
/// bytes, and records the start of the body.
pub struct ResponseBody {
    body: IncomingBody,
    /// The call's remaining download budget. Bytes.
    download_left: Arc<AtomicU64>,
    record: Arc<RequestRecord>,
    target_status: Arc<Mutex<TargetStatus>>,
    /// Set while the guest waits for the next bytes, during which the target counts as failed. It
    /// stays unset if the guest doesn't read the body.
    pending: Option<PendingResponse>,
    timeouts: BodyTimeouts,
    /// Whether the body has exceeded the budget. The part that fit was passed on.
    is_over_budget: bool,
    /// The time by which the next bytes must arrive.
    due: Instant,
    /// Fires at `due`. It is created only when a read has to wait, because most bodies arrive with
    /// their head.
    timer: Option<Pin<Box<Sleep>>>,
    /// The request counts as in flight until this body is dropped.
    _in_flight: OwnedSemaphorePermit,
}

/// The timeouts for a response body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyTimeouts {
    pub(crate) between_bytes: Duration,
    /// When set, waiting for the body ends at this time, however steadily its bytes arrive.
    pub(crate) until: Option<Instant>,
}

impl BodyTimeouts {
    /// Returns the time by which the next bytes must arrive.
    fn next_due(&self) -> Instant {
        let next = Instant::now() + self.between_bytes;
        self.until.map_or(next, |until| next.min(until))
    }
}

impl ResponseBody {
    pub(crate) fn new(
        body: IncomingBody,
        download_left: Arc<AtomicU64>,
        record: Arc<RequestRecord>,
        target_status: Arc<Mutex<TargetStatus>>,
        timeouts: BodyTimeouts,
        in_flight: OwnedSemaphorePermit,
    ) -> Self {
        if body.is_end_stream() {
            record.end_response();
        }
        ResponseBody {
            body,
            download_left,
            record,
            target_status,
            pending: None,
            timeouts,
            is_over_budget: false,
            due: timeouts.next_due(),
            timer: None,
            _in_flight: in_flight,
        }
    }

    /// Extends the timeouts by a time in which the relay didn't read.
    pub(crate) fn delay_timeouts(&mut self, time: Duration) {
        self.timeouts.until = self.timeouts.until.map(|until| until + time);
        self.due += time;
    }

    /// Returns the next frame. Its data is charged to the download budget, and recorded.
    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        loop {
            if self.is_over_budget {
                return Poll::Ready(Some(Err(EgressError::DownloadSpent)));
            }
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
                // Nothing has arrived. Stay pending until the timer fires, and then fail.
                let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(self.due)));
                std::task::ready!(timer.as_mut().poll(cx));
                return Poll::Ready(Some(Err(EgressError::BetweenBytesTimeout)));
            };
            self.due = self.timeouts.next_due();
            self.timer = None;
            match frame {
                None => {
                    self.record.end_response();
                    return Poll::Ready(None);
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                Some(Ok(frame)) => {
                    let mut data = match frame.into_data() {
                        Ok(data) => data,
                        Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                    };
                    if !take(&self.download_left, data.len()) {
                        // Pass on what still fits. The next poll returns the error.
                        self.is_over_budget = true;
                        let bytes_that_fit = self.download_left.swap(0, Ordering::AcqRel);
                        data.truncate(usize::try_from(bytes_that_fit).unwrap_or(usize::MAX));
                    }
                    if data.is_empty() {
                        continue;
                    }
                    self.record.capture_response_body(&data);
                    if self.body.is_end_stream() && !self.is_over_budget {
                        self.record.end_response();
                    }
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
            }
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = EgressError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, EgressError>>> {
        let this = self.get_mut();
        let polled = this.poll_next(cx);
        if polled.is_pending() {
            this.pending.get_or_insert_with(|| PendingResponse::new(&this.target_status));
        } else if let Some(pending) = this.pending.take() {
            // The wait is over. `Unseen` leaves the target's health as it was before the wait.
            pending.end(Target::Unseen);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use futures::channel::mpsc;
    use http_body_util::StreamBody;
    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn a_target_counts_as_failed_while_the_guest_waits_for_its_next_bytes() {
        let (mut sender, frames) = mpsc::channel(1);
        let target_status = Arc::<Mutex<TargetStatus>>::default();
        let mut body = ResponseBody::new(
            StreamBody::new(frames).boxed_unsync(),
            Arc::new(AtomicU64::new(100)),
            Arc::new(RequestRecord::new(&http::Method::GET, "", &Default::default(), None)),
            target_status.clone(),
            BodyTimeouts { between_bytes: Duration::from_secs(10), until: None },
            Arc::new(Semaphore::new(1)).acquire_owned().await.unwrap(),
        );
        let mut read =
            || Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())).is_ready();
        let target = || target_status.lock().target();

        assert_eq!(target(), Target::Unseen);
        for _ in 0..2 {
            assert_eq!((read(), target()), (false, Target::Failed));
            sender.try_send(Ok(Frame::data(Bytes::from_static(b".")))).unwrap();
            assert_eq!((read(), target()), (true, Target::Unseen));
        }
        assert_eq!((read(), target()), (false, Target::Failed));
        drop(sender);
        assert_eq!((read(), target()), (true, Target::Unseen));
    }
}
