//! The body that Slack's incoming webhooks take.

use crate::envelope::quoted;

/// The words that notify a whole channel in some chats with Slack's format, even as plain text.
const MENTIONS: [&str; 4] = ["all", "channel", "everyone", "here"];

/// The summary contains values from the payload, so it is escaped and can't mention anyone.
pub fn body(summary: &str, is_test: bool) -> Vec<u8> {
    let mut text = String::from(if is_test { "[Test] " } else { "" });
    for (at, char) in summary.char_indices() {
        let is_followed_by = |word: &&str| {
            let next = summary.get(at + 1..at + 1 + word.len());
            next.is_some_and(|next| next.eq_ignore_ascii_case(word))
        };
        match char {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            // A word joiner is invisible.
            '@' if MENTIONS.iter().any(is_followed_by) => text.push_str("@\u{2060}"),
            _ => text.push(char),
        }
    }
    format!(r#"{{"text":{}}}"#, quoted(&text)).into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_notify_a_channel() {
        let body = body("<!channel> & @Here, \"ann@a.example\" @é", true);

        assert_eq!(
            String::from_utf8(body).unwrap(),
            "{\"text\":\"[Test] &lt;!channel&gt; &amp; @\u{2060}Here, \\\"ann@a.example\\\" @é\"}"
        );
    }
}
