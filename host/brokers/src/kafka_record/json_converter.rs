//! Writes a string as Kafka Connect's `JsonConverter` does. Equivalent JSON isn't enough, since a
//! key's bytes choose its partition.

use serde_json::Value;

pub(super) fn is_string_schema(schema: &str) -> bool {
    serde_json::from_str::<Value>(schema).is_ok_and(|schema| schema["type"] == "string")
}

pub(super) fn encode(text: Option<&str>, schema: Option<&str>) -> String {
    let payload = text.map_or_else(|| "null".into(), quote);
    match schema {
        Some(schema) => format!(r#"{{"schema":{},"payload":{payload}}}"#, without_spaces(schema)),
        None => payload,
    }
}

/// Removes the whitespace outside strings. A schema may have been copied from a tool that indents
/// it.
fn without_spaces(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let mut compact = String::new();
    for character in json.chars() {
        if character == '"' && !is_escaped {
            is_in_string = !is_in_string;
        }
        if is_in_string || !character.is_ascii_whitespace() {
            compact.push(character);
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    compact
}

/// Quotes a string as Jackson, the converter's JSON library, does. Unlike serde_json, it uses
/// uppercase hexadecimal digits, and escapes characters beyond U+FFFF.
fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            '\u{8}' => quoted.push_str("\\b"),
            '\t' => quoted.push_str("\\t"),
            '\n' => quoted.push_str("\\n"),
            '\u{c}' => quoted.push_str("\\f"),
            '\r' => quoted.push_str("\\r"),
            ' '..='\u{ffff}' => quoted.push(character),
            _ => quoted.extend(
                character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04X}")),
            ),
        }
    }
    quoted.push('"');
    quoted
}

/// The expected values are the output of Kafka 4.3's converter.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_has_jacksons_escapes() {
        assert_eq!(
            encode(Some("é😀/\"\u{1f}\u{7f}\t"), None),
            "\"é\\uD83D\\uDE00/\\\"\\u001F\u{7f}\\t\""
        );
    }

    #[test]
    fn a_schema_wraps_the_string_without_spaces() {
        let schema = Some("{\n \"type\": \"string\", \"optional\": true }");

        assert_eq!(
            encode(Some("k"), schema),
            r#"{"schema":{"type":"string","optional":true},"payload":"k"}"#
        );
        assert_eq!(
            encode(None, schema),
            r#"{"schema":{"type":"string","optional":true},"payload":null}"#
        );
    }
}
