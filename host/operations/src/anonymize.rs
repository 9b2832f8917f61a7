//! Redacts credentials and personal data in a recorded test case, for `--redact` and `--redaction`.
//!
//! It takes two passes. The first replaces the values of the sensitive fields, and remembers them.
//! The second replaces those values wherever else they appear, such as in a response that repeats
//! them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use outboxd_base::exact_json::ExactJson;
use outboxd_base::redact;

/// A field is assumed to hold a credential or personal data if its name contains one of these
/// words.
const SENSITIVE_WORDS: [&str; 25] = [
    "password",
    "passwd",
    "secret",
    "token",
    "auth",
    "apikey",
    "privatekey",
    "credential",
    "cookie",
    "signature",
    "session",
    "mail",
    "phone",
    "mobile",
    "name",
    "address",
    "street",
    "city",
    "zip",
    "postal",
    "birth",
    "iban",
    "card",
    "cvv",
    "ssn",
];
pub(super) const REDACTED: &str = "redacted";
const REDACTED_EMAIL: &str = "redacted@example.com";
/// The shortest value that the second pass replaces. A shorter one would match ordinary text.
/// Bytes.
const VALUE_BYTES_MIN: usize = 4;

/// The fields to redact.
#[derive(Clone, Debug, Default)]
pub struct Redaction {
    /// Names of fields at any depth, and of headers. `key` is also the message's key.
    pub fields: Vec<String>,
    /// Also redacts fields with the usual names of credentials and personal data, email addresses,
    /// configured secrets and credentials in URLs.
    pub usual: bool,
}

/// The names and the values that were redacted.
#[derive(Default)]
struct Redacted {
    names: BTreeSet<String>,
    values: BTreeSet<String>,
}

impl Redaction {
    /// Redacts the fields, then their values wherever else they appear, and returns the fields'
    /// names. A named field that does not exist is an error: it is probably misspelt, and its value
    /// would stay in the file.
    pub(super) fn apply(&self, parts: &mut [&mut ExactJson]) -> Result<BTreeSet<String>, String> {
        let mut redacted = Redacted::default();
        // A string outside any field is reported under the name `payload`.
        parts.iter_mut().for_each(|part| self.redact_fields("payload", part, &mut redacted));
        let was_found =
            |field: &&String| redacted.names.iter().any(|name| name.eq_ignore_ascii_case(field));
        if let Some(field) = self.fields.iter().find(|field| !was_found(field)) {
            return Err(format!("it has no field or header {field:?} to redact"));
        }
        self.redact_values_elsewhere(parts, &redacted);
        // The name of a field can itself be an email address, which must not be reported.
        Ok(redacted
            .names
            .into_iter()
            .map(|name| if is_email(&name) { REDACTED_EMAIL.into() } else { name })
            .collect())
    }

    /// The first pass: redacts the sensitive fields in `value`, at any depth. `name` is the name of
    /// the field that holds `value`.
    fn redact_fields(&self, name: &str, value: &mut ExactJson, redacted: &mut Redacted) {
        match value {
            ExactJson::Object(fields) => {
                for (name, value) in fields {
                    self.redact_fields(name, value, redacted);
                    if self.is_sensitive(name) {
                        redacted.redact_field(name, value);
                    }
                }
            }
            ExactJson::Array(items) => {
                items.iter_mut().for_each(|item| self.redact_fields(name, item, redacted))
            }
            ExactJson::String(text) => {
                let is_json =
                    edit_nested_json(text, &mut |json| self.redact_fields(name, json, redacted));
                if is_json || !self.usual {
                    return;
                }
                // In plain text, redact configured secrets, credentials in URLs, and email
                // addresses.
                let masked = redact::text_with_urls(text).replace(redact::MASK, REDACTED);
                if masked != *text {
                    redacted.names.insert(name.into());
                    *text = masked;
                }
                if text.split_whitespace().any(is_email) {
                    redacted.redact_field(name, value);
                }
            }
            _ => {}
        }
    }

    /// The second pass: replaces the values that the first pass has found, wherever else they are.
    fn redact_values_elsewhere(&self, parts: &mut [&mut ExactJson], redacted: &Redacted) {
        let mut values: Vec<&String> =
            redacted.values.iter().filter(|text| text.len() >= VALUE_BYTES_MIN).collect();
        // Skip a value such as `example`, because replacing it would damage the replacement text.
        values.retain(|value| !REDACTED_EMAIL.contains(*value));
        // Longest first, because one value may contain another.
        values.sort_by_key(|text| Reverse(text.len()));
        let redact_text = |text: &str| {
            values.iter().fold(text.to_owned(), |text, value| text.replace(*value, REDACTED))
        };
        // A value can also be the name of a field, as in a map by email address. But a field such
        // as `password`, whose value was redacted, keeps its name.
        let redact_name = |name: &str| {
            if redacted.names.contains(name) && !is_email(name) {
                name.to_owned()
            } else if self.usual && is_email(name) {
                REDACTED_EMAIL.to_owned()
            } else {
                redact_text(name)
            }
        };
        for part in parts {
            replace_strings(part, &mut |text| redact_text(text));
            rename_fields(part, &redact_name);
        }
    }

