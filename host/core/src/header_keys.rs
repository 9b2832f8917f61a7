//! Remembers the default idempotency keys of writes that differ only in their headers.
//!
//! Headers aren't part of a key, because they may be random. Such writes are numbered instead, and
//! a retry that skips the first would give its number to the second. So an attempt passes on which
//! headers each number had.

use serde::{Deserialize, Serialize};

/// The most that a message keeps. A retry is most likely to need the latest.
const KEYS_MAX: usize = 100;

/// What an earlier attempt has recorded about its writes. It is empty for most handlers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct HeaderKeys(Vec<HeaderKey>);

/// A write, and the number in its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderKey {
    /// A checksum of the step, the method, the URL and the body.
    pub write: u32,
    pub number: u32,
    /// A checksum of each header that tells it from the others with the same `write`.
    pub headers: Vec<u32>,
}

impl HeaderKeys {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of the recorded write that these headers identify, if it is still free.
    pub fn number_of(
        &self,
        write: u32,
        headers: &[u32],
        is_free: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let matches = self.0.iter().filter(|key| {
            key.write == write
                && !key.headers.is_empty()
                && key.headers.iter().all(|header| headers.contains(header))
                && is_free(key.number)
        });
        matches.rev().max_by_key(|key| key.headers.len()).map(|key| key.number)
    }

    /// Returns the highest number that was recorded for a write, or zero.
    pub fn number_max(&self, write: u32) -> u32 {
        self.0.iter().filter(|key| key.write == write).map(|key| key.number).max().unwrap_or(0)
    }

    pub fn insert(&mut self, new: HeaderKey) {
        self.0.retain(|key| (key.write, key.number) != (new.write, new.number));
        if self.0.len() >= KEYS_MAX {
            self.0.remove(0);
        }
        self.0.push(new);
    }
}
