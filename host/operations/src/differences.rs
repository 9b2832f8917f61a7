//! Finds the fields in which two plugin calls differ. `compare.rs` makes those calls, by passing
//! the same message to an old and a new version of a plugin.
//!
//! Values are compared before they are redacted, because a mask could hide a difference. They are
//! redacted and shortened only for the report.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_base::exact_json::ExactJson;
use outboxd_base::redact::{self, MASK, RecordRedactor};
use outboxd_core::{binary, is_credential_name, one_line};
use outboxd_plugin::Invoked;
use outboxd_plugin::egress::{Received, SentRequest, is_idempotency_header};
use serde::Serialize;

const VALUE_CHARS_MAX: usize = 200;
/// How much of a long value is shown before the first difference.
const CONTEXT_CHARS: usize = 60;

/// A field that differs, with its redacted values. A value is `None` if that call lacks the field.
#[derive(Clone, Debug, Serialize)]
pub struct Difference {
    pub field: String,
    /// The field is an idempotency key. If that changes, a target treats a retry as a new message.
    pub is_idempotency_key: bool,
    pub old: Option<String>,
    pub new: Option<String>,
}

/// A request, a broker message or a follow-up that a call has produced.
#[derive(Default)]
pub(super) struct Output {
    /// What is shown if only one call has it.
    pub title: String,
    /// Named values, such as the `url`. Outputs of one kind have the same names in the same order.
    pub fields: Vec<(&'static str, Option<String>)>,
    pub headers: BTreeMap<String, String>,
    pub body: Option<Vec<u8>>,
}

impl Output {
    pub fn request(
        Received { request: SentRequest { method, url, body, .. }, headers, credential }: Received,
    ) -> Output {
        let mut headers = join_repeated(headers);
        headers.remove("content-length");
        Output {
            title: format!("{method} {url}"),
            fields: vec![("method", Some(method)), ("url", Some(url)), ("credential", credential)],
            headers,
            body: Some(body.into()),
        }
    }
}

/// Joins the values of a repeated header or form field.
pub(super) fn join_repeated(pairs: Vec<(String, String)>) -> BTreeMap<String, String> {
    let mut joined = BTreeMap::<String, String>::new();
    for (name, value) in pairs {
        joined.entry(name).and_modify(|all| all.extend([", ", &value])).or_insert(value);
    }
    joined
}

/// Collects the differences between the old and the new call for one message.
pub(super) struct Differences<'a> {
    /// The first difference that was found in each field.
    pub by_field: BTreeMap<String, Difference>,
    redactor: RecordRedactor<'a>,
}

impl<'a> Differences<'a> {
    pub fn new(redactor: RecordRedactor<'a>) -> Self {
        Differences { by_field: BTreeMap::new(), redactor }
    }

    /// Compares two lists by position. `kind`, such as "request", starts the name of each field, as
    /// in `request 2 body.total`. The fields of the first request have no prefix: `body.total`.
    pub fn compare_lists(&mut self, kind: &str, old: &[Output], new: &[Output]) {
        for index in 0..old.len().max(new.len()) {
            let name = format!("{kind} {}", index + 1);
            match (old.get(index), new.get(index)) {
                (Some(old), Some(new)) if name == "request 1" => self.compare_outputs("", old, new),
                (Some(old), Some(new)) => self.compare_outputs(&format!("{name} "), old, new),
                (old, new) => self.compare_values(
                    &name,
                    old.map(|output| &*output.title),
                    new.map(|output| &*output.title),
                ),
            }
        }
    }

    /// Compares how the calls ended, and what they would have stored.
    pub fn compare_results(&mut self, old: &Invoked, new: &Invoked) {
        let [old_outcome, new_outcome] = [old, new].map(|call| {
            let (name, _, retry_delay) = call.outcome.parts();
            match retry_delay {
                Some(delay) => format!("{name} after {} ms", delay.as_millis()),
                None => name.to_owned(),
            }
        });
        // If the outcomes differ, the report also shows their errors. A different error alone is
        // not a difference.
        if old_outcome != new_outcome {
            let with_error = |outcome: String, call: &Invoked| match call.outcome.parts() {
                (_, Some(error), _) => format!("{outcome}: {error}"),
                _ => outcome,
            };
            self.compare_values(
                "outcome",
                Some(&with_error(old_outcome, old)),
                Some(&with_error(new_outcome, new)),
            );
        }
        self.compare_bodies("checkpoint", old.saved.as_deref(), new.saved.as_deref());
        let [old_follow_ups, new_follow_ups] = [old, new].map(|call| {
            Vec::from_iter(call.published.iter().map(|draft| Output {
                title: draft.topic.clone(),
                fields: vec![
                    ("topic", Some(draft.topic.clone())),
                    ("key", draft.key.clone()),
                    ("delay_ms", Some(draft.delay.as_millis().to_string())),
                ],
                headers: draft.headers.clone(),
                body: Some(draft.payload.clone().into_bytes()),
            }))
        });
        self.compare_lists("follow-up", &old_follow_ups, &new_follow_ups);
    }

