//! An endpoint's config: the filter on its events, and the format of its webhooks.
//!
//! The SQL routines apply the same rules, with the same errors. As in `endpoint_rules.rs`, an error
//! quotes no value, so a customer may see it.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::decimal::Decimal;
use crate::{FieldValue, PayloadFields};

const BYTES_MAX: usize = 32 << 10;
const FIELDS_MAX: usize = 10;
const VALUES_MAX: usize = 100;

const INVALID_CONFIG: &str = "invalid endpoint config: use a JSON object of at most 32 KiB, with only the keys \"filter\" and \"format\"";
const INVALID_FORMAT: &str =
    "invalid endpoint format: use a name of 1 to 64 letters, digits, \".\", \"_\" and \"-\"";
const INVALID_FIELDS: &str = "invalid endpoint filter: use an object of at most 10 fields, with names such as \"payload.region\"";
const INVALID_VALUES: &str = "invalid endpoint filter: give each field a value, a list of values, or a range of numbers as in {\"min\": 1, \"max\": 9}";
const EMPTY_RANGE: &str = "invalid endpoint filter: a range's minimum is above its maximum";
const TOO_MANY_VALUES: &str = "invalid endpoint filter: use at most 100 values in total";

type Object<'a> = BTreeMap<String, &'a RawValue>;

#[derive(Clone, Debug, Default)]
pub struct EndpointConfig {
    /// The filter as it was written, if there is one.
    pub filter_json: Option<String>,
    pub format: Option<String>,
    /// Each field's path in the payload, and its condition.
    filter: Vec<(String, Condition)>,
}

#[derive(Clone, Debug)]
enum Condition {
    OneOf(Vec<FieldValue>),
    /// Both bounds are inclusive.
    Range {
        min: Option<Decimal>,
        max: Option<Decimal>,
    },
}

impl EndpointConfig {
    /// Parses a stored config. It may be larger than what was written, since PostgreSQL reformats
    /// it.
    pub fn parse(text: &str) -> Result<EndpointConfig, String> {
        let mut keys: Object = serde_json::from_str(text).map_err(|_| INVALID_CONFIG)?;
        let mut take = |key| keys.remove(key).map(RawValue::get).filter(|json| *json != "null");
        let filter_json = take("filter");
        let format_json = take("format");
        if !keys.is_empty() {
            return Err(INVALID_CONFIG.into());
        }
        let parse_format = |json| {
            let name = serde_json::from_str::<String>(json).ok();
            name.filter(|name| EndpointConfig::is_format_name(name)).ok_or(INVALID_FORMAT)
        };
        Ok(EndpointConfig {
            format: format_json.map(parse_format).transpose()?,
            filter: filter_json.map(parse_filter).transpose()?.unwrap_or_default(),
            filter_json: filter_json.map(Into::into),
        })
    }