    /// Returns whether a field of this name must be redacted.
    fn is_sensitive(&self, name: &str) -> bool {
        let normalized = name.to_lowercase().replace(['-', '_'], "");
        let is_listed = self.fields.iter().any(|field| field.eq_ignore_ascii_case(name));
        let has_usual_name = outboxd_core::is_credential_name(name)
            || SENSITIVE_WORDS.iter().any(|word| normalized.contains(word));
        is_listed || (self.usual && has_usual_name)
    }
}

impl Redacted {
    /// Replaces every value inside a field, and remembers the old ones. It keeps the structure and
    /// the types, which the plugin may depend on.
    fn redact_field(&mut self, name: &str, value: &mut ExactJson) {
        self.names.insert(name.into());
        value.each_leaf(&mut |leaf| match leaf {
            ExactJson::String(text) if !text.is_empty() => {
                let replacement = if is_email(text) { REDACTED_EMAIL } else { REDACTED };
                self.values.insert(std::mem::replace(text, replacement.into()));
            }
            ExactJson::Number(_) => {
                self.values.insert(std::mem::replace(leaf, ExactJson::of(0)).to_string());
            }
            ExactJson::Bool(flag) => *flag = false,
            _ => {}
        });
    }
}

/// Returns whether a word looks like an email address. The `user:redacted@host` in a redacted URL
/// does not count.
fn is_email(word: &str) -> bool {
    let is_of_url = |user: &str| user.contains("://") && user.ends_with(REDACTED);
    word.split_once('@')
        .is_some_and(|(user, host)| !user.is_empty() && !is_of_url(user) && host.contains('.'))
}

/// Applies `change` to the JSON object or array that a string contains. Returns false if it
/// contains none.
fn edit_nested_json(text: &mut String, change: &mut dyn FnMut(&mut ExactJson)) -> bool {
    let mut json = ExactJson::structured(text);
    if matches!(json, ExactJson::String(_)) {
        return false;
    }
    let before = json.to_string();
    change(&mut json);
    // The string keeps its formatting unless something in it was redacted.
    if json.to_string() != before {
        *text = json.to_string();
    }
    true
}

/// Renames the fields at any depth. If two fields would get the same name, the later one gets a
/// number as a prefix.
fn rename_fields(value: &mut ExactJson, rename: &dyn Fn(&str) -> String) {
    match value {
        ExactJson::Object(fields) => {
            for (index, (name, mut value)) in std::mem::take(fields).into_iter().enumerate() {
                rename_fields(&mut value, rename);
                let name = rename(&name);
                fields.insert(
                    if fields.contains_key(&name) { format!("{index}-{name}") } else { name },
                    value,
                );
            }
        }
        ExactJson::Array(items) => items.iter_mut().for_each(|item| rename_fields(item, rename)),
        ExactJson::String(text) => {
            _ = edit_nested_json(text, &mut |json| rename_fields(json, rename))
        }
        _ => {}
    }
}

/// Replaces each string, also in JSON that is nested inside a string.
pub(super) fn replace_strings(value: &mut ExactJson, replace: &mut dyn FnMut(&str) -> String) {
    value.each_leaf(&mut |leaf| {
        if let ExactJson::String(text) = leaf
            && !edit_nested_json(text, &mut |json| replace_strings(json, replace))
        {
            *text = replace(text);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redacted_value_is_also_removed_from_the_names_of_fields() {
        let named = Redaction { fields: vec!["email".into(), "to".into()], usual: false };
        for redaction in [named, Redaction { fields: vec![], usual: true }] {
            let text = r#"{"email": "ann@a.example", "to": "bob@a.example", "seats": {"ann@a.example": 1, "bob@a.example": 2}}"#;
            let mut payload = ExactJson::structured(text);

            redaction.apply(&mut [&mut payload]).unwrap();

            let json: serde_json::Value = serde_json::from_str(&payload.to_string()).unwrap();
            assert!(!json.to_string().contains("a.example") && json["email"].is_string(), "{json}");
            assert_eq!(json["seats"].as_object().unwrap().len(), 2);
        }
    }
}
