//! Test data for this module.

use outboxd_core::{Attempt, Claim, LeaseId, Message, MessageId, Order, Payload};
use uuid::Uuid;

/// Returns a claim in `topic` whose lease has expired `lapses` times.
pub fn claim(topic: &str, lapses: u32) -> Claim {
    let payload = Payload::Bytes(b"{}".to_vec());
    let id = MessageId(Uuid::now_v7());
    let message =
        Message { id, topic: topic.into(), key: None, payload, headers: vec![], created_at_ms: 0 };
    Claim {
        message,
        lease_id: LeaseId(Uuid::new_v4()),
        attempt: Attempt(lapses + 1),
        lapses,
        lapsed: false,
        expired: false,
        order: Order::None,
        key_failures: 0,
        replay: None,
    }
}
