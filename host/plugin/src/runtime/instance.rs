//! A wasmtime store and the component instance in it.
//!
//! wasmtime pauses a computing guest every few milliseconds, at an *epoch tick*. An epoch deadline
//! of 1 makes the next tick call [`CallState::on_tick`], which decides whether the guest continues.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use outboxd_core::machine::Purpose;
use outboxd_egress::Gateway;
use wasmtime::Store;
use wasmtime::component::Instance as WasmInstance;

use super::bindings::{HostSide, HostSidePre};
use super::call_state::{CallInput, CallSetup, CallState, HANDLES_MAX};
use super::sandbox::Sandbox;

/// A store and, once it is started, the instance in it.
pub(crate) struct Instance {
    /// The typed bindings of the started instance. They must be dropped before the store.
    plugin: Option<HostSide>,
    /// Takes the place of `plugin` if the batch handler is called.
    untyped: Option<WasmInstance>,
    pub(crate) store: Store<CallState>,
    pub(crate) calls_served: u32,
    /// The most calls that this instance serves. It is randomly a little below the manifest's
    /// number, so that the instances are not all replaced at the same time.
    pub(crate) calls_max: u32,
    pub(crate) created_at: Instant,
    /// Counts it in [`Sandbox::instances`].
    _counted: Arc<()>,
}

impl Instance {
    /// Creates a store for a call. No guest code runs before [`Instance::start`].
    pub(crate) fn new(
        sandbox: &Sandbox,
        setup: &CallSetup,
        gateway: Arc<Gateway>,
        input: CallInput,
    ) -> Self {
        if sandbox.is_nearly_full() {
            sandbox.all_idle.drop_all();
        }
        let state = CallState::new(setup, gateway, input);
        let mut store = Store::new(&sandbox.engine, state);
        store.limiter_async(|state| &mut state.limiter);
        // Set this before instantiation, because start functions and `cabi_realloc` are guest code.
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(CallState::on_tick);
        // wasmtime's "fuel" is the bytes that one host call may copy out of the guest. Allow twice
        // the largest input, or the upload limit if that is more, and a margin of 1 MiB.
        let input_bytes_max = sandbox.payload_bytes_max.max(setup.batch_bytes);
        let fuel =
            input_bytes_max.saturating_mul(2).max(setup.limits.upload).saturating_add(1 << 20);
        store.set_hostcall_fuel(usize::try_from(fuel).unwrap_or(usize::MAX));
        store.set_max_component_handles(HANDLES_MAX);
        let calls_max = setup.reuse.messages() - fastrand::u32(0..=setup.reuse.messages() / 8);
        Instance {
            plugin: None,
            untyped: None,
            store,
            calls_served: 0,
            calls_max,
            created_at: Instant::now(),
            _counted: sandbox.instances.clone(),
        }
    }

    /// Waits until the relay has memory for the call to start.
    async fn wait_for_memory(&mut self) -> wasmtime::Result<()> {
        let bytes = self.store.data().limiter.memory_grown();
        let memory = &self.store.data_mut().call.bounds.memory;
        Ok(memory.take(Purpose::Start, bytes, || false).await?)
    }

    /// Returns the instance, and instantiates it on first use.
    pub(crate) async fn start(
        &mut self,
        code: &HostSidePre<CallState>,
    ) -> wasmtime::Result<(&mut Store<CallState>, &HostSide)> {
        self.wait_for_memory().await?;
        if self.plugin.is_none() {
            self.plugin = Some(code.instantiate_async(&mut self.store).await?);
        }
        self.store.set_epoch_deadline(1);
        match &self.plugin {
            Some(plugin) => Ok((&mut self.store, plugin)),
            None => wasmtime::bail!("the instance went away while it started"),
        }
    }

    /// Like [`Instance::start`], for the batch handler. Not every plugin exports it, so the typed
    /// bindings leave it out.
    pub(crate) async fn start_untyped(
        &mut self,
        code: &HostSidePre<CallState>,
    ) -> wasmtime::Result<(&mut Store<CallState>, WasmInstance)> {
        self.wait_for_memory().await?;
        let started = match self.untyped {
            Some(started) => started,
            None => code.instance_pre().instantiate_async(&mut self.store).await?,
        };
        self.untyped = Some(started);
        self.store.set_epoch_deadline(1);
        Ok((&mut self.store, started))
    }

    /// Drops the instance. That runs host code on the resources that the guest has left behind, so
    /// a panic is caught and only logged.
    pub(crate) fn dispose(self) {
        if catch_unwind(AssertUnwindSafe(|| drop(self))).is_err() {
            tracing::error!("outboxd panicked while it cleaned up after a call, please report it");
        }
    }
}
