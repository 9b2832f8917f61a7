//! Pauses and resumes topics and plugins. Each change goes through [`Person::switches`] or
//! [`Person::changes`], which make it and record it in the audit log under that operator's name.
//!
//! Pausing a plugin stores two kinds of [`PluginPause`] records:
//!
//! - One for each of its topic patterns. These also stop topics that first appear later.
//! - One for each of its known topics that isn't paused yet. Such a topic also gets an ordinary
//!   pause. Resuming the plugin lifts only these pauses, so a topic that was paused before stays
//!   paused.

use std::collections::BTreeSet;

use outboxd_core::{Routing, TopicPattern, endpoint_topic};
use outboxd_store::{Changed, OutboxAdmin, OutboxError, Paused, Period, PluginPause};

use super::OperationError;
use super::actor::{Person, Switch};
use super::bulk::Done;
use super::filter::{check_pausable, delivered_topics_of, find_plugin};

/// Pauses a topic, even one without messages. Fails if the name belongs to a plugin and not to a
/// topic.
pub async fn pause_topic(
    store: &dyn OutboxAdmin,
    person: &Person,
    topic: &str,
    plugins: &[Routing],
) -> Result<Changed, OperationError> {
    check_pausable(topic).map_err(OperationError::Invalid)?;
    check_is_topic(store, topic, plugins, "pause").await?;
    let mut changed = person.switches(store, topic, Switch::Pause).await?;
    // If the topic was paused with its plugin, remove that record, so that resuming the plugin
    // leaves the topic paused.
    for pause in store
        .plugin_pauses()
        .await?
        .iter()
        .filter(|pause| pause.paused == Paused::Topic(topic.into()))
    {
        store.remove_plugin_pause(pause).await?;
        changed = Changed::Yes;
    }
    Ok(changed)
}

/// Returns the plugins that get copies of a topic, each with the topic from which it delivers them.
/// A plugin with endpoints has one such topic for all of its events.
pub fn recipients<'a>(topic: &str, plugins: &'a [Routing]) -> Vec<(&'a Routing, String)> {
    let copies = |plugin: &Routing| match (plugin.tenant.is_some(), plugin.subscribes_to(topic)) {
        (true, subscribes) if subscribes || plugin.owns(topic) => {
            Some(endpoint_topic(&plugin.plugin))
        }
        (false, true) => Some(plugin.topic_of_copy(topic)),
        _ => None,
    };
    let all = plugins.iter().filter_map(|plugin| Some((plugin, copies(plugin)?)));
    all.filter(|(_, copies)| copies != topic).collect()
}

/// Resumes a topic. Fails if its plugin is paused, because the topic would stay paused.
pub async fn resume_topic(
    store: &dyn OutboxAdmin,
    person: &Person,
    topic: &str,
    plugins: &[Routing],
) -> Result<Changed, OperationError> {
    if let Some(PluginPause { plugin, .. }) =
        store.plugin_pauses().await?.iter().find(|pause| pause.covers(topic))
    {
        return Err(OperationError::Invalid(format!(
            "topic {topic:?} is paused with its plugin; run \"outboxd resume --plugin {plugin}\" first"
        )));
    }
    let changed = person.switches(store, topic, Switch::Resume).await?;
    if changed == Changed::No {
        check_is_topic(store, topic, plugins, "resume").await?;
    }
    Ok(changed)
}

/// If a topic's plugin is paused, makes the topic's own pause end with the plugin's, and returns
/// the plugin's name.
pub async fn resume_with_plugin(
    store: &dyn OutboxAdmin,
    topic: &str,
) -> Result<Option<String>, OutboxError> {
    let covering = store.plugin_pauses().await?.into_iter().find(|pause| pause.covers(topic));
    let Some(PluginPause { plugin, .. }) = covering else { return Ok(None) };
    let pause = PluginPause { plugin, paused: Paused::Topic(topic.into()) };
    store.add_plugin_pause(&pause).await?;
    Ok(Some(pause.plugin))
}

/// Fails if `name` belongs to a plugin and not to a topic. The error shows how to run `command` for
/// a plugin.
pub async fn check_is_topic(
    store: &dyn OutboxAdmin,
    name: &str,
    plugins: &[Routing],
    command: &str,
) -> Result<(), OperationError> {
    // `name` is a topic if a plugin handles it. A plugin with the pattern `*` doesn't count,
    // because it handles any name.
    let is_handled = plugins.iter().any(|plugin| {
        let handles = |topic| plugin.owns(topic) || plugin.subscribes_to(topic);
        handles(name) && !handles("*")
    });
    let is_plugin = find_plugin(name, plugins).is_ok();
    if is_handled || !is_plugin || has_messages(store, name).await? {
        return Ok(());
    }
    Err(OperationError::Invalid(format!(
        "{name:?} is a plugin, not a topic; run \"outboxd {command} --plugin {name}\""
    )))
}

/// Returns whether the topic has a message in any state.
pub async fn has_messages(store: &dyn OutboxAdmin, topic: &str) -> Result<bool, OutboxError> {
    let topics = store.bounded_stats().await?;
    Ok(topics
        .iter()
        .any(|stats| stats.topic == topic && stats.live() + stats.dead + stats.delivered > 0))
}

