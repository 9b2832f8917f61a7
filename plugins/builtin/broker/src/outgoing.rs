//! Converts an outbox message to a broker message: its destination, key, headers and body.

use outboxd_placeholders::{CONTENT_TYPE_HEADER, Fields, Template};
use outboxd_plugin::Message;
use outboxd_plugin::broker::{Outgoing, Protocol};

use crate::compact::compact;
use crate::data::Data;
use crate::event::{Event, structured_header};
use crate::kafka;
use crate::properties::is_property;
use crate::settings::{Format, Settings};

/// Fails if the message lacks a value that the settings ask for.
pub fn outgoing(
    message: &Message,
    settings: &Settings,
    protocol: Protocol,
    traceparent: Option<String>,
) -> Result<Outgoing, String> {
    let Message { id, topic, key, headers, payload, .. } = message;
    let fields =
        Fields { id, topic, key: key.as_deref(), headers, outbox: outboxd_plugin::outbox_name };
    let filled = |template: &Option<Template>| {
        template.as_ref().map(|template| template.text(&fields)).transpose()
    };
    let destination = filled(&settings.destination)?.unwrap_or_else(|| topic.clone());
    // Only an empty `key` setting removes the key. A message's own empty key is still a key, which
    // Kafka maps to one partition.
    let key =
        filled(&settings.key)?.map_or_else(|| key.clone(), |key| (!key.is_empty()).then_some(key));

    let mut headers = headers.clone();
    if let Some(content_type) = fields.content_type()? {
        remove_header(&mut headers, CONTENT_TYPE_HEADER);
        set_headers(&mut headers, [("content-type".into(), content_type.into())]);
    }
    // Only the manifest may set Kafka options and RabbitMQ properties, so a producer's headers with
    // those names get a prefix. An expiration from a producer would let RabbitMQ drop the message.
    let is_reserved = |name: &str| {
        name.starts_with(kafka::HEADER_PREFIX) || (protocol == Protocol::Amqp && is_property(name))
    };
    headers
        .iter_mut()
        .filter(|(name, _)| is_reserved(name))
        .for_each(|(name, _)| name.insert_str(0, "header-"));
    headers.extend(settings.kafka.headers(&fields));
    set_headers(&mut headers, traceparent.map(|parent| ("traceparent".into(), parent)));
    for (name, value) in settings.headers.iter().chain(&settings.properties) {
        set_headers(&mut headers, [(name.clone(), value.text(&fields)?)]);
    }

    if protocol == Protocol::Redis {
        // Redis stores the key in a field named `key`, so such a header would be mistaken for it.
        headers
            .iter_mut()
            .filter(|(name, _)| name == "key")
            .for_each(|(name, _)| *name = "header-key".into());
    }

    let declared = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    let declared = declared.map(|(_, value)| value.clone());
    let data = || match declared.as_deref() {
        Some(content_type) if message.is_binary() => Data::binary(content_type),
        declared => Data::of(payload, declared),
    };
    let event = || Event::of(&fields, message.created_at_ms, data(), settings);
    let is_tombstone =
        settings.tombstones && !message.is_binary() && is_null(payload, declared.as_deref());
    let payload = if settings.compact_json && data() == Data::Json {
        compact(payload)
    } else {
        payload.clone()
    };
    let body = match settings.format {
        Format::Raw => payload,
        Format::Binary => {
            // Receivers use this header to tell binary mode from structured mode. They do so on
            // NATS too, where the event would not overwrite it.
            remove_header(&mut headers, "content-type");
            set_headers(&mut headers, event()?.headers(protocol));
            payload
        }
        Format::Structured => {
            set_headers(&mut headers, [structured_header(protocol)]);
            event()?.structured_body(&payload)
        }
    };
    Ok(Outgoing { destination, key, id: None, headers, body: (!is_tombstone).then_some(body) })
}

/// Returns whether the payload stands for null. SQL's null in an adopted table arrives as an empty
/// payload, but in a format such as Protobuf an empty payload is a valid message.
fn is_null(payload: &[u8], content_type: Option<&str>) -> bool {
    payload.trim_ascii() == b"null"
        || (payload.is_empty() && Data::of(b"null", content_type) == Data::Json)
}

/// Adds headers, and removes existing ones with the same names.
fn set_headers(
    headers: &mut Vec<(String, String)>,
    new: impl IntoIterator<Item = (String, String)>,
) {
    for header in new {
        remove_header(headers, &header.0);
        headers.push(header);
    }
}

