//! A server's reply, and what a negative one means for the email.
//!
//! A reply has a three-digit code, and often an *enhanced status code* such as `5.1.1` (RFC 3463).
//! Its three parts are the class, the subject and the detail.

use std::fmt;

use outboxd_core::safe_text;

use crate::error::BrokerError;

/// The server closes the connection after this reply.
pub(super) const CLOSING: u16 = 421;

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) code: u16,
    pub(super) lines: Vec<String>,
}

/// The part of a transaction that a reply is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The greeting, STARTTLS, the login and the sender.
    Session,
    Recipient,
    Content,
}

impl Reply {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.code)
    }

    /// Whether this is how Exim confirms an email. Operators often hide Exim's name in the
    /// greeting, but rarely change this reply.
    pub(super) fn is_exim_confirmation(&self) -> bool {
        self.lines.last().is_some_and(|line| line.starts_with("OK id="))
    }

    /// The parameters of an extension in a reply to EHLO, in upper case.
    pub(super) fn extension(&self, keyword: &str) -> Option<Vec<String>> {
        // The first line has the server's name, and each further line has one extension.
        self.lines.iter().skip(1).find_map(|line| {
            let mut words = line.split([' ', '=']).map(str::to_ascii_uppercase);
            (words.next()? == keyword).then(|| words.collect())
        })
    }

    /// Returns the error for an unexpected reply to `what`. Only `Refused` is final for the email.
    pub(super) fn error(&self, step: Step, what: impl fmt::Display) -> BrokerError {
        match self.code {
            500.. if self.blames_the_email(step) => {
                BrokerError::Refused(format!("the server rejected {what}: {self}"))
            }
            500.. => BrokerError::Denied(format!("the server rejected {what}: {self}")),
            _ if self.is_throttling(step) => {
                BrokerError::Throttled(format!("the server deferred {what}: {self}"))
            }
            _ => BrokerError::Unavailable(format!("the server deferred {what}: {self}")),
        }
    }

    /// Whether a deferral asks us to slow down. Any 4xx means "try later", so it counts as
    /// throttling unless it is about this one email.
    ///
    /// Greylisting often has the same code as a rate limit, and is recognized only by its text. If
    /// it is mistaken for throttling, it slows only the emails that are paced together with its
    /// recipient.
    fn is_throttling(&self, step: Step) -> bool {
        let text = self.lines.join(" ").to_ascii_lowercase();
        let is_greylisting = text.contains("greylist") || text.contains("graylist");
        // 4.1.x is about an address, 4.2.x a mailbox, 4.6.x the format, and 4.5.3 the number of
        // recipients.
        let is_about_the_email =
            matches!(self.enhanced_code("4."), Some(("1" | "2" | "6", _) | ("5", "3")));
        let is_about_the_session = step == Step::Session || self.code == CLOSING;
        let affects_one_email = is_greylisting || is_about_the_email;
        // An unexpected 2xx or 3xx gets here too.
        let is_deferral = self.code >= 400;
        is_deferral && (is_about_the_session || !affects_one_email)
    }

    /// Returns the subject and the detail of an enhanced status code of this class. For the class
    /// `"5."`, the reply `550 5.1.2 …` gives `("1", "2")`.
    fn enhanced_code(&self, class: &str) -> Option<(&str, &str)> {
        self.lines.first()?.split([' ', ':']).next()?.strip_prefix(class)?.split_once('.')
    }

    /// Whether a rejection is caused by the email itself, so that a retry can't succeed.
    ///
    /// Servers also report a missing login, a forbidden sender or an account's limit in reply to a
    /// recipient or the content, in any words. Blaming the email for that would dead-letter every
    /// email. So only the codes that have no other meaning count.
    fn blames_the_email(&self, step: Step) -> bool {
        match (step, self.enhanced_code("5.")) {
            (Step::Session, _) => false,
            // The recipient's address is wrong.
            (_, Some(("1", "1" | "2" | "3" | "6" | "10"))) => true,
            // The email is too large (5.2.3, 5.3.4), or its format is not accepted (5.6.x).
            (_, Some(("2", "3") | ("3", "4") | ("6", _))) => true,
            // A disabled or full mailbox. After the content, it can be the sender's own.
            (Step::Recipient, Some(("2", "1" | "2"))) => true,
            // The address is malformed, or its user has moved (RFC 5321, 4.2.3).
            (Step::Recipient, None) => matches!(self.code, 501 | 551),
            _ => false,
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code, safe_text(&self.lines.join(" "), 300))
    }
}

