//! Decides whether a text that a search has found is more than a part of a longer word or number.

use super::needle::Needle;

/// How often JSON may be nested in a JSON string.
const DECODINGS_MAX: usize = 3;

/// Returns whether `text` contains `typed` at a place that neither begins nor ends inside a word.
/// Like a search, it ignores case and JSON escapes.
pub fn contains_whole_words(text: &str, typed: &str) -> bool {
    let needle = Needle::new(&decode(typed));
    let text = needle.normalize(&decode(text));
    // These join the parts of a number, a domain or an email address.
    let joiners = if typed.contains('@') { ".-+'" } else { "." };
    let is_word = |char: char| char.is_alphanumeric() || char == '_';
    let continues = |edge: Option<char>, outside: &mut dyn Iterator<Item = char>| {
        let Some(edge) = edge.filter(|edge| is_word(*edge)) else { return false };
        let joins = |char| is_word(char) && has_no_spaces(char) == has_no_spaces(edge);
        outside.next().is_some_and(|next| {
            joins(next) || (joiners.contains(next) && outside.next().is_some_and(joins))
        })
    };
    text.match_indices(&needle.text).any(|(at, found)| {
        !continues(found.chars().next(), &mut text[..at].chars().rev())
            && !continues(found.chars().next_back(), &mut text[at + found.len()..].chars())
    })
}

/// Returns whether a letter is Thai, Chinese, Japanese or Korean. Those follow a word of another
/// script without a space.
fn has_no_spaces(letter: char) -> bool {
    matches!(letter, '\u{e00}'..='\u{e7f}' | '\u{3000}'..='\u{d7af}')
}

fn decode(text: &str) -> String {
    (0..DECODINGS_MAX).fold(text.to_owned(), |text, _| unescape(&text))
}

/// Replaces the JSON escapes, and leaves other backslashes as they are.
fn unescape(mut text: &str) -> String {
    let mut decoded = String::with_capacity(text.len());
    while let Some(at) = text.find('\\') {
        decoded += &text[..at];
        text = &text[at..];
        // An escape has 2 or 6 characters, or 12 for a surrogate pair.
        let parse = |length| {
            let char = serde_json::from_str(&format!("\"{}\"", text.get(..length)?)).ok()?;
            Some((char, length))
        };
        let (char, length) = [2, 6, 12].into_iter().find_map(parse).unwrap_or(('\\', 1));
        decoded.push(char);
        text = &text[length..];
    }
    decoded + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_inside_a_word_a_number_or_an_address_does_not_count() {
        for (typed, whole, inside) in [
            ("ann@example.com", r#"{"to":"Ann@Example.com"}"#, "joann@example.com"),
            ("ann@example.com", r"Hi,\nann@example.com.", r"jos\u00e9ann@example.com"),
            ("ann@example.com", r"\u003cann\u0040example.com\u003e", "mary-ann@example.com"),
            ("ann@example.com", r"\\nann@example.com", "jo.ann@example.com"),
            ("ann@example.com", "joann@example.com,ann@example.com", "ann@example.com.au"),
            ("@example.com", "ann@example.com", "ann@example.company"),
            ("ann@example.com", "请联系ann@example.com谢谢", "请联系joann@example.com"),
            ("42", "[1,42]", "420 142 42.5"),
            ("customer-7", "customer-7-orders", "customer-70"),
            ("müller", r"M\u00dcLLER", r"m\u00fcllerin"),
            (r#""id": 7"#, r#"{"id":7}"#, r#"{"id":78}"#),
        ] {
            assert!(contains_whole_words(whole, typed), "{typed} in {whole}");
            assert!(!contains_whole_words(inside, typed), "{typed} in {inside}");
        }
    }
}
