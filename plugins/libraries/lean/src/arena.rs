//! An allocator for an instance that serves one message: it hands out one piece after the other and takes none back.
//!
//! The usual allocator would set itself up in each fresh instance, which costs as much as the rest of a small plugin. It
//! serves large messages and reused instances, once the arena is full.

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

    fn take(&self, layout: Layout) -> Option<*mut u8> {
        let first = self.bytes.get().cast::<u8>();
        let start = |used: usize| (first.addr() + used).next_multiple_of(layout.align()) - first.addr();
        let end = |used| start(used).checked_add(layout.size()).filter(|end| *end <= ARENA_BYTES);
        self.used.fetch_update(Relaxed, Relaxed, end).ok().map(|used| first.wrapping_add(start(used)))
    }

    fn holds(&self, piece: *mut u8) -> bool {
        piece.addr().wrapping_sub(self.bytes.get().addr()) < ARENA_BYTES
    }
}

// SAFETY: a piece is aligned, lies within the arena and is never given twice; or it comes from `System` and goes back there.
unsafe impl GlobalAlloc for Arena {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.take(layout).unwrap_or_else(|| unsafe { System.alloc(layout) })
    }

    unsafe fn dealloc(&self, piece: *mut u8, layout: Layout) {
        if !self.holds(piece) {
            unsafe { System.dealloc(piece, layout) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_aligned_and_apart_also_beyond_the_arena() {
        let arena = Arena::new();
        let layouts = (1..=250).map(|n: u8| (n, Layout::from_size_align(usize::from(n), 1 << (n % 7)).unwrap()));

        let pieces: Vec<_> = layouts.map(|(n, layout)| (n, layout, unsafe { arena.alloc(layout) })).collect();
        pieces.iter().for_each(|(n, layout, piece)| unsafe { piece.write_bytes(*n, layout.size()) });

        assert!(arena.holds(pieces[0].2) && !arena.holds(pieces[249].2));
        for (n, layout, piece) in pieces {
            assert!(piece.addr().is_multiple_of(layout.align()));
            assert_eq!(unsafe { std::slice::from_raw_parts(piece, layout.size()) }, vec![n; layout.size()]);
            unsafe { arena.dealloc(piece, layout) };
        }
    }
}
