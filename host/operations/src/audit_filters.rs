//! Finds the filters in the descriptions of the audit log, such as `key "ann"`, and removes those about an erased person.

use std::collections::BTreeSet;

use outboxd_base::redact::unescaped;

use super::fields::Field;

/// A shorter key, such as `7`, is part of too many unrelated texts. Characters.
const CONTAINED_CHARS_MIN: usize = 4;

/// Decides which filters an erasure removes.
#[derive(Default)]
pub(super) struct AuditFilters {
    /// The keys, tenants and header values that name the person, unescaped like the values of filters.
    names: BTreeSet<String>,
    /// The [`plain`] texts that operators have searched for, and that no erased message has contained so far.
    unrelated: BTreeSet<String>,
}

impl AuditFilters {
    pub fn of<'a>(descriptions: impl Iterator<Item = &'a str>) -> AuditFilters {
        let unrelated = descriptions.flat_map(filters).filter_map(|filter| filter.searched_text()).collect();
        AuditFilters { names: BTreeSet::new(), unrelated }
    }

    pub fn note_names<'a>(&mut self, names: impl IntoIterator<Item = &'a String>) {
        self.names.extend(names.into_iter().map(|name| unescaped(name).into_owned()));
    }

    pub fn needs_content(&self) -> bool {
        !self.unrelated.is_empty()
    }

    /// Takes a part of an erased message.
    pub fn note_content(&mut self, text: &str) {
        let text = plain(text);
        self.unrelated.retain(|searched| !text.contains(searched));
    }

    /// Returns a description without the erased values, if it has any.
    pub fn rewrite(&self, description: &str) -> Option<String> {
        let erased = filters(description).into_iter().filter(|filter| self.is_erased(filter));
        let rewritten = erased.fold(description.to_owned(), |text, Filter { name, quoted, .. }| {
            text.replace(&format!("{name} {quoted}"), &format!("{name} (erased)"))
        });
        (rewritten != description).then_some(rewritten)
    }

    fn is_erased(&self, filter: &Filter) -> bool {
        if filter.is_impersonal() {
            return false;
        }
        // Retention may have deleted the message that the text was found in.
        let has_name = |text: &str| {
            let mut names = self.names.iter().map(|name| plain(name));
            names.any(|name| name.chars().count() >= CONTAINED_CHARS_MIN && text.contains(&name))
        };
        self.names.contains(filter.bare_value())
            || filter.searched_text().is_some_and(|text| !self.unrelated.contains(&text) || has_name(&text))
    }
}

struct Filter<'a> {
    name: &'a str,
    quoted: &'a str,
    value: String,
    /// The description reached its limit within the value.
    is_cut: bool,
}

impl Filter<'_> {
    fn is_impersonal(&self) -> bool {
        matches!(self.name, "topic" | "state" | "reason")
    }

    /// The value, without the name of a header.
    fn bare_value(&self) -> &str {
        if self.name == "header" { self.value.split_once('=').unwrap_or_default().1 } else { &self.value }
    }

    /// Returns what a message contains if the filter quotes it.
    fn searched_text(&self) -> Option<String> {
        let text = match self.name {
            "text" => Field::parse(&self.value).map_or(self.value.clone(), |field| field.value),
            "cause" => self.value.split_once(": ")?.1.split('#').max_by_key(|part| part.len())?.into(),
            "header" => self.bare_value().into(),
            "key" if self.is_cut => self.value.clone(),
            _ => return None,
        };
        Some(plain(&text)).filter(|text| !text.is_empty())
    }
}

/// The values are quoted by Rust's `{:?}`, which also escapes accents and the vowels of many scripts.
fn filters(mut description: &str) -> Vec<Filter<'_>> {
    let mut filters = Vec::new();
    while let Some(start) = description.find('"') {
        let (before, rest) = description.split_at(start);
        let end = closing_quote(rest);
        let (quoted, rest) = rest.split_at(end.map_or(rest.len(), |end| end + 1));
        let escaped = end.map_or_else(|| quoted[1..].trim_end_matches('…'), |end| &quoted[1..end]);
        let name = before.split_whitespace().next_back().unwrap_or_default();
        filters.push(Filter { name, quoted, value: unescaped(escaped).into_owned(), is_cut: end.is_none() });
        description = rest;
    }
    filters
}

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
fn plain(text: &str) -> String {
    unescaped(text).chars().filter(|char| !char.is_whitespace()).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Erases a message with the key `key`, and returns what is left of a description.
    fn after_erasure(description: &str, key: &str, content: &str) -> String {
        let mut filters = AuditFilters::of([description].into_iter());
        filters.note_names(&[key.to_owned()]);
        filters.note_content(key);
        filters.note_content(content);
        filters.rewrite(description).unwrap_or(description.into())
    }

    #[test]
    fn a_key_is_erased_however_it_was_quoted() {
        for key in ["ann", "7", "สมศักดิ์", "Zoe\u{308}", "a \"b\" \\ \n\u{a0}\u{e0041}😀"] {
            let description = format!("topic \"ann\", key {key:?}, key \"bob\"");

            assert_eq!(after_erasure(&description, key, ""), "topic \"ann\", key (erased), key \"bob\"");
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

            let left = after_erasure(&description, "customer-7", payload);

            assert_eq!(left, if is_erased { format!("{name} (erased)") } else { description });
        }
    }

    #[test]
    fn a_key_is_erased_from_a_truncated_description() {
        assert_eq!(after_erasure("key \"bob\", key \"erika.mu…", "erika.muster", ""), "key \"bob\", key (erased)");
    }
}
