//! Finds *orphans*, which are subscribers' copies that no plugin handles, and says how to deliver
//! or discard them. Copies are orphaned when their subscriber is removed, renamed or fails to load.

use outboxd_core::CopyTopic;
use outboxd_store::TopicStats;

use super::format::counted;

/// The waiting copies of one topic that has no plugin.
#[derive(Debug, PartialEq, Eq)]
pub struct Orphans {
    topic: String,
    count: u64,
    /// The name of their subscriber, if its file exists but fails to load.
    broken: Option<String>,
}

/// Returns the topics of copies that no plugin handles. `is_routed` says whether a plugin handles a
/// topic, and `broken` names the plugins that fail to load.
///
/// It reads no messages, so it guesses: `NAME/TOPIC` holds copies if `TOPIC` is handled or has
/// messages, or if `NAME` is broken. Check the result with [`crate::copies::confirmed`] before you
/// offer to discard anything.
pub fn find(
    topics: &[TopicStats],
    is_routed: impl Fn(&str) -> bool,
    broken: &[String],
) -> Vec<Orphans> {
    let unrouted = topics.iter().filter(|stats| stats.live() > 0 && !is_routed(&stats.topic));
    let orphans = unrouted.filter_map(|stats| {
        let (subscriber, original) = match CopyTopic::parse(&stats.topic)? {
            CopyTopic::Subscriber { name, original } => (name, Some(original)),
            CopyTopic::Endpoints { plugin } => (plugin, None),
        };
        let is_known =
            |original| is_routed(original) || topics.iter().any(|other| other.topic == original);
        let broken = broken.iter().find(|name| *name == subscriber).cloned();
        let are_copies = broken.is_some() || original.is_some_and(is_known);
        are_copies.then(|| Orphans { topic: stats.topic.clone(), count: stats.live(), broken })
    });
    orphans.collect()
}

impl Orphans {
    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn problem(&self) -> String {
        format!(
            "no plugin handles the copies in {:?} ({} waiting)",
            self.topic,
            counted(self.count, "message")
        )
    }

    /// How to get the copies delivered.
    pub fn to_deliver(&self) -> String {
        match &self.broken {
            Some(name) => format!(
                "fix the plugin {name:?}, which then delivers the topics that it subscribes to"
            ),
            // A JSON string is a TOML string too.
            None => format!(
                "restore their plugin, set renamed_from in its new manifest, or add {} to topics = [...] of another one",
                serde_json::Value::from(self.topic.as_str())
            ),
        }
    }

    /// The shell command that discards the copies.
    pub fn to_discard(&self) -> String {
        format!("outboxd messages discard --topic='{}'", self.topic.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(topic: &str) -> TopicStats {
        TopicStats { topic: topic.into(), pending: 1, ..TopicStats::default() }
    }

    #[test]
    fn a_producers_topic_with_a_slash_is_not_mistaken_for_copies() {
        let topics =
            ["crm/orders", "lake/orders", "mail/users", "old/bills", "bills", "sensors/heat"]
                .map(waiting);

        let found =
            find(&topics, |topic| ["orders", "lake/orders"].contains(&topic), &["mail".into()]);

        let found: Vec<_> =
            found.iter().map(|orphans| (&*orphans.topic, orphans.broken.is_some())).collect();
        assert_eq!(found, [("crm/orders", false), ("mail/users", true), ("old/bills", false)]);
    }

    #[test]
    fn the_discard_command_quotes_the_topic_for_the_shell() {
        let orphans = Orphans { topic: "crm/it's $HOME".into(), count: 1, broken: None };

        assert_eq!(orphans.to_discard(), r"outboxd messages discard --topic='crm/it'\''s $HOME'");
    }
}
