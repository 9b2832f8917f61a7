//! Combines the settings and a message into an email. The host validates it and writes the MIME.

use std::collections::BTreeMap;

use outboxd_plugin::Message;
use outboxd_plugin::broker::Outgoing;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::settings::{Mailbox, Settings};
use outboxd_payload_template::{Object, value_at};

/// Fails if the message lacks a value that the settings ask for.
pub fn outgoing(message: &Message, settings: &Settings) -> Result<Outgoing, String> {
    let mut fields = BTreeMap::from([("from_name", raw(settings.from.name.text(message)?.into()))]);
    for (name, list) in &settings.addresses {
        let mailbox = |Mailbox { name, address }: &Mailbox| {
            Ok(json!({"name": name.text(message)?, "address": address.text(message)?}))
        };
        fields.insert(name, raw(list.iter().map(mailbox).collect::<Result<_, String>>()?));
    }
    for (name, template) in &settings.texts {
        let text = if name == "html" { template.html(message)? } else { template.text(message)? };
        fields.insert(name, raw(text.into()));
    }
    if let Some(path) = &settings.attachments {
        fields.insert(
            "attachments",
            value_at(message, path).map_or_else(|| raw(Value::Null), RawValue::to_owned),
        );
    }
    add_from_payload(&mut fields, &message.payload)?;
    let headers =
        settings.headers.iter().map(|(name, value)| Ok((name.clone(), value.text(message)?)));
    Ok(Outgoing {
        destination: settings.from.address.text(message)?,
        key: None,
        id: None,
        headers: headers.collect::<Result<_, String>>()?,
        body: serde_json::to_vec(&fields).ok(),
    })
}

/// Fills in the email's remaining fields from the payload. If the settings have `to`, they define
/// all recipients, and if they have `text` or `html`, all content. So a payload that happens to
/// have a field `bcc` or `html` adds nothing.
fn add_from_payload(
    fields: &mut BTreeMap<&str, Box<RawValue>>,
    payload: &[u8],
) -> Result<(), String> {
    let has_recipients = fields.contains_key("to");
    let has_content = fields.contains_key("text") || fields.contains_key("html");
    let payload: Object<'_> =
        match serde_json::from_slice(payload) {
            Ok(payload) => payload,
            Err(_) if has_recipients && has_content => return Ok(()),
            Err(_) => return Err(
                r#"the payload must be a JSON object with "to", "subject" and "text" or "html""#
                    .into(),
            ),
        };
    let recipients = ["to", "cc", "bcc", "reply_to"].into_iter().filter(|_| !has_recipients);
    let content = ["text", "html", "attachments"].into_iter().filter(|_| !has_content);
    for name in recipients.chain(content).chain(["subject"]) {
        let spelled_otherwise = || {
            payload.iter().find(|(given, _)| is_spelling_of(given, name)).map(|(_, value)| value)
        };
        if let Some(value) = payload.get(name).or_else(spelled_otherwise) {
            fields.entry(name).or_insert_with(|| (*value).to_owned());
        }
    }
    Ok(())
}

/// Accepts `replyTo`, `ReplyTo` and `reply-to` for `reply_to`, as other languages' serializers
/// write it.
fn is_spelling_of(given: &str, name: &str) -> bool {
    given.replace(['_', '-'], "").eq_ignore_ascii_case(&name.replace('_', ""))
}

/// Lists the payload's fields that are not email fields and that no setting uses.
/// Returns none if the settings have `to`, `text` or `html`: the payload is then an ordinary event,
/// not an email.
pub fn unknown_fields(message: &Message, settings: &[(String, String)]) -> Vec<String> {
    const FIELDS: [&str; 8] =
        ["to", "cc", "bcc", "reply_to", "subject", "text", "html", "attachments"];
    let is_event = settings.iter().any(|(name, _)| ["to", "text", "html"].contains(&name.as_str()));
    let payload: Object<'_> =
        serde_json::from_slice(&message.payload).ok().filter(|_| !is_event).unwrap_or_default();
    let is_used = |given: &str| {
        FIELDS.iter().any(|name| is_spelling_of(given, name))
            || settings.iter().any(|(_, value)| value.contains(&format!("{{payload.{given}")))
    };
    payload.keys().filter(|given| !is_used(given)).map(ToString::to_string).collect()
}

