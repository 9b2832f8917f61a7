//! Scans a window of messages. MySQL must be told which index to use.

use outboxd_core::{State, TopicPattern};

use super::MySql;
use super::literal::{Sql, fill, list};
use crate::admin::record_rows::scanned;
use crate::{Copies, RecipientSearch, Scanned, Search, StoreError};

impl MySql {
    pub(super) async fn scan_by_best_index(
        &self,
        search: &Search,
        recipients: &RecipientSearch,
        window: u32,
        limit: u32,
    ) -> Result<Scanned, StoreError> {
        let keys = recipients.delivered_keys(search);
        let others =
            Vec::from_iter(State::ALL.into_iter().filter(|state| *state != State::Delivered && search.takes(*state)));
        let has_one_index =
            recipients.copies == Copies::None || recipients.outbox_has_no_endpoints || !recipients.endpoints.is_empty();
        if keys.is_empty() || others.is_empty() || has_one_index {
            return self.scan_index(search, recipients, keys, window, limit).await;
        }
        // The index by key doesn't find an endpoint's copy by the key of its event.
        let delivered = Search { states: vec![State::Delivered], ..search.clone() };
        let delivered = self.scan_index(&delivered, recipients, keys, window, limit).await?;
        let undelivered = Search { states: others, ..search.clone() };
        let undelivered = self.scan_index(&undelivered, recipients, &[], window, limit).await?;
        Ok(merged([delivered, undelivered], search.oldest_first, limit as usize))
    }

    /// Examines only the rows with one of `indexed_keys`, if there are any.
    async fn scan_index(
        &self,
        search: &Search,
        recipients: &RecipientSearch,
        indexed_keys: &[String],
        window: u32,
        limit: u32,
    ) -> Result<Scanned, StoreError> {
        let Search { ids, time_ms, .. } = search;
        let moment = |ms: i64| fill!("(timestamp '1970-01-01 00:00:00' + interval ?1 * 1000 microsecond)", ms);
        let narrow = fill!(
            self.sql.search_scope,
            list(search.state_words()),
            *time_ms == Search::ALWAYS,
            moment(time_ms.start),
            moment(time_ms.end)
        );
        let (index, scope) = match search.is_wide() {
            _ if !indexed_keys.is_empty() => ("waiting", fill!("s.`key` in (?1) and (?2)", list(indexed_keys), narrow)),
            true => ("primary", fill!("true")),
            false => ("ended", narrow),
        };
        let matches = self.matches(search, recipients);
        let direction = fill!(search.direction());
        let scan = fill!(
            self.sql.scan,
            window,
            window + 1,
            limit + 2,
            fill!(index),
            scope,
            ids.start(),
            ids.end(),
            matches,
            direction
        );
        Ok(scanned(self.people.rows(scan).await?, window, limit))
    }

    fn matches(&self, search: &Search, recipients: &RecipientSearch) -> Sql {
        let add_header =
            |all: Sql, (name, value)| fill!(self.sql.has_header, all, format!("$.{}", serde_json::json!(name)), value);
        let contains = search.needle().map_or(fill!("true"), |needle| {
            let calls = fill!("replace(".repeat(needle.replacements.len()));
            let add = |arguments: Sql, [from, to]: &[String; 2]| fill!("?1, ?2, ?3)", arguments, from, to);
            fill!(self.sql.contains_text, needle.text, calls, needle.replacements.iter().fold(fill!(""), add))
        });
        let has_topic = |pattern: &TopicPattern| match pattern {
            TopicPattern::Exact(topic) => fill!("m.topic = ?1", topic),
            TopicPattern::Prefix(start) => fill!("left(m.topic, length(?1)) = ?1", start),
        };
        let of_plugin = if recipients.topics.is_empty() {
            fill!("true")
        } else {
            Sql::any(recipients.topics.iter().map(has_topic))
        };
        let recipient = fill!(
            self.sql.matches_recipient,
            list(&search.topics),
            list(&search.keys),
            list(recipients.states_of_copies()),
            of_plugin,
            list(&recipients.endpoints)
        );
        let headers = search.headers.iter().fold(fill!("true"), add_header);
        let states = list(search.state_words());
        let reasons = list(search.reason_words());
        fill!(
            self.sql.matches_search,
            states,
            recipient,
            reasons,
            headers,
            contains,
            search.id_end,
            search.failed,
            search.not_due
        )
    }
}

/// Joins two scans, as far as both have come.
fn merged(scans: [Scanned; 2], oldest_first: bool, limit: usize) -> Scanned {
    let place = |id: &outboxd_core::MessageId| if oldest_first { id.0.as_u128() } else { !id.0.as_u128() };
    let mut stopped_at = scans.iter().filter_map(|scan| scan.stopped_at).min_by_key(place);
    let mut ids = Vec::from_iter(scans.into_iter().flat_map(|scan| scan.ids));
    ids.retain(|id| stopped_at.is_none_or(|last| place(id) <= place(&last)));
    ids.sort_by_key(place);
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
    fn two_scans_are_joined_only_as_far_as_both_have_come() {
        let id = |number| MessageId(uuid::Uuid::from_u128(number));
        let scan = |ids: &[u128], last: Option<u128>| Scanned {
            ids: ids.iter().map(|n| id(*n)).collect(),
            stopped_at: last.map(id),
        };
        let both = || [scan(&[9, 7, 2], None), scan(&[8], Some(5))];

        assert_eq!(merged(both(), false, 10), scan(&[9, 8, 7], Some(5)));
        assert_eq!(merged(both(), false, 2), scan(&[9, 8], Some(8)));
    }
}
