//! The real binary with brokers. `real/` starts servers.

mod golden;
mod messages;
mod real;
mod servers;
mod settings;
mod shop;
