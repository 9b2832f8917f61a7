//! Keeps instances between calls so that they can be reused. That happens if a manifest enables
//! reuse, and by default for built-in plugins.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::all_idle::HasIdleInstances;
use super::call_state::{CallInput, CallSetup};
use super::instance::Instance;
use super::reuse::Reuse;
use super::sandbox::Sandbox;

/// An instance that was idle for longer is dropped.
const IDLE_MAX: Duration = Duration::from_secs(60);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// An instance that is older than this is not reused.
const AGE_MAX: Duration = Duration::from_secs(600);

/// The idle instances of one version.
#[derive(Default)]
pub(crate) struct IdleInstances(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Ordered from the least to the most recently used.
    instances: Vec<IdleInstance>,
    /// Whether a task is running [`expire`].
    has_expiry_task: bool,
}

impl HasIdleInstances for Mutex<State> {
    fn drop_all(&self) {
        let instances = std::mem::take(&mut self.lock().instances);
        instances.into_iter().for_each(|idle| idle.instance.dispose());
    }
}

struct IdleInstance {
    instance: Instance,
    since: Instant,
    /// Counts toward the limit on idle instances across all plugins.
    _permit: OwnedSemaphorePermit,
}

impl IdleInstances {
    /// Returns an instance for the next call, with fresh limits. It is an idle one if there is any.
    pub(crate) fn take(&self, sandbox: &Sandbox, setup: &CallSetup, input: CallInput) -> Instance {
        let allows_reuse = setup.reuse.messages() > 1;
        let idle = if allows_reuse { self.0.lock().instances.pop() } else { None };
        let Some(IdleInstance { mut instance, .. }) = idle else {
            return Instance::new(sandbox, setup, setup.gateway.clone(), input);
        };
        instance.store.data_mut().renew(setup, input);
        instance
    }

    /// Keeps an instance for the next message after its call has returned, or disposes of it.
    pub(crate) fn put_back(&self, sandbox: &Sandbox, reuse: Reuse, mut instance: Instance) {
        instance.calls_served += 1;
        // `Stateless` is the default of built-in plugins, whose manifests don't ask for reuse.
        let is_built_in = reuse == Reuse::Stateless;
        let is_within_limits = instance.calls_served < instance.calls_max
            && instance.created_at.elapsed() <= AGE_MAX
            && !reuse.has_grown(instance.store.data_mut().limiter.sizes_after_call());
        // `buffers_too_much` is about the data that the host still holds for the guest.
        if !is_within_limits || instance.store.data().buffers_too_much() {
            return instance.dispose();
        }
        let permits = if is_built_in { &sandbox.idle_built_ins } else { &sandbox.idle_instances };
        let Ok(permit) = permits.clone().try_acquire_owned() else { return instance.dispose() };
        // The call's tasks end now, not with the next call.
        instance.store.data_mut().end_tasks();
        let mut state = self.0.lock();
        state.instances.push(IdleInstance { instance, since: Instant::now(), _permit: permit });
        if !state.has_expiry_task {
            state.has_expiry_task = true;
            let version = Arc::downgrade(&self.0);
            sandbox.all_idle.add(version.clone());
            sandbox.threads().spawn(expire(version));
        }
    }
}

/// Drops the instances that have been idle for too long. The task ends when none is left.
async fn expire(state: Weak<Mutex<State>>) {
    loop {
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        let Some(state) = state.upgrade() else { return };
        let (expired, is_empty) = {
            let mut state = state.lock();
            let count = state.instances.partition_point(|idle| idle.since.elapsed() >= IDLE_MAX);
            let expired: Vec<IdleInstance> = state.instances.drain(..count).collect();
            let is_empty = state.instances.is_empty();
            state.has_expiry_task = !is_empty;
            (expired, is_empty)
        };
        expired.into_iter().for_each(|idle| idle.instance.dispose());
        if is_empty {
            return;
        }
    }
}
