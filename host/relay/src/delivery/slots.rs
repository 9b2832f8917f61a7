//! Keeps the [`Capacity`] behind a lock, and does what it decides: start workers, release messages and wake outboxes.
//!
//! A worker is a task that delivers a plugin's messages one after another, which saves about 2 µs per message over spawning
//! a task for each.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use outboxd_base::plugins::pacing::{Caller, Pacer, Turn, TurnRequest};
use outboxd_core::pacing::Paces;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep_until;

use crate::capacity::{Capacity, Finished, OutboxId, Released, Slot, Start};

/// A claimed message.
pub trait Work: Sized + Send + 'static {
    fn spawn_worker(self, worker: Worker<Self>);

    fn release(released: Released<Self>);
}

pub struct Slots<M> {
    state: Mutex<State<M>>,
    /// Notified when messages are due for a shared limit.
    pub shared_demand: Notify,
    /// Notified when a shared limit may have room for a batch.
    pub shared_room: Notify,
}

struct State<M> {
    capacity: Capacity<M>,
    /// Wakes each outbox's delivery loop.
    outboxes: HashMap<OutboxId, Arc<Notify>>,
    /// When the next timer fires.
    timer: Option<Instant>,
}

/// One outbox's access to the slots, until it is dropped.
pub struct OutboxSlots<M: Work> {
    pub all: Arc<Slots<M>>,
    pub id: OutboxId,
    /// Notified when it may be able to claim.
    pub room: Arc<Notify>,
}

/// The slot of a running message. It is returned when this is dropped, also after a panic.
pub struct Worker<M: Work> {
    slots: Arc<Slots<M>>,
    pub slot: Slot,
    /// Whether the message was queued.
    pub has_waited: bool,
    has_finished: bool,
}

/// The time as the pure code takes it. It is virtual in a simulation.
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

impl<M: Work> Slots<M> {
    pub fn new(capacity: Capacity<M>) -> Arc<Self> {
        let state = Mutex::new(State { capacity, outboxes: HashMap::new(), timer: None });
        Arc::new(Slots { state, shared_demand: Notify::new(), shared_room: Notify::new() })
    }

    pub fn join(self: &Arc<Self>) -> OutboxSlots<M> {
        let mut state = self.state.lock();
        let id = state.capacity.join();
        OutboxSlots { all: self.clone(), id, room: state.outboxes.entry(id).or_default().clone() }
    }

    /// Reads the capacity, or makes a change that lets no message start.
    pub fn with<T>(&self, change: impl FnOnce(&mut Capacity<M>, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state.capacity, now());
        state.wake_outboxes();
        result
    }

    /// Makes a change, and starts or releases the messages that it affects.
    pub fn update(self: &Arc<Self>, change: impl FnOnce(&mut Capacity<M>, Instant)) {
        self.update_as(None, change);
    }

    /// The same for a worker of `plugin`, which gets the first of that plugin's messages that starts.
    fn update_as(
        self: &Arc<Self>,
        plugin: Option<&str>,
        change: impl FnOnce(&mut Capacity<M>, Instant),
    ) -> Option<Start<M>> {
        let mut state = self.state.lock();
        let now = now();
        change(&mut state.capacity, now);
        let mut own = None;
        let mut others = Vec::new();
        while let Some(start) = state.capacity.start(now) {
            match own.is_none() && plugin == Some(&start.slot.plugin) {
                true => own = Some(start),
                false => others.push(start),
            }
        }
        let timer = state.capacity.next_event(now).filter(|at| state.timer.is_none_or(|timer| *at < timer));
        state.timer = timer.or(state.timer);
        let released = state.capacity.take_released();
        state.wake_outboxes();
        // Dropping a message can drop its outbox, which takes the lock.
        drop(state);

        for Start { message, slot, has_waited } in others {
            message.spawn_worker(Worker { slots: self.clone(), slot, has_waited, has_finished: false });
        }
        released.into_iter().for_each(M::release);
        if let Some(at) = timer {
            tokio::spawn(self.clone().tick_at(at));
        }
        own
    }

    async fn tick_at(self: Arc<Self>, at: Instant) {
        sleep_until(at.into()).await;
        // An earlier timer may have replaced this one.
        if self.state.lock().timer.take_if(|timer| *timer == at).is_some() {
            self.update(Capacity::release_stale);
        }
    }
}

impl<M> State<M> {
    fn wake_outboxes(&mut self) {
        while let Some(outbox) = self.capacity.next_to_wake() {
            self.outboxes.get(&outbox).inspect(|room| room.notify_one());
        }
    }
}

impl<M: Work> Drop for OutboxSlots<M> {
    fn drop(&mut self) {
        let mut state = self.all.state.lock();
        state.outboxes.remove(&self.id);
        state.capacity.leave(self.id, now());
        state.wake_outboxes();
    }
}

impl<M: Work> Worker<M> {
    /// Finishes a message and returns the plugin's next one, which may be another outbox's.
    pub fn next(&mut self, finished: Finished) -> Option<M> {
        self.has_finished = true;
        let Start { message, slot, has_waited } = self.slots.update_as(Some(&self.slot.plugin), |capacity, now| {
            capacity.finish(&self.slot, finished, now);
        })?;
        self.slot = slot;
        self.has_waited = has_waited;
        self.has_finished = false;
        Some(message)
    }
}

impl<M: Work> Drop for Worker<M> {
    /// Starts no other message, since the runtime may be shutting down. The next claim or timer does.
    fn drop(&mut self) {
        if !self.has_finished {
            self.slots.with(|capacity, now| capacity.finish(&self.slot, Finished::NotCalled, now));
        }
    }
}

impl<M: Work> Pacer for Slots<M> {
    fn take_turn(self: Arc<Self>, caller: &Caller, request: TurnRequest) -> Turn {
        let (turn, has_freed_slot) = self.with(|capacity, now| capacity.take_turn(caller, request, now));
        if has_freed_slot {
            self.update(|_, _| {});
        }
        turn
    }

    fn with_paces(&self, plugin: &str, change: &mut dyn FnMut(&mut Paces, Instant)) {
        self.with(|capacity, now| capacity.paces(plugin).map(|paces| change(paces, now)));
    }
}
