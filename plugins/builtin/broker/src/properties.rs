//! RabbitMQ's message properties. The host reads each from a header named `amqp:NAME`, and
//! `content_type` from `content-type`.

const PREFIX: &str = "amqp:";
const NAMES: [&str; 4] = ["type", "correlation_id", "priority", "expiration"];

/// The header that carries a property. A fixed `value` is checked here, so that a wrong setting
/// does not dead-letter every message.
pub fn header_of(property: &str, value: &str) -> Result<String, String> {
    let is_fixed = !value.contains('{');
    let expected = match property {
        "priority" if is_fixed && value.parse::<u8>().is_err() => "a whole number from 0 to 255",
        "expiration" if is_fixed && value.parse::<u32>().is_err() => {
            "a whole number of milliseconds, up to 4294967295"
        }
        _ if is_fixed && value.len() > 255 => "at most 255 bytes",
        "content_type" => return Ok("content-type".into()),
        _ if NAMES.contains(&property) => return Ok(format!("{PREFIX}{property}")),
        _ => {
            return Err(format!(
                "unknown property {property:?}; known: content_type, {}",
                NAMES.join(", ")
            ));
        }
    };
    Err(format!("setting `property.{property}` is {value:?}; it must be {expected}"))
}

/// Whether the host would turn this header into a property other than `content_type`.
pub fn is_property(header: &str) -> bool {
    header.strip_prefix(PREFIX).is_some_and(|name| NAMES.contains(&name))
}
