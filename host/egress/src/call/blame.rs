//! Decides whether a message or the plugin is to blame when the host refuses a request.
//!
//! A plugin may take its URL from each message, as with the setting `{header.endpoint}`. If the
//! host refuses that URL, only this message is bad. Blaming the plugin could park it for all other
//! messages.
//!
//! The host doesn't see how the plugin built the request, only the value that it refused. So it
//! searches for that value:
//!
//! 1. If the manifest's settings contain it, the plugin is to blame.
//! 2. Otherwise, if the message contains it, the message is to blame.
//! 3. Otherwise it comes from the plugin's code, so the plugin is to blame.

use std::borrow::Cow;

use outboxd_core::Message;
use serde_json::Value;

use crate::guard::destination::has_ambiguous_chars;

/// Shorter values of a message are ignored, because they would match almost any string.
const VALUE_BYTES_MIN: usize = 2;

/// Who is to blame for a refusal. If a call has several refusals, the greatest value wins, which is
/// `Plugin`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Culprit {
    Message,
    Plugin,
}

/// The part of a request that the host refused. It is used to decide whether the message or the
/// plugin is to blame.
#[derive(Clone, Copy, Debug)]
pub enum Asked<'a> {
    /// The host of a URL.
    Host(&'a str),
    /// A string that is not a valid URL.
    Url(&'a str),
    /// A header's name or value, or a method.
    Text(&'a str),
    /// Anything that comes from a customer endpoint. The plugin is never blamed for it.
    Endpoint,
}

/// Returns whether the refused part of a request came from the message.
pub(crate) fn came_from_message(message: &Message, settings: &[String], asked: Asked<'_>) -> bool {
    let refused = match asked {
        Asked::Host(host) => host.to_ascii_lowercase(),
        Asked::Url(url) => invalid_url_part(url).to_string(),
        Asked::Text(text) => text.to_string(),
        Asked::Endpoint => return true,
    };
    let is_in_settings = settings
        .iter()
        .any(|setting| setting.to_ascii_lowercase().contains(&refused.to_lowercase()));
    if refused.is_empty() || is_in_settings {
        return false;
    }
    let values = message_values(message);
    let mut values = values.iter().filter(|value| value.len() >= VALUE_BYTES_MIN);
    match asked {
        Asked::Host(_) => {
            // The message may supply only the host's first label, as in
            // `https://{header.tenant}.example.com`. A label of digits may be part of an IP
            // address.
            let first_label = refused
                .split('.')
                .next()
                .filter(|label| !label.bytes().all(|byte| byte.is_ascii_digit()));
            values.any(|value| {
                let value = value.to_ascii_lowercase();
                contains_word(&value, &refused)
                    || first_label.is_some_and(|label| contains_word(label, &value))
            })
        }
        _ => values.any(|value| value.contains(&refused) || refused.contains(&**value)),
    }
}

/// Returns whether the message contains a secret's placeholder that the settings don't contain.
/// Only the settings and the plugin's code may ask for a secret.
pub(crate) fn supplies_placeholder(
    message: &Message,
    settings: &[String],
    placeholder: &str,
) -> bool {
    !settings.iter().any(|setting| setting.contains(placeholder))
        && message_contains(message, placeholder)
}

/// Returns whether the payload, the key or a header contains `text`.
fn message_contains(message: &Message, text: &str) -> bool {
    String::from_utf8_lossy(message.payload.as_bytes()).contains(text)
        || message_values(message).iter().any(|value| value.contains(text))
}

/// Returns the values that a plugin may have copied into a request: the headers, the key, and every
/// string and number in the payload. The topic is left out, because it names a kind of message and
/// is likely to appear in a target's name.
pub(crate) fn message_values(message: &Message) -> Vec<Cow<'_, str>> {
    let mut found: Vec<Cow<'_, str>> =
        message.headers.iter().map(|(_, value)| value.into()).collect();
    found.extend(message.key.as_deref().map(Cow::from));
    let payload = message.payload.as_bytes();
    let text = || Value::String(String::from_utf8_lossy(payload).into_owned());
    let mut unvisited = vec![serde_json::from_slice(payload).unwrap_or_else(|_| text())];
    while let Some(value) = unvisited.pop() {
        match value {
            Value::String(text) => found.push(text.into()),
            Value::Number(number) => found.push(number.to_string().into()),
            Value::Array(values) => unvisited.extend(values),
            Value::Object(fields) => unvisited.extend(fields.into_iter().map(|(_, value)| value)),
            Value::Null | Value::Bool(_) => {}
        }
    }
    found
}

/// Returns whether `text` contains `part` with no letter or digit directly before or after it.
fn contains_word(text: &str, part: &str) -> bool {
    let is_word_char = |char: Option<char>| char.is_some_and(char::is_alphanumeric);
    text.match_indices(part).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        let after = text[at + part.len()..].chars().next();
        !is_word_char(before) && !is_word_char(after)
    })
}

/// Returns the part that makes a URL invalid: the first one with a forbidden character, or else the
/// part where the host should be.
fn invalid_url_part(url: &str) -> &str {
    let mut parts = url.split(['/', '?', '&', '=', '#']);
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    parts.find(|part| has_ambiguous_chars(part)).unwrap_or(host)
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

    fn is_blamed(message: &Message, setting: &str, asked: Asked<'_>) -> bool {
        came_from_message(message, &[setting.into()], asked)
    }

    #[test]
    fn the_message_is_blamed_for_a_host_that_it_contains_and_the_settings_do_not() {
        let message = message(
            "https://Hooks.example.com/refused",
            "{\"site\": \"https://shop.example.net/a\"}",
        );

        assert!(is_blamed(&message, "{header.endpoint}", Asked::Host("hooks.example.com")));
        assert!(is_blamed(&message, "", Asked::Host("shop.example.net")));
        assert!(!is_blamed(
            &message,
            "https://hooks.example.com/x",
            Asked::Host("hooks.example.com")
        ));
        for other in
            ["api.example.com", "example.com.evil.test", "s.example.com", "orders.internal"]
        {
            assert!(!is_blamed(&message, "", Asked::Host(other)), "{other}");
        }
    }

    #[test]
    fn the_message_is_blamed_for_a_host_whose_first_label_it_contains() {
        let message = message("acme", "{\"tenant\": 42, \"kind\": \"example\"}");

        assert!(is_blamed(
            &message,
            "https://{header.endpoint}.example.com",
            Asked::Host("acme.example.com")
        ));
        assert!(is_blamed(&message, "", Asked::Host("tenant-42.example.com")));
        assert!(!is_blamed(&message, "", Asked::Host("api.example.com")));
        assert!(!is_blamed(&message, "", Asked::Host("42.0.0.1")));
    }

    #[test]
    fn the_message_is_blamed_for_a_url_or_header_that_it_made_invalid() {
        let message = message("hooks.example.com:x/a", "{\"note\": \"two\\nlines\"}");

        assert!(is_blamed(&message, "{header.endpoint}", Asked::Url("hooks.example.com:x/a")));
        assert!(is_blamed(
            &message,
            "https://a.test/{key}",
            Asked::Url("https://a.test/customer 7/x")
        ));
        assert!(!is_blamed(&message, "https://a b.test/{key}", Asked::Url("https://a b.test/7")));
        assert!(!is_blamed(&message, "", Asked::Url("")));
        assert!(is_blamed(&message, "", Asked::Text("Note: two\nlines")));
        assert!(!is_blamed(&message, "", Asked::Text("x\ny")));
    }
}
