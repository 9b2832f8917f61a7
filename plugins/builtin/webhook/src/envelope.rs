//! The body that Standard Webhooks recommends: the event's `type` and `timestamp`, with the payload
//! as `data`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_placeholders::time::rfc3339;

/// The topics of the messages about an endpoint that outboxd itself publishes.
const OWN_TOPICS: [&str; 3] = [TEST_TOPIC, "outboxd.endpoint.failing", "outboxd.endpoint.disabled"];

pub const TEST_TOPIC: &str = "outboxd.endpoint.test";

/// Returns what belongs into `data`. The payload of a message about an endpoint is already
/// `{"type": …, "data": {…}}`, and a database may have reordered it.
pub fn data_of<'a>(topic: &str, payload: &'a [u8]) -> &'a [u8] {
    let text = str::from_utf8(payload).ok().filter(|_| OWN_TOPICS.contains(&topic));
    let inner = text.and_then(|text| {
        let (start, _) = text.match_indices('{').nth(1)?;
        let (end, _) = text.rmatch_indices('}').nth(1)?;
        text.get(start..=end)
    });
    inner.map_or(payload, str::as_bytes)
}

/// Wraps a payload. `content_type` is set only for a binary payload, which is embedded in base64.
pub fn envelope(
    event_type: &str,
    created_at_ms: u64,
    payload: &[u8],
    content_type: Option<&str>,
    is_example: bool,
) -> Vec<u8> {
    let start = format!(
        r#"{{"type":{},"timestamp":"{}","data":"#,
        quoted(event_type),
        rfc3339(created_at_ms)
    );
    let binary = content_type.map(|kind| {
        format!(r#"{{"content_type":{},"base64":"{}"}}"#, quoted(kind), STANDARD.encode(payload))
    });
    let end = if is_example { r#","test":true}"# } else { "}" };
    [start.as_bytes(), binary.as_ref().map_or(payload, String::as_bytes), end.as_bytes()].concat()
}

/// Encodes a string as JSON.
pub fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for char in text.chars() {
        match char {
            '"' | '\\' => json.extend(['\\', char]),
            ..' ' => json.push_str(&format!("\\u{:04x}", u32::from(char))),
            _ => json.push(char),
        }
    }
    json + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_is_unwrapped_in_either_order_although_its_url_has_braces() {
        let data = r#"{"url":"https://a.example/{x}}"}"#;

        for payload in [r#"{"type":"t","data":DATA}"#, r#"{"data": DATA, "type": "t"}"#] {
            let payload = payload.replace("DATA", data);

            assert_eq!(data_of(OWN_TOPICS[1], payload.as_bytes()), data.as_bytes());
            assert_eq!(data_of("orders", payload.as_bytes()), payload.as_bytes());
        }
    }

    #[test]
    fn a_payload_keeps_its_bytes_and_a_topic_stays_text() {
        let text = |topic, payload: &[u8], kind| {
            String::from_utf8(envelope(topic, 7, payload, kind, false)).unwrap()
        };

        assert_eq!(
            text("a\"\\\n", b"{ \"n\": 1.50 }", None),
            r#"{"type":"a\"\\\u000a","timestamp":"1970-01-01T00:00:00.007Z","data":{ "n": 1.50 }}"#
        );
        assert!(
            text("a", b"\xff", Some("image/png"))
                .ends_with(r#""data":{"content_type":"image/png","base64":"/w=="}}"#)
        );
    }
}
