//! Prepares a text search that ignores case, JSON escapes and JSON spacing, in the same way on
//! every database.
//!
//! The databases cannot do this themselves. SQLite lowercases only ASCII letters, PostgreSQL
//! depends on its locale, and neither decodes an escape such as `\u00fc`.
//!
//! So a statement lowercases the ASCII letters of a message, and then applies a list of `replace`
//! calls. The list covers just the characters that are searched for. In a search for `ü`, for
//! example, it replaces `Ü`, `\u00dc` and `\u00fc` with `ü`.

/// ASCII characters that common JSON encoders escape.
const OFTEN_ESCAPED: &str = "\"/&<>'+=@`";

/// The most replacements in one statement, since each nests one call deeper. Further characters
/// match only as typed.
const REPLACEMENTS_MAX: usize = 120;

/// The text to search for.
#[derive(Debug, Default)]
pub struct Needle {
    /// The text in lower case.
    pub text: String,
    /// The `[from, to]` pairs that normalize a message before it is compared with `text`.
    pub replacements: Vec<[String; 2]>,
}

impl Needle {
    pub fn new(typed: &str) -> Needle {
        // A text with a backslash is probably copied from the stored JSON, escapes included, so the
        // message's escapes have to stay as they are.
        let with_escapes = !typed.contains('\\');
        let mut needle = Needle::default();
        for char in typed.chars() {
            let folded = fold(char);
            let has_replacements = needle.replacements.iter().any(|[_, to]| to.starts_with(folded));
            if !has_replacements && needle.replacements.len() >= REPLACEMENTS_MAX {
                needle.text.push(char.to_ascii_lowercase());
                continue;
            }
            needle.text.push(folded);
            for spelling in spellings(char, with_escapes) {
                let pair = [spelling, folded.to_string()];
                if pair[0] != pair[1] && !needle.replacements.contains(&pair) {
                    needle.replacements.push(pair);
                }
            }
        }
        let looks_like_json = typed.contains("\":") || typed.contains(['{', '}', '[', ']']);
        if looks_like_json {
            needle.ignore_json_spacing();
        }
        needle
    }

    /// Ignores the spacing around JSON punctuation. Operators see JSON indented, so text that they
    /// copy has other spacing than the stored payload.
    fn ignore_json_spacing(&mut self) {
        // SQL has no repeated replace, so a run of spaces shrinks to one in steps: 8, 4, 2 and 2.
        let blanks = ["\n", "\r", "\t", "        ", "    ", "  ", "  "].map(|blank| [blank, " "]);
        let punctuation =
            [" :", ": ", " ,", ", ", "{ ", " }", "[ ", " ]"].map(|spaced| [spaced, spaced.trim()]);
        for [from, to] in blanks.into_iter().chain(punctuation) {
            // Whitespace is always normalized, and punctuation only if the search contains it.
            if to == " " || self.text.contains(to) {
                self.text = self.text.replace(from, to);
                self.replacements.push([from.into(), to.into()]);
            }
        }
    }

    /// Searches `haystack` in the same way as the SQL statements.
    pub fn is_in(&self, haystack: &str) -> bool {
        self.normalize(haystack).contains(&self.text)
    }

    pub(crate) fn normalize(&self, haystack: &str) -> String {
        let replace = |haystack: String, [from, to]: &[String; 2]| haystack.replace(from, to);
        self.replacements.iter().fold(haystack.to_ascii_lowercase(), replace)
    }
}

/// Returns the lowercase form that all cases of a character are replaced with.
fn fold(char: char) -> char {
    if char.is_ascii() {
        return char.to_ascii_lowercase();
    }
    // Convert to upper case first, so that `σ` and `ς`, which both become `Σ`, get the same form.
    let upper = single_non_ascii(char.to_uppercase()).unwrap_or(char);
    single_non_ascii(upper.to_lowercase()).unwrap_or(char)
}

/// The result of a case mapping, unless it is several characters (`ß` to `SS`) or ASCII (`ı` to
/// `I`).
fn single_non_ascii(mut mapped: impl Iterator<Item = char>) -> Option<char> {
    let first = mapped.next()?;
    let is_single = mapped.next().is_none();
    (is_single && !first.is_ascii()).then_some(first)
}

/// Returns the ways to write a character in any case, as they appear after ASCII letters are
/// lowercased. With `with_escapes`, they include its JSON escapes.
fn spellings(char: char, with_escapes: bool) -> Vec<String> {
    if char.is_ascii() && !OFTEN_ESCAPED.contains(char) {
        return vec![];
    }
    let folded = fold(char);
    let upper = single_non_ascii(folded.to_uppercase());
    let final_sigma = (folded == 'σ').then_some('ς');
    let cases = [Some(char), Some(folded), upper, final_sigma];
    let mut spellings = Vec::new();
    for case in cases.into_iter().flatten() {
        spellings.push(case.to_string());
        if with_escapes {
            spellings.push(
                case.encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}"))
                    .collect(),
            );
            if matches!(case, '"' | '/') {
                spellings.push(format!("\\{case}"));
            }
        }
    }
    spellings
}
