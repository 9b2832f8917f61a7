//! Makes untrusted text safe to store, log and print.

use std::borrow::Cow;

/// Removes NUL, escapes control characters except line feed and tab, and truncates to `bytes_max`
/// at a character boundary. Otherwise an error message could make a settle fail, forge a log line
/// or control a terminal.
pub fn safe_text(text: &str, bytes_max: usize) -> String {
    const ELLIPSIS: &str = "…";
    // A fast path for short, printable ASCII.
    if text.len() + ELLIPSIS.len() <= bytes_max
        && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
    {
        return text.into();
    }
    let mut safe = String::with_capacity(text.len().min(bytes_max));
    for char in text.chars().filter(|&char| char != '\0') {
        let start = safe.len();
        if needs_escape(char) {
            safe.extend(char.escape_unicode());
        } else {
            safe.push(char);
        }
        if safe.len() + ELLIPSIS.len() > bytes_max {
            safe.truncate(start);
            safe.push_str(ELLIPSIS);
            break;
        }
    }
    safe
}

/// [`safe_text`] on one line of at most `chars_max` characters: for logs and tables.
pub fn one_line(text: &str, chars_max: usize) -> String {
    // A character takes at most four bytes.
    let safe = safe_text(text.trim(), 4 * chars_max).replace('\n', "; ").replace('\t', " ");
    if safe.chars().count() <= chars_max {
        return safe;
    }
    safe.chars().take(chars_max.saturating_sub(1)).chain(['…']).collect()
}

/// Replaces each character that [`safe_text`] would escape with `escape(char)`, for formats with
/// their own escapes.
pub fn escape_controls(text: &str, escape: fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return text.into();
    }
    text.chars()
        .map(|char| if needs_escape(char) { escape(char) } else { char.into() })
        .collect::<String>()
        .into()
}

/// Whether a character is a control character, breaks a line in some viewers, or reorders the text
/// around it.
fn needs_escape(char: char) -> bool {
    (char.is_control() && char != '\n' && char != '\t')
        || matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Reads one `\uXXXX` at the start of `text`, or two for a surrogate pair. Returns the character
/// and the escape's length.
pub fn parse_unicode_escape(text: &str) -> Option<(char, usize)> {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let char = char::decode_utf16([0, 6].into_iter().map_while(unit)).next()?.ok()?;
    Some((char, 6 * char.len_utf16()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn safe_text_is_bounded_and_has_no_control_characters(text: String, bytes_max in 8usize..200) {
            let safe = safe_text(&text, bytes_max);

            prop_assert!(safe.len() <= bytes_max);
            prop_assert!(!safe.chars().any(|char| char.is_control() && char != '\n' && char != '\t'));
        }
    }

    #[test]
    fn one_line_is_one_line() {
        assert_eq!(one_line("a\x1b[2Jb\nc", 60), "a\\u{1b}[2Jb; c");
        assert_eq!(one_line(&"x".repeat(9), 5), "xxxx…");
    }

    #[test]
    fn plain_text_is_left_alone() {
        assert_eq!(safe_text("connection refused: café\n", 8192), "connection refused: café\n");
    }

    #[test]
    fn escapes_terminal_codes_and_drops_nul() {
        assert_eq!(safe_text("a\0b\x1b[31m\u{202e}", 8192), "ab\\u{1b}[31m\\u{202e}");
    }

    #[test]
    fn a_long_string_is_truncated_with_an_ellipsis() {
        assert_eq!(safe_text(&"x".repeat(100), 10), format!("{}…", "x".repeat(7)));
    }
}
