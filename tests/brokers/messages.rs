//! The checks of a message before it is sent.

use outboxd_brokers::Protocol::{Amqp, Kafka, Nats, Redis, Smtp};
use outboxd_brokers::{BrokerError, Outgoing};

fn message(destination: &str, headers: &[(&str, &str)]) -> Outgoing {
    let headers =
        headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    Outgoing { destination: destination.into(), id: "7".into(), headers, ..Outgoing::default() }
}

#[test]
fn a_message_that_its_protocol_cannot_carry_is_refused() {
    let long = "x".repeat(70_000);
    for (protocol, message) in [
        (Redis, message("", &[])),
        (Amqp, message(&long[..256], &[])),
        (Amqp, message("a", &[(&long[..256], "")])),
        (Amqp, message("a", &[("b", &long)])),
        (Amqp, message("a", &[("amqp:priority", "high")])),
        (Amqp, message("a", &[("amqp:expiration", "-1")])),
        (Redis, message("a", &[("b", ""); 101])),
        (Kafka, message("a\0b", &[])),
        (Kafka, message("a b", &[])),
        (Nats, message("a b", &[])),
        (Nats, message("a.>", &[])),
        (Nats, message("$JS.API.STREAM.DELETE.orders", &[])),
        (Nats, message("a", &[("b", "c\r\nNats-Rollup: all")])),
        (Nats, Outgoing { key: Some("a\nb".into()), ..message("a", &[]) }),
        (Nats, Outgoing { id: String::new(), ..message("a", &[]) }),
    ] {
        assert!(
            matches!(message.check(protocol), Err(BrokerError::Refused(_))),
            "{protocol:?}: {message:?}"
        );
    }
}

#[test]
fn a_header_with_a_reserved_name_gets_a_prefix() {
    for (protocol, name, expected) in [
        (Kafka, "outboxd-id", "outboxd-id header-outboxd-id"),
        (Amqp, "BCC", "header-BCC"),
        (Nats, "Nats-Rollup", "outboxd-id header-Nats-Rollup"),
        (Redis, "payload", "id header-payload"),
        (Redis, "key", "id key"),
    ] {
        let message = message("a", &[(name, "x")]);

        let names: Vec<_> = message.wire_headers(protocol).map(|(name, _)| name).collect();

        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn an_invalid_email_is_refused_with_the_name_of_its_field() {
    let check = |sender: &str, body: &str| {
        let message = Outgoing {
            destination: sender.into(),
            id: "1".into(),
            body: Some(body.to_owned().into()),
            ..Outgoing::default()
        };
        message.check(Smtp).map_err(|error| format!("{}: {error}", error.kind()))
    };
    let long = format!(r#""subject": "{}""#, "x".repeat(1000));
    for (fields, words) in [
        (r#""to": null"#, "has no recipient"),
        (r#""text": null"#, "has no content"),
        (r#""to": 7"#, "field \"to\": expected an address"),
        (r#""cc": "a@a.test, B <b@a.test>""#, "not a single email address"),
        (r#""subject": ["a"]"#, "field \"subject\""),
        (r#""from": "a@a.test""#, "has no field \"from\""),
        (r#""attachments": [{"filename": "a", "content": "!"}]"#, "must be base64"),
        (
            r#""attachments": [{"filename": "a", "content": "", "content_type": "a/b\r\nBcc: c"}]"#,
            "content_type must",
        ),
        (&long, "too long for an email"),
    ] {
        let error = check("shop@a.test", &format!(r#"{{"to": "a@a.test", "text": "", {fields}}}"#))
            .unwrap_err();

        assert!(error.starts_with("refused: ") && error.contains(words), "{error}");
    }
    assert!(
        check("orders", "{}")
            .unwrap_err()
            .starts_with("denied: the destination must be the sender's address")
    );
}
