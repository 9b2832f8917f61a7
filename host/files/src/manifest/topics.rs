//! Parses the topics that a plugin owns, subscribes to, and publishes to.

use outboxd_base::toml_reader::Reader;
use outboxd_core::{Subscription, TopicPattern};

/// The most topics in one list, since the overlap check is quadratic.
const TOPICS_MAX: usize = 100;

/// Reads `topics` and `subscribe`, and returns the owned topics and the subscriptions. A subscriber
/// also owns the topics of its copies. Without either key, the plugin owns the topic `name`.
pub(super) fn handled(reader: &Reader, name: &str) -> (Vec<TopicPattern>, Vec<Subscription>) {
    let [topics, subscribe] = ["topics", "subscribe"].map(|key| {
        let names = reader.strings(key)?;
        if names.is_empty() {
            reader.error(
                key,
                "must not be empty; remove it to handle the topic named after the file",
            );
        }
        Some(patterns(reader, key, names))
    });
    if topics.is_none() && subscribe.is_none() {
        return (vec![TopicPattern::Exact(name.into())], vec![]);
    }
    let subscriptions: Vec<_> = subscribe.into_iter().flatten().map(Subscription).collect();
    let copies = subscriptions.iter().map(|subscription| subscription.copies(name));
    let owned: Vec<_> = topics.into_iter().flatten().chain(copies).collect();
    for subscription in &subscriptions {
        if let Some(topic) = owned.iter().find(|topic| subscription.overlaps(topic)) {
            let rule = "a topic has an owner or subscribers, never both";
            reader.error(
                "subscribe",
                format!("\"{subscription}\" overlaps \"{topic}\", which this plugin owns; {rule}"),
            );
        }
    }
    (owned, subscriptions)
}

/// Reads `publish` of `[grants]`.
pub(super) fn granted(grants: &Reader) -> Vec<TopicPattern> {
    patterns(grants, "publish", grants.strings("publish").unwrap_or_default())
}

/// Parses a list of topic patterns, and reports those that are invalid or overlap.
pub(super) fn patterns(reader: &Reader, key: &str, names: Vec<String>) -> Vec<TopicPattern> {
    let mut topics: Vec<TopicPattern> = vec![];
    if names.len() > TOPICS_MAX {
        reader.error(
            key,
            format!("lists {} topics; the limit is {TOPICS_MAX}, use \"prefix.*\"", names.len()),
        );
        return topics;
    }
    for name in names {
        match TopicPattern::parse(&name) {
            Err(why) => reader.error(key, why),
            Ok(topic) => match topics.iter().find(|other| other.overlaps(&topic)) {
                Some(other) => {
                    reader.error(key, format!("\"{topic}\" and \"{other}\" overlap; keep one"))
                }
                None => topics.push(topic),
            },
        }
    }
    topics
}
