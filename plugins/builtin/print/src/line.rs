//! The text of a log line, by plain Rust, which `cargo test` tries on any machine.

use outboxd_plugin::CONTENT_TYPE_HEADER;

/// The payload is cut at this length, so that key and headers fit on the same line of the host's log. Bytes.
const PAYLOAD_BYTES_MAX: usize = 3 << 10;
/// The host logs no more of a call, and a line of megabytes would end it as a trap. Bytes.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The payload as it is, or with escapes if it is binary, then the key and the headers, if there are any.
pub fn line(key: Option<&str>, headers: &[(String, String)], payload: &[u8]) -> String {
    let is_binary = headers.iter().any(|(name, _)| name == CONTENT_TYPE_HEADER);
    // An escape such as `\xff` has four characters.
    let shown = &payload[..payload.len().min(if is_binary { PAYLOAD_BYTES_MAX / 4 } else { PAYLOAD_BYTES_MAX })];
    let mut line = match is_binary {
        true => format!("b\"{}\"", shown.escape_ascii()),
        // JSON has line breaks only between its parts, where a space means the same.
        false => String::from_utf8_lossy(shown).replace(['\n', '\r'], " "),
    };
    if payload.len() > shown.len() {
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
        assert_eq!(line(Some("7"), &headers, b"{\n\"a\": 1}"), r#"{ "a": 1} key="7" header.tenant="e\nu""#);
    }

    #[test]
    fn huge_headers_are_cut() {
        let headers = [("a".to_owned(), "é".repeat(2 << 20))];

        assert!(line(None, &headers, b"{}").len() <= LINE_BYTES_MAX);
    }

    #[test]
    fn a_long_payload_is_cut_and_its_length_is_told() {
        let long = line(Some("7"), &[], "é".repeat(100_000).as_bytes());

        assert!(long.ends_with("é… (200000 bytes) key=\"7\""), "{}", &long[3000..]);
        assert!(long.len() < 4 << 10);
    }

    #[test]
    fn a_binary_payload_is_escaped() {
        let headers = [(CONTENT_TYPE_HEADER.to_owned(), "a/b".to_owned())];

        assert_eq!(line(None, &headers, b"\0\x1b[2J\xff"), r#"b"\x00\x1b[2J\xff" header.outboxd-content-type="a/b""#);
        assert!(line(None, &headers, &[0xff; 100_000]).len() < 4 << 10);
    }
}
