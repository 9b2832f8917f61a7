//! Entry points for `tests/fuzz`. They are not a public API.

use crate::BrokerError;
pub use crate::clients::smtp::fuzzing::smtp_reply;
use crate::mail::Mail;
use crate::message::Outgoing;

/// Converts a message for an SMTP server. Returns its recipients and the formatted email.
pub fn email(message: &Outgoing) -> Result<(Vec<String>, Vec<u8>), BrokerError> {
    let mail = Mail::of(message)?;
    Ok((mail.recipients.iter().map(ToString::to_string).collect(), mail.formatted()))
}
