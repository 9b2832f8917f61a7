//! Makes a plugin's fresh instances cheaper, with an allocator that needs no setup and with fewer
//! imports.
//!
//! A plugin links it with `use outboxd_lean as _;`. On other targets than WebAssembly, that changes
//! nothing.

pub mod arena;
#[cfg(target_family = "wasm")]
mod libc;

#[cfg(target_family = "wasm")]
#[global_allocator]
static ALLOCATOR: arena::Arena = arena::Arena::new();
