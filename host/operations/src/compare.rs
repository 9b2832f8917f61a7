//! Runs two versions of a plugin on past messages with their recorded responses, and groups the differences. Both get a fresh
//! instance, the same stopped clock and the same random numbers. Nothing is sent.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use outboxd_core::{CopyTopic, MessageId, Outcome, State};
use outboxd_plugin::{OnePlugin, Responses, Run};
use outboxd_store::{Extent, Listed, OutboxAdmin, StoreError};
use serde::Serialize;

use super::bulk::BATCH;
pub use super::differences::Difference;
use super::differences::{Differences, Output};
use super::dry_run::{call, handles};
use super::filter::Query;
use super::find::Scan;
use super::playback::Playback;
use super::recording::Recording;

/// The result for all messages. The names are those of the JSON.
#[derive(Default, Serialize)]
pub struct Comparison {
    pub same: usize,
    pub different: usize,
    /// Idempotency keys come first, then the most frequent.
    pub differences: Vec<Group>,
    /// The number of messages that could not be compared, by reason.
    pub not_compared: BTreeMap<String, usize>,
}

/// The messages that differ in one field, with the values of one of them.
#[derive(Serialize)]
pub struct Group {
    #[serde(flatten)]
    pub difference: Difference,
    pub count: usize,
    pub example: String,
}

/// Finds the newest `limit` messages that the plugin has handled. A query without states means delivered and dead ones.
pub async fn choose(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    mut query: Query,
    limit: usize,
) -> Result<Vec<MessageId>, StoreError> {
    if query.search.states.is_empty() {
        query.search.states = vec![State::Delivered, State::Dead];
    }
    // The counts by topic may miss one that has only delivered messages, so patterns are matched here.
    let exact =
        plugin.manifest.topics.iter().map(|pattern| Some(pattern.to_string()).filter(|topic| !topic.ends_with('*')));
    if query.search.topics.is_empty() {
        query.search.topics = exact.collect::<Option<_>>().unwrap_or_default();
    }
    let was_handled = |Listed { summary, last, .. }: &Listed| {
        let is_only_routed = plugin.manifest.endpoints.is_some() && !CopyTopic::is_for_endpoints(&summary.topic);
        last.is_some() && handles(plugin, &summary.topic) && !is_only_routed
    };
    let mut scan = Scan::new(store, &query, None).await?;
    let mut chosen = Vec::new();
    while let Some(ids) = scan.next(usize::MAX).await? {
        for ids in ids.chunks(BATCH as usize) {
            let handled = store.listed(ids, Extent::CAUSES).await?.into_iter().filter(was_handled);
            chosen.extend(handled.filter_map(|message| message.summary.id.parse().ok().map(MessageId)));
            if chosen.len() >= limit {
                chosen.truncate(limit);
                return Ok(chosen);
            }
        }
    }
    Ok(chosen)
}

pub async fn compare(
    store: &dyn OutboxAdmin,
    old: &OnePlugin,
    new: &OnePlugin,
    ids: &[MessageId],
) -> Result<Comparison, StoreError> {
    let mut comparison = Comparison::default();
    let mut groups = BTreeMap::new();
    for &id in ids {
        let compared = match Recording::load(store, id).await? {
            Some(recording) => {
                let playback = Playback::from_start(store, id, &recording.message).await?;
                // From its checkpoint, neither version would run the earlier steps.
                compare_one(old, new, id, &Recording { checkpoint: None, ..recording }, &playback).await
            }
            None => Err("there is no such message".into()),
        };
        match compared {
            Err(why) => *comparison.not_compared.entry(why).or_default() += 1,
            Ok(differences) if differences.0.is_empty() => comparison.same += 1,
            Ok(differences) => {
                comparison.different += 1;
                for (field, difference) in differences.0 {
                    groups.entry(field).or_insert(Group { difference, count: 0, example: id.to_string() }).count += 1;
                }
            }
        }
    }
    comparison.differences = groups.into_values().collect();
    comparison.differences.sort_by_key(|group| Reverse((group.difference.is_idempotency_key, group.count)));
    Ok(comparison)
}

/// The error says why the message was not compared.
async fn compare_one(
    old: &OnePlugin,
    new: &OnePlugin,
    id: MessageId,
    recording: &Recording,
    playback: &Playback,
) -> Result<Differences, String> {
    let summary = &recording.message.summary;
    let time_ms = recording.message.history.last().map_or(summary.created_at_ms, |entry| entry.at_ms);
    let responses = Responses::Recorded {
        replies: &playback.replies,
        confirms: &playback.confirms,
        fixed_time_ms: Some(time_ms.max(0).unsigned_abs()),
    };
    let uses_tcp = [old, new].iter().any(|plugin| !plugin.manifest.grants.tcp.is_empty());
    let mut differences = Differences::default();
    let old = call(old, id, recording, responses).await?;
    if !handles(new, &summary.topic) {
        differences.values("topics", Some(&summary.topic), None);
        return Ok(differences);
    }
    let new = call(new, id, recording, responses).await?;

    // What a call does after an invented response means nothing, but the requests until then do.
    let gap = [&old, &new].into_iter().filter_map(|run| first_gap(run, playback)).min();
    let count = gap.map_or(usize::MAX, |(position, _)| position + 1);
    differences.lists("request", &requests(&old, count), &requests(&new, count));
    if gap.is_none() {
        differences.lists("send", &sends(&old), &sends(&new));
        differences.results(&old.invoked, &new.invoked);
    }
    match gap {
        _ if !differences.0.is_empty() => Ok(differences),
        Some((_, why)) => Err(why.into()),
        None if uses_tcp => Err("raw TCP is not recorded".into()),
        None if summary.state == "delivered" && old.invoked.outcome != Outcome::Success => {
            Err("the message was delivered, but both versions fail with its record".into())
        }
        None if requests(&old, usize::MAX).len() < playback.replies.len() => {
            Err("neither version makes all the requests that were recorded".into())
        }
        None => Ok(differences),
    }
}

/// Returns the position of the first request that did not get a whole recorded response, and the reason.
fn first_gap(run: &Run, playback: &Playback) -> Option<(usize, &'static str)> {
    run.script.as_ref()?.used().into_iter().enumerate().find_map(|(position, reply)| match reply {
        None => Some((position, "a request has no recorded response")),
        Some(reply) => playback.are_cut[reply]
            .then_some((position, "a response was not recorded whole; see `record` in the manifest")),
    })
}

fn requests(run: &Run, count: usize) -> Vec<Output> {
    run.script.iter().flat_map(|script| script.sent()).take(count).map(Output::request).collect()
}

fn sends(run: &Run) -> Vec<Output> {
    let sent = run.script.iter().flat_map(|script| script.brokers.sent());
    Vec::from_iter(sent.map(|(broker, message)| Output {
        title: format!("{broker} {}", message.destination),
        fields: vec![
            ("broker", broker),
            ("destination", message.destination),
            ("key", message.key.unwrap_or_default()),
            ("id", message.id),
        ],
        headers: message.headers.into_iter().collect(),
        body: message.body.map(Into::into),
    }))
}
