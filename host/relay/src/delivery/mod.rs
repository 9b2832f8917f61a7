//! The delivery loop: it claims due messages, calls their plugins, and writes the results.
//!
//! `next.rs` decides what to claim, `dispatch.rs` takes a message to a worker, `attempt.rs` delivers it, `results.rs`
//! batches the results, and `writer.rs` writes them. `waker.rs` makes waiting messages due early. Each outbox has its own
//! loop (`relay.rs`), and `dispatcher.rs` has what they share.
//!
//! Waits are cancellable and work is not. A claim that is dropped midway leaves rows leased to nobody, and three such
//! lease expiries dead-letter a healthy message as `crashed`. So `select!` and timeouts only ever surround waits.

mod attempt;
mod batch;
mod batch_calls;
mod checkpoints;
mod claimer;
mod conclusion;
mod dispatch;
mod dispatcher;
mod endpoints;
mod failing_endpoints;
#[cfg(test)]
mod fakes;
mod held_topic;
mod isolator;
mod leases;
mod locked;
mod next;
mod publishing;
mod relay;
mod results;
pub(crate) mod settings;
mod shared_limits;
mod slots;
mod successors;
mod waker;
mod writer;

pub(crate) use self::relay::Shared;
pub use self::relay::{Once, Relay, Stopped};
#[doc(hidden)]
pub use self::{
    dispatcher::Dispatcher,
    settings::{Concurrency, Settings},
};
pub use crate::compat::{RelayOptions, Slots};
#[doc(hidden)]
pub use outboxd_core::shared_limit::SharedLimit;
