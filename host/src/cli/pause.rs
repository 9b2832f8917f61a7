//! `outboxd pause` and `outboxd resume`: stop and restart the delivery of a topic or a plugin on
//! all relays.

use std::collections::BTreeSet;

use clap::Args;
use outboxd_admin::operations::filter::{check_pausable, find_plugin};
use outboxd_admin::operations::pauses;
use outboxd_base::toml_reader::nearest;
use outboxd_core::Routing;
use outboxd_store::{Changed, OutboxAdmin, TopicStats};

use super::change::{self, Effect, command_error};
use super::doctor::manifests::PluginFolder;
use super::options::Global;
use super::{filters, outbox, output, settings, user};
use outboxd_config::WrongSettings;

#[derive(Debug, Args)]
pub struct TopicArgs {
    /// Exact topic names, as shown by "outboxd stats"
    #[arg(required_unless_present = "plugin", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// All topics of this plugin, including those that first appear while it is paused. Repeat for
    /// several
    #[arg(long, value_name = "NAME")]
    pub plugin: Vec<String>,
    /// Also the copies that subscribers and customer endpoints already have. For endpoints, that
    /// includes the copies of their plugin's other topics
    #[arg(long, requires = "topics")]
    pub include_recipients: bool,
}

pub async fn pause(global: &Global, args: &TopicArgs) -> anyhow::Result<()> {
    let folder = PluginFolder::read(&settings::load_for_command(global)?);
    let routing = &folder.routing;
    let refusal = |why: String| WrongSettings::one(format!("nothing is paused: {why}"));
    // A plugin with an invalid manifest can't be paused from here. A running relay still uses its
    // previous version, whose topics this command doesn't know.
    let has_invalid_manifest =
        |name: &&String| folder.has_manifest(name) && find_plugin(name, routing).is_err();
    let invalid_manifest_error = |name| {
        refusal(format!(
            "{name:?} is a plugin whose manifest is invalid; fix that, or pause it in the admin UI"
        ))
    };
    if let Some(name) = args.plugin.iter().find(has_invalid_manifest) {
        return Err(invalid_manifest_error(name));
    }
    args.topics.iter().try_for_each(|topic| check_pausable(topic)).map_err(refusal)?;
    let plugins = args
        .plugin
        .iter()
        .map(|name| find_plugin(name, routing))
        .collect::<Result<Vec<_>, _>>()
        .map_err(refusal)?;
    let report = |what: String, changed| match changed {
        Changed::Yes => output::line(format!(
            "{what} is paused: its messages wait on every relay until \"outboxd resume\""
        )),
        Changed::No => output::line(format!("{what} was paused already")),
    };
    let pause_in_outbox = async |admin: &dyn OutboxAdmin| {
        // Check all topics first, so that nothing is paused if one of them is refused.
        for topic in &args.topics {
            // If the "topic" has no messages and a plugin has its name, the user meant that plugin.
            if has_invalid_manifest(&topic) && !pauses::has_messages(admin, topic).await? {
                return Err(invalid_manifest_error(topic));
            }
            pauses::check_is_topic(admin, topic, routing, "pause").await.map_err(command_error)?;
        }
        for topic in &topics(args, routing) {
            report(
                format!("topic {topic:?}"),
                pauses::pause_topic(admin, &user::operator(), topic, routing)
                    .await
                    .map_err(command_error)?,
            );
        }
        for plugin in &plugins {
            report(
                format!("plugin {:?}", plugin.plugin),
                pauses::pause_plugin(admin, &user::operator(), plugin)
                    .await
                    .map_err(command_error)?,
            );
        }
        let continuing = recipients(admin, args, routing, |is_paused| !is_paused).await;
        if !continuing.is_empty() {
            output::line(format!(
                "these plugins still deliver the copies that they have: {continuing}; add --include-recipients to pause those too"
            ));
        }
        warn_if_unknown(admin, &args.topics).await;
        Ok(())
    };
    change::for_each_outbox(global, Effect::Reversible, pause_in_outbox).await?;
    // A pause is stored in each outbox, so one that a discovery query finds later lacks it.
    for entry in outbox::discovering_entries(global)? {
        output::note(&format!(
            "outboxes that {entry:?} discovers later are not paused; to stop a topic in those too, rename its plugin's files to _NAME.*"
        ));
    }
    Ok(())
}

