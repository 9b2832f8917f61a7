//! outboxd: a transactional-outbox relay whose delivery logic is a sandboxed WebAssembly component.
//!
//! This crate contains the commands. `ARCHITECTURE.md` describes the others.

pub mod cli;
