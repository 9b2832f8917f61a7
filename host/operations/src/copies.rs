//! Finds the topics that hold subscribers' copies.
//!
//! Such a topic is named `SUBSCRIBER/TOPIC`. A producer's topic can have the same form, so
//! [`confirmed`] checks the messages' headers.

use outboxd_core::{Lineage, MessageId, State};
use outboxd_store::{MessageFilter, OutboxAdmin, OutboxError};

/// How many of a topic's messages are read to find out whether they are copies.
const SAMPLE: u32 = 100;

/// Keeps the items whose `topic` really holds copies. A producer's topic can have the same form, as
/// `eu/orders` does.
pub async fn confirmed<T: Send>(
    store: &dyn OutboxAdmin,
    items: Vec<T>,
    topic: fn(&T) -> &str,
) -> Result<Vec<T>, OutboxError> {
    let mut confirmed = Vec::new();
    for item in items {
        let topic = topic(&item);
        let mut ids = Vec::new();
        for state in [State::Pending, State::Held, State::Dead] {
            let filter =
                MessageFilter { state: Some(state), topic: Some(topic.into()), reason: None };
            ids.extend(
                store
                    .list(&filter, None, SAMPLE)
                    .await?
                    .iter()
                    .filter_map(|summary| summary.id.parse().ok().map(MessageId)),
            );
        }
        let sample = store.replay_facts(&ids).await?;
        let is_copy = |headers: &[(String, String)]| {
            let header = |name: &str| {
                headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
            };
            Lineage::decode(topic, None, header) != Lineage::Original
        };
        if sample.iter().all(|message| is_copy(&message.headers)) {
            confirmed.push(item);
        }
    }
    Ok(confirmed)
}
