//! Finds known values in text, whole or in part, in linear time.
//!
//! Plugins and targets truncate, wrap and split what they quote, so a search for whole values would
//! miss most of a long one. Each value is therefore stored as overlapping *pieces* of [`WINDOW`]
//! bytes, and each piece counts as a match by itself. A shorter start or end of a value counts only
//! where the text is truncated.

use std::ops::Range;

use super::escapes;

/// Any part of a value with this length is masked. Shorter parts occur in ordinary text. Bytes.
pub(super) const WINDOW: usize = 12;
/// The shortest value, and the shortest remainder of a truncated value, that is searched for.
/// Bytes.
pub(super) const BYTES_MIN: usize = 6;
/// Only this much of a value is searched for. Bytes.
const BYTES_MAX: usize = 16 << 10;

/// Where in a text a piece must be to count as a match.
#[derive(Clone, Copy)]
enum Position {
    Anywhere,
    /// The piece is the start of a value, and the text is truncated right after it.
    BeforeTruncation,
    /// The piece is the end of a value, and the text starts with it.
    AtTextStart,
}

/// A set of values, kept as hashes of their pieces.
#[derive(Default)]
pub struct Values {
    /// The hash of each piece and its [`Position`], sorted for binary search.
    pieces: Vec<u64>,
    /// A Bloom filter over the first bytes of the pieces. It rejects most positions of a text with
    /// one lookup.
    filter: Vec<u64>,
}

impl Values {
    /// Builds the set. A value that contains escapes is also added in its decoded forms.
    pub fn of(values: impl IntoIterator<Item = impl AsRef<str>>) -> Values {
        let mut set = Values::default();
        for value in values {
            let value = value.as_ref();
            escapes::layers(&value[..value.floor_char_boundary(BYTES_MAX)])
                .for_each(|layer| set.add(&layer.text));
        }
        set.into_sorted()
    }

    pub(super) fn union(&self, other: &Values) -> Values {
        // A filter is either empty or has its full size, so start from one that isn't empty.
        let (added, base) = if self.filter.is_empty() { (self, other) } else { (other, self) };
        let mut filter = base.filter.clone();
        filter.iter_mut().zip(&added.filter).for_each(|(bits, more)| *bits |= more);
        Values { pieces: [&self.pieces[..], &other.pieces].concat(), filter }.into_sorted()
    }

    fn into_sorted(mut self) -> Values {
        self.pieces.sort_unstable();
        self.pieces.dedup();
        self
    }

    fn add(&mut self, value: &str) {
        let value = normalize(value);
        if value.len() < BYTES_MIN {
            return;
        }
        // Indentation and rows of dashes or zeros are not secret, and occur elsewhere. So skip a
        // piece that repeats one byte, unless it is the whole value.
        let is_uniform =
            |piece: &&[u8]| piece.len() < value.len() && piece.iter().all(|byte| *byte == piece[0]);
        let piece_length = WINDOW.min(value.len());
        for piece in value.windows(piece_length).filter(|piece| !is_uniform(piece)) {
            self.insert(Position::Anywhere, piece);
        }
        for length in BYTES_MIN..piece_length {
            self.insert(Position::BeforeTruncation, &value[..length]);
            self.insert(Position::AtTextStart, &value[value.len() - length..]);
        }
    }

    fn insert(&mut self, position: Position, piece: &[u8]) {
        let (word, bit) = filter_bit(piece);
        self.filter.resize(FILTER_WORDS, 0);
        self.filter[word] |= bit;
        self.pieces.push(hash(position, piece));
    }

    /// Returns the ranges of `text` that are a value or a part of one. They may overlap.
    pub(super) fn find(&self, text: &str) -> Vec<Range<usize>> {
        if self.pieces.is_empty() {
            return Vec::new();
        }
        let bytes = normalize(text);
        let mut found = Vec::new();
        for (start, first) in bytes.windows(BYTES_MIN).enumerate() {
            let (word, bit) = filter_bit(first);
            if self.filter[word] & bit == 0 {
                continue;
            }
            let is_match = |end: &usize| {
                let has_piece = |position| {
                    self.pieces.binary_search(&hash(position, &bytes[start..*end])).is_ok()
                };
                has_piece(Position::Anywhere)
                    || (is_truncation(&bytes[*end..]) && has_piece(Position::BeforeTruncation))
                    || (start == 0 && has_piece(Position::AtTextStart))
            };
            // Take the longest piece that starts here.
            let mut ends = start + BYTES_MIN..=bytes.len().min(start + WINDOW);
            if let Some(end) = ends.rfind(is_match) {
                found.push(start..end);
            }
        }
        found
    }
}

/// Whether the text is truncated where `rest` begins: it ends there, or continues with an ellipsis
/// or a replacement character. An escape that was cut short may come first, as in `%2…`.
fn is_truncation(rest: &[u8]) -> bool {
    let is_escape_byte = |byte: &&u8| byte.is_ascii_alphanumeric() || b"%\\&#{".contains(byte);
    let starts_with_escape = matches!(rest, [b'%' | b'\\' | b'&', ..]);
    let escape_length = if starts_with_escape {
        rest.iter().take(WINDOW).take_while(is_escape_byte).count()
    } else {
        0
    };
    let rest = &rest[escape_length..];
    rest.is_empty() || ["…", "...", "\u{fffd}"].iter().any(|mark| rest.starts_with(mark.as_bytes()))
}

/// Lowercases a text and turns `+` into a space, so that neither case nor form encoding hides a
/// value.
fn normalize(text: &str) -> Vec<u8> {
    text.bytes().map(|byte| if byte == b'+' { b' ' } else { byte.to_ascii_lowercase() }).collect()
}

/// The size of the Bloom filter, in 64-bit words.
const FILTER_WORDS: usize = 256;

/// Hashes the first bytes of a piece to one bit of the filter. Returns the index of the bit's word,
/// and its mask.
fn filter_bit(piece: &[u8]) -> (usize, u64) {
    let first = piece[..BYTES_MIN].iter().fold(0, |first, byte| first << 8 | u64::from(*byte));
    // Fibonacci hashing. The product's top 14 bits select one of the filter's 16,384 bits.
    let index = (first.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 50) as usize;
    (index / 64 % FILTER_WORDS, 1 << (index % 64))
}

fn hash(position: Position, piece: &[u8]) -> u64 {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    BuildHasherDefault::<DefaultHasher>::default().hash_one((position as u8, piece))
}
