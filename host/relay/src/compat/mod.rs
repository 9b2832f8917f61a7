//! The released way to assemble a relay, for programs that embed one. The binary uses
//! [`crate::delivery::Dispatcher`].

pub mod concurrency;
mod options;

use std::sync::Arc;

use outboxd_base::handler::{self, Handlers};
use outboxd_core::Jitter;
use outboxd_store::delivery::DeliveryStore;

pub use self::options::RelayOptions;
use crate::delivery::{Concurrency, Relay, Settings, SharedState};
use crate::metrics::MeteredHandlers;

/// What the outboxes of one process share: the plugins' workers, rate limits and failure counts. It
/// also ensures that only one message at a time runs that may have crashed a relay.
pub struct Slots(SharedState);

impl Slots {
    /// `concurrency` is the maximum number of concurrent calls across all outboxes.
    pub fn new(concurrency: usize) -> Self {
        Slots(SharedState::new(Concurrency::Fixed(concurrency)))
    }
}

impl Relay {
    pub fn new(
        store: Arc<dyn DeliveryStore>,
        handlers: Arc<dyn Handlers>,
        draw_jitter: Arc<dyn Fn() -> Jitter + Send + Sync>,
        options: RelayOptions,
    ) -> Self {
        // The relay's own limit is always fixed here. With this API, automatic concurrency comes
        // from wrapping the handlers in `ObservedHandlers`.
        let concurrency = Concurrency::Fixed(options.calls_max());
        let settings = Settings { concurrency, ..options.settings(options.calls_max()) };
        let outbox_name = None;
        Relay::assemble(
            store,
            handler::adapt(handlers),
            SharedState::new(concurrency),
            outbox_name,
            draw_jitter,
            settings,
        )
    }

    /// Makes this the loop of one of several outboxes, which get fair shares of `slots`.
    pub fn sharing(mut self, slots: &Slots, outbox: Arc<str>) -> Self {
        self.outbox = Some(outbox);
        self.shared = slots.0.clone();
        self
    }
}

impl MeteredHandlers {
    pub fn new(inner: Arc<dyn Handlers>) -> Self {
        MeteredHandlers::around(handler::adapt(inner))
    }
}
