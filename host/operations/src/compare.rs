//! Runs two versions of a plugin on past messages, and groups the differences in what they send and
//! return. Nothing is really sent: requests get the responses that were recorded. Both versions get
//! a fresh instance, the same stopped clock and the same random numbers.
//!
//! A record lacks whatever was masked or truncated, so both versions could misbehave in the same
//! way and seem equal. A message is therefore compared only if the old version sends what was
//! recorded. Otherwise it is reported as not compared.
//!
//! Timestamps and random values never match the record. To recognize them, a *control* run calls
//! the old version again with another clock and other random numbers. See `reproduction.rs`.
//!
//! A [`Run`] has two views of what the plugin sent. Its `transcript` is redacted like a record, so
//! it is checked against the record. Its `script` holds the mock targets, which have the requests
//! without redaction, so the two versions are compared by that.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use outboxd_base::redact::{RecordRedactor, Redactor};
use outboxd_core::transcript::Exchange;
use outboxd_core::{Attempt, Claim, CopyTopic, MessageId, Outcome, State};
use outboxd_plugin::egress::Replay;
use outboxd_plugin::{OnePlugin, Responses, Run};
use outboxd_store::{Copies, Extent, Listed, OutboxAdmin, OutboxError};
use serde::Serialize;

use super::bulk::BATCH;
pub use super::differences::Difference;
use super::differences::{Differences, Output, join_repeated};
use super::dry_run::{handles, simulated_claim};
use super::filter::Filter;
use super::find::Scan;
use super::playback::Playback;
use super::recording::Recording;
use super::reproduction::{is_identical, may_hide_known_id, mismatch};

/// How far ahead the control run's clock is. It changes every part of a date: 400 days, 7 hours, 11
/// minutes and 13.131 seconds.
const CONTROL_DELAY_MS: u64 = ((400 * 24 + 7) * 60 + 11) * 60_000 + 13_131;

/// How far the control run's clock advances each time that it is read. This changes measured
/// durations too, even those in whole seconds.
const CONTROL_STEP_MS: u64 = 1_009;

/// The result for all messages. Its field names appear in the JSON output.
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

/// Finds the newest `limit` messages that the plugin has handled. A query without states means
/// delivered and dead ones.
pub async fn choose(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    mut filter: Filter,
    limit: usize,
) -> Result<Vec<MessageId>, OutboxError> {
    // A filter on an event's topic or key also matches the copies of that event.
    filter.search.recipients.copies = Copies::All;

    if filter.search.states.is_empty() {
        filter.search.states = vec![State::Delivered, State::Dead];
    }
    // The store's list of topics may miss a topic that has only delivered messages. So if the
    // plugin has a topic pattern, all topics are searched, and `was_handled` filters them.
    let plugin_topics: Vec<String> =
        plugin.manifest.topics.iter().map(ToString::to_string).collect();
    let has_pattern = plugin_topics.iter().any(|topic| topic.ends_with('*'));
    if filter.search.topics.is_empty() && !has_pattern {
        filter.search.topics = plugin_topics;
    }
    let was_handled = |Listed { summary, last: last_attempt, .. }: &Listed| {
        // With endpoints, the handler only gets the endpoints' copies. The host routes the rest.
        let is_only_routed =
            plugin.manifest.endpoints.is_some() && !CopyTopic::is_for_endpoints(&summary.topic);
        last_attempt.is_some() && handles(plugin, &summary.topic) && !is_only_routed
    };
    let mut scan = Scan::new(store, &filter, None).await?;
    let mut chosen = Vec::new();
    while let Some(ids) = scan.next(usize::MAX).await? {
        for ids in ids.chunks(BATCH as usize) {
            let handled = store.listed(ids, Extent::CAUSES).await?.into_iter().filter(was_handled);
            chosen.extend(
                handled.filter_map(|message| message.summary.id.parse().ok().map(MessageId)),
            );
            if chosen.len() >= limit {
                chosen.truncate(limit);
                return Ok(chosen);
            }
        }
    }
    Ok(chosen)
}

/// Compares the two versions on each of the messages.
pub async fn compare(
    store: &dyn OutboxAdmin,
    old: &OnePlugin,
    new: &OnePlugin,
    ids: &[MessageId],
) -> Result<Comparison, OutboxError> {
    let mut comparison = Comparison::default();
    let mut groups = BTreeMap::new();
    for &id in ids {
        let compared = match Recording::load(store, id).await? {
            Some(recording) => {
                // Ignore the checkpoint, or neither version would run the steps before it.
                let recording = Recording { checkpoint: None, ..recording };
                compare_one(old, new, id, &recording, &Playback::new(&recording)).await
            }
            None => Err("there is no such message".into()),
        };
        match compared {
            Err(why) => *comparison.not_compared.entry(why).or_default() += 1,
            Ok(differences) if differences.is_empty() => comparison.same += 1,
            Ok(differences) => {
                comparison.different += 1;
                for (field, difference) in differences {
                    groups
                        .entry(field)
                        .or_insert(Group { difference, count: 0, example: id.to_string() })
                        .count += 1;
                }
            }
        }
    }
    comparison.differences = groups.into_values().collect();
    comparison
        .differences
        .sort_by_key(|group| Reverse((group.difference.is_idempotency_key, group.count)));
    Ok(comparison)
}

