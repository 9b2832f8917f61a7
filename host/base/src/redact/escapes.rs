//! Decodes the escapes of URLs, JSON, HTML and Rust's `Debug`, one level at a time. It remembers
//! where each byte came from, so that a secret that is found in the decoded text can be masked in
//! the original.

use std::borrow::Cow;
use std::ops::Range;

use outboxd_core::parse_unicode_escape;

/// The most levels of escapes that are decoded. That is enough for a URL inside a JSON response
/// that a plugin quotes in JSON again.
const DEPTH_MAX: usize = 3;

/// A text with some levels of escapes decoded.
pub(super) struct Layer<'a> {
    pub(super) text: Cow<'a, str>,
    /// The offset in the original of each byte, and of the end. Empty for the original itself.
    offsets: Vec<usize>,
}

/// Returns the text itself, then each further level of decoding that changes it.
pub(super) fn layers(text: &str) -> impl Iterator<Item = Layer<'_>> {
    std::iter::successors(
        Some(Layer { text: text.into(), offsets: Vec::new() }),
        Layer::decoded_once,
    )
    .take(DEPTH_MAX + 1)
}

/// Returns a text with its escapes decoded, also nested ones.
pub fn unescaped(text: &str) -> Cow<'_, str> {
    layers(text).last().map_or(text.into(), |layer| layer.text)
}

impl<'a> Layer<'a> {
    /// Maps a range of this layer to the original text.
    pub(super) fn original_range(&self, range: Range<usize>) -> Range<usize> {
        self.original_offset(range.start)..self.original_offset(range.end)
    }

    fn original_offset(&self, at: usize) -> usize {
        self.offsets.get(at).copied().unwrap_or(at)
    }

    /// Decodes one more level. Returns `None` if the text has no escapes left.
    fn decoded_once(&self) -> Option<Layer<'a>> {
        self.text
            .match_indices(['%', '\\', '&'])
            .find(|(at, _)| parse_escape(&self.text[*at..]).is_some())?;
        let mut text = String::with_capacity(self.text.len());
        let mut offsets = Vec::with_capacity(self.text.len() + 1);
        let mut at = 0;
        while let Some(plain) = self.text[at..].chars().next() {
            let (char, length) =
                parse_escape(&self.text[at..]).unwrap_or((plain, plain.len_utf8()));
            text.push(char);
            offsets.resize(text.len(), self.original_offset(at));
            at += length;
        }
        offsets.push(self.original_offset(at));
        Some(Layer { text: text.into(), offsets })
    }
}

/// Returns the character that an escape at the start of `text` stands for, and the escape's length.
fn parse_escape(text: &str) -> Option<(char, usize)> {
    match text.as_bytes() {
        [b'%', ..] => parse_percent(text),
        [b'\\', b'u', b'{', ..] => parse_code_point(text, 3, b'}', 16),
        [b'\\', b'u', ..] => parse_unicode_escape(text),
        [b'\\', b'n', ..] => Some(('\n', 2)),
        [b'\\', b'r', ..] => Some(('\r', 2)),
        [b'\\', b't', ..] => Some(('\t', 2)),
        [b'\\', byte @ (b'\\' | b'/' | b'"' | b'\''), ..] => Some((char::from(*byte), 2)),
        [b'&', b'#', b'x' | b'X', ..] => parse_code_point(text, 3, b';', 16),
        [b'&', b'#', ..] => parse_code_point(text, 2, b';', 10),
        [b'&', ..] => {
            [("&amp;", '&'), ("&lt;", '<'), ("&gt;", '>'), ("&quot;", '"'), ("&apos;", '\'')]
                .into_iter()
                .find_map(|(entity, char)| text.starts_with(entity).then_some((char, entity.len())))
        }
        _ => None,
    }
}

/// Reads one to four `%XX` as a character of UTF-8.
fn parse_percent(text: &str) -> Option<(char, usize)> {
    let mut bytes = [0; 4];
    for count in 1..=bytes.len() {
        bytes[count - 1] =
            u8::from_str_radix(text.get(3 * count - 3..3 * count)?.strip_prefix('%')?, 16).ok()?;
        if let Ok(decoded) = str::from_utf8(&bytes[..count]) {
            return Some((decoded.chars().next()?, 3 * count));
        }
    }
    None
}

/// Reads a code point whose digits start at `start` and end with `end`.
fn parse_code_point(text: &str, start: usize, end: u8, radix: u32) -> Option<(char, usize)> {
    let digits = text.bytes().skip(start).take(8).position(|byte| byte == end)?;
    let char = char::from_u32(u32::from_str_radix(&text[start..start + digits], radix).ok()?)?;
    Some((char, start + digits + 1))
}
