//! The process and its surroundings: the log, signals and systemd.

mod log_format;
pub mod logging;
pub(crate) mod panics;
pub mod proxy;
pub mod shutdown;
pub mod systemd;
