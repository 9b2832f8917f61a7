//! The rows that the statements of [`crate::OutboxRecords`] return.

use outboxd_core::MessageId;
use uuid::Uuid;

use crate::from_row::from_row;
use crate::row::{SummaryRow, count};
use crate::text::Text;
use crate::{Intervention, Listed, MessageStatus, Scanned, Tallies, Tally};

/// Reads the result of `scan.sql`, which searches only the next `window` messages, and returns up
/// to `limit` matches. Each row has an ID, its position among those messages, and whether it
/// matches. Besides the matches, the statement returns the window's last row, and the next row if
/// there is one, which shows that the search can continue.
pub fn read_scan(
    rows: impl IntoIterator<Item = (Uuid, i64, bool)>,
    window: u32,
    limit: u32,
) -> Scanned {
    let mut ids = Vec::new();
    let mut last_examined = None;
    for (id, position, matches) in rows {
        if position > i64::from(window) || ids.len() == limit as usize {
            return Scanned { ids, stopped_at: last_examined };
        }
        last_examined = Some(MessageId(id));
        if matches {
            ids.push(MessageId(id));
        }
    }
    Scanned { ids, stopped_at: None }
}

from_row! {
    pub(crate) struct ListedRow {
        ..summary: SummaryRow,
        /// The last history entry, as JSON.
        latest: Option<Text>,
        payload_start: Option<Text>,
    }
}

impl From<ListedRow> for Listed {
    fn from(row: ListedRow) -> Self {
        let last = row.latest.and_then(|text| serde_json::from_str(&text.0).ok());
        Listed {
            summary: row.summary.into(),
            last,
            payload_start: row.payload_start.map(String::from).unwrap_or_default(),
        }
    }
}

from_row! {
    pub(crate) struct StatusRow {
        id: Text,
        state: String,
        reason: Option<Text>,
        attempts: i64,
        dead_at_ms: Option<i64>,
        is_due: bool,
        is_expired: bool,
        /// Whether the message is the head of its ordered key's queue.
        is_head: bool,
        /// It has a key and is due within a second, so a relay may be making it the head right now.
        may_become_head: bool,
    }
}

/// Reads the rows of statuses.sql. No action applies to a row whose state is unknown, so it is left
/// out.
pub(crate) fn statuses(rows: Vec<StatusRow>) -> Vec<MessageStatus> {
    let status = |row: StatusRow| {
        Some(MessageStatus {
            id: MessageId(row.id.0.parse().ok()?),
            state: row.state.parse().ok()?,
            reason: row.reason.map(String::from),
            attempts: count(row.attempts),
            dead_at_ms: row.dead_at_ms,
            is_due: row.is_due,
            is_expired: row.is_expired,
            is_head: row.is_head,
            may_become_head: row.may_become_head,
        })
    };
    rows.into_iter().filter_map(status).collect()
}

from_row! {
    pub(crate) struct AuditEntryRow {
        id: Text,
        at_ms: i64,
        who: Text,
        via: Text,
        action: Text,
        what: Text,
        changed: Option<i64>,
    }
}

impl From<AuditEntryRow> for Intervention {
    fn from(row: AuditEntryRow) -> Self {
        let [id, who, via, action, what] =
            [row.id, row.who, row.via, row.action, row.what].map(String::from);
        Intervention { id, at_ms: row.at_ms, who, via, action, what, changed: row.changed }
    }
}

/// A row of `read_rollups.sql`, which reads the aggregated counts for charts: the time slot, topic,
/// cause, delivered count, failed count and longest wait. One row has no topic, and only carries
/// the current time slot.
pub(crate) type RollupRow = (i64, Option<Text>, Text, i64, i64, i64);

pub fn rollups(rows: Vec<RollupRow>) -> Tallies {
    let mut rollups = Tallies::default();
    for (slot, topic, Text(cause), delivered, failed, waited_ms) in rows {
        match topic {
            Some(Text(topic)) => {
                rollups.rows.push((slot, Tally { topic, cause, delivered, failed, waited_ms }))
            }
            None => rollups.slot_now = slot,
        }
    }
    rollups
}
