//! Marks the errors with which a server says "slow down". [`SendError`] is a released enum and
//! can't get a variant for them, so the mark is a prefix of the error's text.

use std::borrow::Cow;

use outboxd_core::pacing::Reply;

use crate::mail::Mail;
use crate::message::{Outgoing, SendError};
use crate::options::Protocol;

const MARK: &str = "(throttled) ";

impl SendError {
    /// Marks the error if `is_throttled`.
    pub(crate) fn throttled_if(mut self, is_throttled: bool) -> SendError {
        if is_throttled && let SendError::Unavailable(why) | SendError::Unknown(why) = &mut self {
            why.insert_str(0, MARK);
        }
        self
    }

    /// Returns what the error says about the server's load.
    #[doc(hidden)]
    pub fn reply(&self) -> Reply {
        match self {
            SendError::Unavailable(why) if why.contains(MARK) => Reply::Throttled,
            SendError::Unknown(why) if why.contains(MARK) => Reply::Busy,
            _ => Reply::Other,
        }
    }
}

impl Outgoing {
    /// Returns the name by which this message is paced within its broker. That is its destination,
    /// or the first recipient of an email, because a mail server may defer only some recipients.
    #[doc(hidden)]
    pub fn paced_as(&self, protocol: Protocol) -> Cow<'_, str> {
        if protocol == Protocol::Smtp
            && let Ok(mail) = Mail::of(self)
            && let Some(recipient) = mail.recipients.first()
        {
            return Cow::Owned(recipient.to_string());
        }
        Cow::Borrowed(&self.destination)
    }
}
