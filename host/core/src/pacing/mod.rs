//! Slows down the requests to a destination that is throttling us, without slowing other
//! destinations.
//!
//! A destination's *pace* is the minimum gap between the starts of its requests. There is no gap
//! until the destination *refuses* requests, that is, throttles them or reports that it is busy.
//! `pace.rs` computes the gap, and `destinations.rs` decides which requests share a pace.

mod destinations;
mod pace;

pub use destinations::{Destination, Line, Paces, Ticket};
pub use pace::NextSend;

/// What a response says about the load on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Accepted,
    /// The target asked us to slow down, such as with a 429. The request had no effect.
    Throttled,
    /// The target throttled some of the request's messages, and stored the others.
    PartlyThrottled,
    /// The target may be overloaded or down, as with a 503 without `Retry-After`.
    Busy,
    /// A gateway gave up waiting for the target.
    TimedOut,
    /// Any other error, or no response.
    Other,
}

impl Reply {
    /// Classifies an HTTP response. `asks_to_wait` is true if it has `Retry-After`, or if its
    /// headers show that a quota is used up.
    pub fn of_http(status: u16, asks_to_wait: bool) -> Reply {
        match status {
            200..400 => Reply::Accepted,
            429 => Reply::Throttled,
            // GitHub throttles with 403.
            403 | 503 | 529 if asks_to_wait => Reply::Throttled,
            502 | 503 | 529 => Reply::Busy,
            // 524 is Cloudflare's timeout.
            504 | 524 => Reply::TimedOut,
            _ => Reply::Other,
        }
    }

    pub fn is_refusal(self) -> bool {
        matches!(self, Reply::Throttled | Reply::PartlyThrottled | Reply::Busy)
    }
}

/// A destination is no longer slowed this long after its last refusal.
const SLOWED_FOR: std::time::Duration = std::time::Duration::from_secs(10);
/// How long an unused destination is remembered, and how long a destination counts as accepting
/// requests after it accepted one. It exceeds a minute because many quotas are per minute.
const REMEMBERED_FOR: std::time::Duration = std::time::Duration::from_secs(120);
