//! The part of a plugin that is compiled, and the hash under which the result is cached.

use bytes::Bytes;
use sha2::{Digest, Sha256};

/// The part of a plugin version that is compiled to machine code. Versions share it if they differ
/// only in interpreted code, such as two JavaScript handlers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executable {
    pub bytes: Bytes,
    pub sha256: [u8; 32],
}

impl Executable {
    pub fn new(bytes: Bytes) -> Executable {
        Executable { sha256: Sha256::digest(&bytes).into(), bytes }
    }
}
