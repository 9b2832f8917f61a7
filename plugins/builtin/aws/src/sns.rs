//! The SNS actions `Publish` and `PublishBatch`. A request is a URL-encoded form, and a response is
//! XML.

use outboxd_placeholders::percent_encoded;
use outboxd_plugin::http::{Answer, Request};

use crate::batch::Receipts;
use crate::outgoing::Outgoing;
use crate::refusal::{Refusal, element};

pub fn request(post: Request, topic_arn: &str, message: &Outgoing<'_>) -> Request {
    let mut form = Form::new("Publish", topic_arn);
    form.add_message("", message);
    form.into_body_of(post)
}

/// Builds a `PublishBatch` request. Each entry's ID is its position in `messages`.
pub fn batch_request(post: Request, topic_arn: &str, messages: &[&Outgoing<'_>]) -> Request {
    let mut form = Form::new("PublishBatch", topic_arn);
    for (at, message) in messages.iter().enumerate() {
        let prefix = format!("PublishBatchRequestEntries.member.{}.", at + 1);
        form.add(&prefix, "Id", &at.to_string());
        form.add_message(&prefix, message);
    }
    form.into_body_of(post)
}

struct Form(String);

impl Form {
    fn new(action: &str, topic_arn: &str) -> Form {
        let mut form = Form(format!("Action={action}&Version=2010-03-31"));
        form.add("", "TopicArn", topic_arn);
        form
    }

    fn add(&mut self, prefix: &str, parameter: &str, value: &str) {
        let value =
            percent_encoded(value, |byte| byte.is_ascii_alphanumeric() || b"-._~ ".contains(&byte));
        self.0.extend(["&", prefix, parameter, "=", &value.replace(' ', "+")]);
    }

    fn add_message(&mut self, prefix: &str, message: &Outgoing<'_>) {
        for (number, (name, value)) in (1..).zip(&message.attributes) {
            let data_type = message.data_type(name);
            for (part, text) in [
                ("Name", name.as_str()),
                ("Value.DataType", data_type),
                ("Value.StringValue", value),
            ] {
                self.add(prefix, &format!("MessageAttributes.entry.{number}.{part}"), text);
            }
        }
        for (parameter, id) in &message.ids {
            self.add(prefix, parameter, id);
        }
        self.add(prefix, "Message", &message.body);
    }

    fn into_body_of(self, post: Request) -> Request {
        post.header("content-type", "application/x-www-form-urlencoded; charset=utf-8").body(self.0)
    }
}

/// Checks the response to `Publish`. A status of 200 is not enough: it must contain a `MessageId`.
pub fn receipt(response: &Answer) -> Result<(), Refusal> {
    let text = response.text();
    if response.status == 200 && has_id(&text) {
        Ok(())
    } else {
        Err(Refusal::of(response.status, &text))
    }
}

/// Checks the response to `PublishBatch`, which lists the entries in any order. An entry that it
/// leaves out is retried.
pub fn receipts(response: &Answer, count: usize) -> Receipts {
    let text = response.text();
    let failed = element(&text, "Failed");
    let successful = element(&text, "Successful");
    if response.status != 200 || failed.or(successful).is_none() {
        return Err(Refusal::of(response.status, &text));
    }
    let receipts = (0..count).map(|at| match (member(failed, at), member(successful, at)) {
        (Some(error), _) => Err(Refusal::of(200, error)),
        (None, Some(receipt)) if has_id(receipt) => Ok(()),
        _ => Err(Refusal::of(200, "the response does not confirm this message")),
    });
    Ok(receipts.collect())
}

fn member(list: Option<&str>, at: usize) -> Option<&str> {
    let id = at.to_string();
    list?.split("<member>").find(|member| element(member, "Id") == Some(&id))
}

fn has_id(xml: &str) -> bool {
    element(xml, "MessageId").is_some_and(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusal::Cause;

    #[test]
    fn each_entry_of_a_batch_needs_its_own_receipt() {
        let body = "<PublishBatchResult><Failed>\
            <member><Code>Throttled</Code><Message>slow down</Message><Id>2</Id></member></Failed><Successful>\
            <member><MessageId>b</MessageId><Id>1</Id></member><member><Id>0</Id></member></Successful></PublishBatchResult>";
        let response = Answer { status: 200, headers: vec![], body: body.into() };

        let receipts = receipts(&response, 4).ok().unwrap();

        let causes: Vec<_> = receipts
            .into_iter()
            .map(|receipt| receipt.err().map(|refusal| refusal.cause))
            .collect();
        assert_eq!(causes, [Some(Cause::Other), None, Some(Cause::Throttling), Some(Cause::Other)]);
    }
}
