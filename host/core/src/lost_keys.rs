//! Remembers the random idempotency keys of writes that got no response.
//!
//! Vendors' SDKs draw a key for each write. The target may have acted on one whose response was
//! lost, and would act again under a new key. So the write's retry is sent under the earlier one.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The most that a message keeps.
pub const LOST_KEYS_MAX: usize = 16;

const UUID_BYTES: usize = 36;

/// The key of a write that may have arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostKey {
    /// A checksum of the method, the URL, and the key apart from its UUID.
    pub operation: u32,
    /// A checksum of the body.
    pub body: u32,
    pub uuid: String,
}

/// Splits a key into the text before its random UUID, that UUID, and the text after it.
pub fn split_at_random_uuid(key: &str) -> Option<[&str; 3]> {
    (0..=key.len().checked_sub(UUID_BYTES)?).find_map(|start| {
        let (before, rest) = key.split_at_checked(start)?;
        let (uuid, after) = rest.split_at_checked(UUID_BYTES)?;
        (Uuid::try_parse(uuid).ok()?.get_version_num() == 4).then_some([before, uuid, after])
    })
}

/// Returns whether this response to a retry still leaves open what became of the first write. After
/// any other, the handler may want a new key.
pub fn leaves_write_unknown(status: u16) -> bool {
    matches!(status, 408 | 409 | 429 | 502..=504)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_random_uuid_is_found_in_a_key() {
        let random = "1b4e28ba-2fa1-41d2-883f-0016d3cca427";
        let named = "1b4e28ba-2fa1-51d2-883f-0016d3cca427";

        assert_eq!(split_at_random_uuid(random), Some(["", random, ""]));
        assert_eq!(split_at_random_uuid(&format!("é-{random}-1")), Some(["é-", random, "-1"]));
        assert_eq!(split_at_random_uuid(named), None);
        assert_eq!(split_at_random_uuid("order-7"), None);
    }
}
