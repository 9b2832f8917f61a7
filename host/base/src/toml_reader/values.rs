//! The typed getters of [`Reader`]. Each returns `None` if its key is absent. For a value of the
//! wrong type, it also records an error.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::tree::{Entry, Value};
use super::{Reader, nearest, parse_duration, parse_rate, parse_size};

/// The longest duration in a settings file. Adding a much longer one to a clock would overflow.
const DURATION_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

impl Reader {
    pub fn string(&self, key: &str) -> Option<String> {
        self.read(key, "a string", |value| match value {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        })
    }

    /// Reads one of `words`.
    pub fn word(&self, key: &str, words: &[&'static str]) -> Option<&'static str> {
        let text = self.string(key)?;
        let word = words.iter().find(|word| **word == text).copied();
        if word.is_none() {
            let hint = nearest(&text, words.iter().copied())
                .map(|word| format!("; did you mean {word:?}?"));
            self.error(
                key,
                format!("{text:?} is not one of {}{}", quoted(words), hint.unwrap_or_default()),
            );
        }
        word
    }

    pub fn bool(&self, key: &str) -> Option<bool> {
        self.read(key, "true or false", |value| match value {
            Value::Bool(flag) => Some(*flag),
            _ => None,
        })
    }

    /// Reads an integer within `range`.
    pub fn integer(&self, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let expected = format!("an integer from {} to {}", range.start(), range.end());
        self.read(key, &expected, |value| match value {
            Value::Integer(number) => {
                u64::try_from(*number).ok().filter(|number| range.contains(number))
            }
            _ => None,
        })
    }

    /// Reads a number within `range`, with or without a fraction.
    pub fn number(&self, key: &str, range: RangeInclusive<f64>) -> Option<f64> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.read(key, &expected, |value| match value {
            Value::Integer(number) => Some(*number as f64).filter(|number| range.contains(number)),
            Value::Float(number) => Some(*number).filter(|number| range.contains(number)),
            _ => None,
        })
    }

    /// Reads a list of strings.
    pub fn strings(&self, key: &str) -> Option<Vec<String>> {
        self.read(key, "a list of strings", |value| match value {
            Value::List(items) => items.iter().map(Value::text).collect(),
            _ => None,
        })
    }

    /// Reads a time such as `"5s"`, `"10m"`, `"1h 30m"`, `"7d"`, `"0s"`.
    pub fn duration(&self, key: &str) -> Option<Duration> {
        let duration = self.read(
            key,
            r#"a time such as "500ms", "5s", "10m" or "7d""#,
            |value| match value {
                Value::Text(text) => parse_duration(text),
                _ => None,
            },
        )?;
        self.check_duration(key, duration)
    }

    /// Rejects a duration above [`DURATION_MAX`].
    fn check_duration(&self, key: &str, duration: Duration) -> Option<Duration> {
        if duration > DURATION_MAX {
            self.error(key, "must not be longer than 100 years");
            return None;
        }
        Some(duration)
    }

    /// Reads a duration, or `"never"`, which returns `Some(None)`.
    pub fn duration_or_never(&self, key: &str) -> Option<Option<Duration>> {
        let duration =
            self.read(key, r#"a time such as "5s" or "7d", or "never""#, |value| match value {
                Value::Text(text) if text == "never" => Some(None),
                Value::Text(text) => parse_duration(text).map(Some),
                _ => None,
            })?;
        match duration {
            Some(duration) => self.check_duration(key, duration).map(Some),
            None => Some(None),
        }
    }