/// Returns the differences for one message, by field. The error says why the message was not
/// compared.
async fn compare_one(
    old: &OnePlugin,
    new: &OnePlugin,
    id: MessageId,
    recording: &Recording,
    playback: &Playback,
) -> Result<BTreeMap<String, Difference>, String> {
    let summary = &recording.message.summary;
    // Both versions get a clock that is stopped at the time of the last attempt.
    let at_ms = recording.message.history.last().map_or(summary.created_at_ms, |entry| entry.at_ms);
    let replay = Replay { time_ms: at_ms.max(0).unsigned_abs(), step_ms: 0, salt: "" };
    let mut claim = simulated_claim(old, id, recording)?;
    // This fails if the new version would not get the message, because of its event type.
    new.check_type(&mut claim.message)?;
    let old_run = reproduce_record(old, &claim, playback, replay).await?;
    if summary.state == "delivered"
        && old_run.invoked.outcome != Outcome::Success
        && first_missing_response(&old_run, playback).is_none()
    {
        return Err("the message was delivered, but the old version fails with its record".into());
    }

    let new_run = if handles(new, &summary.topic) {
        // A webhook's format and summary depend on the version's own manifest and catalog.
        let own_claim = simulated_claim(new, id, recording)?;
        Some(run_plugin(new, &own_claim, playback, replay).await?)
    } else {
        None
    };
    let redactor = Redactor::default();
    let mut differences = Differences::new(RecordRedactor::new(&redactor, Some(&claim.message)));
    let Some(new_run) = new_run else {
        // The new version no longer handles this topic.
        differences.compare_values("topics", Some(&summary.topic), None);
        return Ok(differences.by_field);
    };
    // If a request has no complete recorded response, what the plugin does after it is meaningless.
    // The requests up to and including that one are still compared.
    let missing_response = [&old_run, &new_run]
        .into_iter()
        .filter_map(|run| first_missing_response(run, playback))
        .min();
    let comparable = missing_response.map_or(usize::MAX, |(position, _)| position + 1);
    differences.compare_lists(
        "request",
        &mock_requests(&old_run, comparable),
        &mock_requests(&new_run, comparable),
    );
    if missing_response.is_none() {
        differences.compare_values(
            "signing keys",
            signing_keys(&old_run).as_deref(),
            signing_keys(&new_run).as_deref(),
        );
        differences.compare_lists("send", &mock_sends(&old_run), &mock_sends(&new_run));
        differences.compare_results(&old_run.invoked, &new_run.invoked);
    }

    // Without a difference, the versions only count as the same if everything was compared.
    if differences.by_field.is_empty() {
        if let Some((_, why)) = missing_response {
            return Err(why.into());
        }
        let uses_tcp = [old, new].iter().any(|plugin| !plugin.manifest.grants.tcp.is_empty());
        if uses_tcp {
            return Err("raw TCP is not recorded".into());
        }
    }
    Ok(differences.by_field)
}

/// Runs the old version, and fails unless it sends what was recorded.
async fn reproduce_record(
    old: &OnePlugin,
    claim: &Claim,
    playback: &Playback,
    replay: Replay,
) -> Result<Run, String> {
    let old_run = run_plugin(old, claim, playback, replay).await?;
    // Most runs match the record exactly, and need no control run. So first use the run as its own
    // control, which excuses no value as a timestamp or as random.
    let mut checked = check_against_record(&old_run, &old_run, playback);
    // A control run has another clock and attempt number. Its salt is arbitrary, and gives it other
    // signatures, secrets and stand-ins for masked values. There are two, because a body that
    // varies has the same checksum in one of 65,536 runs.
    let mut time_ms = replay.time_ms;
    for (attempt, salt) in [(Attempt(2), "z"), (Attempt(3), "y")] {
        if checked.is_ok() {
            break;
        }
        time_ms += CONTROL_DELAY_MS;
        let later = Replay { time_ms, step_ms: CONTROL_STEP_MS, salt };
        let control = run_plugin(old, &Claim { attempt, ..claim.clone() }, playback, later).await?;
        checked = check_against_record(&old_run, &control, playback);
    }
    checked.map(|()| old_run)
}

/// Calls the plugin with the recorded responses. A made-up *stand-in* replaces each masked value.
async fn run_plugin(
    plugin: &OnePlugin,
    claim: &Claim,
    playback: &Playback,
    replay: Replay,
) -> Result<Run, String> {
    let replies = playback.with_distinct_stand_ins(replay.salt);
    let checkpoint = None;
    plugin
        .run(
            claim,
            checkpoint,
            Responses::Recorded {
                replies: &replies,
                confirms: &playback.confirms,
                replay: Some(replay),
            },
        )
        .await
}

