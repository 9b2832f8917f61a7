//! The allocator of the program and of the benchmark. The library leaves that choice to its user.
//!
//! A fresh instance takes and frees a hundred small blocks, often on two threads. glibc's cache for each thread is too small for that.

#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
