//! Searches messages for operators. Each call examines one *window*, a limited number of rows in
//! the order of their IDs. MySQL must be told which index to use, so this module chooses it.
//!
//! A search may also match a fan-out copy by the topic and key of its *event*, the message that it
//! was copied from. `RecipientSearch` says which copies count.

use outboxd_core::{State, TopicPattern};

use super::MySql;
use super::literal::{Sql, fill, list};
use crate::admin::record_rows::read_scan;
use crate::{Copies, OutboxError, Scanned, Search};

impl MySql {
    /// Examines `window` rows, and returns at most `limit` matches. A search by key may need two
    /// scans, one for the delivered messages and one for the others.
    pub(super) async fn scan_by_best_index(
        &self,
        search: &Search,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError> {
        // Every delivered match has one of these keys. If there is no such list, this is empty, and
        // the index by key can't be used.
        let keys = match &search.recipients.endpoints[..] {
            [] => search.recipients.delivered_keys(search),
            endpoints => endpoints,
        };
        let undelivered_states = Vec::from_iter(
            State::ALL
                .into_iter()
                .filter(|state| *state != State::Delivered && search.takes(*state)),
        );
        // An endpoint's copy has the endpoint's ID as its key, so the index by key can't find it by
        // its event's key. If such copies may match, undelivered messages need a scan without that
        // index.
        let may_match_copy_by_event_key = search.recipients.copies != Copies::None
            && !search.recipients.outbox_has_no_endpoints
            && search.recipients.endpoints.is_empty();
        let needs_two_scans =
            !keys.is_empty() && !undelivered_states.is_empty() && may_match_copy_by_event_key;
        if !needs_two_scans {
            return self.scan_index(search, keys, window, limit).await;
        }
        let delivered = Search { states: vec![State::Delivered], ..search.clone() };
        let delivered = self.scan_index(&delivered, keys, window, limit).await?;
        let undelivered = Search { states: undelivered_states, ..search.clone() };
        let any_key = &[];
        let undelivered = self.scan_index(&undelivered, any_key, window, limit).await?;
        Ok(merge_scans([delivered, undelivered], search.oldest_first, limit as usize))
    }

    /// Scans one window by one index. Unless `indexed_keys` is empty, it examines only the rows
    /// with those keys.
    async fn scan_index(
        &self,
        search: &Search,
        indexed_keys: &[String],
        window: u32,
        limit: u32,
    ) -> Result<Scanned, OutboxError> {
        let Search { ids, time_ms, .. } = search;
        let timestamp = |ms: i64| {
            fill!("(timestamp '1970-01-01 00:00:00' + interval ?1 * 1000 microsecond)", ms)
        };
        let ignores_time = *time_ms == Search::ALWAYS;
        let states_and_time = fill!(
            self.sql.search_scope,
            list(search.state_names()),
            ignores_time,
            timestamp(time_ms.start),
            timestamp(time_ms.end)
        );
        // Despite their names, both indexes have all messages. `waiting` is the index by key, and
        // `ended` the one by state. `scope` selects the rows to examine, which the SQL calls `s`.
        let (index, scope) = if !indexed_keys.is_empty() {
            ("waiting", fill!("s.`key` in (?1) and (?2)", list(indexed_keys), states_and_time))
        } else if search.is_wide() {
            // The search covers most of the table, so no index would narrow it.
            ("primary", fill!("true"))
        } else {
            ("ended", states_and_time)
        };
        let matches = self.match_condition(search);
        let direction = fill!(search.direction());
        // Besides the matches, the statement returns the window's last row and the row after it,
        // which say where to continue.
        let examined_max = window + 1;
        let returned_max = limit + 2;
        let scan = fill!(
            self.sql.scan,
            window,
            examined_max,
            returned_max,
            fill!(index),
            scope,
            ids.start(),
            ids.end(),
            matches,
            direction
        );
        Ok(read_scan(self.admin.rows(scan).await?, window, limit))
    }

    /// Returns the condition that the row `m` must meet to match the search.
    fn match_condition(&self, search: &Search) -> Sql {
        let contains_text = match search.needle() {
            None => fill!("true"),
            Some(needle) => {
                // The message is normalized by `replace(replace(…, from, to), from, to)` before it
                // is compared with the searched text.
                let opening_calls = fill!("replace(".repeat(needle.replacements.len()));
                let mut closing_arguments = fill!("");
                for [from, to] in &needle.replacements {
                    closing_arguments = fill!("?1, ?2, ?3)", closing_arguments, from, to);
                }
                fill!(self.sql.contains_text, needle.text, opening_calls, closing_arguments)
            }
        };
        let has_topic = |pattern: &TopicPattern| match pattern {
            TopicPattern::Exact(topic) => fill!("m.topic = ?1", topic),
            TopicPattern::Prefix(start) => fill!("left(m.topic, length(?1)) = ?1", start),
        };
        let has_recipient_topic = if search.recipients.topics.is_empty() {
            fill!("true")
        } else {
            Sql::any(search.recipients.topics.iter().map(has_topic))
        };
        let recipient = fill!(
            self.sql.matches_recipient,
            list(&search.topics),
            list(&search.keys),
            list(search.recipients.states_of_copies()),
            has_recipient_topic,
            list(&search.recipients.endpoints)
        );
        let mut has_headers = fill!("true");
        for (name, value) in &search.headers {
            let json_path = format!("$.{}", serde_json::json!(name));
            has_headers = fill!(self.sql.has_header, has_headers, json_path, value);
        }
        let states = list(search.state_names());
        let reasons = list(search.reason_names());
        fill!(
            self.sql.matches_search,
            states,
            recipient,
            reasons,
            has_headers,
            contains_text,
            search.id_end,
            search.failed,
            search.not_due
        )
    }
}

/// Merges two scans. Matches beyond the point where either scan stopped are dropped, since the next
/// window continues from that point.
fn merge_scans(scans: [Scanned; 2], oldest_first: bool, limit: usize) -> Scanned {
    // IDs grow with time, and inverting their bits reverses that order.
    let sort_key =
        |id: &outboxd_core::MessageId| if oldest_first { id.0.as_u128() } else { !id.0.as_u128() };
    let mut stopped_at = scans.iter().filter_map(|scan| scan.stopped_at).min_by_key(sort_key);
    let mut ids = Vec::from_iter(scans.into_iter().flat_map(|scan| scan.ids));
    ids.retain(|id| stopped_at.is_none_or(|last| sort_key(id) <= sort_key(&last)));
    ids.sort_by_key(sort_key);
    // A message may have been delivered or replayed between the scans.
    ids.dedup();
    if ids.len() > limit {
        ids.truncate(limit);
        stopped_at = ids.last().copied();
    }
    Scanned { ids, stopped_at }
}

#[cfg(test)]
mod tests {
    use outboxd_core::MessageId;

    use super::*;

    #[test]
    fn merged_scans_end_where_the_first_one_stopped() {
        let id = |number| MessageId(uuid::Uuid::from_u128(number));
        let scan = |ids: &[u128], last: Option<u128>| Scanned {
            ids: ids.iter().map(|n| id(*n)).collect(),
            stopped_at: last.map(id),
        };
        let both = || [scan(&[9, 7, 2], None), scan(&[8], Some(5))];

        assert_eq!(merge_scans(both(), false, 10), scan(&[9, 8, 7], Some(5)));
        assert_eq!(merge_scans(both(), false, 2), scan(&[9, 8], Some(8)));
    }
}