/// Pauses a plugin. After an error, it is safe to call this again.
pub async fn pause_plugin(
    store: &dyn OutboxAdmin,
    person: &Person,
    plugin: &Routing,
) -> Result<Changed, OperationError> {
    let pause =
        async { Ok(Done { changed: u64::from(add_pauses(store, plugin).await?), more: false }) };
    Ok(to_changed(
        person.changes(store, "pause", &format!("plugin {:?}", plugin.plugin), pause).await?,
    ))
}

/// Extends the pause of each paused plugin to the topics that were added to its manifest since.
pub async fn extend_to_new_topics(
    store: &dyn OutboxAdmin,
    plugins: &[Routing],
) -> Result<(), OutboxError> {
    let pauses = store.plugin_pauses().await?;
    for plugin in plugins {
        let own_pauses = Vec::from_iter(
            pauses.iter().filter(|pause| pause.plugin == plugin.plugin).map(|pause| &pause.paused),
        );
        let is_new = |pattern: TopicPattern| !own_pauses.contains(&&Paused::Pattern(pattern));
        let is_paused = !own_pauses.is_empty();
        if is_paused && delivered_topics_of(plugin).into_iter().any(is_new) {
            add_pauses(store, plugin).await?;
        }
    }
    Ok(())
}

/// Stores a plugin's pause, and returns whether anything was added.
///
/// For a plugin with endpoints, `delivered_topics_of` returns only the topic of the endpoints'
/// copies. So its messages are still copied, and an operator can find the waiting copies by tenant.
async fn add_pauses(store: &dyn OutboxAdmin, plugin: &Routing) -> Result<bool, OutboxError> {
    let existing = store.plugin_pauses().await?;
    let patterns = delivered_topics_of(plugin);
    let topics = unpaused_topics(store, &patterns).await?.into_iter().map(Paused::Topic);
    let mut has_changed = false;
    for paused in topics.chain(patterns.into_iter().map(Paused::Pattern)) {
        let pause = PluginPause { plugin: plugin.plugin.clone(), paused };
        // Store the record first. A topic that was paused without one would stay paused when the
        // plugin is resumed.
        store.add_plugin_pause(&pause).await?;
        if let Paused::Topic(topic) = &pause.paused {
            store.pause(topic).await?;
        }
        has_changed |= !existing.contains(&pause);
    }
    Ok(has_changed)
}

/// Resumes a plugin. This needs no manifest, so it also works for a plugin that was removed during
/// its pause.
pub async fn resume_plugin(
    store: &dyn OutboxAdmin,
    person: &Person,
    name: &str,
    plugins: &[Routing],
) -> Result<Changed, OperationError> {
    let mut own_pauses = store.plugin_pauses().await?;
    own_pauses.retain(|pause| pause.plugin == name);
    // Without a pause to lift, report a name that no plugin has.
    if own_pauses.is_empty() {
        find_plugin(name, plugins).map_err(OperationError::Invalid)?;
    }
    let resume = async {
        for pause in &own_pauses {
            if let Paused::Topic(topic) = &pause.paused {
                store.resume(topic).await?;
            }
            store.remove_plugin_pause(pause).await?;
        }
        Ok(Done { changed: u64::from(!own_pauses.is_empty()), more: false })
    };
    Ok(to_changed(person.changes(store, "resume", &format!("plugin {name:?}"), resume).await?))
}

pub async fn paused_plugins(store: &dyn OutboxAdmin) -> Result<BTreeSet<String>, OutboxError> {
    Ok(store.plugin_pauses().await?.into_iter().map(|pause| pause.plugin).collect())
}

/// Returns the known topics that match the patterns and aren't paused. It also reads the counts for
/// the charts (the *rollups*), because a topic whose messages are deleted on delivery may have no
/// rows.
async fn unpaused_topics(
    store: &dyn OutboxAdmin,
    patterns: &[TopicPattern],
) -> Result<BTreeSet<String>, OutboxError> {
    let topic_stats = store.bounded_stats().await?;
    let rollups = match store.tallies(Period::Day).await {
        // The outbox has no rollups, or the role may not read them.
        Err(error) if error.is_broken() => Vec::new(),
        tallies => tallies?.rows,
    };
    // A pattern without `*` names a topic too. `check_pausable` rejects the other patterns below.
    let mut topics = BTreeSet::from_iter(patterns.iter().map(ToString::to_string));
    topics.extend(rollups.into_iter().map(|(_, tally)| tally.topic));
    topics.extend(topic_stats.iter().map(|stats| stats.topic.clone()));
    topics.retain(|topic| {
        check_pausable(topic).is_ok() && patterns.iter().any(|pattern| pattern.matches(topic))
    });
    topics.retain(|topic| !topic_stats.iter().any(|stats| stats.paused && stats.topic == *topic));
    Ok(topics)
}

fn to_changed(done: Done) -> Changed {
    if done.changed > 0 { Changed::Yes } else { Changed::No }
}
