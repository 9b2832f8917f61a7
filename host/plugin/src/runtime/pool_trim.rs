//! Returns the memory of unused pool slots to the system.
//!
//! A slot keeps its last instance's pages, so that the next instance needs no page faults. A thread
//! frees those pages once a minute, and at once if calls wait for memory.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use tokio::sync::oneshot;
use wasmtime::Engine;

const INTERVAL: Duration = Duration::from_secs(60);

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

/// Trims the pool until the result is dropped.
pub(super) fn start(engine: &Engine) -> io::Result<TrimThread> {
    let engine = engine.weak();
    let (sender, requests) = channel();
    let trim = move || {
        loop {
            // Dropping a request tells its sender that the work is done.
            let pending = match requests.recv_timeout(INTERVAL) {
                Ok(first) => Vec::from_iter(requests.try_iter().chain([first])),
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let Some(engine) = engine.upgrade() else { return };
            engine.release_idle_pool_memory();
            if !pending.is_empty() {
                outboxd_base::allocator::purge();
            }
        }
    };
    thread::Builder::new().name("pool-trim".into()).spawn(trim)?;
    Ok(TrimThread(sender))
}

/// Frees the unused slots when it is dropped, which must be before a component is unloaded. The
/// pool then forgets that the component's slots have pages, and would never free them.
pub(super) struct TrimOnDrop(pub(super) Engine);

impl Drop for TrimOnDrop {
    fn drop(&mut self) {
        self.0.release_idle_pool_memory();
    }
}

#[cfg(test)]
mod tests {
    use outboxd_test_support::process::resident_pages;
    use wasmtime::{Instance, Module, Store};

    use super::*;
    use crate::compile::Compiler;
    use crate::runtime::engine::{Pooling, guest_engine};

    const PAGE: usize = 64 << 10;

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

    #[tokio::test]
    async fn the_memory_of_each_burst_is_freed_while_a_running_call_keeps_its_own() {
        let engine = guest_engine(Pooling::On, 256, &Compiler::InProcess).unwrap();
        let trimmer = start(&engine).unwrap();
        let plugin = module(&engine);
        let (_store, running) = call(&plugin);
        for _ in 0..2 {
            let instances = Vec::from_iter((0..40).map(|_| call(&plugin)));
            let unused = Vec::from_iter(instances.into_iter().flat_map(|(_, addresses)| addresses));
            assert_eq!(resident_pages(&unused), unused.len());

            trimmer.free_all().await;

            assert_eq!([resident_pages(&unused), resident_pages(&running)], [0, 2]);
        }
    }

    #[test]
    fn the_heap_of_an_unloaded_plugin_is_freed() {
        let engine = guest_engine(Pooling::On, 256, &Compiler::InProcess).unwrap();
        let plugin = module(&engine);
        let addresses = call(&plugin).1;
        assert_eq!(resident_pages(&addresses), 2);

        drop((TrimOnDrop(engine.clone()), plugin));

        assert_eq!(resident_pages(&addresses), 0);
    }
}