    /// Validates a config that is about to be stored.
    pub fn check(text: &str) -> Result<(), String> {
        if text.len() > BYTES_MAX {
            return Err(INVALID_CONFIG.into());
        }
        for (_, condition) in EndpointConfig::parse(text)?.filter {
            match condition {
                // PostgreSQL can't store a NUL.
                Condition::OneOf(values) if values.iter().any(|it| it.text().contains('\0')) => {
                    return Err(INVALID_VALUES.into());
                }
                Condition::Range { min: Some(min), max: Some(max) } if min > max => {
                    return Err(EMPTY_RANGE.into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Writes the config with these parts, of which an empty one is left out.
    pub fn text_of(filter_json: &str, format: &str) -> Result<String, String> {
        let mut keys = BTreeMap::new();
        if !filter_json.trim().is_empty() {
            let filter = RawValue::from_string(filter_json.into());
            keys.insert("filter", filter.map_err(|_| INVALID_FIELDS)?);
        }
        if !format.is_empty() {
            let format = serde_json::value::to_raw_value(format);
            keys.insert("format", format.map_err(|_| INVALID_FORMAT)?);
        }
        Ok(serde_json::to_string(&keys).map_err(|_| INVALID_CONFIG)?)
    }

    pub fn is_format_name(name: &str) -> bool {
        name.len() <= 64 && is_word(name, b"._-")
    }

    pub fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    /// Returns whether every field of the filter has a value that meets its condition.
    pub(crate) fn matches(&self, payload: &PayloadFields<'_>) -> bool {
        self.filter.iter().all(|(path, condition)| {
            payload.find(path, |value| condition.is_met_by(value)).is_some()
        })
    }
}

fn parse_filter(json: &str) -> Result<Vec<(String, Condition)>, &'static str> {
    let fields: Object = serde_json::from_str(json).map_err(|_| INVALID_FIELDS)?;
    let path_of = |name: &String| {
        let path = name.strip_prefix("payload.").filter(|_| name.len() <= 255)?;
        path.split('.').all(|part| is_word(part, b"_-")).then(|| path.to_owned())
    };
    let paths: Option<Vec<String>> = fields.keys().map(path_of).collect();
    let paths = paths.filter(|paths| paths.len() <= FIELDS_MAX).ok_or(INVALID_FIELDS)?;
    let conditions: Option<Vec<Condition>> =
        fields.values().map(|json| Condition::parse(json.get())).collect();
    let conditions = conditions.ok_or(INVALID_VALUES)?;
    if conditions.iter().map(Condition::value_count).sum::<usize>() > VALUES_MAX {
        return Err(TOO_MANY_VALUES);
    }
    Ok(paths.into_iter().zip(conditions).collect())
}

impl Condition {
    fn parse(json: &str) -> Option<Condition> {
        if json.starts_with('{') {
            let bounds: Object = serde_json::from_str(json).ok()?;
            let [min, max] = ["min", "max"].map(|name| Decimal::parse(bounds.get(name)?.get()));
            let count = min.iter().chain(&max).count();
            return (count > 0 && count == bounds.len()).then_some(Condition::Range { min, max });
        }
        let value = |json: &str| FieldValue::of_json(json).filter(|_| json != "null");
        let values: Vec<FieldValue> = match serde_json::from_str::<Vec<&RawValue>>(json) {
            Ok(items) => items.iter().map(|item| value(item.get())).collect::<Option<_>>()?,
            Err(_) => vec![value(json)?],
        };
        (!values.is_empty()).then_some(Condition::OneOf(values))
    }

    fn value_count(&self) -> usize {
        match self {
            Condition::OneOf(values) => values.len(),
            Condition::Range { .. } => 1,
        }
    }

    fn is_met_by(&self, value: &FieldValue) -> bool {
        match self {
            Condition::OneOf(values) => values.iter().any(|wanted| wanted.equals(value)),
            Condition::Range { min, max } => value.number().is_some_and(|number| {
                min.as_ref().is_none_or(|min| min <= number)
                    && max.as_ref().is_none_or(|max| number <= max)
            }),
        }
    }
}

fn is_word(text: &str, punctuation: &[u8]) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_must_match_one_of_its_values() {
        let payload = br#"{"region": "eu", "total": "120.50", "id": 9007199254740993, "vip": true,
            "zip": "1.0", "note": null, "items": [{"sku": "a"}, {"sku": "b"}], "a.b": 1}"#;

        for (filter, matches) in [
            ("{}", true),
            (r#"{"payload.region": ["uk", "eu"], "payload.total": {"min": 120.5}}"#, true),
            (r#"{"payload.region": "eu", "payload.total": {"max": 120.49}}"#, false),
            (r#"{"payload.region": "EU"}"#, false),
            (r#"{"payload.id": 9007199254740993}"#, true),
            (r#"{"payload.id": 9007199254740992}"#, false),
            (r#"{"payload.vip": true, "payload.a.b": 1.0}"#, true),
            (r#"{"payload.zip": "1"}"#, false),
            (r#"{"payload.items.sku": "b"}"#, true),
            (r#"{"payload.items.0.sku": "b"}"#, false),
            (r#"{"payload.items": "a"}"#, false),
            (r#"{"payload.note": {"max": 0}}"#, false),
            (r#"{"payload.missing": {"max": 0}}"#, false),
        ] {
            let config = EndpointConfig::parse(&EndpointConfig::text_of(filter, "").unwrap());

            assert_eq!(config.unwrap().matches(&PayloadFields::new(payload)), matches, "{filter}");
        }
    }

    #[test]
    fn a_filter_that_is_typed_into_a_form_cannot_add_other_keys() {
        assert_eq!(EndpointConfig::text_of(r#"{}, "format": "x""#, ""), Err(INVALID_FIELDS.into()));
    }
}
