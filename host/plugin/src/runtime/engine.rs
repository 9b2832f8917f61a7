//! Builds the wasmtime engine and its pooling allocator.
//!
//! The pool reserves address space for a fixed number of instances at startup. Each instance uses
//! one *pool slot*. An unused slot is *warm* if it still has the memory pages of its last instance.

use tracing::{info, warn};
use wasmtime::{Enabled, Engine, InstanceAllocationStrategy, PoolingAllocationConfig};

use crate::compile::{Compiler, strict_config};
use crate::limits::{MEMORIES_MAX, MEMORY_BYTES_MAX, TABLE_ELEMENTS_MAX, TABLES_MAX};

/// The most core instances in one component, including adapters and shims.
const CORE_INSTANCES_MAX: u32 = 200;

/// The most calls at once. The address space has room for about 2,000 instances, of which some must
/// remain for reloads.
pub const POOLED_CALLS_MAX: usize = 1900;

/// The most idle instances of built-in plugins. They have their own room in the pool, so that they
/// never displace the reuse that a manifest asks for.
pub(crate) const IDLE_BUILT_INS_MAX: usize = 64;

/// The most instances for which the address space has room.
const INSTANCES_MAX: usize = 2064;
/// Room for the instances that check a new version, and those that are being dropped.
const SPARE_INSTANCES: usize = 16;

/// The most written memory that a slot keeps, so that its next instance needs no page faults. A
/// Python call writes over 1 MiB. `pool_trim.rs` frees it when it is unused or calls need it.
const RESIDENT_BYTES_MAX: usize = 4 << 20;
/// The same if the kernel can't tell which pages were written, so that all have to be reset.
const RESET_BYTES_MAX: usize = 512 << 10;
/// Once this many unused slots are warm, a plugin takes over another plugin's warm slot instead of
/// a cold one.
const WARM_SLOTS_MAX: u32 = 256;

/// Whether to reserve guest memory at startup, which makes instantiation several times faster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pooling {
    /// Reserve it if the machine allows, else log a warning.
    #[default]
    Auto,
    On,
    Off,
}

/// Builds the engine for all guests of this process. `calls` is the maximum number of concurrent
/// calls.
pub(crate) fn guest_engine(
    pooling: Pooling,
    calls: usize,
    compiler: &Compiler,
) -> wasmtime::Result<Engine> {
    let build = |pool: Option<&PoolingAllocationConfig>| {
        let mut config = strict_config();
        // With a compiler process, this engine must not start a thread per core.
        config.parallel_compilation(matches!(compiler, Compiler::InProcess));
        if let Some(pool) = pool {
            config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool.clone()));
        }
        Engine::new(&config)
    };
    let (engine, pooled) = match pooling {
        Pooling::Off => (build(None)?, false),
        Pooling::On => (build(Some(&pool(calls)))?, true),
        Pooling::Auto => match build(Some(&pool(calls))) {
            Ok(engine) => (engine, true),
            Err(error) => {
                warn!(
                    "cannot reserve a memory pool for plugins: {error:#}; calls will start more slowly (pooling = \"off\" hides this warning)"
                );
                (build(None)?, false)
            }
        },
    };
    metrics::gauge!("outboxd_guest_pool").set(if pooled { 1.0 } else { 0.0 });
    info!(pooled, slots = calls, "the sandbox is ready");
    Ok(engine)
}

/// Returns the number of pool slots that `calls` concurrent calls need.
fn pool_size(calls: usize) -> u32 {
    let calls = calls.clamp(1, INSTANCES_MAX);
    let idle_for_reuse = calls;
    let idle_built_ins = calls.min(IDLE_BUILT_INS_MAX);
    let partial_batches = calls / 2;
    (calls + idle_for_reuse + idle_built_ins + partial_batches + SPARE_INSTANCES).min(INSTANCES_MAX)
        as u32
}

/// Returns whether the pool is so full that idle instances have to be dropped. That only happens in
/// the largest pools, which can't hold them in addition to all calls.
pub(super) fn is_pool_nearly_full(engine: &Engine, calls: usize) -> bool {
    let room = u64::from(pool_size(calls)) - SPARE_INSTANCES as u64;
    engine.pooling_allocator_metrics().is_some_and(|pool| pool.component_instances() >= room)
}

fn pool(calls: usize) -> PoolingAllocationConfig {
    let mut pool = PoolingAllocationConfig::default();
    let slots = pool_size(calls);
    let knows_written_pages = PoolingAllocationConfig::is_pagemap_scan_available();
    let resident_bytes = if knows_written_pages { RESIDENT_BYTES_MAX } else { RESET_BYTES_MAX };
    pool.total_component_instances(slots)
        .total_core_instances(slots.saturating_mul(CORE_INSTANCES_MAX))
        .total_memories(slots.saturating_mul(MEMORIES_MAX))
        .total_tables(slots.saturating_mul(TABLES_MAX))
        .total_stacks(slots.saturating_mul(2))
        .max_core_instances_per_component(CORE_INSTANCES_MAX)
        .max_tables_per_component(TABLES_MAX)
        .max_memories_per_component(MEMORIES_MAX)
        .max_tables_per_module(2)
        .max_memories_per_module(2)
        .max_component_instance_size(10 << 20)
        .max_core_instance_size(10 << 20)
        .table_elements(TABLE_ELEMENTS_MAX)
        .max_memory_size(MEMORY_BYTES_MAX as usize)
        .linear_memory_keep_resident(resident_bytes)
        .table_keep_resident(64 << 10)
        .max_unused_warm_slots(slots.min(WARM_SLOTS_MAX))
        .decommit_batch_size(1)
        .pagemap_scan(Enabled::Auto);
    pool
}

#[cfg(test)]
mod tests {
    use outboxd_test_support::process::resident_pages;
    use wasmtime::{Instance, Module, Store};

    use super::*;

    // One test, because the address space has no room for two such pools.
    #[test]
    fn the_largest_pool_fits_and_its_slots_keep_what_a_python_call_writes() {
        let engine = guest_engine(Pooling::On, POOLED_CALLS_MAX, &Compiler::InProcess).unwrap();
        let two_mib = wat::parse_str(r#"(module (memory (export "memory") 32))"#).unwrap();
        let module = Module::from_binary(&engine, &two_mib).unwrap();
        let mut store = Store::new(&engine, ());
        let instance = Instance::new(&mut store, &module, &[]).unwrap();
        let bytes = instance.get_memory(&mut store, "memory").unwrap().data_mut(&mut store);
        bytes.fill(1);
        let last_page = bytes.as_ptr_range().end.addr() - (64 << 10);

        drop(store);

        let is_kept = resident_pages(&[last_page]) == 1;
        assert_eq!(is_kept, PoolingAllocationConfig::is_pagemap_scan_available());
    }
}
