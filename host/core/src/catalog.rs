//! The catalog: the event types that customers can receive, from the file that a manifest names.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer as _, Error as _, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::{PayloadFields, TopicPattern, one_line};

/// A value in a summary is cut off after this many characters.
const VALUE_CHARS_MAX: usize = 300;

/// The entries by event type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog(pub BTreeMap<String, CatalogEntry>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogEntry {
    pub description: String,
    /// A payload, as JSON.
    pub example: String,
    /// One line for a chat, with placeholders such as `{payload.order}`.
    pub summary: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenEntry {
    description: String,
    example: Box<RawValue>,
    summary: Option<String>,
}

/// Reads the entries of a catalog. A map would silently keep only the last of two equal names.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = BTreeMap<String, WrittenEntry>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(name) = map.next_key::<String>()? {
            if entries.contains_key(&name) {
                return Err(A::Error::custom(format!("{name:?} is listed twice")));
            }
            // Editors read this key.
            if name == "$schema" {
                map.next_value::<IgnoredAny>()?;
            } else {
                entries.insert(name, map.next_value()?);
            }
        }
        Ok(entries)
    }
}

impl Catalog {
    pub fn parse(text: &str) -> Result<Catalog, String> {
        let mut json = serde_json::Deserializer::from_str(text);
        let written =
            json.deserialize_map(Entries).and_then(|entries| json.end().map(|()| entries));
        let written = written.map_err(|error| {
            format!("{error}; write an object that gives each event type a description, an example and a summary")
        })?;
        let mut entries = BTreeMap::new();
        for (event_type, WrittenEntry { description, example, summary }) in written {
            let is_exact = matches!(TopicPattern::parse(&event_type), Ok(TopicPattern::Exact(_)));
            if !is_exact || event_type.contains(char::is_control) {
                return Err(format!("{event_type:?} is not the name of one event type"));
            }
            let entry = CatalogEntry { description, example: example.get().into(), summary };
            // A misspelled field would otherwise show only in a customer's chat.
            let example = PayloadFields::new(entry.example.as_bytes());
            let mut unknown = None;
            fill(entry.summary.as_deref().unwrap_or_default(), |name| {
                value_of(name, &example).unwrap_or_else(|| unknown.insert(name.to_owned()).clone())
            });
            if let Some(name) = unknown {
                return Err(format!(
                    "the summary of {event_type:?} contains {{{name}}}, which is not a value of its example; write {{payload.FIELD}}"
                ));
            }
            drop(example);
            entries.insert(event_type, entry);
        }
        Ok(Catalog(entries))
    }

    /// Describes an event in plain text. A type without a summary is described by its name, so
    /// that nothing of the payload shows unless the catalog asks for it.
    pub(crate) fn summary(&self, event_type: &str, payload: &PayloadFields<'_>) -> String {
        let template = self.0.get(event_type).and_then(|entry| entry.summary.as_deref());
        let value = |name: &str| value_of(name, payload).unwrap_or("?".into());
        // Slack refuses an empty text.
        let summary = template.map(|it| fill(it, value)).filter(|it| !it.trim().is_empty());
        summary.unwrap_or_else(|| one_line(event_type, VALUE_CHARS_MAX))
    }
}

impl CatalogEntry {
    /// Lists the fields of the example, as a filter names them.
    pub fn fields(&self) -> Vec<String> {
        let paths = PayloadFields::new(self.example.as_bytes()).paths();
        paths.into_iter().map(|path| format!("payload.{path}")).collect()
    }
}

fn value_of(placeholder: &str, payload: &PayloadFields<'_>) -> Option<String> {
    let value = payload.find(placeholder.strip_prefix("payload.")?, |_| true)?;
    Some(one_line(value.text(), VALUE_CHARS_MAX))
}

/// Replaces each `{NAME}` by its value.
fn fill(mut template: &str, mut value: impl FnMut(&str) -> String) -> String {
    let mut text = String::new();
    while let Some((before, after)) = template.split_once('{')
        && let Some((name, rest)) = after.split_once('}')
    {
        text.extend([before, &value(name)]);
        template = rest;
    }
    text + template
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_summary(summary: &str) -> Result<Catalog, String> {
        let example = r#"{"order": 7, "items": [{"sku": "a"}], "buyer": {"name": "Ann"}}"#;
        Catalog::parse(&format!(
            r#"{{"paid": {{"description": "", "example": {example}, "summary": "{summary}"}}}}"#
        ))
    }

    #[test]
    fn a_summary_has_only_the_values_that_it_names() {
        let catalog = with_summary("{payload.buyer.name} paid {payload.order}").unwrap();
        let payload = PayloadFields::new(br#"{"buyer": {"name": "{payload.card}"}, "card": 4}"#);

        assert_eq!(catalog.summary("paid", &payload), "{payload.card} paid ?");
        assert_eq!(with_summary("").unwrap().summary("paid", &payload), "paid");
        assert_eq!(catalog.summary("refunded", &payload), "refunded");
        let fields = ["payload.buyer.name", "payload.items.sku", "payload.order"];
        assert_eq!(catalog.0["paid"].fields(), fields);
    }

    #[test]
    fn a_mistake_is_named() {
        for summary in ["{payload.ordr}", "{order}", "{payload.buyer}"] {
            assert!(with_summary(summary).unwrap_err().contains(summary));
        }
        for (text, expected) in [
            ("[]", "write an object"),
            (r#"{"$schema": "a", "a": {"description": "", "example": 1}, "a": 2}"#, "listed twice"),
            (r#"{"a": {"description": ""}}"#, "missing field `example`"),
            (r#"{"a.*": {"description": "", "example": 1}}"#, "one event type"),
        ] {
            assert!(Catalog::parse(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