    fn compare_outputs(&mut self, prefix: &str, old: &Output, new: &Output) {
        for ((name, old), (_, new)) in
            old.fields.iter().zip(&new.fields).filter(|(old, new)| old != new)
        {
            // A broker drops duplicates by the `id`.
            let is_idempotency_key = *name == "id";
            self.add(&format!("{prefix}{name}"), is_idempotency_key, [old.clone(), new.clone()]);
        }
        let header_names = old.headers.keys().chain(new.headers.keys());
        for name in header_names.filter(|name| old.headers.get(*name) != new.headers.get(*name)) {
            let is_idempotency_key = is_idempotency_header(name) || name == "webhook-id";
            let values = [old, new].map(|output| {
                output.headers.get(name).map(|value| self.redactor.header(name, value))
            });
            self.add(&format!("{prefix}header.{name}"), is_idempotency_key, values);
        }
        let is_form = |output: &Output| {
            output
                .headers
                .get("content-type")
                .is_some_and(|kind| kind.contains("x-www-form-urlencoded"))
        };
        // Compare forms field by field. If that finds nothing, compare the bodies as they are.
        let count_before = self.by_field.len();
        if is_form(old) && is_form(new) {
            let [old, new] = [old, new].map(|output| output.body.as_deref().map(parse_form));
            self.compare_json(&format!("{prefix}body"), old.as_ref(), new.as_ref());
        }
        if self.by_field.len() == count_before {
            self.compare_bodies(&format!("{prefix}body"), old.body.as_deref(), new.body.as_deref());
        }
    }

    /// JSON that differs only in its spacing or the order of its fields counts as equal.
    fn compare_bodies(&mut self, field: &str, old: Option<&[u8]>, new: Option<&[u8]>) {
        if old == new {
            return;
        }
        let texts = [old, new].map(|body| {
            body.map(|body| {
                str::from_utf8(body).map_or_else(|_| binary::to_base64(body), Into::into)
            })
        });
        let is_idempotency_key = false;
        match texts.each_ref().map(|text| text.as_ref()?.parse::<ExactJson>().ok()) {
            [Some(old), Some(new)] => self.compare_json(field, Some(&old), Some(&new)),
            _ => self.add(field, is_idempotency_key, texts),
        }
    }

    /// Compares JSON recursively. All elements of an array share one field name, as in `items[]`.
    fn compare_json(&mut self, field: &str, old: Option<&ExactJson>, new: Option<&ExactJson>) {
        match (old, new) {
            (Some(ExactJson::Object(old)), Some(ExactJson::Object(new))) => {
                for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
                    self.compare_json(&format!("{field}.{name}"), old.get(name), new.get(name));
                }
            }
            (Some(ExactJson::Array(old)), Some(ExactJson::Array(new))) => {
                for index in 0..old.len().max(new.len()) {
                    self.compare_json(&format!("{field}[]"), old.get(index), new.get(index));
                }
            }
            _ => self.compare_values(
                field,
                old.map(ExactJson::normalized).as_deref(),
                new.map(ExactJson::normalized).as_deref(),
            ),
        }
    }

    /// Records a difference if the values differ. The value of a credential field is masked.
    pub fn compare_values(&mut self, field: &str, old: Option<&str>, new: Option<&str>) {
        if old != new {
            let name = field.to_lowercase().replace(['-', '_'], "");
            let is_idempotency_key =
                name.ends_with("idempotencykey") || name.ends_with("deduplicationid");
            let shown =
                |value: &str| if is_credential_name(field) { MASK } else { value }.to_owned();
            self.add(field, is_idempotency_key, [old.map(shown), new.map(shown)]);
        }
    }

    /// Records the old and the new value, unless the field already has a difference.
    fn add(&mut self, field: &str, is_idempotency_key: bool, values: [Option<String>; 2]) {
        self.by_field.entry(field.into()).or_insert_with(|| {
            let redacted = values.map(|value| value.map(|value| self.redactor.body(&value).0));
            let [old, new] = excerpts(redacted);
            Difference {
                field: one_line(&redact::text(field), VALUE_CHARS_MAX),
                is_idempotency_key,
                old,
                new,
            }
        });
    }
}

/// Shortens two redacted values, so that the place where they differ is visible.
fn excerpts(values: [Option<String>; 2]) -> [Option<String>; 2] {
    let [Some(old), Some(new)] = &values else {
        return values.map(|value| value.map(|value| one_line(&value, VALUE_CHARS_MAX)));
    };
    let common_chars = old.chars().zip(new.chars()).take_while(|(old, new)| old == new).count();
    let differs_early = common_chars < VALUE_CHARS_MAX - CONTEXT_CHARS;
    let excerpt = |value: &str| {
        if differs_early {
            return one_line(value, VALUE_CHARS_MAX);
        }
        let rest = String::from_iter(value.chars().skip(common_chars - CONTEXT_CHARS));
        one_line(&format!("…{rest}"), VALUE_CHARS_MAX)
    };
    // The real values differ. If their excerpts look the same, say what hides the difference.
    let note = if old == new {
        " (with another masked value)"
    } else if excerpt(old) == excerpt(new) {
        " (with other white space)"
    } else {
        ""
    };
    [Some(excerpt(old)), Some(excerpt(new) + note)]
}

/// Converts a URL-encoded form to a JSON object.
fn parse_form(body: &[u8]) -> ExactJson {
    let text = String::from_utf8_lossy(body);
    let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    ExactJson::of(join_repeated(pairs.collect()))
}
