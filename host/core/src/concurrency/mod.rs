//! Decides how many calls a plugin runs at once with `relay.concurrency = "auto"`.

mod limit;

pub use limit::{Bounds, Call, Limit};

/// The number of slots that a plugin starts with. Only timeouts and refusals lead to fewer.
pub const CONCURRENCY_START: usize = 16;
/// The most slots of a plugin.
pub const CONCURRENCY_MAX: usize = 512;

/// How a call ended, classified by what that says about the target's load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    Success,
    /// The target responded 429 or 503.
    Refused,
    TimedOut,
    Other,
}

/// The reason why a plugin's concurrency is not higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restraint {
    /// The plugin doesn't have enough work to use more slots.
    Demand,
    /// Calls got slower, or more of them might not finish in time.
    Latency,
    /// The target refuses requests.
    Refusals,
    /// Calls time out or all fail, or a message may have crashed a relay.
    Failures,
    /// More calls wouldn't fit into memory.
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
