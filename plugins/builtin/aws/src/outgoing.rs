//! Converts an outbox message to the body, attributes and IDs that both SQS and SNS use, and checks
//! them against AWS's limits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use outboxd_placeholders::{CONTENT_TYPE_HEADER, Fields};

use crate::number::check_number;
use crate::settings::Settings;

/// The largest message that any queue or topic accepts, counting body and attributes. A larger one
/// is dead-lettered.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The most attributes that SQS accepts. SNS accepts more, but then fails to forward the message to
/// a queue.
const ATTRIBUTES_MAX: usize = 10;

/// The longest `MessageGroupId`. A longer key is hashed.
const GROUP_BYTES_MAX: usize = 128;

/// The relay adds it to a replayed message.
const REPLAY_HEADER: &str = "outboxd-replay";

const CHOOSE_HEADERS: &str =
    "set `headers = \"none\"` and choose attributes by \"attribute.NAME\" in [settings]";

#[derive(Debug)]
pub struct Outgoing<'a> {
    pub body: Cow<'a, str>,
    pub attributes: BTreeMap<String, String>,
    /// The names of the attributes of type `Number`.
    numbers: Vec<String>,
    /// `MessageGroupId` and `MessageDeduplicationId`, where they apply, as parameter name and
    /// value.
    pub ids: Vec<(&'static str, String)>,
    /// The size that AWS counts: the body and the attributes.
    pub bytes: usize,
}

impl<'a> Outgoing<'a> {
    /// Fails if the message can never be sent, so that a retry would be pointless.
    pub fn new(
        message: &Fields<'_>,
        payload: &'a [u8],
        settings: &Settings,
        is_fifo: bool,
        traceparent: Option<String>,
    ) -> Result<Self, String> {
        let body: Cow<'_, str> = match message.content_type()? {
            // AWS rejects an empty body. MIME's base64 ignores line breaks.
            Some(_) if payload.is_empty() => "\n".into(),
            // A body can contain only the characters of XML.
            Some(_) => STANDARD.encode(payload).into(),
            None => str::from_utf8(payload)
                .map_err(|error| format!("the payload is not text: {error}"))?
                .into(),
        };
        let attributes = attributes(message, settings, traceparent)?;
        let bytes = attributes.iter().fold(body.len(), |bytes, (name, value)| {
            bytes + name.len() + "String".len() + value.len()
        });
        if bytes > MESSAGE_BYTES_MAX {
            return Err(format!(
                "the message has {bytes} bytes with its attributes, and AWS takes {MESSAGE_BYTES_MAX}; publish a reference to the data"
            ));
        }
        let group = match &settings.group {
            Some(template) => Some(template.text(message)?),
            None => is_fifo.then(|| message.key.unwrap_or(message.id).to_owned()),
        };
        let mut ids = Vec::from_iter(group.map(|group| ("MessageGroupId", group_id(group))));
        ids.extend(is_fifo.then(|| ("MessageDeduplicationId", dedup_id(message))));
        let numbers = settings.numbers.iter().map(|(name, _)| name.clone()).collect();
        Ok(Outgoing { body, attributes, numbers, ids, bytes })
    }

    pub fn data_type(&self, attribute: &str) -> &'static str {
        if self.numbers.iter().any(|name| name == attribute) { "Number" } else { "String" }
    }
}

