//! The SQS actions `SendMessage` and `SendMessageBatch`. Requests and responses are JSON.

use outboxd_plugin::http::{Answer, Request};
use serde_json::{Value, json};

use crate::batch::Receipts;
use crate::outgoing::{Outgoing, md5};
use crate::refusal::{Cause, Refusal};

pub fn request(post: Request, queue_url: &str, message: &Outgoing<'_>) -> Request {
    action(post, "SendMessage", queue_url, parameters(message))
}

/// Builds a `SendMessageBatch` request. Each entry's ID is its position in `messages`.
pub fn batch_request(post: Request, queue_url: &str, messages: &[&Outgoing<'_>]) -> Request {
    let entries = messages.iter().enumerate().map(|(at, message)| {
        let mut entry = parameters(message);
        entry["Id"] = at.to_string().into();
        entry
    });
    action(
        post,
        "SendMessageBatch",
        queue_url,
        Value::from_iter([("Entries", Value::from_iter(entries))]),
    )
}

fn parameters(message: &Outgoing<'_>) -> Value {
    let mut parameters = json!({ "MessageBody": message.body });
    for (name, value) in &message.attributes {
        parameters["MessageAttributes"][name] =
            json!({ "DataType": message.data_type(name), "StringValue": value });
    }
    for (parameter, id) in &message.ids {
        parameters[parameter] = json!(id);
    }
    parameters
}

fn action(post: Request, name: &str, queue_url: &str, mut body: Value) -> Request {
    body["QueueUrl"] = queue_url.into();
    post.header("content-type", "application/x-amz-json-1.0")
        .header("x-amz-target", format!("AmazonSQS.{name}"))
        .body(body.to_string())
}

/// Checks the response to `SendMessage`. A status of 200 is not enough: it must contain a
/// `MessageId`, and the checksum of the body that was `sent`.
pub fn receipt(response: &Answer, sent: &str) -> Result<(), Refusal> {
    let receipt: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if response.status != 200 || !receipt["MessageId"].is_string() {
        return Err(Refusal::of(response.status, &response.text()));
    }
    compare_checksum(&receipt, sent)
}

/// Checks the response to `SendMessageBatch`, which lists the entries in any order. An entry that
/// it leaves out is retried.
pub fn receipts(response: &Answer, sent: &[&Outgoing<'_>]) -> Receipts {
    let lists: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if response.status != 200 || !(lists["Successful"].is_array() || lists["Failed"].is_array()) {
        return Err(Refusal::of(response.status, &response.text()));
    }
    let receipts = sent.iter().enumerate().map(|(at, message)| {
        let id = at.to_string();
        let find = |list: &str| lists[list].as_array()?.iter().find(|entry| entry["Id"] == id);
        match (find("Failed"), find("Successful")) {
            (Some(error), _) => Err(Refusal::of(200, &error.to_string())),
            (None, Some(receipt)) if receipt["MessageId"].is_string() => {
                compare_checksum(receipt, &message.body)
            }
            _ => Err(Refusal::of(200, "the response does not confirm this message")),
        }
    });
    Ok(receipts.collect())
}

fn compare_checksum(receipt: &Value, sent: &str) -> Result<(), Refusal> {
    if receipt["MD5OfMessageBody"] != md5(sent) {
        return Err(Refusal {
            cause: Cause::Other,
            reason: "responded with 200 with the checksum of another body".into(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use outboxd_placeholders::Fields;

    use super::*;
    use crate::settings::Settings;

    #[test]
    fn each_entry_of_a_batch_needs_its_own_receipt() {
        let fields = Fields { id: "m-1", topic: "a", key: None, headers: &[], outbox: || None };
        let message = Outgoing::new(&fields, b"{}", &Settings::default(), false, None).unwrap();
        let body = json!({
            "Successful": [
                { "Id": "2", "MessageId": "b", "MD5OfMessageBody": md5("{}") },
                { "Id": "0", "MessageId": "a", "MD5OfMessageBody": md5("[]") },
            ],
            "Failed": [{ "Id": "1", "Code": "InvalidMessageContents", "SenderFault": true }],
        });
        let response = Answer { status: 200, headers: vec![], body: body.to_string().into() };

        let receipts = receipts(&response, &[&message; 4]).ok().unwrap();

        let causes: Vec<_> = receipts
            .into_iter()
            .map(|receipt| receipt.err().map(|refusal| refusal.cause))
            .collect();
        assert_eq!(causes, [Some(Cause::Other), Some(Cause::Message), None, Some(Cause::Other)]);
    }
}
