//! Delivery to customer endpoints, for a plugin whose manifest has `endpoints`.
//!
//! The host handles such a plugin's messages itself, by making a copy for each endpoint
//! ([`fan_out`]). The plugin is called only for those copies ([`delivery`]). With `subscribe`, this
//! follows the ordinary fan-out, so a message without a tenant fails for this plugin alone.
//!
//! A disabled endpoint still gets copies, as dead letters. Resending is then a redrive, whatever
//! the retention.

mod delivery;
mod fan_out;

use outboxd_base::plugins::Handled;
use outboxd_core::{Outcome, Reason};

pub(super) use delivery::EndpointDelivery;
pub(super) use fan_out::EndpointFanOut;

const NO_OUTBOX: &str = "only a running relay can look up endpoints";

fn dead_letter(reason: Reason, error: String) -> Handled {
    Handled::new(Outcome::Refused { reason, error })
}
