//! Formats a message as one log line. It doesn't call the host, so `cargo test` runs it on any
//! machine.

use outboxd_plugin::CONTENT_TYPE_HEADER;

/// The payload is truncated to this length, so that the key and headers fit on the same log line.
const PAYLOAD_BYTES_MAX: usize = 3 << 10;
/// The host logs at most this much per call, and a line of megabytes would end the call with a
/// trap.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Returns the payload, followed by the key and the headers if there are any. A binary payload is
/// escaped.
pub fn line(key: Option<&str>, headers: &[(String, String)], payload: &[u8]) -> String {
    let is_binary = headers.iter().any(|(name, _)| name == CONTENT_TYPE_HEADER);
    // An escape such as `\xff` has four characters.
    let excerpt = &payload
        [..payload.len().min(if is_binary { PAYLOAD_BYTES_MAX / 4 } else { PAYLOAD_BYTES_MAX })];
    let mut line = if is_binary {
        format!("b\"{}\"", excerpt.escape_ascii())
    } else {
        // JSON has line breaks only between its tokens, where a space means the same.
        String::from_utf8_lossy(excerpt).replace(['\n', '\r'], " ")
    };
    if payload.len() > excerpt.len() {
        line += &format!("… ({} bytes)", payload.len());
    }
    if let Some(key) = key {
        line += &format!(" key={key:?}");
    }
    for (name, value) in headers {
        line += &format!(" header.{name}={value:?}");
    }
    line.truncate(line.floor_char_boundary(LINE_BYTES_MAX));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_line_with_its_key_and_headers() {
        let headers = [("tenant".to_owned(), "e\nu".to_owned())];

        assert_eq!(line(None, &[], br#"{"hello": "world"}"#), r#"{"hello": "world"}"#);
        assert_eq!(
            line(Some("7"), &headers, b"{\n\"a\": 1}"),
            r#"{ "a": 1} key="7" header.tenant="e\nu""#
        );
    }

    #[test]
    fn huge_headers_are_truncated() {
        let headers = [("a".to_owned(), "é".repeat(2 << 20))];

        assert!(line(None, &headers, b"{}").len() <= LINE_BYTES_MAX);
    }

    #[test]
    fn a_long_payload_is_truncated_and_its_length_is_logged() {
        let long = line(Some("7"), &[], "é".repeat(100_000).as_bytes());

        assert!(long.ends_with("é… (200000 bytes) key=\"7\""), "{}", &long[3000..]);
        assert!(long.len() < 4 << 10);
    }

    #[test]
    fn a_binary_payload_is_escaped() {
        let headers = [(CONTENT_TYPE_HEADER.to_owned(), "a/b".to_owned())];

        assert_eq!(
            line(None, &headers, b"\0\x1b[2J\xff"),
            r#"b"\x00\x1b[2J\xff" header.outboxd-content-type="a/b""#
        );
        assert!(line(None, &headers, &[0xff; 100_000]).len() < 4 << 10);
    }
}