fn attributes(
    message: &Fields<'_>,
    settings: &Settings,
    traceparent: Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut attributes = BTreeMap::new();
    if settings.sends_headers {
        attributes
            .extend(message.headers.iter().filter(|(name, _)| name != REPLAY_HEADER).cloned());
    }
    if let Some(content_type) = message.content_type()? {
        attributes.remove(CONTENT_TYPE_HEADER);
        attributes.insert("content-type".into(), content_type.into());
        attributes.insert("content-transfer-encoding".into(), "base64".into());
    }
    for (name, template) in &settings.attributes {
        attributes.insert(name.clone(), template.text(message)?);
    }
    for (name, template) in &settings.numbers {
        let value = template.text(message)?;
        if !value.is_empty() {
            check_number(&value).map_err(|why| format!("attribute {name:?}: {why}"))?;
        }
        attributes.insert(name.clone(), value);
    }
    let built_in = [
        ("outboxd-id", message.id),
        ("outboxd-topic", message.topic),
        ("outboxd-key", message.key.unwrap_or_default()),
    ];
    attributes.extend(built_in.map(|(name, value)| (name.into(), value.into())));
    // AWS refuses an empty value.
    attributes.retain(|_, value| !value.is_empty());
    for (name, value) in &attributes {
        check_attribute_name(name).map_err(|why| format!("the header {why}; {CHOOSE_HEADERS}"))?;
        let is_allowed =
            |char| matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
        if let Some(char) = value.chars().find(|char| !is_allowed(*char)) {
            return Err(format!(
                "attribute {name:?} contains {char:?}, and AWS accepts only the characters of XML"
            ));
        }
    }
    let count = attributes.len();
    if count > ATTRIBUTES_MAX {
        return Err(format!(
            "the message has {count} attributes, and AWS takes {ATTRIBUTES_MAX}; {CHOOSE_HEADERS}"
        ));
    }
    // The trace context is added only if there is room, so that tracing never dead-letters a
    // message.
    if count < ATTRIBUTES_MAX {
        attributes.extend(traceparent.map(|parent| ("traceparent".into(), parent)));
    }
    Ok(attributes)
}

pub fn check_attribute_name(name: &str) -> Result<(), String> {
    let is_word = |word: &str| {
        !word.is_empty()
            && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
    };
    let is_reserved =
        ["aws.", "amazon."].iter().any(|prefix| name.to_ascii_lowercase().starts_with(prefix));
    if name.len() > 256 || is_reserved || !name.split('.').all(is_word) {
        return Err(format!(
            "{name:?} is not a valid name for an attribute (up to 256 letters, digits, \"_\", \"-\" and inner dots; not \"aws.…\" or \"amazon.…\")"
        ));
    }
    Ok(())
}

/// Each replay has its own ID, or AWS would drop it within five minutes of the delivery.
fn dedup_id(message: &Fields<'_>) -> String {
    match message.headers.iter().rfind(|(name, _)| name == REPLAY_HEADER) {
        Some((_, replay)) => format!("{}:replay-{}", message.id, md5(replay)),
        None => message.id.into(),
    }
}

/// Returns the key if it is a valid `MessageGroupId`, and its hash otherwise. A collision is
/// harmless: the two keys would only be ordered together.
fn group_id(key: String) -> String {
    let fits = (1..=GROUP_BYTES_MAX).contains(&key.len())
        && key.bytes().all(|byte| byte.is_ascii_graphic());
    if fits { key } else { md5(&key) }
}

