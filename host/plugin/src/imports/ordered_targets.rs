//! Recognizes sends to targets that keep each key in order: Kafka, and the FIFO queues and topics
//! of AWS. It passes them to [`crate::order_check`], which warns if outboxd doesn't keep that
//! order.

use outboxd_brokers::Protocol;
use outboxd_core::Message;

use crate::runtime::bindings::outboxd::plugin::brokers::Outgoing;
use crate::runtime::bindings::outboxd::plugin::http::Request;
use crate::runtime::call_state::Call;

impl Call {
    pub(super) fn check_kafka_order(&self, broker: &str, sends: &[Outgoing]) {
        let Some(check) = &self.order_check else { return };
        if sends.iter().all(|send| send.key.is_none())
            || self.egress.protocol_of(broker) != Some(Protocol::Kafka)
        {
            return;
        }
        // The check needs the topic that each send comes from. If a batch has several topics, the
        // send's ID identifies its message.
        let source_of_all = self.first_message_if_same_topic();
        for send in sends.iter().filter(|send| send.key.is_some()) {
            let source = source_of_all.or_else(|| {
                let id: uuid::Uuid = send.id.as_ref()?.parse().ok()?;
                self.messages().find(|message| message.shown_id().0 == id)
            });
            check.check_send(
                || format!("the Kafka topic {:?} of broker {broker:?}", send.destination),
                source,
            );
        }
    }

    pub(super) fn check_fifo_order(&self, request: &Request) {
        let Some(check) = &self.order_check else { return };
        if is_for_sqs_or_sns(&request.headers)
            && self.messages().any(|message| message.key.is_some())
            && let Some(name) = fifo_name(&request.body)
        {
            check.check_send(
                || format!("the FIFO destination {name:?}"),
                self.first_message_if_same_topic(),
            );
        }
    }

    fn messages(&self) -> impl Iterator<Item = &Message> {
        self.batch.as_deref().unwrap_or(self.claim.as_slice()).iter().map(|claim| &claim.message)
    }

    /// Returns the call's first message if all of its messages have the same topic.
    fn first_message_if_same_topic(&self) -> Option<&Message> {
        self.messages()
            .next()
            .filter(|first| self.messages().all(|message| message.topic == first.topic))
    }
}

/// Recognizes the service by its name in the `authorization` header. Both the host's placeholder
/// for a signature and a signature from an AWS SDK contain that name.
fn is_for_sqs_or_sns(headers: &[(String, String)]) -> bool {
    let mut signatures =
        headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("authorization"));
    signatures.any(|(_, value)| value.split([':', '/']).any(|part| matches!(part, "sqs" | "sns")))
}

/// Returns the name of the FIFO queue or topic that a request sends to. The body is JSON or a form.
fn fifo_name(body: &[u8]) -> Option<&str> {
    let body = str::from_utf8(body).ok().filter(|body| body.contains("MessageGroupId"))?;
    let address = match body.split_once("\"QueueUrl\"") {
        // In JSON, the value is the next quoted string.
        Some((_, rest)) => rest.split('"').nth(1)?,
        None => body.split('&').find_map(|field| {
            field.strip_prefix("TopicArn=").or(field.strip_prefix("QueueUrl="))
        })?,
    };
    // The name is the last part of the URL or ARN, whose separators a form percent-encodes.
    let mut name = address;
    for separator in ["/", ":", "%2F", "%3A"] {
        name = name.rsplit(separator).next()?;
    }
    name.ends_with(".fifo").then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_send_to_a_fifo_destination_has_a_name() {
        for (body, expected) in [
            (
                r#"{"MessageGroupId": "7", "QueueUrl": "https://a.test/1/orders.fifo"}"#,
                Some("orders.fifo"),
            ),
            (
                "Action=Publish&TopicArn=arn%3Aaws%3A1%3Aorders.fifo&MessageGroupId=7",
                Some("orders.fifo"),
            ),
            (
                r#"{"MessageBody":"{\"QueueUrl\":\"a.fifo\"}","MessageGroupId":"7","QueueUrl":"/1/fair"}"#,
                None,
            ),
            (r#"{"QueueUrl":"https://a.test/1/orders.fifo"}"#, None),
        ] {
            assert_eq!(fifo_name(body.as_bytes()), expected, "{body}");
        }
    }
}
