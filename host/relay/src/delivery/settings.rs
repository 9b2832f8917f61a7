//! The settings of a relay's delivery loops.

use std::time::Duration;

use outboxd_core::MAX_LAPSES_DEFAULT;
use outboxd_core::machine::AUTOMATIC_CALLS_MAX;

/// With automatic concurrency, a relay starts as if it had this many slots.
const STARTING_CALLS: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct RelayOptions {
    pub concurrency: Concurrency,
    /// How often to poll, which bounds the delay after a missed notification.
    pub poll_interval: Duration,
    /// How often a busy relay saves results and claims messages.
    pub round_interval: Duration,
    /// How long a message stays claimed if its relay dies. It is renewed every third of this time.
    pub lease: Duration,
    /// How long shutdown waits for calls in flight.
    pub grace: Duration,
    /// A message is dead-lettered as `crashed` after this many lease expiries, since it probably
    /// kills its relay. At least 2.
    pub max_lapses: u32,
    /// The size of the result buffer, for each slot. The buffer holds calls in flight and unwritten
    /// results. A larger one tolerates slower writes, but a crash can redeliver as many messages as
    /// it holds.
    pub results_per_call: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concurrency {
    /// The most calls of all plugins together.
    Fixed(usize),
    /// Each plugin's concurrency adapts to its target, up to this many calls of all plugins
    /// together. Plugins are paced by default.
    Automatic(usize),
}

impl Concurrency {
    pub const AUTOMATIC: Concurrency = Concurrency::Automatic(AUTOMATIC_CALLS_MAX);

    pub fn calls_max(self) -> usize {
        let (Concurrency::Fixed(calls) | Concurrency::Automatic(calls)) = self;
        calls
    }

    /// Returns the number of calls, unless it is automatic.
    pub fn fixed(self) -> Option<usize> {
        if let Concurrency::Fixed(calls) = self { Some(calls) } else { None }
    }

    pub fn at_most(self, calls_max: usize) -> Concurrency {
        match self {
            Concurrency::Fixed(calls) => Concurrency::Fixed(calls.min(calls_max)),
            Concurrency::Automatic(calls) => Concurrency::Automatic(calls.min(calls_max)),
        }
    }
}

impl RelayOptions {
    /// Returns the concurrency of a plugin that has none of its own, which is a quarter of the
    /// relay's. With automatic concurrency, it is the one that the plugin starts with.
    pub fn plugin_concurrency(&self) -> usize {
        (self.concurrency.fixed().unwrap_or(STARTING_CALLS) / 4).max(1)
    }

    /// Returns the size of an outbox's result buffer. It limits the duplicates after a crash, so
    /// each slot that automatic concurrency may add gets only one entry.
    pub(super) fn result_buffer(&self) -> usize {
        match self.concurrency {
            Concurrency::Fixed(calls) => self.results_per_call * calls,
            Concurrency::Automatic(_) => {
                self.results_per_call * STARTING_CALLS + AUTOMATIC_CALLS_MAX - STARTING_CALLS
            }
        }
    }
}

impl Default for RelayOptions {
    fn default() -> Self {
        RelayOptions {
            concurrency: Concurrency::AUTOMATIC,
            poll_interval: Duration::from_secs(1),
            round_interval: Duration::from_millis(50),
            lease: Duration::from_secs(30),
            grace: Duration::from_secs(25),
            max_lapses: MAX_LAPSES_DEFAULT,
            results_per_call: 16,
        }
    }
}
