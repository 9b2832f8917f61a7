//! Searches by a field of the payload, as in `payload.order=7`.
//!
//! The database only finds the payloads that contain the value as text. Those candidates are then
//! parsed here, because each database compares JSON in its own way, and on PostgreSQL one invalid
//! payload would fail the statement.

use std::collections::HashSet;

use outboxd_core::{FieldValue, MessageId, PayloadFields};
use outboxd_store::{OutboxAdmin, OutboxError, Scanned, Search};

/// The most payloads that are loaded into memory at once.
pub(crate) const PAYLOADS_AT_ONCE: usize = 100;

/// A scan stops early once it has loaded this many bytes of payloads.
const LOADED_BYTES_MAX: usize = 64 << 20;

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
        let fields = PayloadFields::new(payload);
        let wanted = FieldValue::string(self.value.clone());
        let has_value_at = |path: &str| fields.find(path, |value| value.equals(&wanted)).is_some();
        // Also accept `items[0]`, as JavaScript writes it, and `items[]`, as the comparison of two
        // plugin versions shows it.
        let dotted = || self.path.replace("[]", "").replace('[', ".").replace(']', "");
        has_value_at(self.path) || (self.path.contains('[') && has_value_at(&dotted()))
    }
}

/// Removes the trailing zeros of a decimal fraction, so that `1.50` also finds `1.5`.
fn without_trailing_zeros(text: &str) -> &str {
    let has_fraction = text
        .split_once('.')
        .is_some_and(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()));
    if has_fraction { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}
