//! A relay's settings in the form of the released API. The delivery loop itself uses [`Settings`].

use std::time::Duration;

use outboxd_core::MAX_LAPSES_DEFAULT;
use outboxd_core::machine::AUTOMATIC_CALLS_MAX;

use crate::delivery::settings::{Concurrency, Settings};

const CONCURRENCY_DEFAULT: usize = 64;

/// The settings of a relay.
#[derive(Clone, Debug)]
pub struct RelayOptions {
    /// The maximum number of concurrent calls, or [`RelayOptions::AUTOMATIC`]. Default 64.
    pub concurrency: usize,
    /// How often to poll, which bounds the delay after a missed notification. Default 1 s.
    pub poll_interval: Duration,
    /// How long a message stays claimed if its relay dies. It is renewed every third of this time.
    /// Default 30 s.
    pub lease: Duration,
    /// How long shutdown waits for calls in flight. Default 25 s.
    pub grace: Duration,
    /// A message is dead-lettered as `crashed` after this many lease expiries, since it probably
    /// kills its relay. At least 2. Default 3.
    pub max_lapses: u32,
    /// The size of the result buffer, per unit of `concurrency`. The buffer holds calls in flight
    /// and unwritten results. A larger one tolerates slower writes, but a crash can redeliver as
    /// many messages as it holds. Default 16.
    pub places_per_call: usize,
}

impl RelayOptions {
    /// The `concurrency` with which [`crate::concurrency::ObservedHandlers`] chooses each plugin's
    /// limit. It is a number, because this struct is released and cannot change.
    pub const AUTOMATIC: usize = 0;

    /// Converts these options, for a relay that may make `calls_max` concurrent calls.
    pub fn settings(&self, calls_max: usize) -> Settings {
        let RelayOptions { poll_interval, lease, grace, max_lapses, .. } = *self;
        let concurrency = if self.is_automatic() {
            Concurrency::Automatic(calls_max)
        } else {
            Concurrency::Fixed(calls_max)
        };
        Settings {
            concurrency,
            poll_interval,
            round_interval: Settings::ROUND_INTERVAL_DEFAULT,
            lease,
            grace,
            max_lapses,
            result_buffer: self.result_buffer_size(),
        }
    }

    pub fn is_automatic(&self) -> bool {
        self.concurrency == Self::AUTOMATIC
    }

    /// Returns the maximum number of concurrent calls.
    pub fn calls_max(&self) -> usize {
        if self.is_automatic() { AUTOMATIC_CALLS_MAX } else { self.concurrency }
    }

    /// Returns the concurrency of a plugin that has none of its own, which is a quarter of the
    /// relay's. With automatic concurrency, it is the one that the plugin starts with.
    pub fn plugin_concurrency(&self) -> usize {
        (self.fixed_calls() / 4).max(1)
    }

    /// Returns the size of the result buffer. It limits the duplicates after a crash, so each slot
    /// that automatic concurrency adds gets only one entry, not `places_per_call`.
    fn result_buffer_size(&self) -> usize {
        let added_slots = self.calls_max() - self.fixed_calls();
        self.places_per_call * self.fixed_calls() + added_slots
    }

    /// Returns the configured concurrency, or the default if it is automatic.
    fn fixed_calls(&self) -> usize {
        if self.is_automatic() { CONCURRENCY_DEFAULT } else { self.concurrency }
    }
}

impl Default for RelayOptions {
    fn default() -> Self {
        RelayOptions {
            concurrency: CONCURRENCY_DEFAULT,
            poll_interval: Duration::from_secs(1),
            lease: Duration::from_secs(30),
            grace: Duration::from_secs(25),
            max_lapses: MAX_LAPSES_DEFAULT,
            places_per_call: 16,
        }
    }
}