fn raw(value: Value) -> Box<RawValue> {
    to_raw_value(&value).expect("a JSON value can be written")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn email(settings: &[(&str, &str)], payload: &str) -> Result<Value, String> {
        let entries = [("broker", "mail"), ("from", "shop@a.test")].iter().chain(settings);
        let settings =
            Settings::parse(entries.map(|(name, value)| (name.to_string(), value.to_string())))?;
        Ok(serde_json::from_slice(&outgoing(&message(payload), &settings)?.body.unwrap()).unwrap())
    }

    fn message(payload: &str) -> Message {
        let id = "m-1".into();
        let topic = "orders".into();
        let payload = payload.into();
        Message { id, topic, key: None, payload, headers: vec![], attempt: 1, created_at_ms: 0 }
    }

    #[test]
    fn a_field_is_used_in_any_spelling_or_else_reported() {
        let payload = r#"{"To": "a@a.test", "replyTo": "b@a.test", "order": 7, "tags": []}"#;
        let ignored = |name: &str, value: &str| {
            unknown_fields(&message(payload), &[(name.into(), value.into())])
        };

        assert_eq!(
            email(&[], payload).unwrap(),
            json!({"from_name": "", "to": "a@a.test", "reply_to": "b@a.test"})
        );
        assert_eq!(ignored("subject", "Order {payload.order}"), ["tags"]);
        assert_eq!(ignored("text", "Hello"), [""; 0]);
    }

    #[test]
    fn the_payload_fills_only_fields_that_the_settings_do_not_define() {
        let payload = r#"{"to": "a@a.test", "bcc": "b@a.test", "subject": "S", "html": "H", "from": "x@a.test"}"#;

        let open = email(&[("bcc", "")], payload).unwrap();
        let fixed =
            email(&[("to", r#""Doe, J" <j@a.test>, k@a.test"#), ("text", "{topic}")], payload)
                .unwrap();

        assert_eq!(
            open,
            json!({"from_name": "", "to": "a@a.test", "bcc": [], "subject": "S", "html": "H"})
        );
        let to =
            json!([{"name": "Doe, J", "address": "j@a.test"}, {"name": "", "address": "k@a.test"}]);
        assert_eq!(fixed, json!({"from_name": "", "to": to, "subject": "S", "text": "orders"}));
    }

    #[test]
    fn values_keep_their_digits_and_are_escaped_in_html() {
        let html = "<style>p {margin: 0}</style>{payload.buyer.name} {payload.total}";
        let payload = r#"{"buyer": {"name": "<b>{id}&"}, "total": 12.50}"#;

        let email = email(&[("html", html)], payload).unwrap();

        assert_eq!(email["html"], "<style>p {margin: 0}</style>&lt;b&gt;{id}&amp; 12.50");
    }

    #[test]
    fn invalid_settings_and_payloads_are_reported() {
        for (name, value, expected) in [
            ("too", "a@a.test", "unknown setting \"too\""),
            ("to", "Doe, J <j@a.test>", "must look like"),
            ("subject", "{order}", "{payload.FIELD}"),
            ("subject", "{payload.order}", "the payload has no \"order\""),
            ("to", "{payload.list}", "must be a string"),
            ("text", "{{secret:KEY}}", "for HTTP only"),
            ("attachments", "a.pdf", "{payload.files}"),
        ] {
            let error =
                email(&[(name, value)], r#"{"order": null, "list": ["a@a.test", "b@a.test"]}"#)
                    .unwrap_err();

            assert!(error.contains(expected), "{error}");
        }
    }
}
