//! The rules of `retry.at_most_once`: a write that may have arrived is never repeated without an operator.
//!
//! Such a message is *in doubt*. It is a dead letter with the reason `exhausted`, and an error that begins with [`PREFIX`].
//! [`Reason`] is released and can't grow, and no handler can cause that reason.

use crate::{Outcome, Reason};

/// Begins the error of a message in doubt.
pub const PREFIX: &str = "in doubt: ";

pub const REASON: Reason = Reason::Exhausted;

/// Why a message is in doubt after a lease expiry.
pub const LOST_LEASE: &str = "a relay lost its lease, and may have sent it";

/// Returns the outcome of a message in doubt. `error` is how its attempt has ended.
pub fn outcome(doubt: &str, error: Option<&str>) -> Outcome {
    let ending = error.map(|error| format!("; the attempt ended with: {error}")).unwrap_or_default();
    let error = format!("{PREFIX}{doubt}; check the receiver, then redrive or discard it{ending}");
    Outcome::Refused { reason: REASON, error }
}

/// Decodes the stored reason and error of a dead letter.
pub fn is_in_doubt(reason: Option<&str>, error: Option<&str>) -> bool {
    reason == Some(REASON.as_str()) && error.is_some_and(|error| error.starts_with(PREFIX))
}

/// What is known about a request or an email. The strings complete a sentence about it, such as "got status 500".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    InFlight,
    /// It wasn't sent, or its target has refused it.
    No,
    Accepted,
    Unknown(String),
}

impl Arrival {
    /// A redirect may follow the work, and a gateway's error may hide a success.
    pub fn of_status(status: u16, is_throttled: bool) -> Arrival {
        match status {
            200..300 => Arrival::Accepted,
            400..500 => Arrival::No,
            _ if is_throttled => Arrival::No,
            _ => Arrival::Unknown(format!("got status {status}")),
        }
    }
}

/// The writes of one call.
#[derive(Debug, Default)]
pub struct Writes {
    all: Vec<Write>,
    /// The call's latest request, if it is a write that got a response.
    last: Option<usize>,
    is_closed: bool,
}

#[derive(Debug)]
struct Write {
    what: String,
    /// The hash of a request's URL and body.
    content: Option<u64>,
    arrival: Arrival,
    /// A later checkpoint lets the handler skip it.
    is_saved: bool,
}

impl Writes {
    /// Returns the write's number, or refuses what may be an SDK's own retry. Some SDKs time out without aborting their request, so
    /// its retry can only be recognized by its content.
    pub fn begin(&mut self, what: String, content: Option<u64>) -> Result<usize, String> {
        if self.is_closed {
            return Err("the call has ended".into());
        }
        if let Some(earlier) = self.all.iter().find(|write| matches!(write.arrival, Arrival::Unknown(_))) {
            return Err(format!("{} may have arrived, so retry.at_most_once allows no further write", earlier.what));
        }
        let is_repeated = |write: &Write| write.content == content && write.arrival != Arrival::No && !write.is_saved;
        if content.is_some() && self.all.iter().any(is_repeated) {
            return Err(format!("{what} was already sent with the same body, so retry.at_most_once doesn't repeat it"));
        }
        self.all.push(Write { what, content, arrival: Arrival::InFlight, is_saved: false });
        Ok(self.all.len() - 1)
    }

    pub fn end(&mut self, number: usize, arrival: Arrival) {
        self.all[number].arrival = arrival;
    }

    /// Names the write that [`Writes::report_throttled`] is about. Without a response, no handler can know that it was throttled.
    pub fn set_last_response(&mut self, number: Option<usize>) {
        self.last = number;
    }

    /// Notes that the last response was a refusal, which only the handler could tell.
    pub fn report_throttled(&mut self) {
        if let Some(number) = self.last {
            self.end(number, Arrival::No);
        }
    }

    pub fn save_checkpoint(&mut self) {
        self.all.iter_mut().for_each(|write| write.is_saved |= write.arrival != Arrival::InFlight);
    }

    /// Returns why the call must not be repeated, if it must not. A request that is still connecting can't be sent afterwards.
    pub fn close(&mut self) -> Option<String> {
        self.is_closed = true;
        self.doubt()
    }

    fn doubt(&self) -> Option<String> {
        self.all.iter().rev().filter(|write| !write.is_saved).find_map(|Write { what, arrival, .. }| match arrival {
            Arrival::No => None,
            Arrival::Accepted => Some(format!("{what} was accepted")),
            Arrival::InFlight => Some(format!("{what} may have arrived: the call ended before its response")),
            Arrival::Unknown(why) => Some(format!("{what} may have arrived: it {why}")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(statuses: &[u16]) -> Writes {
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
        assert_eq!(after(&[]).doubt(), None);
        assert_eq!(after(&[400, 429, 529]).doubt(), None);
        assert_eq!(after(&[200, 429]).doubt().unwrap(), "POST /200 was accepted");
        for status in [302, 307, 500, 503] {
            let expected = format!("POST /{status} may have arrived: it got status {status}");
            assert_eq!(after(&[status]).doubt(), Some(expected));
            assert!(after(&[status]).begin("POST /again".into(), None).is_err());
        }
    }

    #[test]
    fn a_checkpoint_covers_the_writes_that_have_ended() {
        let mut writes = after(&[200]);
        writes.save_checkpoint();
        assert_eq!(writes.doubt(), None);

        let slow = writes.begin("POST /slow".into(), None).unwrap();
        writes.save_checkpoint();
        writes.end(slow, Arrival::Accepted);

        assert_eq!(writes.doubt().unwrap(), "POST /slow was accepted");
    }

    #[test]
    fn a_handler_can_only_report_the_last_response_as_throttling() {
        let mut throttled = after(&[200]);
        let mut read_later = after(&[200]);
        read_later.set_last_response(None);

        throttled.report_throttled();
        read_later.report_throttled();

        assert_eq!([throttled.doubt().is_some(), read_later.doubt().is_some()], [false, true]);
    }

    #[test]
    fn the_same_content_is_only_sent_again_after_a_refusal_or_a_checkpoint() {
        let mut writes = after(&[429, 429, 200]);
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
    fn a_handlers_own_error_is_never_taken_for_a_doubt() {
        let Outcome::Refused { reason, error } = outcome(LOST_LEASE, None) else { panic!("it is dead") };

        assert!(is_in_doubt(Some(reason.as_str()), Some(&error)));
        assert!(!is_in_doubt(Some(Reason::Cancelled.as_str()), Some(&error)));
    }
}
