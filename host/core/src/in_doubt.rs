//! The rules of `retry.at_most_once`: a write that may have arrived is never repeated without an
//! operator.
//!
//! A *write* is an email, or an HTTP request with a method that isn't safe, such as POST. A message
//! is *in doubt* if its call fails after a write that may have arrived, or if its lease expires.
//!
//! Such a message is stored as a dead letter with the reason `exhausted` and an error that begins
//! with a fixed prefix. A handler can't forge the combination, since it can't cause the reason
//! `exhausted`.

use crate::{Outcome, Reason};

/// The start of the error of a message in doubt.
const PREFIX: &str = "in doubt: ";

pub const REASON: Reason = Reason::Exhausted;

/// Why a message is in doubt after a lease expiry.
pub const LOST_LEASE: &str = "a relay lost its lease, and may have sent it";

/// Returns the outcome of a message in doubt. `doubt` says why it may have arrived, and `error` is
/// the error that its attempt ended with, if any.
pub fn outcome(doubt: &str, error: Option<&str>) -> Outcome {
    let ending =
        error.map(|error| format!("; the attempt ended with: {error}")).unwrap_or_default();
    let error = format!("{PREFIX}{doubt}; check the receiver, then redrive or discard it{ending}");
    Outcome::Refused { reason: REASON, error }
}

/// Returns whether a dead letter is in doubt, given its stored reason and error.
pub fn is_in_doubt(reason: Option<&str>, error: Option<&str>) -> bool {
    reason == Some(REASON.as_str()) && error.is_some_and(|error| error.starts_with(PREFIX))
}

/// A server responds with these when it stops waiting for its own handler, which may continue. 499
/// is how gRPC gateways report a cancelled call.
const TIMEOUT_STATUSES: [u16; 2] = [408, 499];

/// Whether a write has arrived at its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    InFlight,
    /// The write wasn't sent, or its target refused it.
    No,
    Accepted,
    /// The write may have arrived. The string completes a sentence about it, as in "got status
    /// 500".
    Unknown(String),
}

impl Arrival {
    /// Classifies a response. A 3xx or 5xx leaves the result unknown: the target may redirect after
    /// doing the work, and a gateway's error may hide a success.
    ///
    /// This is the whole list of the responses that allow a repeat. It must not follow pacing,
    /// which may guess. For example, the last request that a quota lets through also gets the
    /// headers that say that none is left.
    pub fn of_status(status: u16, has_retry_after: bool) -> Arrival {
        match status {
            200..300 => Arrival::Accepted,
            400..500 if !TIMEOUT_STATUSES.contains(&status) => Arrival::No,
            503 | 529 if has_retry_after => Arrival::No,
            _ => Arrival::Unknown(format!("got status {status}")),
        }
    }
}

/// The writes of one call.
#[derive(Debug, Default)]
pub struct Writes {
    writes: Vec<Write>,
    /// The index of the call's latest request, if that is a write that got a response.
    last_with_response: Option<usize>,
    is_closed: bool,
}

#[derive(Debug)]
struct Write {
    description: String,
    /// The hash of a request's URL and body.
    content: Option<u64>,
    arrival: Arrival,
    /// A checkpoint was saved after the write ended, so the next attempt can skip it.
    is_checkpointed: bool,
}

impl Writes {
    /// Records a write that is about to be sent, and returns its number.
    ///
    /// Fails if the write may be an SDK's automatic retry of one that has arrived. Some SDKs time
    /// out without aborting their request, so such a retry can only be recognized by its `content`.
    pub fn begin(&mut self, description: String, content: Option<u64>) -> Result<usize, String> {
        if self.is_closed {
            return Err("the call has ended".into());
        }
        if let Some(earlier) =
            self.writes.iter().find(|write| matches!(write.arrival, Arrival::Unknown(_)))
        {
            return Err(format!(
                "{} may have arrived, so retry.at_most_once allows no further write",
                earlier.description
            ));
        }
        let is_duplicate = |write: &Write| {
            write.content == content && write.arrival != Arrival::No && !write.is_checkpointed
        };
        if content.is_some() && self.writes.iter().any(is_duplicate) {
            return Err(format!(
                "{description} was already sent with the same body, so retry.at_most_once doesn't repeat it"
            ));
        }
        self.writes.push(Write {
            description,
            content,
            arrival: Arrival::InFlight,
            is_checkpointed: false,
        });
        Ok(self.writes.len() - 1)
    }

    pub fn end(&mut self, number: usize, arrival: Arrival) {
        self.writes[number].arrival = arrival;
    }

