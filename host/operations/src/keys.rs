//! Lets a blocked or paused key continue.

use outboxd_core::{MessageId, State};
use outboxd_store::{Changed, OperatorChange, OutboxAdmin, OutboxError};

use super::OperationError;
use super::actor::Person;

/// A skip that follows another of the same key within this time may be a repeat. Milliseconds.
const REPEAT_WITHIN_MS: i64 = 60_000;

/// The most entries of the audit log that are searched for such a skip.
const AUDIT_ENTRIES_MAX: u32 = 1000;

/// Lets an ordered key continue past the dead letter that blocks it, and returns that dead letter.
/// If `expected` is set, no other is skipped.
///
/// Without `expected`, it fails if the key has just been skipped. Its next message may have died
/// since, and a repeated request would skip that unseen.
pub async fn skip(
    store: &dyn OutboxAdmin,
    person: &Person,
    topic: &str,
    key: &str,
    expected: Option<MessageId>,
) -> Result<Option<MessageId>, OperationError> {
    let what = format!("{}, dead letter ", audit_name(topic, key));
    let dead_letter = match expected {
        Some(id) => id,
        None => {
            let Some(id) = blocking_message(store, topic, key).await? else { return Ok(None) };
            if was_just_skipped(store, &what).await? {
                return Err(OperationError::Conflict(format!(
                    "key {key:?} of topic {topic:?} was skipped less than a minute ago, and now {id} blocks it; to skip that too, pass its ID as --message, or as \"message\" in the API"
                )));
            }
            id
        }
    };
    let skip = OperatorChange::SkipKey { topic, key, dead_letter };
    let changed = person.applies(store, "skip", &format!("{what}{dead_letter}"), skip).await?;
    Ok((changed == Changed::Yes).then_some(dead_letter))
}

/// Ends a key's pause or backoff delay.
pub async fn resume(
    store: &dyn OutboxAdmin,
    person: &Person,
    topic: &str,
    key: &str,
) -> Result<Changed, OutboxError> {
    let resume = OperatorChange::ResumeKey { topic, key };
    person.applies(store, "resume-key", &audit_name(topic, key), resume).await
}

/// Returns the head of the key's queue, if it is dead or deleted.
pub async fn blocking_message(
    store: &dyn OutboxAdmin,
    topic: &str,
    key: &str,
) -> Result<Option<MessageId>, OutboxError> {
    let Some(head) = store.key_wait(topic, key).await?.head else { return Ok(None) };
    let state = store.statuses(&[head]).await?.pop().map(|status| status.state);
    let is_live = matches!(state, Some(State::Pending | State::Processing | State::Held));
    Ok((!is_live).then_some(head))
}

/// `what` is the start of the skip's description in the audit log.
async fn was_just_skipped(store: &dyn OutboxAdmin, what: &str) -> Result<bool, OutboxError> {
    let entries = match store.interventions(AUDIT_ENTRIES_MAX).await {
        // The role may lack privileges on the audit log.
        Err(error) if error.is_broken() => return Ok(false),
        entries => entries?,
    };
    let last = entries.iter().find(|entry| entry.action == "skip" && entry.what.starts_with(what));
    let Some(last) = last else { return Ok(false) };
    Ok(store.now_ms().await? - last.at_ms < REPEAT_WITHIN_MS)
}

fn audit_name(topic: &str, key: &str) -> String {
    format!("topic {topic:?}, key {key:?}")
}
