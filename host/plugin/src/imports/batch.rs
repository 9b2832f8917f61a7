//! How the host functions differ in a call of the batch handler.

use sha2::{Digest, Sha256};

use super::halt::Halt;
use crate::runtime::call_state::Call;

impl Call {
    /// Ends a batch call that uses a feature which only works for a single message. It also ends a
    /// batch of one, so that the mistake shows at any load.
    pub(super) fn reject_in_batch(&self, feature: &str) -> Result<(), Halt> {
        match self.batch {
            Some(_) => Err(Halt::Denied(format!(
                "a batch call cannot {feature}; remove [batch] from the manifest"
            ))),
            None => Ok(()),
        }
    }

    /// Returns a batch's idempotency key: a UUID that is equal only for the same messages in the
    /// same order. Returns `None` for a single message, whose key is its ID.
    pub(super) fn batch_key(&self) -> Option<String> {
        let claims = self.batch.as_deref().filter(|claims| claims.len() > 1)?;
        let digest = claims.iter().fold(Sha256::new(), |hash, claim| {
            hash.chain_update(claim.message.shown_id().0.as_bytes())
        });
        let digest = digest.finalize();
        let first_bytes: [u8; 16] = std::array::from_fn(|index| digest[index]);
        Some(uuid::Builder::from_custom_bytes(first_bytes).into_uuid().to_string())
    }
}
