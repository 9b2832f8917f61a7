//! Prepares QuickJS's heap for a snapshot.
//!
//! The host must restore every memory page that a call writes to. If free blocks were scattered
//! over the heap, a call's allocations would touch many pages. So this module fills the gaps, and
//! later allocations are adjacent.

use rquickjs::{Ctx, qjs};

/// QuickJS allocates blocks up to this size from arenas of 4 KiB. Each arena serves one size class.
const SMALL_BYTES_MAX: usize = 504;
/// The most that a block's header and the rounding to its class add.
const OVERHEAD_BYTES_MAX: usize = 32;
/// A run of this many adjacent free bytes means that an arena is nearly empty.
const RUN_BYTES: usize = 3 << 10;
/// The most that is allocated per size. It limits the waste if QuickJS's allocator doesn't work as
/// assumed here.
const FILLED_BYTES_MAX: usize = 256 << 10;

/// For each size class, allocates blocks until they form a long run of adjacent ones, and then
/// frees only that run. The scattered blocks before it stay allocated.
pub fn close_gaps(ctx: &Ctx<'_>) {
    let ctx = ctx.as_raw().as_ptr();
    for size in (8..=SMALL_BYTES_MAX).step_by(8) {
        let mut run: Vec<*mut std::ffi::c_void> = Vec::new();
        for _ in 0..FILLED_BYTES_MAX / size {
            // SAFETY: the context is alive, and nothing reads or writes the block.
            let block = unsafe { qjs::js_malloc(ctx, size as _) };
            if run
                .last()
                .is_some_and(|last| block.addr().abs_diff(last.addr()) > size + OVERHEAD_BYTES_MAX)
            {
                run.clear();
            }
            run.push(block);
            if block.addr().abs_diff(run[0].addr()) + size >= RUN_BYTES {
                break;
            }
        }
        // The first block stays, because QuickJS releases an empty arena.
        for block in run.into_iter().skip(1).rev() {
            // SAFETY: it comes from `js_malloc`, and is freed once.
            unsafe { qjs::js_free(ctx, block) };
        }
    }
}
