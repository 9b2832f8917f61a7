//! Converts between a filter and the rows of its form, each with a field, a comparison and a value.

use std::collections::BTreeMap;

use maud::{Html, html};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::portal::choices::{conditions, field_label};
use crate::query::Fields;
use crate::ui::layout::text;

/// The most rows of one kind that are read from a form. That is far more than can be valid.
pub const ROWS_MAX: usize = 100;

/// Each comparison's name in the form, and its label. `min` and `max` are also a filter's keys.
pub const COMPARISONS: [(&str, &str); 3] =
    [(ONE_OF, "is"), ("min", "is at least"), ("max", "is at most")];
const ONE_OF: &str = "one_of";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    pub field: String,
    pub comparison: String,
    /// A number, or values with commas between them.
    pub value: String,
}

impl Row {
    pub fn describe(&self) -> Html {
        let label = COMPARISONS.iter().find(|(name, _)| *name == self.comparison);
        html! { code { (text(field_label(&self.field), 255)) } " " (label.map_or("", |it| it.1)) " " b { (text(&self.value, 1000)) } }
    }
}

pub fn of_filter(filter: &str) -> Vec<Row> {
    let mut rows = Vec::new();
    for (field, condition) in conditions(filter).unwrap_or_default() {
        let row = |comparison: &str, value| Row {
            field: field.clone(),
            comparison: comparison.into(),
            value,
        };
        match serde_json::from_str::<BTreeMap<String, &RawValue>>(condition.get()) {
            Ok(bounds) => {
                rows.extend(bounds.iter().rev().map(|(name, it)| row(name, it.get().into())))
            }
            Err(_) => rows.push(row(ONE_OF, list_of(condition))),
        }
    }
    rows
}

/// Reads the rows that have a field or a value.
pub fn of_form(fields: &Fields) -> Vec<Row> {
    let row = |number: usize| {
        let [field, comparison, value] = ["field", "comparison", "value"]
            .map(|name| fields.trimmed(&format!("{name}.{number}")).unwrap_or_default().to_owned());
        (!field.is_empty() || !value.is_empty()).then_some(Row { field, comparison, value })
    };
    (0..ROWS_MAX).filter_map(row).collect()
}

pub fn to_filter(rows: &[Row]) -> Result<Box<RawValue>, String> {
    let mut by_field: BTreeMap<&str, BTreeMap<&str, Box<RawValue>>> = BTreeMap::new();
    for Row { field, comparison, value } in rows {
        let label = field_label(field);
        if field.is_empty() || value.is_empty() {
            return Err("give each condition a field and a value, or clear both".into());
        }
        let json = match comparison.as_str() {
            ONE_OF => raw(&values_in(value)),
            _ => number(value).ok_or_else(|| format!("compare {label} with a number"))?,
        };
        let parts = by_field.entry(field).or_default();
        if parts.insert(comparison, json).is_some()
            || (parts.len() > 1 && parts.contains_key(ONE_OF))
        {
            return Err(format!(
                "the field {label} is used twice; list its values in one condition, with commas"
            ));
        }
    }
    let condition =
        |mut parts: BTreeMap<&str, _>| parts.remove(ONE_OF).unwrap_or_else(|| raw(&parts));
    Ok(raw(&BTreeMap::from_iter(
        by_field.into_iter().map(|(field, parts)| (field, condition(parts))),
    )))
}

/// Reads a list as JSON if it is that, so that quotes can protect a comma. Otherwise each part is a
/// number or a string.
fn values_in(list: &str) -> Vec<Box<RawValue>> {
    serde_json::from_str(&format!("[{list}]")).unwrap_or_else(|_| {
        let parts = list.split(',').map(str::trim).filter(|part| !part.is_empty());
        parts.map(|part| number(part).unwrap_or_else(|| raw(&part))).collect()
    })
}

/// Writes values without quotes, unless [`values_in`] would then read others.
fn list_of(condition: &RawValue) -> String {
    let values: Vec<&RawValue> = serde_json::from_str(condition.get()).unwrap_or(vec![condition]);
    let quoted = Vec::from_iter(values.iter().map(|value| value.get()));
    let unquoted = quoted.iter().map(|json| serde_json::from_str(json).unwrap_or(json.to_string()));
    let plain = Vec::from_iter(unquoted).join(", ");
    let reads_back = values_in(&plain).iter().map(|value| value.get()).eq(quoted.iter().copied());
    if reads_back && !plain.contains(char::is_control) { plain } else { quoted.join(", ") }
}

/// Keeps the number's digits, since a filter compares them exactly.
fn number(text: &str) -> Option<Box<RawValue>> {
    serde_json::from_str::<Value>(text).ok().filter(Value::is_number)?;
    RawValue::from_string(text.into()).ok()
}

fn raw(value: &impl serde::Serialize) -> Box<RawValue> {
    serde_json::value::to_raw_value(value).expect("its keys are strings")
}
