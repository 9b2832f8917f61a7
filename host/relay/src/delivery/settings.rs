//! The settings of a relay's delivery loops.

use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub concurrency: Concurrency,
    /// How often to poll, which bounds the delay after a missed notification.
    pub poll_interval: Duration,
    /// How long a message stays claimed if its relay dies.
    pub lease: Duration,
    /// How long shutdown waits for calls in flight.
    pub grace: Duration,
    /// A message is dead-lettered as `crashed` after this many lease expiries.
    pub max_lapses: u32,
    /// The most calls in flight and unwritten results of an outbox. A crash can redeliver that many messages.
    pub result_buffer: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Concurrency {
    /// The most calls of all plugins together.
    Fixed(usize),
    /// Each plugin's slots follow its target, as far as all instances fit into this many bytes. Plugins are paced by default.
    Automatic { memory_budget: u64 },
}

impl Concurrency {
    /// The most calls of all plugins together with automatic concurrency.
    pub const AUTOMATIC_CALLS_MAX: usize = 1000;
}
