//! What the other host crates share: the interface between the relay and its plugins (`plugins`),
//! redaction, the TOML reader, the differences between operating systems ([`platform`]), and small
//! helpers for input, time and logging.

pub mod allocator;
pub mod call_memory;
pub mod endpoints;
pub mod escape;
pub mod exact_json;

pub mod input;
pub mod ip;
pub mod outage;
pub mod platform;
pub mod plugins;
pub mod problems;
pub mod queue_time;
pub mod redact;
pub mod schedule;
pub mod times;
pub mod toml_reader;
