//! Limits the memory and tables of each instance, and the memory of all instances together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use wasmtime::ResourceLimiter;

use crate::limits::{MEMORIES_MAX, TABLE_ELEMENTS_MAX, TABLES_MAX};

/// The most core instances in one call, including adapters and shims.
const CORE_INSTANCES_MAX: usize = 256;
/// The most elements in all of an instance's tables together.
const TABLE_ELEMENTS_SUM_MAX: usize = 4 * TABLE_ELEMENTS_MAX;

/// The limit that a call ran into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExceededLimit {
    Memory,
    Table,
    /// The memory budget of all plugins is exhausted, which is not this guest's fault.
    HostMemory,
}

/// Limits the memories and tables of one wasmtime `Store`, which holds the instance of one call.
pub(crate) struct StoreLimiter {
    memory_max: usize,
    memory_used: usize,
    table_elements_used: usize,
    budget: Arc<MemoryBudget>,
    pub(crate) exceeded_limit: Option<ExceededLimit>,
}

impl StoreLimiter {
    pub(crate) fn new(memory_max: u64, budget: Arc<MemoryBudget>) -> Self {
        let memory_max = usize::try_from(memory_max).unwrap_or(usize::MAX);
        StoreLimiter {
            memory_max,
            memory_used: 0,
            table_elements_used: 0,
            budget,
            exceeded_limit: None,
        }
    }

    /// Returns the peak memory, which equals the current size because memories never shrink. Bytes.
    pub(crate) fn memory_high_water(&self) -> usize {
        self.memory_used
    }
}

impl Drop for StoreLimiter {
    fn drop(&mut self) {
        self.budget.release(self.memory_used);
    }
}

impl ResourceLimiter for StoreLimiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let grown = desired.saturating_sub(current);
        if self.memory_used.saturating_add(grown) > self.memory_max {
            self.exceeded_limit = Some(ExceededLimit::Memory);
            return Ok(false);
        }
        if !self.budget.take(grown) {
            self.exceeded_limit = Some(ExceededLimit::HostMemory);
            return Ok(false);
        }
        self.memory_used += grown;
        Ok(true)
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let grown = desired.saturating_sub(current);
        if desired > TABLE_ELEMENTS_MAX
            || self.table_elements_used.saturating_add(grown) > TABLE_ELEMENTS_SUM_MAX
        {
            self.exceeded_limit = Some(ExceededLimit::Table);
            return Ok(false);
        }
        self.table_elements_used += grown;
        Ok(true)
    }

    fn instances(&self) -> usize {
        CORE_INSTANCES_MAX
    }

    fn tables(&self) -> usize {
        TABLES_MAX as usize
    }

    fn memories(&self) -> usize {
        MEMORIES_MAX as usize
    }
}

/// The memory that all guests of the process may hold together.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    left: AtomicUsize,
}

impl MemoryBudget {
    pub(crate) fn new(bytes: u64) -> Arc<Self> {
        Arc::new(MemoryBudget {
            left: AtomicUsize::new(usize::try_from(bytes).unwrap_or(usize::MAX)),
        })
    }

    /// Returns the unused part. Bytes.
    #[cfg(test)]
    pub(crate) fn left(&self) -> usize {
        self.left.load(Ordering::Acquire)
    }

    fn take(&self, bytes: usize) -> bool {
        self.left
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(bytes))
            .is_ok()
    }

    fn release(&self, bytes: usize) {
        self.left.fetch_add(bytes, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_applies_to_the_sum_of_all_memories() {
        let mut limiter = StoreLimiter::new(100, MemoryBudget::new(1000));

        assert!(limiter.memory_growing(0, 60, None).unwrap());
        assert!(limiter.memory_growing(0, 40, None).unwrap());
        assert!(!limiter.memory_growing(40, 41, None).unwrap());
        assert_eq!(limiter.exceeded_limit, Some(ExceededLimit::Memory));
    }

    #[test]
    fn a_call_releases_its_memory_when_it_ends() {
        let budget = MemoryBudget::new(100);
        let mut first = StoreLimiter::new(100, budget.clone());
        let mut second = StoreLimiter::new(100, budget);
        assert!(first.memory_growing(0, 80, None).unwrap());
        assert!(!second.memory_growing(0, 80, None).unwrap());
        assert_eq!(second.exceeded_limit, Some(ExceededLimit::HostMemory));

        drop(first);

        assert!(second.memory_growing(0, 80, None).unwrap());
    }
}
