//! Binary payloads.
//!
//! The `payload` column holds only JSON, so a binary payload is stored as the JSON string
//! `"base64:AAEC"`, and [`CONTENT_TYPE_HEADER`] marks the message. SQLite has no base64 function,
//! so plain SQL writes `"hex:000102"` instead. Code that copies, replaces or redrives a row
//! therefore doesn't need to know about binary payloads.
//!
//! This takes a third more space than a separate column, but needs no `ALTER` and no change to the
//! plugin interface.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::one_line;

/// The header that marks a binary payload and holds its content type.
pub const CONTENT_TYPE_HEADER: &str = "outboxd-content-type";

/// The longest content type, which is AMQP's limit. Bytes.
const CONTENT_TYPE_BYTES_MAX: usize = 255;

/// Accepts `type/subtype` with optional parameters. Braces are excluded, since they would form a
/// secret's placeholder in an HTTP header. The SQL functions and the other clients apply the same
/// rule.
pub fn check_content_type(content_type: &str) -> Result<(), String> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&^_.+-".contains(&byte))
    };
    let (media_type, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    let is_valid = content_type.len() <= CONTENT_TYPE_BYTES_MAX
        && media_type
            .split_once('/')
            .is_some_and(|(kind, subtype)| is_name(kind) && is_name(subtype))
        && parameters.bytes().all(|byte| matches!(byte, b' '..=b'z' | b'|' | b'~'));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "the content type {:?} is invalid; use a media type such as application/x-protobuf",
        one_line(content_type, 100)
    ))
}

/// Returns the JSON that stores `bytes`.
pub fn encode(bytes: &[u8]) -> String {
    format!("\"base64:{}\"", to_base64(bytes))
}

/// Returns the bytes of a stored binary payload. Anything that is not in one of the two encodings
/// is returned as it is, such as the contents of an adopted `bytea` column.
pub fn decode(stored: Vec<u8>) -> Vec<u8> {
    let text = serde_json::from_slice::<String>(&stored).unwrap_or_default();
    let decoded = match text.split_once(':') {
        Some(("base64", digits)) => from_base64(digits).ok(),
        Some(("hex", digits)) => from_hex(digits),
        _ => None,
    };
    decoded.unwrap_or(stored)
}

/// Estimates the decoded size of a payload from the size of its stored JSON, for a payload that was
/// too large to read. Bytes.
pub fn estimated_bytes(stored_bytes: u64) -> u64 {
    let quotes_and_prefix_bytes = encode(b"").len() as u64;
    // Four base64 digits hold three bytes.
    stored_bytes.saturating_sub(quotes_and_prefix_bytes) / 4 * 3
}

pub fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Ignores line breaks, which the encoders of PostgreSQL, MySQL and coreutils insert.
pub fn from_base64(digits: &str) -> Result<Vec<u8>, String> {
    let decoded =
        STANDARD.decode(digits).or_else(|_| STANDARD.decode(digits.replace(['\n', '\r'], "")));
    decoded.map_err(|_| format!("{:?} is not base64", one_line(digits, 40)))
}

fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else { return None };
    pairs.iter().map(|[high, low]| Some((digit(*high)? * 16 + digit(*low)?) as u8)).collect()
}

/// Formats the first `bytes_max` bytes like `hexdump -C`. The result has only printable ASCII and
/// line breaks.
pub fn hex_dump(bytes: &[u8], bytes_max: usize) -> String {
    let shown = &bytes[..bytes.len().min(bytes_max)];
    let mut lines = Vec::new();
    for (index, row) in shown.chunks(16).enumerate() {
        let mut hex = String::new();
        let mut text = String::new();
        for byte in row {
            let _ = write!(hex, "{byte:02x} ");
            text.push(if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' });
        }
        lines.push(format!("{:06x}  {hex:<48} |{text}|", index * 16));
    }
    if shown.len() < bytes.len() {
        lines.push(format!("and {} more bytes", bytes.len() - shown.len()));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_survive_storage_and_are_shown_as_plain_ascii(bytes: Vec<u8>) {
            prop_assert_eq!(&decode(encode(&bytes).into_bytes()), &bytes);
            prop_assert!(hex_dump(&bytes, 40).bytes().all(|byte| matches!(byte, b'\n' | b' '..=b'~')));
        }
    }

    #[test]
    fn both_encodings_are_read_and_anything_else_is_left_as_it_is() {
        for stored in [r#""base64:AP8K""#, r#" "base64:AP\n8K""#, r#""hex:00FF0a""#] {
            assert_eq!(decode(stored.into()), [0, 255, 10], "{stored}");
        }
        for stored in [
            &br#""base64:A""#[..],
            br#""hex:0""#,
            br#""hex:+1""#,
            br#""AP8K""#,
            b"{}",
            b"\xff",
            b"",
        ] {
            assert_eq!(decode(stored.into()), stored);
        }
    }

    #[test]
    fn a_content_type_is_a_media_type_that_is_safe_in_a_header() {
        for valid in
            ["application/x-protobuf", "application/vnd.api+json", "text/csv; charset=\"utf-8\""]
        {
            assert_eq!(check_content_type(valid), Ok(()));
        }
        let long = format!("a/{}", "b".repeat(254));
        for invalid in [
            "",
            "protobuf",
            "a/",
            "a/b/c",
            "a /b",
            "a/b\n",
            "a/b;\r\nc: d",
            "a/b;{{secret:A}}",
            "é/b",
            &long,
        ] {
            assert!(check_content_type(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_dump_has_offsets_digits_and_text_and_counts_the_omitted_bytes() {
        let dump = hex_dump(b"\x08\x96\x01 sixteen bytes and more", 17);

        let lines: Vec<&str> = dump.lines().collect();
        assert_eq!(
            lines[0],
            "000000  08 96 01 20 73 69 78 74 65 65 6e 20 62 79 74 65  |... sixteen byte|"
        );
        assert!(lines[1].starts_with("000010  73  ") && lines[1].ends_with(" |s|"));
        assert_eq!(lines[2], "and 9 more bytes");
    }
}
