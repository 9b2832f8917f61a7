//! The allocator of the program and of the benchmark. The library leaves that choice to its user.
//!
//! A fresh instance takes and frees many small blocks. `ARCHITECTURE.md` says what jemalloc saves on them.

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
