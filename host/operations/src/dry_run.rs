//! Runs a candidate plugin on real messages, as their first attempt after a redrive would. No result, follow-up or
//! checkpoint is written.

use std::collections::BTreeMap;

use outboxd_core::{Attempt, Claim, Jitter, LeaseId, MessageId, Order, State, Transition, decide, masked_request_line};
use outboxd_plugin::{BrokerSend, Exchange, OnePlugin, Responses, Run};
use outboxd_store::{Copies, OutboxAdmin, StoreError};
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::attempts::AttemptRecord;
use super::filter::{Filter, Query};
use super::find;
use super::format::counted;
use super::playback::Playback;
use super::recording::Recording;
use super::responses::Simulated;

/// Where the responses to the plugin's requests come from.
#[derive(Clone, Debug)]
pub enum Answers {
    /// A request that was recorded gets its response, and any other 200. Nothing is sent.
    Recorded,
    /// The requests get these responses in order, and the last one repeats. Nothing is sent.
    Assumed(Simulated),
    /// The requests are really sent.
    Live,
}

/// The outcome that a message would have. The names are those of the JSON.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Tried {
    pub id: String,
    pub topic: String,
    /// `delivered`, `retry`, `dead`, or `skipped` if the message could not be tried.
    pub result: &'static str,
    pub error: Option<String>,
    /// The error that the message has in the outbox.
    pub error_before: Option<String>,
    /// Each request with its response, which ends with `(recorded)` or `(assumed)` unless it is real.
    pub requests: Vec<String>,
    /// The same for messages to brokers.
    pub sends: Vec<String>,
    /// The topics of the follow-ups.
    pub published: Vec<String>,
    /// The attempt failed after a simulated response with a missing or partial body, which may be the reason.
    #[serde(skip)]
    pub may_need_a_body: bool,
}

impl Tried {
    pub fn is_delivered(&self) -> bool {
        self.result == "delivered"
    }

    /// The lines below the result, each with its name.
    pub fn details(&self) -> impl Iterator<Item = (&str, &String)> {
        let details: [(&str, &[String]); 5] = [
            ("before", self.error_before.as_slice()),
            ("request", &self.requests),
            ("send", &self.sends),
            ("publish", &self.published),
            ("error", self.error.as_slice()),
        ];
        details.into_iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
    }

    pub fn told(&self) -> &'static str {
        match self.result {
            "delivered" => "would be delivered",
            "retry" => "would fail and be retried",
            "dead" => "would be dead",
            _ => "was not tried",
        }
    }
}

pub fn summary(tried: &[Tried]) -> String {
    let delivered = tried.iter().filter(|tried| tried.is_delivered()).count();
    format!("{delivered} of {} would be delivered", counted(tried.len() as u64, "message"))
}

/// Finds the newest `limit` messages to try. A query without states or `failed` means dead letters, and one without topics those of
/// the plugin.
pub async fn choose(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    query: Query,
    limit: usize,
) -> Result<Vec<MessageId>, StoreError> {
    choose_by(store, plugin, query.into(), limit).await
}

/// The same for a filter, which selects only this plugin's copies of an event.
#[doc(hidden)]
pub async fn choose_by(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    mut filter: Filter,
    limit: usize,
) -> Result<Vec<MessageId>, StoreError> {
    // A released query, or a store that can't compare patterns, finds no other plugin's copies.
    if filter.recipients.copies != Copies::None && filter.recipients.topics.is_empty() && store.contents().is_ok() {
        filter.recipients.topics = plugin.manifest.topics.clone();
    }
    let query = &mut filter.query;
    let search = &mut query.search;
    if search.states.is_empty() && !search.failed {
        search.states = vec![State::Dead];
    }
    search.failed |= search.states == [State::Dead] && search.reasons.is_empty() && query.id.is_none();
    if search.topics.is_empty() {
        let topics = store.bounded_stats().await?.into_iter().map(|stats| stats.topic);
        search.topics = topics.filter(|topic| handles(plugin, topic)).collect();
    }
    if search.topics.is_empty() { Ok(vec![]) } else { find::all_of(store, &filter, None, limit).await }
}

