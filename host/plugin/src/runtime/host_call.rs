//! Runs host work that a guest waits for, such as an HTTP request.
//!
//! wasmtime runs a guest, and the host functions that it calls, on a separate stack called a
//! *fiber*. This work runs in the call's task, but off that fiber. A TLS handshake needs more stack
//! than the fiber has left, and a target must not be able to use up the guest's CPU budget.
//!
//! A host function submits the work with [`HostCall::run`] and suspends the guest.
//! [`HostCall::drive`] then runs the work to completion, and polls the guest again.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, ready};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::threads::pin_in_place;

/// Work that a guest has submitted and that has not started. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct HostCall(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl HostCall {
    /// Submits `work`. Only a guest that runs inside [`HostCall::drive`] may await the result.
    ///
    /// `work` is a function so that its future, which is large for a request, is built directly on
    /// the heap.
    pub(crate) fn run<W, F>(&self, work: W) -> impl Future<Output = F::Output> + use<W, F>
    where
        W: FnOnce() -> F + Send + 'static,
        F: Future<Output: Send> + Send + 'static,
    {
        let result = Arc::new(Mutex::new(None));
        let written = result.clone();
        *self.0.lock() = Some(pin_in_place(|| async move {
            let output = work().await;
            *written.lock() = Some(output);
        }));
        // This needs no waker, because `drive` polls the guest as soon as the work has ended.
        poll_fn(move |_| result.lock().take().map_or(Poll::Pending, Poll::Ready))
    }

    /// Alternates between polling the guest and its host work. Dropping the future cancels both.
    pub(crate) fn drive<F: Future + Unpin>(self, mut guest: F) -> impl Future<Output = F::Output> {
        let mut running: Option<BoxFuture<'static, ()>> = None;
        poll_fn(move |cx| {
            loop {
                if let Some(work) = &mut running {
                    ready!(work.poll_unpin(cx));
                    running = None;
                }
                let polled = guest.poll_unpin(cx);
                running = self.0.lock().take();
                if polled.is_ready() || running.is_none() {
                    return polled;
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn a_guest_continues_only_when_its_host_call_has_ended() {
        let host_call = HostCall::default();
        let mut polls = 0;
        let slow = || async {
            yield_now().await;
            yield_now().await;
            1
        };
        let mut sum_of_calls =
            pin!(async { host_call.run(slow).await + host_call.run(|| async { 2 }).await });
        let guest = poll_fn(|cx| {
            polls += 1;
            sum_of_calls.poll_unpin(cx)
        });

        let sum = host_call.clone().drive(guest).await;

        assert_eq!((sum, polls), (3, 3));
    }
}
