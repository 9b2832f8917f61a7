//! Removes an erased person's data from the audit log.
//!
//! An entry of the audit log describes the filters that an operator used, such as
//! `topic "orders", key "ann"`. This module parses those descriptions, and replaces a value with
//! `(erased)` in two cases:
//!
//! - It is a key, a tenant or a header value that the erasure is about.
//! - It is a search text that occurs in an erased message, or that contains such a key or value.

use std::collections::BTreeSet;

use outboxd_base::redact::unescaped;

use super::fields::FieldSearch;

/// The shortest name that is looked for inside search texts. A shorter one, such as `7`, occurs in
/// too many unrelated texts. Characters.
const CONTAINED_CHARS_MIN: usize = 4;

/// Decides which filters an erasure removes.
#[derive(Default)]
pub(super) struct AuditFilters {
    /// The keys, tenants and header values that name the person, unescaped like the values of
    /// filters.
    names: BTreeSet<String>,
    /// The [`normalized`] texts that operators have searched for, and that no erased message has
    /// contained so far. The ones that remain at the end are unrelated to the erasure.
    unmatched_searches: BTreeSet<String>,
}

impl AuditFilters {
    pub fn of<'a>(descriptions: impl Iterator<Item = &'a str>) -> AuditFilters {
        let unmatched_searches = descriptions
            .flat_map(parse_filters)
            .filter_map(|filter| filter.searched_text())
            .collect();
        AuditFilters { names: BTreeSet::new(), unmatched_searches }
    }

    pub fn add_names<'a>(&mut self, names: impl IntoIterator<Item = &'a String>) {
        self.names.extend(names.into_iter().map(|name| unescaped(name).into_owned()));
    }

    /// Returns whether it is still worth passing messages to [`Self::match_content`].
    pub fn needs_content(&self) -> bool {
        !self.unmatched_searches.is_empty()
    }

    /// Marks the search texts that occur in `text` for erasure. `text` is a part of an erased
    /// message, such as its payload.
    pub fn match_content(&mut self, text: &str) {
        let text = normalized(text);
        self.unmatched_searches.retain(|searched| !text.contains(searched));
    }

    /// Returns the description with its erased values replaced, or `None` if it has none.
    pub fn rewrite(&self, description: &str) -> Option<String> {
        let erased = parse_filters(description).into_iter().filter(|filter| self.is_erased(filter));
        let rewritten =
            erased.fold(description.to_owned(), |text, LoggedFilter { kind, quoted, .. }| {
                text.replace(&format!("{kind} {quoted}"), &format!("{kind} (erased)"))
            });
        (rewritten != description).then_some(rewritten)
    }

    fn is_erased(&self, filter: &LoggedFilter) -> bool {
        if filter.is_impersonal() {
            return false;
        }
        if self.names.contains(filter.bare_value()) {
            return true;
        }
        let Some(text) = filter.searched_text() else { return false };
        let is_in_erased_message = !self.unmatched_searches.contains(&text);
        // A search that contains a name is erased even if no erased message matches it, because
        // retention may already have deleted the message that it found.
        let is_in_search =
            |name: String| name.chars().count() >= CONTAINED_CHARS_MIN && text.contains(&name);
        is_in_erased_message || self.names.iter().map(|name| normalized(name)).any(is_in_search)
    }
}

/// One filter in a description, such as `key "ann"`.
struct LoggedFilter<'a> {
    /// The word before the value, such as `key`.
    kind: &'a str,
    /// The value as the description has it, with quotes and escapes.
    quoted: &'a str,
    value: String,
    /// The description was truncated in the middle of this value.
    is_truncated: bool,
}