    /// Sets the write that [`Writes::report_throttled`] applies to. It must have a response,
    /// because a handler can't know otherwise that it was throttled.
    pub fn set_last_response(&mut self, number: Option<usize>) {
        self.last_with_response = number;
    }

    /// Notes that the handler recognized the last response as throttling, so the write had no
    /// effect.
    pub fn report_throttled(&mut self) {
        if let Some(number) = self.last_with_response {
            self.end(number, Arrival::No);
        }
    }

    /// Notes that the handler saved a checkpoint, which covers the writes that have ended.
    pub fn save_checkpoint(&mut self) {
        self.writes
            .iter_mut()
            .for_each(|write| write.is_checkpointed |= write.arrival != Arrival::InFlight);
    }

    /// Returns whether the call could be ended now, and made again later.
    pub fn is_repeatable(&self) -> bool {
        !self.is_closed && self.doubt().is_none()
    }

    /// Ends the call, and returns why it must not be repeated, or `None` if it may be. Later writes
    /// are refused, so a request that is still connecting can't be sent afterwards.
    pub fn close(&mut self) -> Option<String> {
        self.is_closed = true;
        self.doubt()
    }

    fn doubt(&self) -> Option<String> {
        self.writes.iter().rev().filter(|write| !write.is_checkpointed).find_map(
            |Write { description, arrival, .. }| match arrival {
                Arrival::No => None,
                Arrival::Accepted => Some(format!("{description} was accepted")),
                Arrival::InFlight => Some(format!(
                    "{description} may have arrived: the call ended before its response"
                )),
                Arrival::Unknown(why) => Some(format!("{description} may have arrived: it {why}")),
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writes_with(statuses: &[u16]) -> Writes {
        let mut writes = Writes::default();
        for status in statuses {
            let number = writes.begin(format!("POST /{status}"), Some((*status).into())).unwrap();
            writes.end(number, Arrival::of_status(*status, *status == 529));
            writes.set_last_response(Some(number));
        }
        writes
    }

    #[test]
    fn only_refused_writes_may_be_repeated() {
        assert_eq!(writes_with(&[]).doubt(), None);
        assert_eq!(writes_with(&[400, 429, 529]).doubt(), None);
        assert_eq!(writes_with(&[200, 429]).doubt().unwrap(), "POST /200 was accepted");
        for status in [302, 307, 408, 499, 500, 503] {
            let expected = format!("POST /{status} may have arrived: it got status {status}");
            assert_eq!(writes_with(&[status]).doubt(), Some(expected));
            assert!(writes_with(&[status]).begin("POST /again".into(), None).is_err());
        }
    }

    #[test]
    fn a_checkpoint_covers_the_writes_that_have_ended() {
        let mut writes = writes_with(&[200]);
        writes.save_checkpoint();
        assert_eq!(writes.doubt(), None);

        let slow = writes.begin("POST /slow".into(), None).unwrap();
        writes.save_checkpoint();
        writes.end(slow, Arrival::Accepted);

        assert_eq!(writes.doubt().unwrap(), "POST /slow was accepted");
    }

    #[test]
    fn a_handler_can_only_report_the_last_response_as_throttling() {
        let mut throttled = writes_with(&[200]);
        let mut read_later = writes_with(&[200]);
        read_later.set_last_response(None);

        throttled.report_throttled();
        read_later.report_throttled();

        assert_eq!([throttled.doubt().is_some(), read_later.doubt().is_some()], [false, true]);
    }

    #[test]
    fn the_same_content_is_only_sent_again_after_a_refusal_or_a_checkpoint() {
        let mut writes = writes_with(&[429, 429, 200]);
        assert!(writes.begin("POST /200".into(), Some(200)).is_err());

        writes.save_checkpoint();

        assert!(writes.begin("POST /200".into(), Some(200)).is_ok());
        assert!(writes.begin("POST /200".into(), Some(200)).is_err());
    }

    #[test]
    fn nothing_is_written_after_the_call() {
        let mut writes = Writes::default();

        assert_eq!(writes.close(), None);
        assert!(writes.begin("POST /late".into(), None).is_err());
    }

    #[test]
    fn a_handlers_own_error_is_never_mistaken_for_in_doubt() {
        let Outcome::Refused { reason, error } = outcome(LOST_LEASE, None) else {
            panic!("it is dead")
        };

        assert!(is_in_doubt(Some(reason.as_str()), Some(&error)));
        assert!(!is_in_doubt(Some(Reason::Cancelled.as_str()), Some(&error)));
    }
}
