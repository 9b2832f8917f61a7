//! Prepares QuickJS's heap for a snapshot, so that a call writes to few pages. The host must restore each of them.

use rquickjs::{Ctx, qjs};

/// QuickJS serves sizes up to this one from arenas of 4 KiB, each for one class of sizes.
const SMALL_BYTES_MAX: usize = 504;
/// The most that a block's header and the rounding to its class add.
const OVERHEAD_BYTES_MAX: usize = 32;
/// So many adjacent free bytes mean that an arena is nearly empty.
const RUN_BYTES: usize = 3 << 10;
/// Bounds the waste if the allocator works otherwise.
const FILLED_BYTES_MAX: usize = 256 << 10;

/// Fills the scattered free blocks of each class, and leaves it a run of adjacent ones.
pub fn close_gaps(ctx: &Ctx<'_>) {
    let ctx = ctx.as_raw().as_ptr();
    for size in (8..=SMALL_BYTES_MAX).step_by(8) {
        let mut run: Vec<*mut std::ffi::c_void> = Vec::new();
        for _ in 0..FILLED_BYTES_MAX / size {
            // SAFETY: the context is alive, and nothing reads or writes the block.
            let block = unsafe { qjs::js_malloc(ctx, size as _) };
            if run.last().is_some_and(|last| block.addr().abs_diff(last.addr()) > size + OVERHEAD_BYTES_MAX) {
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
