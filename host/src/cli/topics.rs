//! `outboxd pause` and `outboxd resume`: stop the delivery of a topic on every relay, and start it again.

use outboxd_admin::operations::actor::Switch;
use outboxd_admin::operations::copies;
use outboxd_admin::operations::filter::check_pausable;
use outboxd_base::toml_reader::nearest;
use outboxd_store::{Changed, OutboxAdmin, TopicStats};

use super::change::{self, Effect};
use super::options::Global;
use super::{outbox, output, user};
use crate::config::WrongSettings;

pub async fn pause(global: &Global, topics: &[String]) -> anyhow::Result<()> {
    for topic in topics {
        check_pausable(topic).map_err(|why| WrongSettings::one(format!("nothing is paused: {why}")))?;
    }
    change::each(global, Effect::Reversible, async |admin: &dyn OutboxAdmin| pause_in(admin, topics).await).await?;
    for entry in outbox::discovering_entries(global)? {
        output::note(&format!(
            "outboxes that {entry:?} discovers later are not paused; to stop a topic in those too, rename its plugin's files to _NAME.*"
        ));
    }
    Ok(())
}

async fn pause_in(admin: &dyn OutboxAdmin, topics: &[String]) -> anyhow::Result<()> {
    for topic in topics {
        let text = match user::person().switches(admin, topic, Switch::Pause).await? {
            Changed::Yes => "is paused: its messages wait on every relay until \"outboxd resume\"",
            Changed::No => "was paused already",
        };
        output::line(format!("topic {topic:?} {text}"));
    }
    warn_if_unknown(admin, topics).await;
    Ok(())
}

/// Warns if a topic that was named on the command line has no message, since it may be misspelt.
pub async fn warn_if_unknown(admin: &dyn OutboxAdmin, named: &[String]) {
    // A failure to count is ignored: the command itself is done.
    if !named.is_empty()
        && let Ok(topics) = admin.bounded_stats().await
    {
        named.iter().filter_map(|topic| unknown_topic(topic, &topics)).for_each(output::line);
    }
}

/// Points out failed copies of the named topics, which a filter on those topics misses.
pub async fn note_failed_copies(admin: &dyn OutboxAdmin, named: &[String]) {
    // The note is only a hint, so an error in counting is ignored.
    if !named.is_empty()
        && let Ok(topics) = admin.bounded_stats().await
    {
        let failed = copies::confirmed(admin, copies::failed(&topics, named), |copies| copies.topic).await;
        for copies in failed.unwrap_or_default() {
            output::note(&format!("{}; select the copies with --topic {:?}", copies.describe(), copies.topic));
        }
    }
}

fn unknown_topic(topic: &str, topics: &[TopicStats]) -> Option<String> {
    let has_messages = |topic: &&TopicStats| topic.live() + topic.dead + topic.delivered > 0;
    let known: Vec<&str> = topics.iter().filter(has_messages).map(|topic| &*topic.topic).collect();
    if known.contains(&topic) {
        return None;
    }
    let near = nearest(topic, known.into_iter()).map(|near| format!("; did you mean {near:?}?"));
    let patterns = if topic.contains('*') { " (name one topic, not a pattern)" } else { "" };
    Some(format!("topic {topic:?} has no message now{patterns}{}", near.unwrap_or_default()))
}

pub async fn resume(global: &Global, topics: &[String]) -> anyhow::Result<()> {
    change::each(global, Effect::Reversible, async |admin: &dyn OutboxAdmin| resume_in(admin, topics).await).await
}

async fn resume_in(admin: &dyn OutboxAdmin, topics: &[String]) -> anyhow::Result<()> {
    for topic in topics {
        let text = match user::person().switches(admin, topic, Switch::Resume).await? {
            Changed::Yes => "is resumed",
            Changed::No => "was not paused",
        };
        output::line(format!("topic {topic:?} {text}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_without_messages_gets_a_warning_with_the_nearest_one() {
        let topic = |name: &str, pending| TopicStats { topic: name.into(), pending, ..TopicStats::default() };
        let topics = [topic("orders.created", 2), topic("order.created", 0)];

        assert_eq!(unknown_topic("orders.created", &topics), None);
        let typo = unknown_topic("order.created", &topics).expect("a warning");
        assert!(typo.contains("has no message now; did you mean \"orders.created\"?"), "{typo}");
        assert!(unknown_topic("orders.*", &topics).expect("a warning").contains("not a pattern"));
    }
}
