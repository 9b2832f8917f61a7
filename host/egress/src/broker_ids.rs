//! Assigns IDs to the messages that one call sends to brokers. It does no I/O.
//!
//! NATS and Redis deduplicate by ID: they confirm a message whose ID they already know, and drop
//! it. So a retry must send a message under the same ID, and two different messages must never
//! share one.
//!
//! [`SendIds::assign`] chooses the ID of a single send, and `note_failure` follows if it fails.
//! Messages that are sent in bulk already have IDs, so they use only `reserve` and `release`.

use std::collections::BTreeSet;

use outboxd_brokers::{Outgoing, SendError};
use outboxd_core::safe_text;

/// The message IDs that one call has used.
#[derive(Default)]
pub struct SendIds {
    /// The idempotency key that IDs are generated from. It changes after each checkpoint.
    id_prefix: String,
    /// The number of IDs that were generated from that key.
    generated_count: u32,
    /// The broker and the ID of each message so far.
    used: BTreeSet<(String, String)>,
    /// The messages that were not confirmed, each with its broker. If the handler sends such a
    /// message again, it keeps its ID. Otherwise the IDs of later messages would differ from
    /// attempt to attempt.
    failed: Vec<(String, Outgoing)>,
}

impl SendIds {
    /// Sets `message.id` to `explicit_id`, if the handler chose an ID. Otherwise it generates the
    /// next ID from `id_prefix`, which is the idempotency key: `KEY`, `KEY-2`, `KEY-3` and so on.
    /// Fails if the ID is already in use.
    pub fn assign(
        &mut self,
        id_prefix: String,
        broker: &str,
        explicit_id: Option<String>,
        message: &mut Outgoing,
    ) -> Result<(), SendError> {
        if id_prefix != self.id_prefix {
            self.id_prefix = id_prefix;
            self.generated_count = 0;
        }
        // A message repeats a failed one if the handler gave both the same ID. Without an ID from
        // the handler, it must have the same idempotency key and be equal except for its ID.
        let is_same_message = |(earlier_broker, earlier): &(String, Outgoing)| {
            earlier_broker == broker
                && match &explicit_id {
                    Some(id) => *id == earlier.id,
                    None => {
                        earlier.id.starts_with(&self.id_prefix)
                            && *earlier == Outgoing { id: earlier.id.clone(), ..message.clone() }
                    }
                }
        };
        if let Some(index) = self.failed.iter().position(is_same_message) {
            let (_, earlier) = self.failed.remove(index);
            message.id = earlier.id;
            return Ok(());
        }
        message.id = explicit_id.unwrap_or_else(|| {
            self.generated_count += 1;
            if self.generated_count == 1 {
                self.id_prefix.clone()
            } else {
                format!("{}-{}", self.id_prefix, self.generated_count)
            }
        });
        self.reserve(broker, &message.id)
    }

    /// Marks an ID as used. Fails if this call has already used it for this broker.
    pub fn reserve(&mut self, broker: &str, id: &str) -> Result<(), SendError> {
        if self.used.insert((broker.into(), id.into())) {
            return Ok(());
        }
        let id = safe_text(id, 100);
        Err(SendError::Refused(format!(
            "broker {broker:?}: this call has sent id {id:?} already; give each message its own"
        )))
    }

    /// Allows a reserved id again, because its message was not confirmed.
    pub fn release(&mut self, broker: &str, id: String) {
        self.used.remove(&(broker.into(), id));
    }

    /// Remembers a message that was not confirmed, so that it keeps its ID if it is sent again.
    pub fn note_failure(&mut self, broker: &str, message: Outgoing) {
        self.failed.push((broker.into(), message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message_with_id(
        ids: &mut SendIds,
        id_prefix: &str,
        destination: &str,
        explicit_id: Option<&str>,
    ) -> Result<Outgoing, SendError> {
        let mut message = Outgoing { destination: destination.into(), ..Outgoing::default() };
        ids.assign(id_prefix.into(), "events", explicit_id.map(String::from), &mut message)
            .map(|()| message)
    }

    #[test]
    fn the_numbering_restarts_after_each_checkpoint() {
        let mut ids = SendIds::default();

        let sent = ["M", "M", "M", "M-s1", "M-s1"]
            .map(|id_prefix| message_with_id(&mut ids, id_prefix, "a", None).unwrap().id);

        assert_eq!(sent, ["M", "M-2", "M-3", "M-s1", "M-s1-2"]);
    }

    #[test]
    fn a_failed_message_keeps_its_id_and_no_other_gets_it() {
        let mut ids = SendIds::default();
        let failed = message_with_id(&mut ids, "M", "a", None).unwrap();
        ids.note_failure("events", failed);

        let sent = ["b", "a", "a"]
            .map(|destination| message_with_id(&mut ids, "M", destination, None).unwrap().id);

        assert_eq!(sent, ["M-2", "M", "M-3"]);
    }

    #[test]
    fn an_id_is_refused_a_second_time_unless_its_send_failed() {
        let mut ids = SendIds::default();
        let failed = message_with_id(&mut ids, "M", "a", Some("own")).unwrap();
        ids.note_failure("events", failed);

        assert!(message_with_id(&mut ids, "M", "a", Some("own")).is_ok());
        assert!(matches!(
            message_with_id(&mut ids, "M", "b", Some("own")),
            Err(SendError::Refused(_))
        ));
    }
}
