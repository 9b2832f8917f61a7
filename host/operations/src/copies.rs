//! Finds the topics that hold subscribers' copies.
//!
//! Such a topic is named `SUBSCRIBER/TOPIC`. A producer's topic can have the same form, so
//! [`confirmed`] checks the messages' headers. [`failed`] remains for programs that use the
//! released API, whose queries don't follow an event to its copies.

use outboxd_core::{CopyTopic, Lineage, MessageId, State};
use outboxd_store::{MessageFilter, OutboxAdmin, OutboxError, TopicStats};

use super::format::counted;

/// How many of a topic's messages are read to find out whether they are copies.
const SAMPLE: u32 = 100;

/// The failed copies of one topic for one subscriber.
pub struct FailedCopies<'a> {
    /// The topic of the copies, `SUBSCRIBER/TOPIC`.
    pub topic: &'a str,
    pub dead: u64,
    subscriber: &'a str,
    original: &'a str,
}

/// Returns the topics that hold failed copies of the `named` topics, unless they are in `named`
/// themselves. It judges only by the names of the topics, so check the result with [`confirmed`].
pub fn failed<'a>(topics: &'a [TopicStats], named: &[impl AsRef<str>]) -> Vec<FailedCopies<'a>> {
    let is_named = |topic: &str| named.iter().any(|name| name.as_ref() == topic);
    let mut failed = Vec::new();
    for stats in topics {
        let Some(CopyTopic::Subscriber { name: subscriber, original }) =
            CopyTopic::parse(&stats.topic)
        else {
            continue;
        };
        // A topic's last error may belong to a discarded message. So it proves that a message is
        // being retried only if none was discarded.
        let is_retrying = stats.live() > 0 && stats.last_error.is_some() && stats.discarded == 0;
        let dead = stats.dead_letters();
        if (dead > 0 || is_retrying) && is_named(original) && !is_named(&stats.topic) {
            failed.push(FailedCopies { topic: &stats.topic, dead, subscriber, original });
        }
    }
    failed
}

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

impl FailedCopies<'_> {
    pub fn describe(&self) -> String {
        let what = if self.dead > 0 {
            counted(self.dead, "dead letter")
        } else {
            "failed attempts".into()
        };
        format!(
            "the subscriber {:?} has {what} among its copies of {:?}",
            self.subscriber, self.original
        )
    }
}
