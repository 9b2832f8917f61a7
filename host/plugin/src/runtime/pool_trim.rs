//! Returns the memory of unused pool slots to the system.
//!
//! A slot keeps its last instance's pages, so that the next instance needs no page faults. wasmtime
//! never frees those pages, and has no function for it. So a thread resets the unused slots about
//! once a minute, least recently used first, with the workaround in [`free_oldest_slot`]. A call
//! moves its slot to the end of that list, so steady traffic keeps its pages. If calls wait for
//! memory, all unused slots are reset at once.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use tokio::sync::oneshot;
use tracing::debug;
use wasmtime::{Engine, Instance, Module, Store, StoreLimitsBuilder};

use super::engine::warm_slots_max;

const STEP_INTERVAL: Duration = Duration::from_secs(10);
/// The steps in one pass over the unused slots.
const STEPS: u32 = 6;

/// `(module (memory 1))`
const ONE_PAGE: &[u8] = b"\0asm\x01\0\0\0\x05\x03\x01\0\x01";

/// The thread that trims the pool.
pub(super) struct TrimThread(Sender<oneshot::Sender<()>>);

impl TrimThread {
    /// Starts freeing all unused slots and the allocator's free pages. The future waits for that.
    pub(super) fn free_all(&self) -> impl Future<Output = ()> + use<> {
        let (request, done) = oneshot::channel();
        self.0.send(request).ok();
        async move { done.await.unwrap_or_default() }
    }
}

/// Trims the pool until the result is dropped. `calls` is the maximum number of concurrent calls.
pub(super) fn start(engine: &Engine, calls: usize) -> io::Result<TrimThread> {
    let engine = engine.weak();
    let mut trimmer = Trimmer::new(calls);
    let (sender, requests) = channel();
    let trim = move || {
        loop {
            // Dropping a request tells its sender that the work is done.
            let pending = match requests.recv_timeout(STEP_INTERVAL) {
                Ok(first) => Vec::from_iter(requests.try_iter().chain([first])),
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return,
            };

            let Some(engine) = engine.upgrade() else { return };
            let pool = engine.pooling_allocator_metrics();
            let steps = match pool.is_some_and(|pool| pool.unused_memory_bytes_resident() > 0) {
                _ if pending.is_empty() => 1,
                true => STEPS,
                false => 0,
            };
            if let Err(error) = (0..steps).try_for_each(|_| trimmer.step(&engine)) {
                debug!("cannot free the memory of unused plugin instances: {error:#}");
            }
            if !pending.is_empty() {
                outboxd_base::allocator::purge();
            }
        }
    };
    thread::Builder::new().name("pool-trim".into()).spawn(trim)?;
    Ok(TrimThread(sender))
}

struct Trimmer {
    calls: usize,
    /// The steps until an idle relay stops trimming. It continues for a few passes after the pool
    /// reports no resident memory, because that figure omits the heap of an unloaded plugin.
    steps_left: u32,
}

impl Trimmer {
    fn new(calls: usize) -> Trimmer {
        Trimmer { calls, steps_left: 0 }
    }

    /// Frees a share of the unused slots, so that [`STEPS`] steps free them all.
    fn step(&mut self, engine: &Engine) -> wasmtime::Result<()> {
        let Some(pool) = engine.pooling_allocator_metrics() else { return Ok(()) };
        let has_memory = pool.unused_memory_bytes_resident() > 0;
        self.steps_left = if has_memory { 3 * STEPS } else { self.steps_left.saturating_sub(1) };
        if self.steps_left == 0 {
            return Ok(());
        }
        // `free_oldest_slot` reaches the old slots only once it has filled the list of unused
        // slots, so a pass covers at least the capacity of that list.
        let slots_per_pass = pool.unused_warm_memories().max(warm_slots_max(self.calls));
        (0..slots_per_pass.div_ceil(STEPS)).try_for_each(|_| free_oldest_slot(engine))
    }
}

