//! Remembers the random idempotency keys of writes that got no response.
//!
//! Vendors' SDKs draw a key for each write. The target may have acted on one whose response was
//! lost, and would act again under a new key. So the next attempt sends that write under the
//! earlier one. Within one call, another key means another write.

use serde::{Deserialize, Serialize};
use uuid::{Uuid, Variant, Version};

/// The most that a message keeps.
pub const LOST_KEYS_MAX: usize = 16;

const UUID_BYTES: usize = 36;

/// The key of a write that may have arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostKey {
    /// A checksum of the step, the method, the URL, and the key apart from its UUID.
    pub operation: u32,
    /// A checksum of the body.
    pub body: u32,
    /// How many equal writes the call had sent before it, under other keys.
    pub position: usize,
    pub uuid: String,
}

/// Splits a key into the text before its UUID, that UUID, and the text after it.
pub fn split_at_uuid(key: &str) -> Option<[&str; 3]> {
    (0..=key.len().checked_sub(UUID_BYTES)?).find_map(|start| {
        let (before, rest) = key.split_at_checked(start)?;
        let (uuid, after) = rest.split_at_checked(UUID_BYTES)?;
        Uuid::try_parse(uuid).is_ok().then_some([before, uuid, after])
    })
}

/// Returns whether a handler draws its keys at random, given two of them. A name-based UUID, such
/// as that of `idempotencyKey`, changes only if the handler wants a new key. Stripe's SDK for
/// Python leaves the version random too, so one key alone may look name-based.
pub fn are_random(uuids: [&str; 2]) -> bool {
    let is_name_based = |uuid: Uuid| {
        uuid.get_version() == Some(Version::Sha1) && uuid.get_variant() == Variant::RFC4122
    };
    !uuids.iter().all(|uuid| Uuid::try_parse(uuid).is_ok_and(is_name_based))
}

/// Returns whether this response to a retry still leaves open what became of the first write. After
/// any other, the handler may want a new key.
pub fn leaves_write_unknown(status: u16) -> bool {
    matches!(status, 408 | 409 | 429 | 502..=504)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANDOM: &str = "0a98e089-d3a1-187c-f83f-0016d3cca427";
    const NAMED: &str = "1b4e28ba-2fa1-51d2-883f-0016d3cca427";

    #[test]
    fn a_uuid_is_found_anywhere_in_a_key() {
        assert_eq!(split_at_uuid(RANDOM), Some(["", RANDOM, ""]));
        assert_eq!(split_at_uuid(&format!("é-{RANDOM}-1")), Some(["é-", RANDOM, "-1"]));
        assert_eq!(split_at_uuid("order-7"), None);
    }

    #[test]
    fn keys_are_random_unless_both_are_name_based() {
        assert!(are_random([RANDOM, RANDOM]) && are_random([NAMED, RANDOM]));
        assert!(!are_random([NAMED, NAMED]));
    }
}
