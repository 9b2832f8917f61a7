//! Decides whether a handler's success delivers its message.
//!
//! An optional request looks the same as one whose failure the handler has overlooked. So a success
//! is final once a target has accepted a write, which a retry would repeat. Only a call without
//! such a write can be overruled.

mod oversight;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

pub use oversight::Oversight;

/// A request or a broker message of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sent {
    pub purpose: Purpose,
    /// The host with its port, or the broker. Empty if a secret names it.
    pub server: String,
    /// A checksum of the URL, or of the destination at the broker.
    pub address: u32,
    /// A checksum of the method and the body.
    pub content: u32,
    /// Whether it goes to the customer's endpoint that the message is for.
    pub is_for_endpoint: bool,
    pub response: Response,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Read,
    Write,
    /// A request for an OAuth token, which is no part of the delivery.
    Token,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The request was refused, has failed or is still in flight.
    None,
    Status(u16),
    /// A broker or a mail server has the message.
    Confirmed,
    Unconfirmed,
}

/// What the host knows about a call whose handler has succeeded.
#[derive(Clone, Copy, Debug, Default)]
pub struct SuccessfulCall<'a> {
    /// In the order in which they started.
    pub sent: &'a [Sent],
    /// Whether its SDK reports the statuses that the handler hasn't read.
    pub reports_unread: bool,
    pub oversights: &'a [Oversight],
    /// Whether it has sent data over raw TCP, or has a checkpoint of this or an earlier attempt.
    pub has_other_write: bool,
    pub has_follow_up: bool,
    pub is_batch: bool,
    /// Whether a batch's handler has returned a failure for some message.
    pub has_returned_failure: bool,
    /// The manifest has `warnings.unhandled_failure = false`.
    pub allows_failures: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    Complete,
    /// The message is delivered although a write has failed.
    Partial(FailedWrite),
    /// The attempt fails with this error.
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedWrite {
    /// Such as `HTTP 503 from example.com`.
    pub description: String,
    pub is_unread: bool,
}

/// A request or a broker message that has failed, and that the call didn't send again.
#[derive(Clone, Copy)]
struct Failure<'a> {
    sent: &'a Sent,
    is_unread: bool,
}

impl Sent {
    /// Returns whether this is a write that the target has accepted, provided that the handler has
    /// read its status.
    pub fn is_accepted(&self) -> bool {
        self.purpose == Purpose::Write
            && match self.response {
                Response::Status(status) => status < 300 || often_means_done(status),
                Response::Confirmed => true,
                Response::None | Response::Unconfirmed => false,
            }
    }

    /// Returns whether this has failed, even if the handler has read its status.
    fn has_certainly_failed(&self) -> bool {
        match self.response {
            Response::None | Response::Unconfirmed | Response::Status(408 | 429 | 500..) => true,
            Response::Status(301 | 307 | 308 | 401) => self.purpose != Purpose::Read,
            Response::Status(_) | Response::Confirmed => false,
        }
    }

    fn has_error_status(&self) -> bool {
        matches!(self.response, Response::Status(status @ 300..) if !often_means_done(status))
    }

    fn describe(&self) -> String {
        let result = match self.response {
            Response::Status(status) => format!("HTTP {status}"),
            Response::None => "no response".into(),
            Response::Confirmed | Response::Unconfirmed => {
                return "a failed send to a broker".into();
            }
        };
        if self.server.is_empty() { result } else { format!("{result} from {}", self.server) }
    }
}

fn often_means_done(status: u16) -> bool {
    matches!(status, 302..=304 | 404 | 409 | 410 | 412)
}