/// Returns the named topics, and those of their copies if the command includes them.
fn topics(args: &TopicArgs, routing: &[Routing]) -> Vec<String> {
    let included = args.topics.iter().filter(|_| args.include_recipients);
    let copies = included.flat_map(|topic| pauses::recipients(topic, routing));
    args.topics
        .iter()
        .cloned()
        .chain(BTreeSet::from_iter(copies.map(|(_, copies)| copies)))
        .collect()
}

/// Names the plugins that get copies of the named topics, selected by whether those are paused.
async fn recipients(
    admin: &dyn OutboxAdmin,
    args: &TopicArgs,
    routing: &[Routing],
    select: fn(bool) -> bool,
) -> String {
    let mut all =
        Vec::from_iter(args.topics.iter().flat_map(|topic| pauses::recipients(topic, routing)));
    if all.is_empty() || args.include_recipients {
        return String::new();
    }
    // A failure to count is ignored: the command itself is done.
    let topics = admin.bounded_stats().await.unwrap_or_default();
    all.retain(|(_, copies)| {
        select(topics.iter().any(|stats| stats.paused && stats.topic == *copies))
    });
    Vec::from_iter(BTreeSet::from_iter(all.iter().map(|(plugin, _)| &*plugin.plugin))).join(", ")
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

/// Returns the warning for a topic without messages, with a similar name if there is one.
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

pub async fn resume(global: &Global, args: &TopicArgs) -> anyhow::Result<()> {
    let routing = filters::routing(global)?;
    let report = |what: String, changed| match changed {
        Changed::Yes => output::line(format!("{what} is resumed")),
        Changed::No => output::line(format!("{what} was not paused")),
    };
    let resume_in_outbox = async |admin: &dyn OutboxAdmin| {
        for name in &args.plugin {
            report(
                format!("plugin {name:?}"),
                pauses::resume_plugin(admin, &user::operator(), name, &routing)
                    .await
                    .map_err(command_error)?,
            );
        }
        let counts =
            if args.include_recipients { admin.bounded_stats().await? } else { Vec::new() };
        for topic in &topics(args, &routing) {
            // A plugin's endpoints get the copies of all its topics from one queue.
            let shares_queue = |other: &&TopicStats| {
                other.paused
                    && !args.topics.contains(&other.topic)
                    && pauses::recipients(&other.topic, &routing)
                        .iter()
                        .any(|(_, copies)| copies == topic)
            };
            if let Some(other) = counts.iter().find(shares_queue) {
                output::line(format!(
                    "topic {topic:?} is not resumed, because it also has copies of the paused topic {:?}",
                    other.topic
                ));
                continue;
            }
            if !args.topics.contains(topic)
                && let Some(plugin) = pauses::resume_with_plugin(admin, topic).await?
            {
                output::line(format!(
                    "topic {topic:?} stays paused with its plugin, until \"outboxd resume --plugin {plugin}\""
                ));
                continue;
            }
            report(
                format!("topic {topic:?}"),
                pauses::resume_topic(admin, &user::operator(), topic, &routing)
                    .await
                    .map_err(command_error)?,
            );
        }
        let paused = recipients(admin, args, &routing, |is_paused| is_paused).await;
        if !paused.is_empty() {
            output::line(format!(
                "the copies for these plugins stay paused: {paused}; resume them with --include-recipients, and a paused plugin with --plugin"
            ));
        }
        Ok(())
    };
    change::for_each_outbox(global, Effect::Reversible, resume_in_outbox).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_without_messages_gets_a_warning_with_the_nearest_one() {
        let topic = |name: &str, pending| TopicStats {
            topic: name.into(),
            pending,
            ..TopicStats::default()
        };
        let topics = [topic("orders.created", 2), topic("order.created", 0)];

        assert_eq!(unknown_topic("orders.created", &topics), None);
        let typo = unknown_topic("order.created", &topics).expect("a warning");
        assert!(typo.contains("has no message now; did you mean \"orders.created\"?"), "{typo}");
        assert!(unknown_topic("orders.*", &topics).expect("a warning").contains("not a pattern"));
    }
}
