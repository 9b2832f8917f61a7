//! The response to a captured request that no test case has one for.

use http::HeaderMap;
use md5::{Digest as _, Md5};
use serde_json::{Value, json};

use super::http::ScriptedReply;

/// Returns 200 with `{}`. SQS and SNS get a receipt, without which their clients retry.
pub(super) fn plain_success(headers: &HeaderMap, body: &[u8]) -> ScriptedReply {
    if let Some(xml) = sns_receipt(body) {
        return ScriptedReply::success("text/xml", xml);
    }
    let request = || serde_json::from_slice::<Value>(body).unwrap_or_default();
    let response = match headers.get("x-amz-target").map(|target| target.as_bytes()) {
        Some(b"AmazonSQS.SendMessage") => sqs_receipt(&request()),
        Some(b"AmazonSQS.SendMessageBatch") => {
            let receipts = Vec::from_iter(
                request()["Entries"].as_array().into_iter().flatten().map(sqs_receipt),
            );
            json!({ "Successful": receipts, "Failed": [] })
        }
        _ => json!({}),
    };
    ScriptedReply::success("application/json", response.to_string())
}

fn sqs_receipt(entry: &Value) -> Value {
    let checksum = hex::encode(Md5::digest(entry["MessageBody"].as_str().unwrap_or_default()));
    json!({ "Id": entry["Id"], "MessageId": "captured", "MD5OfMessageBody": checksum })
}

fn sns_receipt(body: &[u8]) -> Option<String> {
    const ID: &str = "<MessageId>captured</MessageId>";
    let fields = || form_urlencoded::parse(body);
    let (_, action) = fields().find(|(name, _)| name == "Action")?;
    let result = match &*action {
        "Publish" => ID.into(),
        "PublishBatch" => {
            let ids = fields().filter(|(name, _)| name.ends_with(".Id"));
            let members =
                String::from_iter(ids.map(|(_, id)| format!("<member><Id>{id}</Id>{ID}</member>")));
            format!("<Successful>{members}</Successful>")
        }
        _ => return None,
    };
    Some(format!("<{action}Response><{action}Result>{result}</{action}Result></{action}Response>"))
}