    /// Reads a rate such as `"100/s"` or `"30/m"`, and returns it per second.
    pub fn rate(&self, key: &str) -> Option<f64> {
        self.read(key, r#"a rate such as "100/s", "0.5/s" or "30/m""#, |value| match value {
            Value::Text(text) => parse_rate(text),
            _ => None,
        })
    }

    /// Reads the rate of a plugin, or of a limit that plugins share.
    pub fn rate_limit(&self, key: &str) -> Option<outboxd_core::Rate> {
        let calls = self.rate(key)?;
        if !(1.0 / 3600.0..=100_000.0).contains(&calls) {
            self.error(key, "must be between 1/h and 100000/s");
        }
        outboxd_core::Rate::per_second(calls)
    }

    /// Reads a size in bytes, such as `"64MiB"`, `"1 KiB"`, `"512B"`, `"10MB"`.
    pub fn size(&self, key: &str) -> Option<u64> {
        self.read(key, r#"a size such as "512KiB", "64MiB" or "1GiB""#, |value| match value {
            Value::Text(text) => parse_size(text),
            _ => None,
        })
    }

    /// Reads a string. A number or a boolean is converted to one.
    pub fn scalar(&self, key: &str) -> Option<String> {
        self.read(key, "a string", Value::scalar)
    }

    /// Reads a table of strings with user-defined keys. Numbers and booleans are converted to
    /// strings.
    pub fn map(&self, key: &str) -> Option<BTreeMap<String, String>> {
        if let Some(Entry { value: Value::Table(node), .. }) = self.node.entries.get(key)
            && let Some((name, entry)) =
                node.entries.iter().find(|(_, entry)| entry.value.scalar().is_none())
        {
            let mut hint =
                format!("if it does not belong to [{key}], move it above the first table");
            if let Value::Table(inner) = &entry.value
                && let Some(rest) = inner.entries.keys().next()
            {
                let quoted = format!("{name}.{rest}");
                hint = format!(
                    "put a name with a dot in quotation marks, as in {quoted:?}, or {hint}"
                );
            }
            self.skip(key);
            self.error(key, format!("{name:?} is {}, not a string; {hint}", entry.value.kind()));
            return None;
        }
        self.read(key, "a table of strings", |value| match value {
            Value::Table(node) => node
                .entries
                .iter()
                .map(|(name, entry)| Some((name.clone(), entry.value.scalar()?)))
                .collect(),
            _ => None,
        })
    }

    /// Finds an entry of the table `key` whose value is `{ env = … }` or `{ file = … }`. Returns
    /// the name of the entry, and `"env"` or `"file"`.
    pub fn reference_in(&self, key: &str) -> Option<(String, &'static str)> {
        let Value::Table(table) = &self.node.entries.get(key)?.value else { return None };
        table.entries.iter().find_map(|(name, entry)| {
            let Value::Table(inner) = &entry.value else { return None };
            let source =
                ["env", "file"].into_iter().find(|source| inner.entries.contains_key(*source))?;
            Some((name.clone(), source))
        })
    }

    /// Reads a table of string lists with user-defined keys.
    pub fn lists(&self, key: &str) -> Option<BTreeMap<String, Vec<String>>> {
        self.read(key, "a table of lists of strings", |value| match value {
            Value::Table(node) => {
                let to_list = |(name, entry): (&String, &Entry)| match &entry.value {
                    Value::List(items) => {
                        Some((name.clone(), items.iter().map(Value::text).collect::<Option<_>>()?))
                    }
                    _ => None,
                };
                node.entries.iter().map(to_list).collect()
            }
            _ => None,
        })
    }

    /// Marks the key as known and converts its value. If that fails, it records an error, in which
    /// `expected` describes a valid value.
    pub(super) fn read<T>(
        &self,
        key: &str,
        expected: &str,
        convert: impl Fn(&Value) -> Option<T>,
    ) -> Option<T> {
        self.node.known.borrow_mut().insert(key.into());
        let entry = self.node.entries.get(key)?;
        let converted = convert(&entry.value);
        if converted.is_none() {
            let found = match &entry.value {
                Value::Text(text) => format!("{text:?}"),
                Value::Integer(number) => number.to_string(),
                other => other.kind().into(),
            };
            self.error(key, format!("expected {expected}, found {found}"));
        }
        converted
    }
}

fn quoted(words: &[&str]) -> String {
    words.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(", ")
}
