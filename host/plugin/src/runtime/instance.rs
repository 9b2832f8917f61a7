//! A wasmtime store and the component instance in it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use outboxd_egress::Gateway;
use wasmtime::Store;
use wasmtime::component::Instance as Started;

use super::bindings::{HostSide, HostSidePre};
use super::call_state::{CallInput, CallSetup, CallState, HANDLES_MAX};
use super::engine::is_nearly_full;
use super::shared::Sandbox;

/// A store and, once it is started, the instance in it.
pub(crate) struct Instance {
    /// Must be dropped before the store.
    plugin: Option<HostSide>,
    /// Takes the place of `plugin` if the batch handler is called.
    untyped: Option<Started>,
    pub(crate) store: Store<CallState>,
    pub(crate) served: u32,
    /// The number of messages that it serves. It lies a little below the manifest's number, or all instances would end
    /// together.
    pub(crate) serves_max: u32,
    pub(crate) born: Instant,
}

impl Instance {
    /// A fresh store for one call. No code of the guest runs before [`Instance::start`].
    pub(crate) fn new(sandbox: &Sandbox, setup: &CallSetup, gateway: Arc<Gateway>, input: CallInput) -> Self {
        if is_nearly_full(&sandbox.engine, sandbox.slots) {
            sandbox.pool_pressure.notify_waiters();
        }
        let state = CallState::new(setup, gateway, sandbox.memory.clone(), input);
        let mut store = Store::new(&sandbox.engine, state);
        store.limiter(|state| &mut state.limiter);
        // Set before the start: start functions and `cabi_realloc` are guest code.
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(CallState::on_tick);
        // The bytes that one host call may copy out of the guest.
        let fuel = sandbox.payload_bytes_max.max(setup.batch_bytes).saturating_mul(2);
        let fuel = fuel.max(setup.limits.upload).saturating_add(1 << 20);
        store.set_hostcall_fuel(usize::try_from(fuel).unwrap_or(usize::MAX));
        store.set_max_component_handles(HANDLES_MAX);
        let serves_max = setup.reuse.messages() - fastrand::u32(0..=setup.reuse.messages() / 8);
        Instance { plugin: None, untyped: None, store, served: 0, serves_max, born: Instant::now() }
    }

    /// The instance, started if it is not yet.
    pub(crate) async fn start(
        &mut self,
        code: &HostSidePre<CallState>,
    ) -> wasmtime::Result<(&mut Store<CallState>, &HostSide)> {
        if self.plugin.is_none() {
            self.plugin = Some(code.instantiate_async(&mut self.store).await?);
        }
        self.store.set_epoch_deadline(1);
        match &self.plugin {
            Some(plugin) => Ok((&mut self.store, plugin)),
            None => wasmtime::bail!("the instance went away while it started"),
        }
    }

    /// Like [`Instance::start`], for an export that not every plugin has.
    pub(crate) async fn start_untyped(
        &mut self,
        code: &HostSidePre<CallState>,
    ) -> wasmtime::Result<(&mut Store<CallState>, Started)> {
        let started = match self.untyped {
            Some(started) => started,
            None => code.instance_pre().instantiate_async(&mut self.store).await?,
        };
        self.untyped = Some(started);
        self.store.set_epoch_deadline(1);
        Ok((&mut self.store, started))
    }

    /// Drops the instance. The host's own code runs on the guest's remains, and a panic there must cost no more than a
    /// log line.
    pub(crate) fn dispose(self) {
        if catch_unwind(AssertUnwindSafe(|| drop(self))).is_err() {
            tracing::error!("outboxd panicked while it cleaned up after a call, please report it");
        }
    }
}
