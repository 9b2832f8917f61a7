//! Collects the results of a call's requests, which feed into its error message and outcome.

use std::sync::atomic::Ordering;
use std::time::Duration;

use outboxd_base::redact::Redactor;
use outboxd_core::failure::Contacts;
use outboxd_core::{Clues, Message, Outcome, Target};

use super::blame::{self, Asked, Culprit};
use super::budget::CallEgress;
use super::error::EgressError;
use super::exchanges::{BrokerSend, Exchanges};
use crate::mock::http::Script;

impl CallEgress {
    /// Redacts the credentials that this instance has sent or received.
    pub fn redactor(&self) -> Redactor {
        self.redactor.clone()
    }

    /// Notes that a request failed.
    pub fn note(&self, error: &EgressError) {
        self.note_about(error, Asked::Text(""));
    }

    /// Records a failed request together with the part of it that caused the failure.
    pub(crate) fn note_about(&self, error: &EgressError, asked: Asked<'_>) {
        self.target_status.lock().note(error);
        self.remember(error);
        let made_of = |message: &Message| blame::is_the_messages(message, &self.gateway.settings, asked);
        let culprit = if error.is_too_large() || (error.is_caused_by_guest() && self.messages().any(made_of)) {
            Culprit::Message
        } else if error.is_caused_by_guest() {
            Culprit::Plugin
        } else {
            return;
        };
        let mut worst = self.culprit.lock();
        *worst = (*worst).max(Some(culprit));
    }

    pub(crate) fn noted(&self, error: EgressError) -> EgressError {
        self.noted_about(error, Asked::Text(""))
    }

    pub fn noted_about(&self, error: EgressError, asked: Asked<'_>) -> EgressError {
        self.note_about(&error, asked);
        error
    }

    /// Tells whether the message caused every refusal of this call.
    pub fn message_is_to_blame(&self) -> bool {
        *self.culprit.lock() == Some(Culprit::Message)
    }

    /// Saves an error for the outcome's error message, however the guest handles it.
    pub fn remember(&self, error: &EgressError) {
        if let EgressError::Unavailable(why) = error {
            self.unavailable.lock().push(why.clone());
        }
        if matches!(error, EgressError::FirstByteTimeout | EgressError::BetweenBytesTimeout | EgressError::Timeout) {
            self.timed_out.store(true, Ordering::Relaxed);
        }
        let kept = if error.is_refusal() { &self.refusal } else { &self.failure };
        *kept.lock() = Some(error.to_string());
    }

    /// What the relay lacked for one of this call's requests, if anything.
    pub fn unavailable(&self) -> Option<String> {
        self.unavailable.lock().last().cloned()
    }

    /// The host's last refusal in this call.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    /// Returns whether the host rejected a request of this call: for a grant, a budget, or its form.
    pub fn has_refused(&self) -> bool {
        self.refusal.lock().is_some() || self.culprit.lock().is_some()
    }

    /// Returns whether a target took too long to respond to one of this call's requests.
    pub fn has_timed_out(&self) -> bool {
        self.timed_out.load(Ordering::Relaxed)
    }

    /// Returns whether the guest contacted any target, including over a connection from an earlier call.
    pub fn has_asked(&self) -> bool {
        self.requests_left.load(Ordering::Relaxed) < self.requests_max
            || self.upload_left.load(Ordering::Relaxed) < self.upload_max
    }

    /// Returns whether the call may have changed something at a target. The host can't tell what raw TCP does, so any
    /// byte counts.
    pub fn had_effects(&self) -> bool {
        self.effects.load(Ordering::Relaxed) > 0 || self.may_have_used_tcp()
    }

    /// Returns how many writes may have had an effect, since their target didn't reject them as invalid. `None` if unknown.
    #[doc(hidden)]
    pub fn writes(&self) -> Option<usize> {
        let writes = self.effects.load(Ordering::Relaxed).saturating_sub(self.rejected.load(Ordering::Relaxed));
        (!self.may_have_used_tcp()).then_some(writes as usize)
    }

    pub(crate) fn may_have_used_tcp(&self) -> bool {
        self.grants_tcp() && self.upload_left.load(Ordering::Relaxed) < self.upload_max
    }

    /// Takes the list of what the call has used.
    pub fn take_contacts(&self) -> Contacts {
        std::mem::take(&mut self.contacts.lock())
    }

    /// The target of the last response if it is a redirect, or else the error of the last request that failed.
    pub fn failure(&self) -> Option<String> {
        self.last_response.redirect().or_else(|| self.failure.lock().clone())
    }

    /// The state of the targets, as the call's requests saw it.
    pub fn target(&self) -> Target {
        self.target_status.lock().target()
    }

    /// The longest retry delay that a target requested.
    pub fn retry_after(&self) -> Option<Duration> {
        self.target_status.lock().retry_after()
    }

    /// Redacts the error of an outcome.
    pub fn redact(&self, outcome: &mut Outcome) {
        match outcome {
            Outcome::Success => {}
            Outcome::Retry { error, .. }
            | Outcome::Cancel { error }
            | Outcome::Fault { error, .. }
            | Outcome::Refused { error, .. } => *error = self.redactor.redact(error),
        }
    }

    /// The last request of a call that has failed.
    pub fn clues(&self, outcome: &Outcome) -> Option<Box<Clues>> {
        match outcome {
            Outcome::Success => None,
            _ => self.last_response.clues(self.refusal.lock().is_some()),
        }
    }

    /// The status and the redacted start of the response to the last request. Customers see those of an endpoint copy, so
    /// there only requests to the endpoint count.
    pub fn last_response(&self) -> (Option<u16>, Option<String>) {
        if self.recipient.is_some() { self.last_response.shown_to_customer() } else { self.last_response.shown() }
    }
}

impl Script {
    /// The messages that a call has sent to brokers that confirm all.
    pub fn confirmed(&self) -> Vec<BrokerSend> {
        let exchanges = Exchanges::default();
        for (broker, message) in self.brokers.sent() {
            exchanges.list_send(&broker, &message, &Ok(()), Duration::ZERO);
        }
        exchanges.take_sends()
    }
}
