//! Derives deterministic IDs for copies and ticks. If one is published again after a failover or a
//! restore, it gets the same ID, so its target can recognize the duplicate.
//!
//! A tick's derived ID is the ID of its row. A copy stores its derived ID in a header instead. The
//! ID of a copy's row must begin with the time when its original was delivered, because that is how
//! the admin UI finds an original's copies.
//!
//! Never change a formula, because relays of all versions have to derive the same IDs.

use outboxd_core::{Lineage, MessageId};
use sha2::{Digest as _, Sha256};
use uuid::{Builder, Uuid, Version};

/// Identifies a message that is copied. A producer may reuse the ID of a deleted message, so the
/// creation time is included.
#[derive(Clone, Copy)]
pub(crate) struct CopySource {
    id: MessageId,
    at_ms: i64,
}

impl CopySource {
    pub(crate) fn new(
        row_id: MessageId,
        created_at_ms: i64,
        topic: &str,
        headers: &[(String, String)],
    ) -> Self {
        let header = |name: &str| {
            headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
        };
        let id = Lineage::stable_id(topic, header).unwrap_or(row_id);
        // A tick that is published again has a later creation time, so use the time in its ID.
        let at_ms = if Lineage::is_from_tick(header) { id.time_ms() } else { created_at_ms };
        CopySource { id, at_ms }
    }

    /// Derives a copy's ID. `topic` is the copy's topic, which includes the name of its subscriber.
    pub(crate) fn id_of_copy(self, topic: &str) -> MessageId {
        derive(Version::Custom, self.at_ms, &["copy", &self.id.to_string(), topic])
    }
}

/// Derives a tick's ID. `outbox_identity` lists the values that distinguish this outbox from
/// others: a random seed that is stored in it, its name, its table and its environment.
pub(crate) fn id_of_tick(outbox_identity: &[&str], schedule: &str, at_ms: i64) -> MessageId {
    derive(Version::SortRand, at_ms, &[&["tick", schedule], outbox_identity].concat())
}

/// Returns a UUID that has the time in its first 48 bits, followed by a digest of the time and
/// `parts`. `Version::SortRand` makes it a UUIDv7, and `Version::Custom` a UUIDv8.
fn derive(version: Version, at_ms: i64, parts: &[&str]) -> MessageId {
    let mut hash = Sha256::new_with_prefix(at_ms.to_be_bytes());
    for part in parts {
        hash.update(part);
        hash.update([0]);
    }
    let digest = hash.finalize();
    let digest = u128::from_be_bytes(std::array::from_fn(|index| digest[index]));
    let time = at_ms.clamp(0, (1 << 48) - 1) as u128;
    let bytes = Uuid::from_u128((time << 80) | (digest >> 48)).into_bytes();
    MessageId(Builder::from_custom_bytes(bytes).with_version(version).into_uuid())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: MessageId = MessageId(Uuid::from_u128(7));

    #[test]
    fn the_formulas_never_change() {
        let copy = CopySource::new(ID, 1000, "orders", &[]).id_of_copy("crm/orders");

        assert_eq!(copy.to_string(), "00000000-03e8-880e-a3bc-8fb544b3455a");
        assert_eq!(
            id_of_tick(&["seed", "eu"], "report", 1000).to_string(),
            "00000000-03e8-7ca2-99f8-7df245f7e61c"
        );
    }
}
