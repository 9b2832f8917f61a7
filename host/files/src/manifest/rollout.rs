//! Parses a manifest's `[rollout]`, which configures canary deployments.

use outboxd_base::toml_reader::Reader;

/// How a new version replaces the running one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rollout {
    /// The share of messages that the canary gets, from 0 to 1. Default 0, which replaces the
    /// running version immediately.
    pub canary: f64,
    /// The canary is promoted after this many calls. Default 100.
    pub calls: u64,
    /// The share of calls in which the canary may fault before it is rolled back. Default 0.05.
    pub faults: f64,
}

impl Default for Rollout {
    fn default() -> Self {
        Rollout { canary: 0.0, calls: 100, faults: 0.05 }
    }
}

impl Rollout {
    pub(super) fn read(reader: &Reader) -> Rollout {
        let default = Rollout::default();
        Rollout {
            canary: reader.number("canary", 0.0..=1.0).unwrap_or(default.canary),
            calls: reader.integer("calls", 1..=1_000_000).unwrap_or(default.calls),
            faults: reader.number("faults", 0.0..=1.0).unwrap_or(default.faults),
        }
    }
}
