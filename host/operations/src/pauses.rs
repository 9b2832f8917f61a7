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
use outboxd_store::{Changed, OutboxAdmin, OutboxError, PauseChange, Paused, Period, PluginPause};

use super::OperationError;
use super::actor::{Person, Switch};
use super::bulk::Done;
use super::filter::{check_pausable, delivered_topics_of, find_plugin};

/// How often a change of a pause is tried, while others change it at the same time.
const TRIES_MAX: usize = 10;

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
    // If the topic was paused with its plugin, remove that record, so that resuming the plugin
    // leaves the topic paused.
    let mut records = store.plugin_pauses().await?;
    records.retain(|pause| pause.paused == Paused::Topic(topic.into()));
    if records.is_empty() {
        return Ok(person.switches(store, topic, Switch::Pause).await?);
    }
    let mut changes = Vec::from_iter(records.into_iter().map(PauseChange::Remove));
    changes.push(PauseChange::PauseTopic(topic.into()));
    let pause = async { Ok(one_if(store.change_pauses(None, &changes).await?)) };
    Ok(to_changed(person.changes(store, "pause", &format!("topic {topic:?}"), pause).await?))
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
    let Some(covering) = covering else { return Ok(None) };
    let pause =
        PluginPause { plugin: covering.plugin.clone(), paused: Paused::Topic(topic.into()) };
    let is_paused = store.change_pauses(Some(&covering), &[PauseChange::Add(pause)]).await?;
    Ok(is_paused.then_some(covering.plugin))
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

/// Pauses a plugin.
pub async fn pause_plugin(
    store: &dyn OutboxAdmin,
    person: &Person,
    plugin: &Routing,
) -> Result<Changed, OperationError> {
    let pause = async {
        let stored = store.plugin_pauses().await?;
        let changes = changes_to_pause(store, plugin).await?;
        store.change_pauses(None, &changes).await?;
        let is_new = |change: &PauseChange| matches!(change, PauseChange::Add(pause) if !stored.contains(pause));
        Ok(one_if(changes.iter().any(is_new)))
    };
    Ok(to_changed(
        person.changes(store, "pause", &format!("plugin {:?}", plugin.plugin), pause).await?,
    ))
}

/// Extends the pause of each paused plugin to the topics that were added to its manifest since.
pub async fn extend_to_new_topics(
    store: &dyn OutboxAdmin,
    plugins: &[Routing],
) -> Result<(), OutboxError> {
    for _ in 0..TRIES_MAX {
        if try_to_extend(store, plugins).await? {
            return Ok(());
        }
    }
    Err(unchanged_pauses())
}

fn unchanged_pauses() -> OutboxError {
    OutboxError::broken(
        "the database keeps ignoring changes to a plugin's pause; check the row-level security of the control table",
    )
}

/// Returns false if a resume or another relay has changed a pause meanwhile.
async fn try_to_extend(store: &dyn OutboxAdmin, plugins: &[Routing]) -> Result<bool, OutboxError> {
    let pauses = store.plugin_pauses().await?;
    for plugin in plugins {
        let own_pauses = || pauses.iter().filter(|pause| pause.plugin == plugin.plugin);
        let Some(first) = own_pauses().next() else { continue };
        let is_paused = |pattern| {
            let paused = Paused::Pattern(pattern);
            own_pauses().any(|pause| pause.paused == paused)
        };
        if !delivered_topics_of(plugin).into_iter().all(is_paused)
            && !store.change_pauses(Some(first), &changes_to_pause(store, plugin).await?).await?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the changes that pause a plugin.
///
/// For a plugin with endpoints, `delivered_topics_of` returns only the topic of the endpoints'
/// copies. So its messages are still copied, and an operator can find the waiting copies by tenant.
async fn changes_to_pause(
    store: &dyn OutboxAdmin,
    plugin: &Routing,
) -> Result<Vec<PauseChange>, OutboxError> {
    let patterns = delivered_topics_of(plugin);
    let topics = unpaused_topics(store, &patterns).await?;
    let paused =
        patterns.into_iter().map(Paused::Pattern).chain(topics.iter().cloned().map(Paused::Topic));
    let records = paused
        .map(|paused| PauseChange::Add(PluginPause { plugin: plugin.plugin.clone(), paused }));
    Ok(records.chain(topics.iter().cloned().map(PauseChange::PauseTopic)).collect())
}

/// Resumes a plugin. This needs no manifest, so it also works for a plugin that was removed during
/// its pause.
pub async fn resume_plugin(
    store: &dyn OutboxAdmin,
    person: &Person,
    name: &str,
    plugins: &[Routing],
) -> Result<Changed, OperationError> {
    let mut own_pauses = pauses_of(store, name).await?;
    // Without a pause to lift, report a name that no plugin has.
    if own_pauses.is_empty() {
        find_plugin(name, plugins).map_err(OperationError::Invalid)?;
    }
    let resume = async {
        let was_paused = !own_pauses.is_empty();
        // A relay may have extended the pause between the read and the transaction.
        for _ in 0..TRIES_MAX {
            if own_pauses.is_empty() {
                return Ok(one_if(was_paused));
            }
            let topics = own_pauses.iter().filter_map(|pause| match &pause.paused {
                Paused::Topic(topic) => Some(PauseChange::ResumeTopic(topic.clone())),
                Paused::Pattern(_) => None,
            });
            let records = own_pauses.iter().cloned().map(PauseChange::Remove);
            store.change_pauses(None, &Vec::from_iter(records.chain(topics))).await?;
            own_pauses = pauses_of(store, name).await?;
        }
        Err(unchanged_pauses().into())
    };
    Ok(to_changed(person.changes(store, "resume", &format!("plugin {name:?}"), resume).await?))
}

async fn pauses_of(store: &dyn OutboxAdmin, plugin: &str) -> Result<Vec<PluginPause>, OutboxError> {
    let mut pauses = store.plugin_pauses().await?;
    pauses.retain(|pause| pause.plugin == plugin);
    Ok(pauses)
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

fn one_if(has_changed: bool) -> Done {
    Done { changed: u64::from(has_changed), more: false }
}

fn to_changed(done: Done) -> Changed {
    if done.changed > 0 { Changed::Yes } else { Changed::No }
}
