//! Parses `retry.dead_letter_topic`, which gets an event for each of the plugin's dead letters.

use outboxd_base::toml_reader::Reader;
use outboxd_core::CopyTopic;
use outboxd_core::{Draft, TopicPattern};

const KEY: &str = "dead_letter_topic";

pub(super) fn read(reader: &Reader) -> Option<String> {
    let retry = reader.section("retry");
    let topic = retry.string(KEY)?;
    let checked = match TopicPattern::parse(&topic) {
        Ok(TopicPattern::Exact(_)) if !CopyTopic::is_for_endpoints(&topic) => {
            // Validate the topic by checking a sample message, as for a follow-up of any size.
            Draft { topic: topic.clone(), payload: "{}".into(), ..Draft::default() }.check(u64::MAX)
        }
        Ok(_) => Err(format!(
            "{topic:?} cannot be published to; name one topic, such as \"orders.dead\""
        )),
        Err(why) => Err(why),
    };
    if let Err(why) = checked {
        retry.error(KEY, why);
        return None;
    }
    Some(topic)
}

#[cfg(test)]
mod tests {
    use crate::manifest::tests::parse;

    #[test]
    fn the_dead_letter_topic_must_be_one_exact_topic() {
        let manifest = |topic: &str| format!("[retry]\ndead_letter_topic = {topic:?}");

        assert!(parse(&manifest("orders.dead")).is_ok());
        assert_eq!(
            parse(&manifest("orders.dead")).unwrap().dead_letter_topic.as_deref(),
            Some("orders.dead")
        );
        assert_eq!(parse("").unwrap().dead_letter_topic, None);
        for topic in ["", "orders.*", "hooks/@endpoints", &"x".repeat(256)] {
            assert!(
                parse(&manifest(topic)).unwrap_err()[0].contains("dead_letter_topic"),
                "{topic}"
            );
        }
    }
}
