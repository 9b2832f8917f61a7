//! The librdkafka properties that an operator may set. None can weaken acknowledgement, idempotence
//! or TLS, or change the partition of a key.

use std::ops::RangeInclusive;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;
const ADDRESS_FAMILY: &str = "broker.address.family";
const NUMERIC_PROPERTIES: [(&str, RangeInclusive<i64>); 13] = [
    ("batch.num.messages", 1..=1_000_000),
    ("batch.size", 1..=1 << 30),
    ("compression.level", -1..=12),
    ("connections.max.idle.ms", 0..=24 * HOUR_MS),
    ("linger.ms", 0..=75_000),
    // Kafka detects duplicates only among the last five batches.
    ("max.in.flight.requests.per.connection", 1..=5),
    ("metadata.max.age.ms", 1_000..=24 * HOUR_MS),
    ("queue.buffering.max.kbytes", 1_024..=1 << 30),
    ("queue.buffering.max.messages", 1..=1 << 30),
    ("retry.backoff.ms", 1..=1_000),
    ("socket.receive.buffer.bytes", 0..=100_000_000),
    ("socket.send.buffer.bytes", 0..=100_000_000),
    ("topic.metadata.refresh.interval.ms", 1_000..=HOUR_MS),
];

/// Checks one entry of `properties`, for a broker with this `timeout`.
pub fn check_kafka_property(name: &str, value: &str, timeout: Duration) -> Result<(), String> {
    if name == ADDRESS_FAMILY {
        return match value {
            "any" | "v4" | "v6" => Ok(()),
            _ => Err(format!(r#"{value:?} is not one of "any", "v4", "v6""#)),
        };
    }
    let Some((_, range)) = NUMERIC_PROPERTIES.iter().find(|(known, _)| *known == name) else {
        return Err(format!("cannot be set; {}", advice(name)));
    };
    // The number must be written in its plain form: librdkafka would read a leading zero as octal.
    let number = value
        .parse::<i64>()
        .ok()
        .filter(|number| range.contains(number) && number.to_string() == value);
    let Some(number) = number else {
        return Err(format!(
            "expected a whole number from {} to {}, found {value:?}",
            range.start(),
            range.end()
        ));
    };
    if name == "linger.ms" && number as u128 > timeout.as_millis() / 4 {
        return Err("must not be more than a quarter of the broker's timeout".into());
    }
    Ok(())
}

/// Says what to do instead of setting a property that isn't allowed.
fn advice(name: &str) -> String {
    let keys = match name {
        "client.id" => "client_id",
        "compression.type" | "compression.codec" => "compression",
        "bootstrap.servers" => "url",
        "message.max.bytes" => "message_max",
        _ if name.ends_with("timeout.ms") => "timeout",
        _ if name.starts_with("sasl.") => "user, password and mechanism, or its credential,",
        _ if name.contains("ssl.") || name == "security.protocol" => {
            "tls, ca, certificate and certificate_key"
        }
        "acks" | "request.required.acks" | "enable.idempotence" | "retries" => {
            return "outboxd always uses an idempotent producer with acks=all, so remove it".into();
        }
        _ => {
            return format!(
                "allowed: {ADDRESS_FAMILY}, {}",
                NUMERIC_PROPERTIES.map(|(name, _)| name).join(", ")
            );
        }
    };
    format!("use the broker's {keys} instead")
}