/// Frees one slot's pages, by making a throwaway module take the slot and fail to start.
///
/// This relies on three details of the pool. If wasmtime changes one of them, the memory is not
/// freed, and the tests below fail.
///
/// 1. A new module gets the least recently used slot. If the list of unused slots isn't full yet,
///    it adds an empty one.
/// 2. A slot whose instance failed to start is mapped anew when the module is dropped.
/// 3. The pool has up to 16 shards, and each new thread uses the next one.
fn free_oldest_slot(engine: &Engine) -> wasmtime::Result<()> {
    let module = Module::from_binary(engine, ONE_PAGE)?;
    // The module needs one page, so a limit of zero makes it fail.
    let mut store = Store::new(engine, StoreLimitsBuilder::new().memory_size(0).build());
    store.limiter(|limits| limits);
    let fail_to_start = || drop(Instance::new(&mut store, &module, &[]));
    // A new thread each time, so that all shards are reached in turn.
    Ok(thread::scope(|scope| thread::Builder::new().spawn_scoped(scope, fail_to_start).map(drop))?)
}

#[cfg(test)]
mod tests {
    use outboxd_test_support::process::resident_pages;

    use super::*;
    use crate::compile::Compiler;
    use crate::runtime::engine::{Pooling, guest_engine};

    const PAGE: usize = 64 << 10;

    /// The threads of all pools take turns on the shards, so two trimmers could each keep missing
    /// the same ones.
    static ONE_TRIMMER: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

    fn module(engine: &Engine) -> Module {
        let wasm =
            wat::parse_str(r#"(module (memory (export "memory") 1) (data (i32.const 0) "x"))"#)
                .unwrap();
        Module::from_binary(engine, &wasm).unwrap()
    }

    /// Starts an instance that writes to its data and its heap. Returns the address of each.
    fn call(module: &Module) -> (Store<()>, [usize; 2]) {
        let mut store = Store::new(module.engine(), ());
        store.set_epoch_deadline(1);
        let memory = Instance::new(&mut store, module, &[])
            .unwrap()
            .get_memory(&mut store, "memory")
            .unwrap();
        memory.grow(&mut store, 1).unwrap();
        let bytes = memory.data_mut(&mut store);
        assert_eq!([bytes[0], bytes[PAGE]], [b'x', 0]);
        bytes.fill(1);
        let address = bytes.as_ptr().addr();
        (store, [address, address + PAGE])
    }

    #[test]
    fn the_memory_of_each_burst_is_freed_while_steady_and_running_calls_keep_theirs() {
        let _alone = ONE_TRIMMER.lock();
        for (calls, burst, passes) in [(1, 1, 20), (256, 40, 4)] {
            let engine = guest_engine(Pooling::On, calls, &Compiler::InProcess).unwrap();
            let mut trimmer = Trimmer::new(calls);
            let bursty = module(&engine);
            let steady = module(&engine);
            let (_store, running) = call(&bursty);
            for _ in 0..2 {
                let mut reused = call(&steady);
                let on_a_new_thread =
                    |_| thread::scope(|scope| scope.spawn(|| call(&bursty)).join().unwrap());
                let instances = Vec::from_iter((0..burst).map(on_a_new_thread));
                let unused =
                    Vec::from_iter(instances.into_iter().flat_map(|(_, addresses)| addresses));
                assert_eq!(resident_pages(&unused), unused.len());

                for _ in 0..passes * STEPS {
                    drop(reused.0);
                    trimmer.step(&engine).unwrap();
                    // With many cores, the smallest pool has one unused slot per shard.
                    assert!(calls == 1 || resident_pages(&reused.1) == 2);
                    reused = call(&steady);
                }

                let unused = Vec::from_iter(
                    unused.into_iter().filter(|address| !reused.1.contains(address)),
                );
                assert_eq!([resident_pages(&unused), resident_pages(&running)], [0, 2]);
            }
        }
    }

    #[test]
    fn an_idle_relay_frees_the_heap_of_an_unloaded_plugin_and_then_stops() {
        let _alone = ONE_TRIMMER.lock();
        let engine = guest_engine(Pooling::On, 256, &Compiler::InProcess).unwrap();
        let mut trimmer = Trimmer::new(256);
        let plugin = module(&engine);
        let addresses = call(&plugin).1;
        trimmer.step(&engine).unwrap();
        drop(plugin);
        assert_eq!(resident_pages(&addresses), 1);

        (0..3 * STEPS).for_each(|_| trimmer.step(&engine).unwrap());

        assert_eq!((resident_pages(&addresses), trimmer.steps_left), (0, 0));
    }
}