pub(super) fn handles(plugin: &OnePlugin, topic: &str) -> bool {
    plugin.manifest.topics.iter().any(|pattern| pattern.matches(topic))
}

/// Tries one message.
pub async fn try_one(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    id: MessageId,
    answers: &mut Answers,
) -> Result<Tried, StoreError> {
    Ok(try_with_record(store, plugin, id, answers).await?.tried)
}

/// The outcome that a message would have, and what its attempt would send.
#[doc(hidden)]
#[derive(Serialize)]
pub struct DryRun {
    #[serde(flatten)]
    pub tried: Tried,
    #[serde(flatten)]
    pub record: AttemptRecord,
}

impl DryRun {
    /// Like [`Tried::details`], with the headers and bodies below each request and send.
    pub fn details(&self) -> Vec<(&str, String)> {
        let mut details = Vec::<(&str, String)>::new();
        for (name, value) in self.tried.details() {
            let index = details.iter().filter(|(earlier, _)| *earlier == name).count();
            details.push((name, value.clone()));
            details.extend(self.record.details_of(name, index));
        }
        details
    }

    fn skipped(tried: Tried, why: String) -> DryRun {
        DryRun { tried: Tried { error: Some(why), ..tried }, record: AttemptRecord::default() }
    }
}

#[doc(hidden)]
pub async fn try_with_record(
    store: &dyn OutboxAdmin,
    plugin: &OnePlugin,
    id: MessageId,
    answers: &mut Answers,
) -> Result<DryRun, StoreError> {
    let skipped = Tried { id: id.to_string(), result: "skipped", ..Tried::default() };
    let Some(recording) = Recording::load(store, id).await? else {
        return Ok(DryRun::skipped(skipped, "there is no such message".into()));
    };
    let summary = &recording.message.summary;
    let skipped = Tried { topic: summary.topic.clone(), error_before: summary.last_error.clone(), ..skipped };
    let called = match answers {
        Answers::Live => call(plugin, id, &recording, Responses::Live).await.map(|run| (run, Replayed::new())),
        Answers::Recorded => {
            call_as_recorded(plugin, id, &recording, &Playback::load(store, id, &recording).await?).await
        }
        Answers::Assumed(simulated) => match simulated.replies(store, &summary.topic).await? {
            Ok(replies) => call(plugin, id, &recording, Responses::InOrder(&repeated(replies)))
                .await
                .map(|run| (run, Replayed::new())),
            Err(why) => Err(why),
        },
    };
    let is_live = matches!(answers, Answers::Live);
    let lacks_body = match &*answers {
        Answers::Assumed(simulated) => simulated.lacks_body(),
        _ => !is_live,
    };
    let (Run { invoked, transcript, .. }, recorded) = match called {
        Ok(called) => called,
        Err(why) => return Ok(DryRun::skipped(skipped, why)),
    };
    let transition = decide(invoked.outcome, None, Attempt(1), &plugin.manifest.retry, Jitter::new(0.0));
    let request = |(index, Exchange { line, answer, .. }): (usize, &Exchange)| {
        let source = match recorded.get(&index) {
            Some(_) => " (recorded)",
            _ if is_live || answer.starts_with("denied") => "",
            _ => " (assumed)",
        };
        format!("{line} -> {answer}{source}")
    };
    let send = |BrokerSend { broker, destination, answer, .. }: &BrokerSend| {
        let source = if !is_live && *answer == "confirmed" { " (assumed)" } else { "" };
        format!("{broker} {destination} -> {answer}{source}")
    };
    let is_incomplete_success =
        |(index, exchange): (usize, &Exchange)| recorded.get(&index) != Some(&true) && exchange.answer.starts_with('2');
    let tried = Tried {
        may_need_a_body: lacks_body
            && transition != Transition::Delivered
            && invoked.requests.iter().enumerate().next_back().is_some_and(is_incomplete_success),
        sends: invoked.sends.iter().map(send).collect(),
        result: if matches!(transition, Transition::Released { .. }) { "retry" } else { transition.result() },
        error: transition.cause().map(|(_, error)| error.into()),
        requests: invoked.requests.iter().enumerate().map(request).collect(),
        published: invoked.published.into_iter().map(|draft| draft.topic).collect(),
        ..skipped
    };
    let record = AttemptRecord::of(transcript, recording.payload().ok().as_deref(), recording.message.payload_bytes);
    Ok(DryRun { tried, record })
}