pub fn md5(text: &str) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(text).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::{TOPIC, pairs};

    const ORDER: Fields =
        Fields { id: "m-1", topic: "orders", key: None, headers: &[], outbox: || None };

    fn sent(
        message: &Fields<'_>,
        settings: &[(&str, &str)],
        is_fifo: bool,
    ) -> Result<Outgoing<'static>, String> {
        let settings = Settings::parse(pairs(&[&[TOPIC], settings].concat()))?;
        Outgoing::new(message, b"{}", &settings, is_fifo, Some("00-trace".into()))
    }

    #[test]
    fn the_group_is_the_key_or_its_hash_or_the_id() {
        let long = "k".repeat(129);
        let group = |key| sent(&Fields { key, ..ORDER }, &[], true).unwrap().ids.remove(0).1;

        assert_eq!(group(Some(&long[1..])), long[1..]);
        assert_eq!(group(Some(&long)), md5(&long));
        assert_eq!(group(Some("message digest")), "f96b697d7cb7938d525a2f31aaf161d0");
        assert_eq!(group(None), "m-1");
    }

    #[test]
    fn an_attribute_has_only_the_characters_of_xml() {
        let with_key = |key| sent(&Fields { key: Some(key), ..ORDER }, &[], false);

        assert!(with_key("é\t🎉").is_ok());
        assert!(
            ["a\u{1}", "\u{fffe}"]
                .into_iter()
                .all(|key| with_key(key).unwrap_err().contains("outboxd-key"))
        );
    }

    #[test]
    fn a_standard_queue_gets_a_group_only_if_the_settings_name_one() {
        assert_eq!(sent(&ORDER, &[], false).unwrap().ids, []);
        assert_eq!(
            sent(&ORDER, &[("group", "{topic}")], false).unwrap().ids,
            [("MessageGroupId", "orders".into())]
        );
    }

    #[test]
    fn traceparent_is_dropped_at_the_attribute_limit_and_headers_can_be_left_out() {
        let headers: Vec<_> = (0..9).map(|n| (format!("h{n}"), "v".into())).collect();
        let with = |count: usize, settings| {
            sent(&Fields { headers: &headers[..count], ..ORDER }, settings, false)
        };

        assert!(!with(8, &[]).unwrap().attributes.contains_key("traceparent"));
        assert!(with(9, &[]).unwrap_err().starts_with("the message has 11 attributes"));
        let chosen =
            with(9, &[("headers", "none"), ("attribute.a", "{header.h8}")]).unwrap().attributes;
        assert_eq!(
            Vec::from_iter(chosen.keys()),
            ["a", "outboxd-id", "outboxd-topic", "traceparent"]
        );
    }

    #[test]
    fn a_number_replaces_the_header_of_its_name_and_must_be_numeric() {
        let with = |total| {
            let headers = pairs(&[("total", total)]);
            sent(
                &Fields { headers: &headers, ..ORDER },
                &[("number.total", "{header.total}")],
                false,
            )
        };

        let numeric = with("12.50").unwrap();

        assert_eq!(
            (numeric.data_type("total"), &*numeric.attributes["total"]),
            ("Number", "12.50")
        );
        assert_eq!(numeric.data_type("outboxd-id"), "String");
        assert!(
            with("12,50")
                .unwrap_err()
                .starts_with("attribute \"total\": \"12,50\" is not a number")
        );
    }

    #[test]
    fn a_header_cannot_override_the_id_or_key_and_an_invalid_name_is_rejected() {
        let with = |headers| {
            sent(&Fields { headers: &pairs(headers), ..ORDER }, &[], false)
                .map(|sent| sent.attributes)
        };

        assert_eq!(
            with(&[("outboxd-id", "other"), ("outboxd-key", "other"), ("empty", "")]),
            with(&[])
        );
        assert!(
            with(&[("a b", "v")])
                .unwrap_err()
                .starts_with("the header \"a b\" is not a valid name")
        );
    }

    #[test]
    fn a_binary_payload_is_sent_in_base64_with_its_content_type() {
        let settings = Settings::parse(pairs(&[TOPIC, ("headers", "none")])).unwrap();
        let headers = pairs(&[(CONTENT_TYPE_HEADER, "application/x-protobuf")]);
        let of = |payload| {
            Outgoing::new(&Fields { headers: &headers, ..ORDER }, payload, &settings, false, None)
        };

        let sent = of(&b"\x08\xff\x96"[..]).unwrap();

        assert_eq!(sent.body, "CP+W");
        assert_eq!(sent.attributes["content-type"], "application/x-protobuf");
        assert_eq!(sent.attributes["content-transfer-encoding"], "base64");
        assert_eq!(of(b"").unwrap().body, "\n");
        assert!(of(&[0; 800 << 10]).unwrap_err().contains("publish a reference"));
    }
}
