//! Searches by a field of the payload, as in `payload.order=7`.
//!
//! The database only finds the payloads that contain the value as text. Those candidates are then
//! parsed here, because each database compares JSON in its own way, and on PostgreSQL one invalid
//! payload would fail the statement.

use std::collections::{BTreeMap, HashSet};

use outboxd_core::MessageId;
use outboxd_store::{OutboxAdmin, OutboxError, Scanned, Search};
use serde_json::value::RawValue;

/// The most payloads that are loaded into memory at once.
pub(crate) const PAYLOADS_AT_ONCE: usize = 100;

/// A scan stops early once it has loaded this many bytes of payloads.
const LOADED_BYTES_MAX: usize = 64 << 20;

/// JSON that is nested more deeply than this is not searched.
const DEPTH_MAX: usize = 32;

/// A search of the form `payload.PATH=VALUE`.
pub(crate) struct FieldSearch<'a> {
    path: &'a str,
    pub value: String,
}

impl<'a> FieldSearch<'a> {
    /// Parses `payload.PATH=VALUE`, and returns `None` for any other text. The value may be a JSON
    /// string with its quotes.
    pub fn parse(text: &'a str) -> Option<FieldSearch<'a>> {
        let (path, value) = text.strip_prefix("payload.")?.split_once('=')?;
        let value = serde_json::from_str(value).unwrap_or_else(|_| value.trim().to_owned());
        Some(FieldSearch { path: path.trim(), value })
    }

    /// Examines a window of at most `size` messages, and returns the matches and the size that the
    /// window really had. A message that literally contains the search text matches too.
    pub async fn scan(
        &self,
        store: &dyn OutboxAdmin,
        search: &Search,

        mut size: u32,
    ) -> Result<(Scanned, u32), OutboxError> {
        let candidates = store
            .scan(&Search { text: self.database_text(search), ..search.clone() }, size, size)
            .await?;
        let mut found = Scanned { ids: Vec::new(), stopped_at: candidates.stopped_at };
        if candidates.ids.is_empty() {
            return Ok((found, size));
        }
        let literal_matches =
            HashSet::<MessageId>::from_iter(store.scan(search, size, size).await?.ids);
        let mut loaded_bytes = 0;
        for (chunk_count, ids) in (1..).zip(candidates.ids.chunks(PAYLOADS_AT_ONCE)) {
            let payloads = store.payloads(ids).await?;
            let has_field =
                |id| payloads.get(id).is_some_and(|payload: &Vec<u8>| self.matches(payload));
            found
                .ids
                .extend(ids.iter().filter(|id| literal_matches.contains(id) || has_field(*id)));
            loaded_bytes += payloads.values().map(Vec::len).sum::<usize>();
            let is_last_chunk = ids.last() == candidates.ids.last();
            if loaded_bytes > LOADED_BYTES_MAX && !is_last_chunk {
                // End the window here. Only the candidates so far count toward its size.
                found.stopped_at = ids.last().copied();
                size = chunk_count * PAYLOADS_AT_ONCE as u32;
                break;
            }
        }
        Ok((found, size))
    }

    /// Returns the text that the database searches for: the longest part of the value that every
    /// match contains, however its JSON is escaped.
    fn database_text(&self, search: &Search) -> Option<String> {
        // JSON escapes backslashes and control characters, so only the parts between them are
        // certain.
        let parts = without_trailing_zeros(&self.value)
            .split(|char: char| char == '\\' || char.is_control());
        // The part must also find the messages that literally contain the search text.
        let is_in_search_text =
            |part: &&str| search.text.as_ref().is_some_and(|text| text.contains(part));
        parts
            .map(str::trim)
            .filter(is_in_search_text)
            .max_by_key(|part| part.len())
            .filter(|part| !part.is_empty())
            .map(Into::into)
    }

    fn matches(&self, payload: &[u8]) -> bool {
        let Ok(json) = serde_json::from_slice(payload) else { return false };
        if self.has_value_at(json, self.path, 0) {
            return true;
        }
        // Also accept `items[0]`, as JavaScript writes it, and `items[]`, as the comparison of two
        // plugin versions shows it.
        let dotted = || self.path.replace("[]", "").replace('[', ".").replace(']', "");
        self.path.contains('[') && self.has_value_at(json, &dotted(), 0)
    }

    /// Returns whether `json` has the value at `path`. In an array, a number in the path selects
    /// one element. Without a number, any element may match.
    fn has_value_at(&self, json: &RawValue, path: &str, depth: usize) -> bool {
        if depth > DEPTH_MAX {
            return false;
        }
        let text = json.get();
        let child_matches = |name: &str, value| {
            path_after(path, name).is_some_and(|rest| self.has_value_at(value, rest, depth + 1))
        };
        match text.as_bytes().first() {
            Some(b'{') => {
                let fields: BTreeMap<String, &RawValue> =
                    serde_json::from_str(text).unwrap_or_default();
                fields.into_iter().any(|(name, value)| child_matches(&name, value))
            }
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
                let is_numbered =
                    path.split('.').next().is_some_and(|name| name.parse::<usize>().is_ok());
                items.into_iter().enumerate().any(|(index, item)| {
                    if is_numbered {
                        child_matches(&index.to_string(), item)
                    } else {
                        self.has_value_at(item, path, depth + 1)
                    }
                })
            }
            // Anything else has no children, so the path must end here.
            _ if !path.is_empty() => false,
            Some(b'"') => serde_json::from_str::<String>(text).is_ok_and(|text| text == self.value),
            _ => without_trailing_zeros(text) == without_trailing_zeros(&self.value),
        }
    }
}

/// Returns the rest of a path that starts with `name`, which may contain dots itself.
fn path_after<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    if name.is_empty() {
        return None;
    }
    let rest = path.strip_prefix(name)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

/// Removes the trailing zeros of a decimal fraction, so that `1.50` equals `1.5`. Numbers are
/// compared as text, because parsing them would round long IDs.
fn without_trailing_zeros(text: &str) -> &str {
    let has_fraction = text
        .split_once('.')
        .is_some_and(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()));
    if has_fraction { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}
