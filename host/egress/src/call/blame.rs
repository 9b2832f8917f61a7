//! Finds out whether a refusal was caused by one message, or would meet every message of the plugin.
//!
//! A plugin may send to `{header.endpoint}`: a refused endpoint then tells nothing about the plugin, and must not park
//! it for everybody else. The host sees no templates, only the refused value. It searches for that value: a value in
//! the manifest's settings belongs to the plugin, another one in the message belongs to the message, and any other
//! comes from the plugin's code.

use std::borrow::Cow;

use outboxd_core::Message;
use serde_json::Value;

use crate::guard::destination::is_odd;

/// A shorter value would be found in any text.
const VALUE_BYTES_MIN: usize = 2;

/// The cause of a refusal. The plugin's own counts more than a message's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Culprit {
    Message,
    Plugin,
}

/// The part of a request that the host refused.
#[derive(Clone, Copy, Debug)]
pub enum Asked<'a> {
    /// The host of a URL.
    Host(&'a str),
    /// A text that is not a valid URL.
    Url(&'a str),
    /// A header's name or value, or a method.
    Text(&'a str),
    /// Anything that comes from a customer endpoint. It tells nothing about the plugin either.
    Endpoint,
}

/// Tells whether the refused part came from the message.
pub(crate) fn is_the_messages(message: &Message, settings: &[String], asked: Asked<'_>) -> bool {
    let wanted = match asked {
        Asked::Host(host) => host.to_ascii_lowercase(),
        Asked::Url(url) => odd_part(url).to_string(),
        Asked::Text(text) => text.to_string(),
        Asked::Endpoint => return true,
    };
    if wanted.is_empty() || settings.iter().any(|setting| setting.to_ascii_lowercase().contains(&wanted.to_lowercase()))
    {
        return false;
    }
    let values = values(message);
    let mut values = values.iter().filter(|value| value.len() >= VALUE_BYTES_MIN);
    match asked {
        Asked::Host(_) => {
            // As in `https://{header.tenant}.example.com`.
            let first_label = wanted.split('.').next().filter(|label| !label.bytes().all(|byte| byte.is_ascii_digit()));
            values.any(|value| {
                let value = value.to_ascii_lowercase();
                holds(&value, &wanted) || first_label.is_some_and(|label| holds(label, &value))
            })
        }
        _ => values.any(|value| value.contains(&wanted) || wanted.contains(&**value)),
    }
}

/// Tells whether the message holds a placeholder that the settings do not: only they, or the plugin's code, may ask for
/// a secret.
pub(crate) fn asks_for(message: &Message, settings: &[String], placeholder: &str) -> bool {
    !settings.iter().any(|setting| setting.contains(placeholder)) && contains(message, placeholder)
}

/// Returns whether the payload, the key or a header contains `text`.
fn contains(message: &Message, text: &str) -> bool {
    String::from_utf8_lossy(message.payload.as_bytes()).contains(text)
        || values(message).iter().any(|value| value.contains(text))
}

/// The values that a plugin may have put into a request: headers, the key, and every text and number of the payload.
/// The topic is left out: it names a kind of message, and is likely to stand in a target's name.
pub(crate) fn values(message: &Message) -> Vec<Cow<'_, str>> {
    let mut found: Vec<Cow<'_, str>> = message.headers.iter().map(|(_, value)| value.into()).collect();
    found.extend(message.key.as_deref().map(Cow::from));
    let payload = message.payload.as_bytes();
    let text = || Value::String(String::from_utf8_lossy(payload).into_owned());
    let mut left = vec![serde_json::from_slice(payload).unwrap_or_else(|_| text())];
    while let Some(value) = left.pop() {
        match value {
            Value::String(text) => found.push(text.into()),
            Value::Number(number) => found.push(number.to_string().into()),
            Value::Array(values) => left.extend(values),
            Value::Object(fields) => left.extend(fields.into_iter().map(|(_, value)| value)),
            Value::Null | Value::Bool(_) => {}
        }
    }
    found
}

/// Tells whether `text` holds `part` as a whole word or name.
fn holds(text: &str, part: &str) -> bool {
    let goes_on = |char: Option<char>| char.is_some_and(char::is_alphanumeric);
    text.match_indices(part)
        .any(|(at, _)| !goes_on(text[..at].chars().next_back()) && !goes_on(text[at + part.len()..].chars().next()))
}

/// The part that spoils a URL: the first with a character that no URL may have, else the part that should name the
/// host.
fn odd_part(url: &str) -> &str {
    let mut parts = url.split(['/', '?', '&', '=', '#']);
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    parts.find(|part| is_odd(part)).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use outboxd_core::{MessageId, Payload};
    use uuid::Uuid;

    use super::*;

    fn message(endpoint: &str, payload: &str) -> Message {
        Message {
            id: MessageId(Uuid::nil()),
            topic: "orders".into(),
            key: Some("customer 7".into()),
            payload: Payload::Bytes(payload.as_bytes().to_vec()),
            headers: vec![("endpoint".into(), endpoint.into())],
            created_at_ms: 0,
        }
    }

    fn blamed(message: &Message, setting: &str, asked: Asked<'_>) -> bool {
        is_the_messages(message, &[setting.into()], asked)
    }

    #[test]
    fn a_host_that_a_message_names_is_the_messages_and_one_of_the_settings_or_the_code_is_not() {
        let message = message("https://Hooks.example.com/refused", "{\"site\": \"https://shop.example.net/a\"}");

        assert!(blamed(&message, "{header.endpoint}", Asked::Host("hooks.example.com")));
        assert!(blamed(&message, "", Asked::Host("shop.example.net")));
        assert!(!blamed(&message, "https://hooks.example.com/x", Asked::Host("hooks.example.com")));
        for other in ["api.example.com", "example.com.evil.test", "s.example.com", "orders.internal"] {
            assert!(!blamed(&message, "", Asked::Host(other)), "{other}");
        }
    }

    #[test]
    fn a_host_whose_first_label_a_message_names_is_the_messages_too() {
        let message = message("acme", "{\"tenant\": 42, \"kind\": \"example\"}");

        assert!(blamed(&message, "https://{header.endpoint}.example.com", Asked::Host("acme.example.com")));
        assert!(blamed(&message, "", Asked::Host("tenant-42.example.com")));
        assert!(!blamed(&message, "", Asked::Host("api.example.com")));
        assert!(!blamed(&message, "", Asked::Host("42.0.0.1")));
    }

    #[test]
    fn a_url_or_a_header_that_a_message_spoiled_is_the_messages() {
        let message = message("hooks.example.com:x/a", "{\"note\": \"two\\nlines\"}");

        assert!(blamed(&message, "{header.endpoint}", Asked::Url("hooks.example.com:x/a")));
        assert!(blamed(&message, "https://a.test/{key}", Asked::Url("https://a.test/customer 7/x")));
        assert!(!blamed(&message, "https://a b.test/{key}", Asked::Url("https://a b.test/7")));
        assert!(!blamed(&message, "", Asked::Url("")));
        assert!(blamed(&message, "", Asked::Text("Note: two\nlines")));
        assert!(!blamed(&message, "", Asked::Text("x\ny")));
    }
}