/// The number of requests of one call that get a response.
const REPLIES: usize = 1000;
/// The repetitions of a large response take at most this many bytes.
const REPEATED_BYTES_MAX: usize = 16 << 20;

fn repeated(mut replies: Vec<Value>) -> Vec<Value> {
    let last = replies.last().cloned().unwrap_or_default();
    let fitting = REPEATED_BYTES_MAX / last.to_string().len();
    replies.resize(REPLIES.min(replies.len() + fitting), last);
    replies
}

async fn call(
    plugin: &OnePlugin,
    id: MessageId,
    recording: &Recording,
    responses: Responses<'_>,
) -> Result<Run, String> {
    plugin.run(&claim(plugin, id, recording)?, recording.checkpoint.clone(), responses).await
}

/// The positions of the requests that got a recorded response, and whether that was whole.
type Replayed = BTreeMap<usize, bool>;

async fn call_as_recorded(
    plugin: &OnePlugin,
    id: MessageId,
    recording: &Recording,
    playback: &Playback,
) -> Result<(Run, Replayed), String> {
    let first =
        call(plugin, id, recording, Responses::Recorded { replies: &playback.replies, confirms: &[], replay: None })
            .await?;
    let requests = first.transcript.exchanges.iter().filter(|exchange| exchange.broker.is_none()).enumerate();
    let answered = Vec::from_iter(
        requests.filter(|(_, exchange)| exchange.failure.as_ref().is_none_or(|failure| failure.kind != "denied")),
    );
    let used = answered.iter().zip(first.script.iter().flat_map(|script| script.used()));
    let replayed =
        Replayed::from_iter(used.filter_map(|((position, _), reply)| Some((*position, !playback.are_cut[reply?]))));

    // An older relay has kept only its last response, and the request only if it failed.
    let Some((attempt, reply)) = recording.answer().filter(|_| replayed.is_empty()) else {
        return Ok((first, replayed));
    };
    let Some(index) = answered.iter().rposition(|(_, exchange)| {
        attempt.request.as_ref().is_none_or(|line| *line == masked_request_line(&exchange.to))
    }) else {
        return Ok((first, replayed));
    };
    let mut replies = repeated(vec![json!({ "status": 200 })]);
    replies[index] = reply;
    let replayed = Replayed::from([(answered[index].0, recording.has_whole_response())]);
    Ok((call(plugin, id, recording, Responses::InOrder(&replies)).await?, replayed))
}

pub(super) fn claim(plugin: &OnePlugin, id: MessageId, recording: &Recording) -> Result<Claim, String> {
    let mut message = recording.as_handled(id)?;
    let topic = &recording.message.summary.topic;
    if !handles(plugin, topic) {
        return Err(format!("the plugin's manifest does not list topic {topic:?}"));
    }
    plugin.check_type(&mut message)?;
    let (lease_id, attempt) = (LeaseId(Uuid::nil()), Attempt(1));
    Ok(Claim {
        message,
        lease_id,
        attempt,
        lapses: 0,
        lapsed: false,
        expired: false,
        order: Order::None,
        key_failures: 0,
    })
}
