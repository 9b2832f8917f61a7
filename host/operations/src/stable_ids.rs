//! Finds a subscriber's copy by its *stable ID*, which is the ID that its handler and its target
//! see. It stays the same if the copy is made again after a failover.
//!
//! That ID differs from the ID of the copy's row, and is stored in a header, which has no index.
//! But it begins with the time of the original, and the copy's row is usually inserted soon after
//! that. So the search starts at that time and moves forward.

use outboxd_core::{Lineage, MessageId};
use outboxd_store::{OutboxAdmin, OutboxError, Search};
use uuid::Uuid;

/// How many messages the first statement examines. Each further statement examines four times as
/// many, up to [`WINDOW_MAX`].
const WINDOW_MIN: u32 = 500;
const WINDOW_MAX: u32 = 50_000;

/// Returns the row ID of the copy that has the stable ID `id`, or `id` itself if no copy has it.
pub async fn row_id(store: &dyn OutboxAdmin, id: MessageId) -> Result<MessageId, OutboxError> {
    row_id_before(store, id, Uuid::max()).await
}

/// Replaces each stable ID with that of its row.
pub async fn row_ids(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
) -> Result<Vec<MessageId>, OutboxError> {
    let mut rows = Vec::with_capacity(ids.len());
    for id in ids {
        rows.push(row_id(store, *id).await?);
    }
    Ok(rows)
}

/// Like [`row_id`], but the forward search ends at the row ID `last`.
pub(crate) async fn row_id_before(
    store: &dyn OutboxAdmin,
    id: MessageId,
    last: Uuid,
) -> Result<MessageId, OutboxError> {
    // A producer's own IDs may look like stable IDs, so first check whether a row has this ID.
    if !id.may_be_stable() || !store.statuses(&[id]).await?.is_empty() {
        return Ok(id);
    }
    // The oldest match is the copy. Endpoint copies that were made from it inherit its header.
    let search = Search {
        headers: [Lineage::header_of_stable_id(id)].into(),
        oldest_first: true,
        ..Search::default()
    };
    // An ID has 48 bits of time, followed by 80 other bits.
    let lowest_id_at_time = Uuid::from_u128((id.time_ms() as u128) << 80);
    let mut next = Some(lowest_id_at_time);
    let mut window = WINDOW_MIN;
    while let Some(first) = next {
        let matches_max = 1;
        let scanned = store
            .scan(&Search { ids: first..=last, ..search.clone() }, window, matches_max)
            .await?;
        if let Some(row) = scanned.ids.first() {
            return Ok(*row);
        }
        next = scanned.stopped_at.map(|row| row.0);
        window = WINDOW_MAX.min(window * 4);
    }
    // Finally, search backward: a producer may have written a creation time that was ahead of the
    // database's clock. This search lists the newest first, so the copy is its last match.
    let earlier = Search { ids: Uuid::nil()..=lowest_id_at_time, oldest_first: false, ..search };
    Ok(store.scan(&earlier, WINDOW_MAX, WINDOW_MAX).await?.ids.pop().unwrap_or(id))
}

#[cfg(test)]
mod tests {
    use outboxd_fakes::{MemoryMessage, MemoryStore};

    use super::*;

    #[tokio::test]
    async fn a_copy_is_found_long_after_the_time_of_its_stable_id_and_before_it() {
        let stable = |ms: u128| MessageId(Uuid::from_u128((ms << 80) | (8 << 76)));
        let row = |ms: u128| MessageId(Uuid::from_u128(ms << 80));
        let store = MemoryStore::default();
        for ms in 0..=3000 {
            let headers = [Lineage::header_of_stable_id(stable(3000 - ms))].into();
            store.put(MemoryMessage {
                id: Some(row(ms)),
                topic: "crm/orders".into(),
                headers,
                ..MemoryMessage::default()
            });
        }

        let found =
            row_ids(&store, &[stable(1), stable(2999), stable(5000), row(7)]).await.unwrap();

        assert_eq!(found, [row(2999), row(1), stable(5000), row(7)]);
    }
}
