//! Replaces credentials and personal data in a recorded test case, as `--redact` and `--strike` request.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use outboxd_base::exact_json::ExactJson;
use outboxd_base::redact;

/// The names of fields that hold credentials or personal data contain one of these.
const SENSITIVE: [&str; 25] = [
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
const REDACTED_MAIL: &str = "redacted@example.com";
/// A shorter value is replaced only in its own field, since it would match ordinary text. Bytes.
const ECHO_BYTES_MIN: usize = 4;

/// The fields to redact.
#[derive(Clone, Debug, Default)]
pub struct Strike {
    /// Names of fields at any depth, and of headers. `key` is also the message's key.
    pub fields: Vec<String>,
    /// Also redacts fields with the usual names of credentials and personal data, email addresses, configured secrets
    /// and credentials in URLs.
    pub usual: bool,
}

/// The names and the values that were redacted.
#[derive(Default)]
struct Redacted {
    names: BTreeSet<String>,
    values: BTreeSet<String>,
}

impl Strike {
    /// Redacts the fields, then their values wherever else they appear, and returns the fields' names. A named field
    /// that does not exist is an error: it is probably misspelt, and its value would stay in the file.
    pub(super) fn apply(&self, parts: &mut [&mut ExactJson]) -> Result<BTreeSet<String>, String> {
        let mut redacted = Redacted::default();
        parts.iter_mut().for_each(|part| self.visit("payload", part, &mut redacted));
        let was_found = |field: &&String| redacted.names.iter().any(|name| name.eq_ignore_ascii_case(field));
        if let Some(field) = self.fields.iter().find(|field| !was_found(field)) {
            return Err(format!("it has no field or header {field:?} to redact"));
        }
        let mut echoes: Vec<&String> = redacted.values.iter().filter(|text| text.len() >= ECHO_BYTES_MIN).collect();
        echoes.retain(|echo| !REDACTED_MAIL.contains(*echo));
        echoes.sort_by_key(|text| Reverse(text.len()));
        for part in parts {
            let strike = |text: &str| echoes.iter().fold(text.to_owned(), |text, echo| text.replace(*echo, REDACTED));
            each_text(part, &mut |text| strike(text));
            rename_fields(part, &|name| match name {
                _ if redacted.names.contains(name) && !is_mail(name) => name.into(),
                _ if self.usual && is_mail(name) => REDACTED_MAIL.into(),
                _ => strike(name),
            });
        }
        Ok(redacted.names.into_iter().map(|name| if is_mail(&name) { REDACTED_MAIL.into() } else { name }).collect())
    }

    fn visit(&self, name: &str, value: &mut ExactJson, redacted: &mut Redacted) {
        match value {
            ExactJson::Object(fields) => {
                for (name, value) in fields {
                    self.visit(name, value, redacted);
                    if self.names(name) {
                        redacted.blank(name, value);
                    }
                }
            }
            ExactJson::Array(items) => items.iter_mut().for_each(|item| self.visit(name, item, redacted)),
            ExactJson::String(text) => {
                if inside_json(text, &mut |json| self.visit(name, json, redacted)) || !self.usual {
                    return;
                }
                let shown = redact::text_with_urls(text).replace(redact::MASK, REDACTED);
                if shown != *text {
                    redacted.names.insert(name.into());
                    *text = shown;
                }
                if text.split_whitespace().any(is_mail) {
                    redacted.blank(name, value);
                }
            }
            _ => {}
        }
    }

    fn names(&self, name: &str) -> bool {
        let plain = name.to_lowercase().replace(['-', '_'], "");
        self.fields.iter().any(|field| field.eq_ignore_ascii_case(name))
            || self.usual
                && (outboxd_core::is_credential_name(name) || SENSITIVE.iter().any(|word| plain.contains(word)))
    }
}

impl Redacted {
    /// Keeps the shape and the types, which the plugin may depend on.
    fn blank(&mut self, name: &str, value: &mut ExactJson) {
        self.names.insert(name.into());
        value.each_leaf(&mut |leaf| match leaf {
            ExactJson::String(text) if !text.is_empty() => {
                let blank = if is_mail(text) { REDACTED_MAIL } else { REDACTED };
                self.values.insert(std::mem::replace(text, blank.into()));
            }
            ExactJson::Number(_) => {
                self.values.insert(std::mem::replace(leaf, ExactJson::of(0)).to_string());
            }
            ExactJson::Bool(flag) => *flag = false,
            _ => {}
        });
    }
}

/// The `user:redacted@host` of a URL is not an email address.
fn is_mail(word: &str) -> bool {
    let is_of_url = |user: &str| user.contains("://") && user.ends_with(REDACTED);
    word.split_once('@').is_some_and(|(user, host)| !user.is_empty() && !is_of_url(user) && host.contains('.'))
}

/// Applies `change` to the JSON object or array that a string contains. Returns false if it contains none.
fn inside_json(text: &mut String, change: &mut dyn FnMut(&mut ExactJson)) -> bool {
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

/// Renames the fields at any depth. Those that would get the same name are numbered.
fn rename_fields(value: &mut ExactJson, rename: &dyn Fn(&str) -> String) {
    match value {
        ExactJson::Object(fields) => {
            for (index, (name, mut value)) in std::mem::take(fields).into_iter().enumerate() {
                rename_fields(&mut value, rename);
                let name = rename(&name);
                fields.insert(if fields.contains_key(&name) { format!("{index}-{name}") } else { name }, value);
            }
        }
        ExactJson::Array(items) => items.iter_mut().for_each(|item| rename_fields(item, rename)),
        ExactJson::String(text) => drop(inside_json(text, &mut |json| rename_fields(json, rename))),
        _ => {}
    }
}

/// Replaces each string, also in JSON that is nested inside a string.
pub(super) fn each_text(value: &mut ExactJson, replace: &mut dyn FnMut(&str) -> String) {
    value.each_leaf(&mut |leaf| {
        if let ExactJson::String(text) = leaf
            && !inside_json(text, &mut |json| each_text(json, replace))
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
        let named = Strike { fields: vec!["email".into(), "to".into()], usual: false };
        for strike in [named, Strike { fields: vec![], usual: true }] {
            let text = r#"{"email": "ann@a.example", "to": "bob@a.example", "seats": {"ann@a.example": 1, "bob@a.example": 2}}"#;
            let mut payload = ExactJson::structured(text);

            strike.apply(&mut [&mut payload]).unwrap();

            let json: serde_json::Value = serde_json::from_str(&payload.to_string()).unwrap();
            assert!(!json.to_string().contains("a.example") && json["email"].is_string(), "{json}");
            assert_eq!(json["seats"].as_object().unwrap().len(), 2);
        }
    }
}
