//! Reads `defaults`, the key that selects the current defaults. Without it, a file keeps those that
//! installations may depend on.
//!
//! It is resolved here into ordinary options, so no other code asks for its value.

use std::time::Duration;

use outboxd_base::toml_reader::Reader;
use outboxd_egress::CallDefaults;
use outboxd_relay::delivery::{RelayOptions, Settings};

/// The value of `defaults` that `outboxd init` writes.
pub const DEFAULTS_CURRENT: &str = "0.6";

/// The defaults that depend on the key.
pub(super) struct Defaults {
    pub(super) are_current: bool,
    pub(super) concurrency: usize,
    pub(super) round_interval: Duration,
    /// Whether `DATABASE_URL` replaces another database that the file names.
    pub(super) database_url_wins: bool,
    pub(super) adopts: bool,
    pub(super) calls: CallDefaults,
}

pub(super) fn read(reader: &Reader) -> Defaults {
    match reader.word("defaults", &[DEFAULTS_CURRENT]) {
        Some(_) => Defaults {
            are_current: true,
            concurrency: RelayOptions::AUTOMATIC,
            round_interval: Duration::from_millis(50),
            database_url_wins: false,
            adopts: false,
            calls: CallDefaults {
                requests: 1000,
                publishes: 1000,
                assigns_keys: true,
                declares_json: true,
            },
        },
        None => Defaults {
            are_current: false,
            concurrency: RelayOptions::default().concurrency,
            round_interval: Settings::ROUND_INTERVAL_DEFAULT,
            database_url_wins: true,
            adopts: true,
            calls: CallDefaults::default(),
        },
    }
}
