//! Finds a subscriber's copy by the stable ID that its handler saw.
//!
//! No index has that ID. It begins with the time of the original, though, and the copy's row usually follows that closely.

use outboxd_core::{Lineage, MessageId};
use outboxd_store::{OutboxAdmin, Search, StoreError};
use uuid::Uuid;

/// The messages that the first statement examines. Each further one examines four times as many.
const WINDOW_MIN: u32 = 500;
const WINDOW_MAX: u32 = 50_000;

/// Returns the ID of the row that `id` stands for, or `id` itself if no copy has it.
pub async fn row_id(store: &dyn OutboxAdmin, id: MessageId) -> Result<MessageId, StoreError> {
    row_id_before(store, id, Uuid::max()).await
}

/// Replaces each stable ID with that of its row.
pub async fn row_ids(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let mut rows = Vec::with_capacity(ids.len());
    for id in ids {
        rows.push(row_id(store, *id).await?);
    }
    Ok(rows)
}

/// Like [`row_id`], but the search for later rows ends at `last`.
pub(crate) async fn row_id_before(store: &dyn OutboxAdmin, id: MessageId, last: Uuid) -> Result<MessageId, StoreError> {
    // A producer may use UUIDs of the same version.
    if !id.may_be_stable() || !store.statuses(&[id]).await?.is_empty() {
        return Ok(id);
    }
    // The oldest match is the copy. Endpoint copies that were made from it inherit its header.
    let search = Search { headers: [Lineage::header_of_stable_id(id)].into(), oldest_first: true, ..Search::default() };
    let published = Uuid::from_u128((id.time_ms() as u128) << 80);
    let mut next = Some(published);
    let mut window = WINDOW_MIN;
    while let Some(first) = next {
        let scanned = store.scan(&Search { ids: first..=last, ..search.clone() }, window, 1).await?;
        if let Some(row) = scanned.ids.first() {
            return Ok(*row);
        }
        next = scanned.stopped_at.map(|row| row.0);
        window = WINDOW_MAX.min(window * 4);
    }
    // A producer may have written a creation time that was ahead of the database's clock.
    let earlier = Search { ids: Uuid::nil()..=published, oldest_first: false, ..search };
    Ok(store.scan(&earlier, WINDOW_MAX, WINDOW_MAX).await?.ids.pop().unwrap_or(id))
}

#[cfg(test)]
mod tests {
    use outboxd_store::{MemoryMessage, MemoryStore};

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

        let found = row_ids(&store, &[stable(1), stable(2999), stable(5000), row(7)]).await.unwrap();

        assert_eq!(found, [row(2999), row(1), stable(5000), row(7)]);
    }
}
