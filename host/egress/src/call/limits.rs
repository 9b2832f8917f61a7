//! Resource limits for a plugin call.

use std::time::Duration;

/// The limits of one plugin call: the manifest's `[limits]`, capped by the operator's global
/// limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// All linear memories together. Bytes; default 64 MiB.
    pub memory: u64,
    /// Time spent computing; waiting costs nothing. Default 1 s.
    pub cpu: Duration,
    /// The whole call, waiting included. Default 15 s.
    pub deadline: Duration,
    /// Outgoing requests of one call, including TCP connections and their DNS lookups.
    /// Default 1,000.
    pub requests: u32,
    /// Outgoing requests in flight at once. Default 4.
    pub requests_at_once: u32,
    /// Bytes of all request bodies. Default 8 MiB.
    pub upload: u64,
    /// Bytes of all response bodies. Default 8 MiB.
    pub download: u64,
    /// Bytes of stdout, stderr and log together. Default 64 KiB.
    pub log_bytes: u64,
    /// Lines of stdout, stderr and log together. Default 200.
    pub log_lines: u32,
    /// Follow-ups of one call. Default 1,000.
    pub publishes: u32,
    /// The longest chain of follow-ups that a producer's message may cause. Default 8.
    pub hops: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            memory: 64 << 20,
            cpu: Duration::from_secs(1),
            deadline: Duration::from_secs(15),
            requests: 1000,
            requests_at_once: 4,
            upload: 8 << 20,
            download: 8 << 20,
            log_bytes: 64 << 10,
            log_lines: 200,
            publishes: 1000,
            hops: 8,
        }
    }
}