/// Fails unless the old version has sent what was recorded, up to the first response that the
/// record lacks.
fn check_against_record(old: &Run, control: &Run, playback: &Playback) -> Result<(), String> {
    // For each request of the run, the index of the recorded reply that it got.
    let used_replies = Vec::from_iter(old.script.iter().flat_map(|script| script.used()));
    let unredacted_requests = Vec::from_iter(old.script.iter().flat_map(|script| script.sent()));
    let old_requests = transcript_requests(old);
    let control_requests = transcript_requests(control);
    let mut may_have_masked_id = false;
    for (index, reply) in used_replies.iter().enumerate() {
        let reply = reply.ok_or("the old version makes a request that was not recorded")?;
        let (_attempt, recorded) = &playback.requests[reply];
        check_exchange(recorded, &old_requests, &control_requests, index)?;
        // An earlier response may have had an ID masked that the plugin knows, for example from a
        // setting. The plugin can't recognize it now and may behave differently, so only an exact
        // match is trusted.
        if may_have_masked_id
            && !old_requests.get(index).is_some_and(|replayed| is_identical(recorded, replayed))
        {
            return Err(
                "an ID is masked in a response, and the record can't confirm the requests after it"
                    .into(),
            );
        }
        if playback.are_incomplete[reply] {
            return Ok(());
        }
        may_have_masked_id |= unredacted_requests
            .get(index)
            .is_some_and(|request| may_hide_known_id(recorded, &request.url));
    }
    if used_replies.len() < playback.requests.len() {
        return Err("the old version doesn't make all the recorded requests".into());
    }

    let old_sends = transcript_sends(old);
    let control_sends = transcript_sends(control);
    if old_sends.len() != playback.sends.len() {
        return Err("the old version sends other broker messages than were recorded".into());
    }
    for (index, recorded) in playback.sends.iter().enumerate() {
        check_exchange(recorded, &old_sends, &control_sends, index)?;
    }
    Ok(())
}

/// Fails if the old version's exchange at `index` differs from `recorded`, apart from the values
/// that also differ in the control run.
fn check_exchange(
    recorded: &Exchange,
    old: &[&Exchange],
    control: &[&Exchange],
    index: usize,
) -> Result<(), String> {
    let Some(replayed) = old.get(index).copied() else { return Ok(()) };
    match mismatch(recorded, replayed, control.get(index).copied().unwrap_or(replayed)) {
        Some(part) => Err(format!("the old version sends another {part} than was recorded")),
        None => Ok(()),
    }
}

/// Returns the HTTP requests in a run's transcript, except those that the host denied.
fn transcript_requests(run: &Run) -> Vec<&Exchange> {
    let was_denied = |exchange: &Exchange| {
        exchange.failure.as_ref().is_some_and(|failure| failure.kind == "denied")
    };
    run.transcript
        .exchanges
        .iter()
        .filter(|exchange| exchange.broker.is_none() && !was_denied(exchange))
        .collect()
}

/// Returns the broker sends in a run's transcript.
fn transcript_sends(run: &Run) -> Vec<&Exchange> {
    run.transcript.exchanges.iter().filter(|exchange| exchange.broker.is_some()).collect()
}

/// Returns the position of the first request that did not get a complete recorded response, and the
/// reason.
fn first_missing_response(run: &Run, playback: &Playback) -> Option<(usize, &'static str)> {
    run.script.as_ref()?.used().into_iter().enumerate().find_map(|(position, reply)| match reply {
        None => Some((position, "a request has no recorded response")),
        Some(reply) => playback.are_incomplete[reply].then_some((
            position,
            "a response was not recorded whole; see `record` in the manifest",
        )),
    })
}

/// Returns the first `count` requests as the mock targets received them, without redaction.
fn mock_requests(run: &Run, count: usize) -> Vec<Output> {
    run.script
        .iter()
        .flat_map(|script| script.received())
        .take(count)
        .map(Output::request)
        .collect()
}

/// Lists the names of the secrets that the run has signed with.
fn signing_keys(run: &Run) -> Option<String> {
    run.script.as_ref()?.signing_keys().into_iter().reduce(|all, name| format!("{all}, {name}"))
}

fn mock_sends(run: &Run) -> Vec<Output> {
    let sent = run.script.iter().flat_map(|script| script.brokers.sent());
    Vec::from_iter(sent.map(|(broker, message)| Output {
        title: format!("{broker} {}", message.destination),
        fields: vec![
            ("broker", Some(broker)),
            ("destination", Some(message.destination)),
            ("key", message.key),
            ("id", Some(message.id)),
        ],
        headers: join_repeated(message.headers),
        body: message.body.map(Into::into),
    }))
}