impl LoggedFilter<'_> {
    fn is_impersonal(&self) -> bool {
        matches!(self.kind, "topic" | "state" | "reason")
    }

    /// The value, without the name of a header.
    fn bare_value(&self) -> &str {
        if self.kind == "header" {
            self.value.split_once('=').unwrap_or_default().1
        } else {
            &self.value
        }
    }

    /// Returns the normalized text that a message must contain to match this filter, or `None` if
    /// the filter is not a search for text.
    fn searched_text(&self) -> Option<String> {
        let text = match self.kind {
            // A search in one field of the payload is reduced to the value that it looks for.
            "text" => {
                FieldSearch::parse(&self.value).map_or(self.value.clone(), |field| field.value)
            }
            // A cause is `REASON: ERROR`, with a `#` for each masked value. Take the longest part
            // of the error that is not masked.
            "cause" => {
                self.value.split_once(": ")?.1.split('#').max_by_key(|part| part.len())?.into()
            }
            "header" => self.bare_value().into(),
            // The start of a key can't equal a name, so it is treated as a search.
            "key" if self.is_truncated => self.value.clone(),
            _ => return None,
        };
        Some(normalized(&text)).filter(|text| !text.is_empty())
    }
}

/// Parses the filters in a description. Their values were quoted by Rust's `{:?}`, which also
/// escapes accents and the vowels of many scripts.
fn parse_filters(mut description: &str) -> Vec<LoggedFilter<'_>> {
    let mut filters = Vec::new();
    while let Some(start) = description.find('"') {
        let (before, from_quote) = description.split_at(start);
        let kind = before.split_whitespace().next_back().unwrap_or_default();
        let end = closing_quote(from_quote);
        let (quoted, escaped) = match end {
            Some(end) => (&from_quote[..=end], &from_quote[1..end]),
            // The description was truncated, and ends with an ellipsis.
            None => (from_quote, from_quote[1..].trim_end_matches('…')),
        };
        filters.push(LoggedFilter {
            kind,
            quoted,
            value: unescaped(escaped).into_owned(),
            is_truncated: end.is_none(),
        });
        description = &from_quote[quoted.len()..];
    }
    filters
}

/// Returns the offset of the quote that closes the one at the start of `quoted`.
fn closing_quote(quoted: &str) -> Option<usize> {
    let mut bytes = quoted.bytes().enumerate().skip(1);
    loop {
        match bytes.next()? {
            (at, b'"') => return Some(at),
            (_, b'\\') => _ = bytes.next(),
            _ => {}
        }
    }
}

/// Removes what a search ignores: case, JSON escapes and spacing.
fn normalized(text: &str) -> String {
    unescaped(text)
        .chars()
        .filter(|char| !char.is_whitespace())
        .flat_map(char::to_lowercase)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Erases a message with the key `key`, and returns what is left of a description.
    fn after_erasure(description: &str, key: &str, content: &str) -> String {
        let mut filters = AuditFilters::of([description].into_iter());
        filters.add_names(&[key.to_owned()]);
        filters.match_content(key);
        filters.match_content(content);
        filters.rewrite(description).unwrap_or(description.into())
    }

    #[test]
    fn a_key_is_erased_however_it_was_quoted() {
        for key in ["ann", "7", "สมศักดิ์", "Zoe\u{308}", "a \"b\" \\ \n\u{a0}\u{e0041}😀"]
        {
            let description = format!("topic \"ann\", key {key:?}, key \"bob\"");

            assert_eq!(
                after_erasure(&description, key, ""),
                "topic \"ann\", key (erased), key \"bob\""
            );
        }
    }

    #[test]
    fn a_filter_is_erased_if_it_quotes_a_message_or_contains_its_key() {
        let payload = r#"{"to":"ann@a.example","name":"Zo\u00eb \ud83d\ude00"}"#;
        for (name, value, is_erased) in [
            ("text", r#""to": "Ann@a.example","#, true),
            ("text", "ZOË 😀", true),
            ("text", "payload.to=ann@a.example", true),
            ("text", "welcome-customer-7", true),
            ("header", "to=ann@a.example", true),
            ("cause", "cancelled: # ann@a.example", true),
            ("text", "bob@a.example", false),
            ("header", "to=bob@a.example", false),
        ] {
            let description = format!("{name} {value:?}");

            let rewritten = after_erasure(&description, "customer-7", payload);

            assert_eq!(rewritten, if is_erased { format!("{name} (erased)") } else { description });
        }
    }

    #[test]
    fn a_key_is_erased_from_a_truncated_description() {
        assert_eq!(
            after_erasure("key \"bob\", key \"erika.mu…", "erika.muster", ""),
            "key \"bob\", key (erased)"
        );
    }
}
