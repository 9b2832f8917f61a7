//! The dead-letter event: a message that outboxd publishes to tell the application that another
//! message was dead-lettered.

use std::collections::BTreeMap;

use serde_json::json;

use crate::endpoint_rules::TENANT_HEADER;
use crate::follow_up::DEAD_LETTER_HEADER;
use crate::{CopyTopic, Draft, ERROR_BYTES_MAX, EndpointCopy, Message, Reason, safe_text};

/// Builds the event about `message`, to be published to `topic`. `error` must already be redacted.
///
/// Returns `None` if the message is itself a dead-letter event or descends from one. Otherwise a
/// failing handler of these events would cause an endless loop. A discarded message has no event
/// either, since it has not failed.
pub fn dead_letter_event(
    topic: &str,
    message: &Message,
    reason: Reason,
    error: &str,
) -> Option<Draft> {
    if has_header(message, DEAD_LETTER_HEADER) || reason == Reason::Discarded {
        return None;
    }
    let id = message.id.to_string();
    let mut data = json!({
        "id": id,
        "topic": &*message.topic,
        "key": message.key,
        "reason": reason.as_str(),
        "error": safe_text(error, ERROR_BYTES_MAX),
    });
    if CopyTopic::is_for_endpoints(&message.topic) {
        let tenant = message
            .headers
            .iter()
            .find(|(name, _)| name == TENANT_HEADER)
            .map(|(_, tenant)| tenant);
        data["tenant"] = json!(tenant);
        data["endpoint_id"] = json!(message.key);
        data["message_id"] = json!(EndpointCopy::restore(message).id.to_string());
    } else if message.shown_id() != message.id {
        data["message_id"] = json!(message.shown_id().to_string());
    }
    Some(Draft {
        topic: topic.into(),
        payload: json!({ "type": "outboxd.message.dead", "data": data }).to_string(),
        headers: BTreeMap::from([(DEAD_LETTER_HEADER.into(), id)]),
        ..Draft::default()
    })
}

/// Returns whether a message is a dead-letter event or a copy of one. A follow-up of an event
/// inherits its header, but doesn't count.
pub fn is_dead_letter_event(message: &Message) -> bool {
    has_header(message, DEAD_LETTER_HEADER) && !has_header(message, Draft::CAUSE_HEADER)
}

fn has_header(message: &Message, name: &str) -> bool {
    message.headers.iter().any(|(known, _)| known == name)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{MessageId, Payload};

    fn publish(draft: Draft) -> Message {
        let id = MessageId(Uuid::nil());
        let payload = Payload::Bytes(draft.payload.into_bytes());
        let headers = draft.headers.into_iter().collect();
        Message {
            id,
            topic: draft.topic.into(),
            key: draft.key,
            payload,
            headers,
            created_at_ms: 0,
        }
    }

    #[test]
    fn neither_an_event_nor_its_descendants_cause_another() {
        let event_about =
            |message: &Message| dead_letter_event("dead", message, Reason::Trap, "failed");
        let event = publish(event_about(&publish(Draft::default())).unwrap());
        let child = publish(Draft::default().caused_by(&event, 9).unwrap());
        let grandchild = publish(Draft::default().caused_by(&child, 9).unwrap());

        assert_eq!([&event, &child, &grandchild].map(event_about), [None, None, None]);
        assert_eq!([&event, &child].map(is_dead_letter_event), [true, false]);
    }
}
