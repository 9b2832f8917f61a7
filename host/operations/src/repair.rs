//! Corrects a dead letter's payload and redrives it. Only its own row changes, not its original or
//! the other copies.

use outboxd_base::input::without_bom;
use outboxd_core::{MessageId, binary};
use outboxd_store::{Changed, MessageDetail, OperatorChange, OutboxAdmin, OutboxError};
use serde::Serialize;
use serde::de::IgnoredAny;

use super::OperationError;
use super::actor::Person;

/// The result of a repair.
#[derive(Serialize, utoipa::ToSchema)]
pub struct Repaired {
    /// Why the correction may have no effect.
    pub warnings: Vec<&'static str>,
}

/// Loads a message that can be repaired.
pub async fn dead_letter(
    store: &dyn OutboxAdmin,
    id: MessageId,
) -> Result<MessageDetail, OperationError> {
    match store.show(id).await? {
        None => Err(OperationError::NotFound(format!("there is no message {id}"))),
        Some(message) if message.summary.state != "dead" => Err(not_dead(id)),
        Some(message) => Ok(message),
    }
}

/// Returns the reasons why a repair of this message may have no effect.
pub async fn warnings(
    store: &dyn OutboxAdmin,
    id: MessageId,
) -> Result<Vec<&'static str>, OutboxError> {
    let mut warnings = vec![
        "the message keeps its ID and its idempotency keys, so a receiver that deduplicates may ignore or reject the correction; if so, publish a new message",
    ];
    if store.checkpoint(id).await?.is_some() {
        warnings.push(
            "its handler continues from its checkpoint, and does not repeat the earlier steps",
        );
    }
    Ok(warnings)
}

/// Replaces a dead letter's payload, redrives it, and records that in the audit log. `payload` is
/// JSON, or the bytes of a binary message.
pub async fn repair(
    store: &dyn OutboxAdmin,
    person: &Person,
    id: MessageId,
    payload: &[u8],
) -> Result<Repaired, OperationError> {
    // `id` may be the stable ID that targets see for a copy, which differs from the ID of its row.
    let id = super::stable_ids::row_id(store, id).await?;
    let message = dead_letter(store, id).await?;

    let stored = stored_form(&message, payload, store.payload_bytes_max())
        .map_err(OperationError::Invalid)?;
    let warnings = warnings(store, id).await?;
    let change = OperatorChange::Repair { id, payload: &stored };
    match person.applies(store, "repair", &format!("the payload of {id}"), change).await? {
        Changed::Yes => Ok(Repaired { warnings }),
        Changed::No => Err(not_dead(id)),
    }
}

/// Validates a new payload, and encodes it as the outbox stores it.
fn stored_form(message: &MessageDetail, payload: &[u8], bytes_max: u64) -> Result<String, String> {
    if payload.len() as u64 > bytes_max {
        return Err(format!(
            "the payload has {} bytes, but payload_max is {bytes_max}",
            payload.len()
        ));
    }
    let is_binary = message.content_type.is_some();
    if is_binary {
        return Ok(binary::encode(payload));
    }
    let text = without_bom(str::from_utf8(payload).map_err(|_| "the payload is not UTF-8")?);
    serde_json::from_str::<IgnoredAny>(text)
        .map_err(|error| format!("the payload is not JSON: {error}"))?;
    Ok(text.into())
}

fn not_dead(id: MessageId) -> OperationError {
    OperationError::Invalid(format!(
        "message {id} is not a dead letter, and only those can be repaired"
    ))
}