fn remove_header(headers: &mut Vec<(String, String)>, name: &str) {
    headers.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::{pairs, with_a_broker};

    const PAYLOAD: &str = r#"{"total": 12.50,  "id": 7}"#;
    const BINARY: (&str, &str) = ("format", "cloudevents-binary");

    fn order() -> Message {
        Message {
            id: "m-1".into(),
            topic: "orders.created".into(),
            key: Some("c-7".into()),
            payload: PAYLOAD.into(),
            headers: pairs(&[("Tenant", "a \"é\" 1%")]),
            attempt: 1,
            created_at_ms: 1_500,
        }
    }

    fn sent(message: &Message, settings: &[(&str, &str)], protocol: Protocol) -> Outgoing {
        outgoing(message, &with_a_broker(settings).unwrap(), protocol, None).unwrap()
    }

    fn values<'a>(sent: &'a Outgoing, name: &str) -> Vec<&'a str> {
        sent.headers
            .iter()
            .filter(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
            .collect()
    }

    #[test]
    fn a_message_is_sent_unchanged_by_default() {
        let sent = sent(&order(), &[], Protocol::Kafka);

        assert_eq!((sent.destination, sent.key), (order().topic, order().key));
        assert_eq!((sent.headers, sent.body), (order().headers, Some(order().payload)));
    }

    #[test]
    fn destination_key_and_headers_come_from_templates() {
        let settings =
            [("destination", "shop/{topic}"), ("key", "{key}:{id}"), ("header.TENANT", "of {key}")];

        let filled = sent(&order(), &settings, Protocol::Amqp);

        assert_eq!(
            (&*filled.destination, filled.key.as_deref()),
            ("shop/orders.created", Some("c-7:m-1"))
        );
        assert_eq!(filled.headers, pairs(&[("TENANT", "of c-7")]));
        assert_eq!(sent(&order(), &[("key", "")], Protocol::Kafka).key, None);
    }

    #[test]
    fn properties_come_from_the_settings_and_only_for_rabbitmq() {
        let message = Message { headers: pairs(&[("amqp:expiration", "0")]), ..order() };
        let settings = [("property.type", "{topic}"), ("property.content_type", "a/b")];

        let sent = sent(&message, &settings, Protocol::Amqp);

        let expected = [
            ("header-amqp:expiration", "0"),
            ("amqp:type", "orders.created"),
            ("content-type", "a/b"),
        ];
        assert_eq!(sent.headers, pairs(&expected));
        assert!(
            with_a_broker(&settings)
                .unwrap()
                .check_protocol(Protocol::Nats)
                .unwrap_err()
                .contains("for RabbitMQ")
        );
    }

    #[test]
    fn a_missing_placeholder_value_is_reported() {
        let settings = with_a_broker(&[("destination", "orders.{header.region}")]).unwrap();

        let error = outgoing(&order(), &settings, Protocol::Nats, None).unwrap_err();

        assert!(error.contains("no header \"region\""), "{error}");
    }

    #[test]
    fn the_attempts_trace_context_replaces_the_producers() {
        let message = Message { headers: pairs(&[("traceparent", "producer")]), ..order() };

        let sent = outgoing(
            &message,
            &with_a_broker(&[]).unwrap(),
            Protocol::Kafka,
            Some("attempt".into()),
        )
        .unwrap();

        assert_eq!(values(&sent, "traceparent"), ["attempt"]);
    }

    #[test]
    fn null_is_a_tombstone_only_if_the_settings_say_so() {
        let null = Message { payload: " null".into(), ..order() };
        let tombstones = [("tombstones", "true")];

        assert_eq!(sent(&null, &tombstones, Protocol::Kafka).body, None);
        assert_eq!(sent(&null, &[], Protocol::Kafka).body, Some(" null".into()));
        assert_eq!(sent(&order(), &tombstones, Protocol::Kafka).body, Some(PAYLOAD.into()));
    }

    #[test]
    fn a_binary_event_has_the_names_and_values_of_its_protocols_binding() {
        for (protocol, prefix, content_type, subject) in [
            (Protocol::Kafka, "ce_", "content-type", "a \"é\" 1%"),
            (Protocol::Redis, "ce_", "content-type", "a \"é\" 1%"),
            (Protocol::Amqp, "cloudEvents_", "content-type", "a \"é\" 1%"),
            (Protocol::Amqp, "ce-", "content-type", "a \"é\" 1%"),
            (Protocol::Nats, "ce-", "ce-datacontenttype", "a%20%22%C3%A9%22%201%25"),
        ] {
            let sent = sent(&order(), &[BINARY, ("subject", "{header.tenant}")], protocol);

            let attributes =
                ["specversion", "id", "source", "type", "time", "subject", "partitionkey"];
            assert_eq!(
                attributes.map(|name| values(&sent, &format!("{prefix}{name}"))).concat(),
                [
                    "1.0",
                    "m-1",
                    "/outboxd",
                    "orders.created",
                    "1970-01-01T00:00:01.500Z",
                    subject,
                    "c-7"
                ]
            );
            assert_eq!(values(&sent, content_type), ["application/json"]);
            let count = if protocol == Protocol::Amqp { 16 } else { 9 };
            assert_eq!((sent.headers.len(), sent.body), (count, Some(PAYLOAD.into())));
        }
    }

    #[test]
    fn an_event_of_bytes_has_their_media_type_and_base64_in_json() {
        let headers = pairs(&[("Content-Type", "application/x-protobuf")]);
        let message = Message { headers, payload: vec![8, 255, 150], ..order() };

        let binary = sent(&message, &[BINARY], Protocol::Kafka);
        let structured = sent(&message, &[("format", "cloudevents-structured")], Protocol::Kafka);

        assert_eq!(values(&binary, "content-type"), ["application/x-protobuf"]);
        assert_eq!(binary.body, Some(message.payload));
        let event: serde_json::Value = serde_json::from_slice(&structured.body.unwrap()).unwrap();
        assert_eq!(
            [&event["datacontenttype"], &event["data_base64"]],
            ["application/x-protobuf", "CP+W"]
        );
        assert_eq!(event.get("data"), None);
    }

    #[test]
    fn an_empty_key_stays_a_key_and_a_header_does_not_become_one() {
        let empty = Message { key: Some(String::new()), ..order() };
        let keyless = Message { key: None, headers: pairs(&[("key", "x")]), ..order() };

        assert_eq!(sent(&empty, &[], Protocol::Kafka).key, empty.key);
        assert_eq!(sent(&keyless, &[], Protocol::Redis).headers, pairs(&[("header-key", "x")]));
    }

    #[test]
    fn a_producers_header_changes_neither_an_attribute_nor_the_mode() {
        let headers =
            pairs(&[("ce-id", "other"), ("Content-Type", "application/cloudevents+json")]);

        let sent = sent(&Message { headers, ..order() }, &[BINARY], Protocol::Nats);

        assert_eq!((values(&sent, "ce-id"), values(&sent, "Content-Type")), (vec!["m-1"], vec![]));
    }

    #[test]
    fn a_structured_event_holds_the_payload_byte_for_byte() {
        let settings = [
            ("format", "cloudevents-structured"),
            ("source", "/shop/{key}"),
            ("type", "{header.tenant}"),
        ];
        let expected = concat!(
            r#"{"specversion":"1.0","id":"m-1","source":"/shop/c-7","type":"a \"é\" 1%","#,
            r#""time":"1970-01-01T00:00:01.500Z","datacontenttype":"application/json","partitionkey":"c-7","#,
            r#""data":{"total": 12.50,  "id": 7}}"#,
        );
        for (protocol, header) in
            [(Protocol::Kafka, "content-type"), (Protocol::Nats, "Content-Type")]
        {
            let sent = sent(&order(), &settings, protocol);

            assert_eq!(values(&sent, header), ["application/cloudevents+json; charset=UTF-8"]);
            assert_eq!(String::from_utf8(sent.body.unwrap()).unwrap(), expected);
        }
    }

    #[test]
    fn a_binary_payload_keeps_its_bytes_and_content_type_even_if_it_looks_like_json() {
        let headers = pairs(&[("Content-Type", "other/type"), (CONTENT_TYPE_HEADER, "text/plain")]);
        let message = Message { headers, payload: "null".into(), ..order() };

        let raw = sent(&message, &[("tombstones", "true")], Protocol::Kafka);
        let binary = sent(&message, &[BINARY], Protocol::Nats);
        let structured = sent(&message, &[("format", "cloudevents-structured")], Protocol::Kafka);

        assert_eq!(
            (raw.headers, raw.body),
            (pairs(&[("content-type", "text/plain")]), Some("null".into()))
        );
        assert_eq!(values(&binary, "ce-datacontenttype"), ["text/plain"]);
        let event: serde_json::Value = serde_json::from_slice(&structured.body.unwrap()).unwrap();
        assert_eq!([&event["datacontenttype"], &event["data_base64"]], ["text/plain", "bnVsbA=="]);
    }

    #[test]
    fn an_empty_payload_is_a_tombstone_unless_it_has_a_binary_type() {
        let empty = Message { payload: vec![], ..order() };
        let protobuf = Message {
            headers: pairs(&[("content-type", "application/x-protobuf")]),
            ..empty.clone()
        };

        assert_eq!(sent(&empty, &[("tombstones", "true")], Protocol::Kafka).body, None);
        assert_eq!(sent(&protobuf, &[("tombstones", "true")], Protocol::Kafka).body, Some(vec![]));
    }

    #[test]
    fn a_records_options_come_from_the_settings_and_only_for_kafka() {
        let message = Message { headers: pairs(&[("outboxd:kafka-partition", "1")]), ..order() };
        let settings = [("partition", "{header.absent}"), ("key_converter", "json")];

        let sent = sent(&message, &settings, Protocol::Kafka);

        let expected =
            [("header-outboxd:kafka-partition", "1"), ("outboxd:kafka-key-converter", "json")];
        assert_eq!(sent.headers, pairs(&expected));
        assert!(
            with_a_broker(&settings)
                .unwrap()
                .check_protocol(Protocol::Nats)
                .unwrap_err()
                .contains("for Kafka")
        );
    }
}
