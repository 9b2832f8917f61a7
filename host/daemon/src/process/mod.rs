//! The concerns of the whole process: logging, panics, proxy variables, signals and systemd.

mod log_format;
pub mod logging;
pub(crate) mod panics;
pub mod proxy;
pub mod shutdown;
pub mod systemd;
