//! What one attempt leaves for the next, in the last entry of the message's history.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Past;

/// All that a claim knows of a message's earlier attempts. The default is a new message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Previous {
    pub past: Past,
    pub carryover: Carryover,
    /// How long ago the message was published.
    pub age: Duration,
}

/// The stored facts that older relays ignore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Carryover {
    /// It waits for its turn at a paced destination, which is the cause of its [`super::Wait`].
    #[serde(skip_serializing_if = "is_default")]
    pub held_back: bool,
    /// How many of its calls were throttled and used no attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub throttled: u8,
    /// The most messages in its next batch, after one that a single message may have made fail.
    #[serde(skip_serializing_if = "is_default")]
    pub batch_max: Option<usize>,
}

impl Carryover {
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }
}

impl From<Past> for Previous {
    fn from(past: Past) -> Previous {
        Previous { past, ..Previous::default() }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