#[cfg(test)]
mod tests {
    use super::Step::{Content, Recipient, Session};
    use super::*;

    #[test]
    fn a_deferral_is_throttling_unless_it_is_about_one_email() {
        for (step, code, text, expected) in [
            (Session, 421, "4.4.2 Message submission rate exceeded", true),
            (Session, 432, "4.3.2 Concurrent connections limit exceeded", true),
            (Content, 454, "Throttling failure", true),
            (Content, 421, "4.2.0 Closing", true),
            (Recipient, 451, "4.7.500 Server busy", true),
            (Recipient, 451, "Zu viele Nachrichten", true),
            (Recipient, 451, "4.7.1 Greylisted", false),
            (Recipient, 450, "4.2.0 Try again later", false),
            (Recipient, 450, "4.1.2 Domain not found", false),
            (Recipient, 452, "4.5.3 Too many recipients", false),
            (Content, 250, "OK", false),
        ] {
            let error = Reply { code, lines: vec![text.into()] }.error(step, "it");
            assert_eq!(error.reply().is_refusal(), expected, "{code} {text}");
        }
    }

    #[test]
    fn only_a_code_that_blames_a_recipient_or_the_content_is_final() {
        for (step, code, text, expected) in [
            (
                Recipient,
                550,
                "5.1.1 <sender@a.test>: User unknown in relay recipient table",
                "refused",
            ),
            (Recipient, 550, "no such user", "denied"),
            (Recipient, 501, "malformed address", "refused"),
            (Recipient, 501, "5.1.3 Bad recipient address syntax", "refused"),
            (Content, 552, "5.3.4 Message size exceeds fixed limit", "refused"),
            (Content, 550, "5.6.0 Invalid header", "refused"),
            (Content, 554, "5.7.1 Spam message rejected", "denied"),
            (Content, 554, "Message rejected: Sending paused for this account.", "denied"),
            (Content, 550, "5.4.6 Unusual sending activity detected.", "denied"),
            (Content, 550, "5.7.0 Too many emails per second.", "denied"),
            (Recipient, 550, "Connection frequency limited", "denied"),
            (Session, 550, "no such user", "denied"),
            (Recipient, 530, "Must issue a STARTTLS command first", "denied"),
            (Recipient, 554, "5.7.1 <a@a.test>: Access denied", "denied"),
            (Recipient, 550, "relay not permitted", "denied"),
            (Recipient, 550, "5.1.8 Domain not found", "denied"),
            (Content, 554, "Message rejected: Email address is not verified.", "denied"),
            (Content, 554, "5.2.252 SendAsDenied", "denied"),
            (Content, 550, "5.4.5 Daily limit exceeded", "denied"),
            (
                Content,
                554,
                "Access denied: User `a' is not authorized to perform `ses:SendRawEmail'",
                "denied",
            ),
            (
                Content,
                554,
                "5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException",
                "denied",
            ),
            (Recipient, 552, "5.5.3 Too many recipients", "denied"),
            (Recipient, 552, "5.2.2 Mailbox full", "refused"),
            (Recipient, 450, "4.2.0 Greylisted", "unavailable"),
            (Content, 421, "4.3.2 Shutting down", "unavailable"),
        ] {
            assert_eq!(
                Reply { code, lines: vec![text.into()] }.error(step, "it").kind(),
                expected,
                "{code} {text}"
            );
        }
    }
}
