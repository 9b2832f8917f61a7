//! A bump allocator for an instance that handles one message. It hands out consecutive blocks of a
//! fixed buffer, and never reuses one.
//!
//! The system allocator would initialize itself in each fresh instance, which costs as much as the
//! rest of a small plugin. It is only used once the arena is full, as with large messages and
//! reused instances.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const ARENA_BYTES: usize = 16 << 10;

pub struct Arena {
    bytes: UnsafeCell<[u8; ARENA_BYTES]>,
    used: AtomicUsize,
}

// SAFETY: `used` gives each byte to one caller, and the arena itself never reads or writes one.
unsafe impl Sync for Arena {}

impl Arena {
    #[expect(clippy::new_without_default, reason = "a static needs a constant function")]
    pub const fn new() -> Arena {
        Arena { bytes: UnsafeCell::new([0; ARENA_BYTES]), used: AtomicUsize::new(0) }
    }

    /// Reserves the next aligned block, or returns `None` if it doesn't fit.
    fn bump(&self, layout: Layout) -> Option<*mut u8> {
        let base = self.bytes.get().cast::<u8>();
        let start =
            |used: usize| (base.addr() + used).next_multiple_of(layout.align()) - base.addr();
        let end = |used| start(used).checked_add(layout.size()).filter(|end| *end <= ARENA_BYTES);
        self.used.try_update(Relaxed, Relaxed, end).ok().map(|used| base.wrapping_add(start(used)))
    }

    fn contains(&self, block: *mut u8) -> bool {
        block.addr().wrapping_sub(self.bytes.get().addr()) < ARENA_BYTES
    }
}

// SAFETY: a block from the arena is aligned, lies within it and is never handed out twice. Any
// other block comes from `System`, and is returned there.
unsafe impl GlobalAlloc for Arena {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.bump(layout).unwrap_or_else(|| unsafe { System.alloc(layout) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if !self.contains(block) {
            unsafe { System.dealloc(block, layout) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_aligned_and_disjoint_even_after_the_arena_is_full() {
        let arena = Arena::new();
        let layouts = (1..=250)
            .map(|n: u8| (n, Layout::from_size_align(usize::from(n), 1 << (n % 7)).unwrap()));

        let blocks: Vec<_> =
            layouts.map(|(n, layout)| (n, layout, unsafe { arena.alloc(layout) })).collect();
        blocks
            .iter()
            .for_each(|(n, layout, block)| unsafe { block.write_bytes(*n, layout.size()) });

        assert!(arena.contains(blocks[0].2) && !arena.contains(blocks[249].2));
        for (n, layout, block) in blocks {
            assert!(block.addr().is_multiple_of(layout.align()));
            assert_eq!(
                unsafe { std::slice::from_raw_parts(block, layout.size()) },
                vec![n; layout.size()]
            );
            unsafe { arena.dealloc(block, layout) };
        }
    }
}
