//! Prepares a text search that ignores case, JSON escapes and JSON spacing in the same way on every database.
//!
//! SQLite lowers only ASCII letters, PostgreSQL depends on its locale, and neither decodes `\u00fc`. A statement therefore
//! lowers the ASCII letters of a message, and then replaces the other spellings of just the characters that are searched for.

/// ASCII characters that common JSON encoders escape.
const OFTEN_ESCAPED: &str = "\"/&<>'+=";

/// The most replacements in one statement, since each nests one call deeper. Further characters match only as typed.
const REPLACEMENTS_MAX: usize = 120;

/// The text to search for.
#[derive(Debug, Default)]
pub(crate) struct Needle {
    /// The text in lower case.
    pub(crate) text: String,
    /// Pairs of another spelling and the character of `text` that it stands for.
    pub(crate) replacements: Vec<[String; 2]>,
}

impl Needle {
    pub(crate) fn new(typed: &str) -> Needle {
        // A text with a backslash is probably copied from the stored JSON, escapes included.
        let decodes = !typed.contains('\\');
        let mut needle = Needle::default();
        for char in typed.chars() {
            let folded = fold(char);
            let is_known = needle.replacements.iter().any(|[_, to]| to.starts_with(folded));
            if !is_known && needle.replacements.len() >= REPLACEMENTS_MAX {
                needle.text.push(char.to_ascii_lowercase());
                continue;
            }
            needle.text.push(folded);
            for spelling in spellings(char, decodes) {
                let pair = [spelling, folded.to_string()];
                if pair[0] != pair[1] && !needle.replacements.contains(&pair) {
                    needle.replacements.push(pair);
                }
            }
        }
        if typed.contains("\":") || typed.contains(['{', '}', '[', ']']) {
            needle.ignore_json_spacing();
        }
        needle
    }

    /// JSON is shown indented, whatever spacing its producer and the database gave it.
    fn ignore_json_spacing(&mut self) {
        let blanks = ["\n", "\r", "\t", "        ", "    ", "  ", "  "].map(|blank| [blank, " "]);
        let marks = [" :", ": ", " ,", ", ", "{ ", " }", "[ ", " ]"].map(|spaced| [spaced, spaced.trim()]);
        for [from, to] in blanks.into_iter().chain(marks) {
            if to == " " || self.text.contains(to) {
                self.text = self.text.replace(from, to);
                self.replacements.push([from.into(), to.into()]);
            }
        }
    }

    /// Does what the statements do.
    pub(crate) fn is_in(&self, haystack: &str) -> bool {
        let replace = |haystack: String, [from, to]: &[String; 2]| haystack.replace(from, to);
        self.replacements.iter().fold(haystack.to_ascii_lowercase(), replace).contains(&self.text)
    }
}

fn fold(char: char) -> char {
    if char.is_ascii() {
        return char.to_ascii_lowercase();
    }
    let upper = single(char.to_uppercase()).unwrap_or(char);
    single(upper.to_lowercase()).unwrap_or(char)
}

/// The result of a case mapping, unless it is several characters (`ß` to `SS`) or ASCII (`ı` to `I`).
fn single(mut mapped: impl Iterator<Item = char>) -> Option<char> {
    mapped.next().filter(|char| !char.is_ascii() && mapped.next().is_none())
}

/// The ways to write a character in any case, as they read after ASCII letters are lowered.
fn spellings(char: char, decodes: bool) -> Vec<String> {
    if char.is_ascii() && !OFTEN_ESCAPED.contains(char) {
        return vec![];
    }
    let folded = fold(char);
    let cases = [Some(char), Some(folded), single(folded.to_uppercase()), (folded == 'σ').then_some('ς')];
    let mut spellings = Vec::new();
    for case in cases.into_iter().flatten() {
        spellings.push(case.to_string());
        if decodes {
            spellings.push(case.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect());
            spellings.extend(matches!(case, '"' | '/').then(|| format!("\\{case}")));
        }
    }
    spellings
}
