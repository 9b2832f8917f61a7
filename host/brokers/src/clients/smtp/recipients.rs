//! Decides from the replies to `RCPT TO` who gets an email.
//!
//! With `partial_delivery`, a recipient whose address is rejected is skipped. But a rejection can
//! be unclear: Exim and qmail reject an unknown mailbox without an enhanced status code, just as
//! they reject a client that may not relay. Such a recipient is skipped only if the server accepts
//! another one, which shows that our account works.

use lettre::Address;

use super::reply::{Reply, Step};
use crate::error::BrokerError;

/// Words which suggest that a rejection is about our account. That can happen even if another
/// recipient was accepted, because of a limit or a rule for remote recipients.
const ABOUT_THE_ACCOUNT: [&str; 9] =
    ["relay", "rcpthosts", "auth", "sender", "limit", "too many", "exceed", "quota", "later"];
/// Words which suggest that the recipient's address doesn't exist.
const ABOUT_THE_ADDRESS: [&str; 7] = [
    "unrouteable",
    "unknown",
    "no such",
    "no mailbox",
    "not exist",
    "not found",
    "mailbox unavailable",
];

pub(super) struct Recipients<'a> {
    /// The setting `partial_delivery`.
    may_skip: bool,
    accepted: Vec<&'a Address>,
    /// The errors of final rejections.
    rejected: Vec<String>,
    unclear: Vec<Unclear<'a>>,
}

/// A permanent rejection without an enhanced status code.
struct Unclear<'a> {
    recipient: &'a Address,
    blames_the_address: bool,
    error: BrokerError,
}

impl<'a> Recipients<'a> {
    pub(super) fn new(may_skip: bool) -> Self {
        Recipients { may_skip, accepted: vec![], rejected: vec![], unclear: vec![] }
    }

    /// Records the reply for one recipient. Fails if the email must be retried, whatever the other
    /// replies are.
    pub(super) fn add(&mut self, recipient: &'a Address, reply: &Reply) -> Result<(), BrokerError> {
        if reply.is_success() {
            self.accepted.push(recipient);
            return Ok(());
        }
        // Remove the quoted address, or one such as `author@…` would count as a mention of "auth".
        let text =
            reply.lines.join(" ").to_lowercase().replace(&recipient.to_string().to_lowercase(), "");
        let mentions = |words: &[&str]| words.iter().any(|word| text.contains(word));
        let has_enhanced_code = text.starts_with("5.");
        // 550 is "mailbox unavailable", and 553 is "mailbox name not allowed".
        let is_unclear = matches!(reply.code, 550 | 553) && !has_enhanced_code;
        match reply.error(Step::Recipient, format_args!("the recipient {recipient}")) {
            // The reply clearly blames this recipient, so a retry would fail too.
            BrokerError::Refused(why) => self.rejected.push(why),
            error if self.may_skip && is_unclear && !mentions(&ABOUT_THE_ACCOUNT) => {
                self.unclear.push(Unclear {
                    recipient,
                    blames_the_address: mentions(&ABOUT_THE_ADDRESS),
                    error,
                });
            }
            error => return Err(error),
        }
        Ok(())
    }

    /// Returns the errors of the recipients that are skipped, or fails if nobody gets the email.
    pub(super) fn conclude(mut self) -> Result<Option<String>, BrokerError> {
        for Unclear { recipient, blames_the_address, error } in self.unclear {
            // Unless the reply blames the address, the server may just be refusing to relay to
            // that domain. Only an accepted recipient in the same domain rules that out.
            let shows_account_works = |other: &&Address| {
                blames_the_address || other.domain().eq_ignore_ascii_case(recipient.domain())
            };
            if !self.accepted.iter().any(shows_account_works) {
                return Err(error);
            }
            self.rejected.push(error.to_string());
        }
        let reasons = self.rejected.join("; ");
        if self.accepted.is_empty() {
            return Err(BrokerError::Refused(reasons));
        }
        if !self.rejected.is_empty() && !self.may_skip {
            let advice = "set partial_delivery = true to send to the other recipients";
            return Err(BrokerError::Refused(format!(
                "no recipient got the email ({advice}): {reasons}"
            )));
        }
        Ok((!self.rejected.is_empty()).then_some(reasons))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The server rejects `author@a.test` with a 550, and then accepts `other`.
    fn decide(
        text: &str,
        other: Option<&str>,
        may_skip: bool,
    ) -> Result<Option<String>, BrokerError> {
        let rejected = "author@a.test".parse().unwrap();
        let other: Option<Address> = other.map(|address| address.parse().unwrap());
        let mut recipients = Recipients::new(may_skip);
        recipients.add(&rejected, &Reply { code: 550, lines: vec![text.into()] })?;
        if let Some(other) = &other {
            recipients.add(other, &Reply { code: 250, lines: vec![] })?;
        }
        recipients.conclude()
    }

    #[test]
    fn an_unclear_rejection_is_skipped_only_if_another_recipient_shows_that_the_account_works() {
        for (text, other, expected) in [
            ("Unrouteable address", Some("b@b.test"), Ok(true)),
            ("<author@a.test>: no such user", Some("b@b.test"), Ok(true)),
            ("Administrative prohibition", Some("b@a.test"), Ok(true)),
            ("Administrative prohibition", Some("b@b.test"), Err("denied")),
            ("Unrouteable address", None, Err("denied")),
            ("relay not permitted", Some("b@b.test"), Err("denied")),
            ("Too many recipients", Some("b@a.test"), Err("denied")),
            ("5.7.1 Access denied", Some("b@a.test"), Err("denied")),
        ] {
            let decided = decide(text, other, true).map(|skipped| skipped.is_some());

            assert_eq!(decided.map_err(|error| error.kind()), expected, "{text} beside {other:?}");
        }
        assert_eq!(
            decide("Unrouteable address", Some("b@a.test"), false).unwrap_err().kind(),
            "denied"
        );
    }
}