impl SuccessfulCall<'_> {
    pub fn delivery(&self) -> Delivery {
        let unread = oversight::find_unread(self.oversights, self.sent);
        let failures = self.failures(&unread);
        if failures.is_empty() && self.oversights.is_empty() {
            return Delivery::Complete;
        }
        let accepted = self.sent.iter().enumerate();
        let accepted =
            accepted.filter(|(index, sent)| sent.is_accepted() && !unread.contains(index));
        let accepting_servers = HashSet::from_iter(accepted.map(|(_, sent)| sent.server.as_str()));
        let error = if accepting_servers.is_empty() && !self.has_other_write {
            self.error_without_accepted_write(&failures)
        } else {
            self.error_of_lost_message(&failures, &accepting_servers)
        };
        if let Some(error) = error {
            return Delivery::Failed(error);
        }

        // A batch that has returned a failure has passed on those that it knew of.
        let failed_writes = failures.iter().filter(|failure| {
            failure.sent.purpose != Purpose::Read
                && (failure.is_unread || !self.has_returned_failure)
        });
        match failed_writes.max_by_key(|failure| failure.is_unread) {
            Some(&Failure { sent, is_unread }) => {
                Delivery::Partial(FailedWrite { description: sent.describe(), is_unread })
            }
            None => Delivery::Complete,
        }
    }

    /// Returns the failed writes, and the last read if it has failed in a call without writes.
    fn failures(&self, unread: &HashSet<usize>) -> Vec<Failure<'_>> {
        let has_failed = |index: usize, sent: &Sent| {
            sent.has_certainly_failed()
                || unread.contains(&index)
                || (!self.reports_unread && sent.has_error_status())
        };
        let Some(first) = self.sent.iter().enumerate().position(|(at, sent)| has_failed(at, sent))
        else {
            return Vec::new();
        };
        let mut is_read_decisive = self.sent.iter().all(|sent| sent.purpose != Purpose::Write);
        let mut later_writes = HashSet::new();
        let mut later_contents = HashSet::new();
        let mut failures = Vec::new();
        for (index, sent) in self.sent.iter().enumerate().skip(first).rev() {
            let counts = if sent.purpose == Purpose::Read {
                std::mem::take(&mut is_read_decisive)
            } else {
                let is_repeated = !later_writes.insert((sent.address, sent.content));
                let is_sent_elsewhere = !later_contents.insert(sent.content);
                let is_redirect = matches!(sent.response, Response::Status(301 | 307 | 308));
                !(is_repeated || (is_redirect && is_sent_elsewhere))
            };
            if counts && has_failed(index, sent) {
                failures.push(Failure { sent, is_unread: unread.contains(&index) });
            }
        }
        failures.reverse();
        failures
    }

    fn error_without_accepted_write(&self, failures: &[Failure<'_>]) -> Option<String> {
        if let Some(oversight) = self.oversights.first() {
            return Some(oversight.text.clone());
        }
        failures.last().filter(|_| !self.is_failure_handled()).map(returned_after)
    }

    /// Looks for an overlooked write that is a message's delivery, and so can't be optional. That
    /// is one to the customer's endpoint, or one of a batch whose server has accepted others.
    fn error_of_lost_message(
        &self,
        failures: &[Failure<'_>],
        accepting_servers: &HashSet<&str>,
    ) -> Option<String> {
        let may_be_unread = !self.reports_unread && !self.is_failure_handled();
        let overlooked = failures.iter().find(|Failure { sent, is_unread }| {
            let is_one_of_many = self.is_batch && accepting_servers.contains(sent.server.as_str());
            sent.purpose == Purpose::Write
                && (sent.is_for_endpoint || is_one_of_many)
                && (*is_unread || (may_be_unread && sent.has_certainly_failed()))
        })?;
        Some(format!(
            "the handler ignored {}, so a message may not have arrived: check the status, and retry",
            overlooked.sent.describe()
        ))
    }

    /// A follow-up counts, because a fallback or a snooze is a decision.
    fn is_failure_handled(&self) -> bool {
        self.has_follow_up || self.has_returned_failure || self.allows_failures
    }
}

fn returned_after(failure: &Failure<'_>) -> String {
    format!(
        "the handler returned after {}: retry, or cancel to give up; if that write is optional, set warnings.unhandled_failure = false in the manifest",
        failure.sent.describe()
    )
}
