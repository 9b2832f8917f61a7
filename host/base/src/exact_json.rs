//! A JSON value that keeps its numbers as written. `serde_json::Value` rounds them to 64 bits.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

/// The deepest nesting that is parsed. `serde_json` has the same limit.
const DEPTH_MAX: usize = 128;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(untagged)]
pub enum ExactJson {
    #[default]
    Null,
    Bool(bool),
    Number(Box<RawValue>),
    String(String),
    Array(Vec<ExactJson>),
    Object(BTreeMap<String, ExactJson>),
}

impl ExactJson {
    pub fn object<const N: usize>(fields: [(&str, ExactJson); N]) -> ExactJson {
        ExactJson::Object(fields.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// Adds the fields of another object to this object.
    pub fn merged(mut self, other: Option<ExactJson>) -> ExactJson {
        if let (ExactJson::Object(fields), Some(ExactJson::Object(more))) = (&mut self, other) {
            fields.extend(more);
        }
        self
    }

    /// Converts a serializable value. A value that has no JSON form becomes null.
    pub fn of(value: impl Serialize) -> ExactJson {
        serde_json::to_string(&value).and_then(|text| text.parse()).unwrap_or_default()
    }

    /// Parses a JSON object or array. Any other text becomes a string.
    pub fn structured(text: &str) -> ExactJson {
        match text.parse() {
            Ok(json @ (ExactJson::Object(_) | ExactJson::Array(_))) => json,
            _ => ExactJson::String(text.into()),
        }
    }

    fn parse(raw: &RawValue, depth: usize) -> serde_json::Result<ExactJson> {
        if depth > DEPTH_MAX {
            return Err(serde_json::Error::custom("it is nested too deeply"));
        }
        let text = raw.get();
        let parse_child = |raw| ExactJson::parse(raw, depth + 1);
        // A `RawValue` is valid JSON, so its first byte tells its type.
        Ok(match text.as_bytes().first() {
            Some(b'{') => {
                let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
                let fields = fields
                    .into_iter()
                    .map(|(name, raw)| parse_child(raw).map(|value| (name, value)));
                ExactJson::Object(fields.collect::<Result<_, _>>()?)
            }
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(text)?;
                ExactJson::Array(items.into_iter().map(parse_child).collect::<Result<_, _>>()?)
            }
            Some(b'"') => ExactJson::String(serde_json::from_str(text)?),
            Some(b't' | b'f') => ExactJson::Bool(text == "true"),
            Some(b'n') | None => ExactJson::Null,
            Some(_) => ExactJson::Number(raw.to_owned()),
        })
    }

    /// Calls `change` with each value that is not an object or array.
    pub fn each_leaf(&mut self, change: &mut dyn FnMut(&mut ExactJson)) {
        match self {
            ExactJson::Object(fields) => {
                fields.values_mut().for_each(|value| value.each_leaf(change))
            }
            ExactJson::Array(items) => items.iter_mut().for_each(|item| item.each_leaf(change)),
            leaf => change(leaf),
        }
    }

    /// Formats the value as a test case hands it to a plugin: compact, with sorted keys, and each
    /// number in its shortest form unless that would change its value. Existing test cases expect
    /// `12.50` to arrive as `12.5`.
    pub fn normalized(&self) -> String {
        let mut json = self.clone();
        json.each_leaf(&mut |leaf| {
            if let ExactJson::Number(written) = leaf
                && written.get().contains(['.', 'e', 'E'])
                && let Ok(rounded) = written.get().parse::<serde_json::Number>()
                && significant_digits(&rounded.to_string()) == significant_digits(written.get())
            {
                *leaf = ExactJson::of(rounded);
            }
        });
        json.to_string()
    }

    /// Returns a string's own text, and the [normalized](Self::normalized) JSON of anything else.
    pub fn text(&self) -> String {
        if let ExactJson::String(text) = self { text.clone() } else { self.normalized() }
    }
}

/// Returns a number's digits without its sign, point, exponent, and leading or trailing zeros.
fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').into()
}

impl FromStr for ExactJson {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> serde_json::Result<ExactJson> {
        ExactJson::parse(serde_json::from_str(text)?, 0)
    }
}

impl<'de> Deserialize<'de> for ExactJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ExactJson, D::Error> {
        ExactJson::parse(&Box::<RawValue>::deserialize(deserializer)?, 0).map_err(D::Error::custom)
    }
}

impl fmt::Display for ExactJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let text = r#"{"a":[25000000000000000001,0.123456789012345678901,1e400,12.50,-0],"b":[null,true,"c"]}"#;

        assert_eq!(text.parse::<ExactJson>().unwrap().to_string(), text);
    }

    #[test]
    fn a_number_is_shortened_only_if_its_value_stays() {
        let json: ExactJson =
            "[12.50, 1e2, 25000000000000000000, 0.10000000000000000001, 1e400]".parse().unwrap();

        assert_eq!(
            json.normalized(),
            "[12.5,100.0,25000000000000000000,0.10000000000000000001,1e400]"
        );
    }

    #[test]
    fn deep_nesting_is_an_error() {
        assert!(("[".repeat(5000) + &"]".repeat(5000)).parse::<ExactJson>().is_err());
    }
}
