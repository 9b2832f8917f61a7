//! The queue for a server's connections.
//!
//! A statement acquires a [`Slot`] before it uses a connection. `admission.rs` decides whether it
//! gets one now, from its [`Request`]: its database, its outbox and its class, such as a claim or a
//! settle. If not, it waits here until another slot is dropped.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use super::admission::{Class, Request, admits, listeners_max};

/// Limits how many connections to one server are in use.
pub(crate) struct Budget {
    /// The number of connections, not counting the spare one.
    pub(super) slots: usize,
    queue: Mutex<Queue>,
    /// Guards the spare connection, which is for a task that holds a slot and briefly needs a
    /// second connection. Such tasks could deadlock if they waited in the queue.
    pub(crate) spare: tokio::sync::Mutex<()>,
    /// Limits the listening connections. A database that gets no permit is only polled.
    pub(crate) listeners: Semaphore,
    /// Outboxes are opened and migrated a few at a time, so that a thousand new ones don't fill the
    /// queue.
    pub(super) opens: Semaphore,
    pub(super) migrations: Semaphore,
    /// A slow health check is normally interrupted when another database needs its slot (see
    /// [`Slot::is_wanted`]). The check of an unresponsive database that holds this single permit
    /// runs to its end instead, so that a database that is merely slow passes eventually.
    pub(super) uninterrupted_check: Semaphore,
}

#[derive(Default)]
struct Queue {
    active: Vec<Request>,
    /// The requests that cannot be admitted yet, oldest first.
    waiting: VecDeque<(Request, oneshot::Sender<Slot>)>,
}

/// The right to use one connection, until it is dropped.
pub(crate) struct Slot {
    budget: Arc<Budget>,
    request: Request,
}

impl Budget {
    pub(super) fn new(connections_max: usize) -> Arc<Self> {
        // One connection is kept as the spare.
        let slots = connections_max - 1;
        Arc::new(Budget {
            slots,
            queue: Mutex::default(),
            spare: tokio::sync::Mutex::default(),
            listeners: Semaphore::new(listeners_max(slots)),
            opens: Semaphore::new(3),
            migrations: Semaphore::new(2),
            uninterrupted_check: Semaphore::new(1),
        })
    }

    pub(super) fn in_use(&self) -> usize {
        self.queue.lock().active.len()
    }

    /// Waits for a slot. This is safe to cancel.
    pub(super) async fn acquire(self: &Arc<Self>, request: Request) -> Slot {
        let (sender, granted) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            if admits(self.slots, &queue.active, request) {
                queue.active.push(request);
                return Slot { budget: self.clone(), request };
            }
            queue.waiting.push_back((request, sender));
        }
        granted.await.expect("the queue drops only senders that nobody waits for")
    }
}

impl Queue {
    /// Moves the requests that can be admitted now to `active`, settles first, and returns them.
    fn admit(&mut self, slots: usize) -> Vec<(Request, oneshot::Sender<Slot>)> {
        // Forget the requests that were cancelled.
        self.waiting.retain(|(_, sender)| !sender.is_closed());
        let mut admitted = Vec::new();
        // The first pass admits the settles, and the second everything else.
        for is_settle_pass in [true, false] {
            let mut index = 0;
            while let Some(request) = self.waiting.get(index).map(|(request, _)| *request) {
                let is_settle = request.class == Class::Settle;
                if is_settle == is_settle_pass && admits(slots, &self.active, request) {
                    self.active.push(request);
                    admitted.extend(self.waiting.remove(index));
                } else {
                    index += 1;
                }
            }
        }
        admitted
    }
}

impl Slot {
    pub(super) fn class(&self) -> Class {
        self.request.class
    }

    /// Whether a request of another database is waiting, and would be admitted if this slot were
    /// freed. A slow health check asks this to decide whether to give up its slot.
    pub(super) fn is_wanted(&self) -> bool {
        let queue = self.budget.queue.lock();
        let mut other_active = queue.active.clone();
        if let Some(index) = other_active.iter().position(|request| *request == self.request) {
            other_active.swap_remove(index);
        }
        queue.waiting.iter().any(|(other, sender)| {
            other.database != self.request.database
                && !sender.is_closed()
                && admits(self.budget.slots, &other_active, *other)
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut queue = self.budget.queue.lock();
        if let Some(index) = queue.active.iter().position(|request| *request == self.request) {
            queue.active.swap_remove(index);
        }
        let admitted = queue.admit(self.budget.slots);
        // Unlock before sending. If a receiver is gone, its slot is dropped, which takes the lock
        // again.
        drop(queue);
        for (request, sender) in admitted {
            let _ = sender.send(Slot { budget: self.budget.clone(), request });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn request_for(class: Class, outbox: u64) -> Request {
        Request { class, database: outbox, outbox }
    }

    #[tokio::test]
    async fn a_settle_goes_before_older_requests_and_a_cancelled_one_holds_nothing() {
        let budget = Budget::new(4);
        let first = budget.acquire(request_for(Class::Claim, 1)).await;
        let _others = (
            budget.acquire(request_for(Class::Claim, 2)).await,
            budget.acquire(request_for(Class::Settle, 3)).await,
        );
        assert!(budget.acquire(request_for(Class::Settle, 4)).now_or_never().is_none());
        let mut claim = Box::pin(budget.acquire(request_for(Class::Claim, 5)));
        let mut settle = Box::pin(budget.acquire(request_for(Class::Settle, 6)));
        assert!((&mut claim).now_or_never().is_none() && (&mut settle).now_or_never().is_none());

        drop(first);

        assert!((&mut claim).now_or_never().is_none());
        drop(settle.now_or_never().expect("the free slot"));
        assert!(claim.now_or_never().is_some());
        assert_eq!(budget.in_use(), 2);
    }
}
