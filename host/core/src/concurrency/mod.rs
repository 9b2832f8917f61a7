//! Decides how many calls a plugin runs at once with `relay.concurrency = "auto"`.

mod compat;
mod limit;

use std::time::Duration;

pub use compat::{Concurrency, Started};
#[doc(hidden)]
pub use limit::{Call, Limit};

/// The slots with which a plugin starts. Only timeouts and refusals lead to fewer.
pub const CONCURRENCY_START: usize = 16;
/// The most slots of a plugin.
pub const CONCURRENCY_MAX: usize = 512;

/// How a call ended, as far as that says anything about the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    Success,
    /// The target responded 429 or 503.
    Refused,
    TimedOut,
    Other,
}

/// What keeps a plugin from running more calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restraint {
    /// It has no use for more.
    Demand,
    Latency,
    Refusals,
    /// Calls time out or all fail, or a message may have crashed a relay.
    Failures,
    Memory,
    /// [`CONCURRENCY_MAX`], or the relay's total.
    Maximum,
    /// A fixed limit of the plugin.
    PluginSetting,
    /// The fixed total of the relay.
    RelaySetting,
}

impl Restraint {
    /// Returns the name that is used in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Restraint::Demand => "demand",
            Restraint::Latency => "latency",
            Restraint::Refusals => "refusals",
            Restraint::Failures => "failures",
            Restraint::Memory => "memory",
            Restraint::Maximum => "maximum",
            Restraint::PluginSetting => "plugin-setting",
            Restraint::RelaySetting => "relay-setting",
        }
    }
}

/// What bounds a plugin's slots.
#[derive(Clone, Copy, Debug)]
pub struct Headroom {
    /// The slots that the other plugins leave.
    pub slots: usize,
    /// The instances that fit into the memory that they leave.
    pub instances: usize,
    pub deadline: Duration,
}
