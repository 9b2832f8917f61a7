//! Delivery to customer endpoints, for a plugin whose manifest has `endpoints`.
//!
//! The host handles such a plugin's messages itself, by making a copy for each endpoint
//! ([`fan_out`]). The plugin is called only for those copies ([`delivery`]).
//!
//! A message must name the tenant whose endpoints get it, or it becomes a dead letter. A plugin
//! with `subscribe` first gets its own copy, like any subscriber, and the endpoints' copies are
//! made from that. A missing tenant then fails only this plugin's copy, and not those of other
//! subscribers.
//!
//! A disabled endpoint still gets copies, as dead letters. So an operator can redrive them even
//! after retention has deleted the delivered original.

mod delivery;
mod fan_out;

use outboxd_base::plugins::CallResult;
use outboxd_core::{Outcome, Reason};

pub(super) use delivery::EndpointDelivery;
pub(super) use fan_out::EndpointFanOut;

const NO_OUTBOX: &str = "only a running relay can look up endpoints";

fn dead_letter(reason: Reason, error: String) -> CallResult {
    CallResult::new(Outcome::Refused { reason, error })
}
