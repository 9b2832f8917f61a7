//! The global allocator of the binary and of the benchmarks. The library leaves that choice to its
//! user.
//!
//! Each new plugin instance allocates and frees many small blocks. jemalloc makes a webhook about
//! 15% faster, and mimalloc gains nothing.

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
