//! Slows the requests to a destination that says "slow down", and no others.

mod destinations;
mod pace;

pub use destinations::{Destination, Line, Paces, Ticket};
pub use pace::NextTurn;

/// What a response says about the load on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Accepted,
    /// The target said so in its own protocol, such as with 429. The request had no effect.
    Throttled,
    /// The same for some of a request's messages. It stored the others.
    PartlyThrottled,
    /// The target may be overloaded or down, as with a 503 without `Retry-After`.
    Busy,
    /// A gateway gave up waiting for the target.
    TimedOut,
    /// Any other error, or no response.
    Other,
}

impl Reply {
    /// `asks_to_wait` says that the response has `Retry-After`, or that its headers show a quota that is used up.
    pub fn of_http(status: u16, asks_to_wait: bool) -> Reply {
        match status {
            200..400 => Reply::Accepted,
            429 => Reply::Throttled,
            // GitHub throttles with 403.
            403 | 503 | 529 if asks_to_wait => Reply::Throttled,
            502 | 503 | 529 => Reply::Busy,
            // 524 is Cloudflare's.
            504 | 524 => Reply::TimedOut,
            _ => Reply::Other,
        }
    }

    pub fn is_refusal(self) -> bool {
        matches!(self, Reply::Throttled | Reply::PartlyThrottled | Reply::Busy)
    }
}

/// A destination is no longer slowed this long after its last refusal.
const FORGET: std::time::Duration = std::time::Duration::from_secs(10);
/// How long an unused destination is kept, and counts as accepting requests. Many quotas are per minute.
const REMEMBERED_FOR: std::time::Duration = std::time::Duration::from_secs(120);
