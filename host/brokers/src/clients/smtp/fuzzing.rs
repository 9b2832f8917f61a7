//! The SMTP entry point for fuzz tests, which `crate::fuzzing` exports. It is here because it needs
//! this module's private items.

use super::reply::Step;
use super::wire::read_reply;
use crate::BrokerError;

/// Reads a server's reply. Returns its code, and the errors that it would be for a session, a
/// recipient and the content.
pub async fn smtp_reply(mut bytes: &[u8]) -> Option<(u16, [BrokerError; 3])> {
    let reply = read_reply(&mut bytes).await.ok()?;
    Some((
        reply.code,
        [Step::Session, Step::Recipient, Step::Content]
            .map(|step| reply.error(step, "the command")),
    ))
}
