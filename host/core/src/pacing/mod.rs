//! Slows the requests to a destination that says "slow down", and no others.

mod destinations;
mod in_flight;
mod pace;

pub use destinations::{Destination, Paces, Ticket};
pub use pace::Pace;

/// What a response says about the load on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Accepted,
    /// The target said so in its own protocol, such as with 429. The request had no effect.
    Throttled,
    /// The target may be overloaded or down, as with a 503 without `Retry-After`.
    Busy,
    /// Any other error, or no response.
    Other,
}

impl Reply {
    pub fn of_http(status: u16, has_retry_after: bool) -> Reply {
        match status {
            200..400 => Reply::Accepted,
            429 => Reply::Throttled,
            // GitHub throttles with 403.
            403 | 503 | 529 if has_retry_after => Reply::Throttled,
            503 | 529 => Reply::Busy,
            _ => Reply::Other,
        }
    }

    pub fn is_refusal(self) -> bool {
        matches!(self, Reply::Throttled | Reply::Busy)
    }
}

/// A destination is no longer slowed this long after its last refusal.
const FORGET: std::time::Duration = std::time::Duration::from_secs(10);
/// How long an unused destination is kept, and counts as accepting requests. Many quotas are per minute.
const REMEMBERED_FOR: std::time::Duration = std::time::Duration::from_secs(120);
