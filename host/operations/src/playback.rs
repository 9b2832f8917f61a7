//! Turns the records of a message's attempts into the responses for a test case, a dry run or a comparison.

use std::collections::BTreeMap;

use outboxd_base::redact::MASK;
use outboxd_core::transcript::{Exchange, Transcript};
use outboxd_core::{ENDPOINT_URL, MessageId};
use outboxd_store::{EntryDetails, OutboxAdmin, StoreError};
use serde_json::{Value, json};

use super::attempts::history;
use super::recording::Recording;
use super::responses::{is_json, is_truncated, restored};

/// Replaces a redacted value. A handler can put it into a URL, where it is masked like the token or the long ID that it replaces.
pub(super) const STAND_IN: &str = "redacted0123456789abcdef";

/// They describe the connection, or the body before it was decoded and redacted.
const DROPPED_HEADERS: [&str; 6] =
    ["connection", "content-encoding", "content-length", "date", "keep-alive", "transfer-encoding"];

/// What the targets responded to a message, in the format of a test case.
#[derive(Default)]
pub struct Playback {
    /// Each with its request line.
    pub replies: Vec<(String, Value)>,
    /// For each reply, whether it is incomplete.
    pub are_cut: Vec<bool>,
    pub confirms: Vec<Value>,
    /// For each reply, the index of its attempt and its record.
    pub(super) requests: Vec<(usize, Exchange)>,
    /// The record of each confirm.
    pub(super) sends: Vec<Exchange>,
    /// The number of replies that the record has left out before the last one.
    omitted: usize,
}

impl Playback {
    pub async fn load(store: &dyn OutboxAdmin, id: MessageId, recording: &Recording) -> Result<Playback, StoreError> {
        let first_step = recording.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.step);
        Ok(Playback::of(&history(store, id, &recording.message).await?, first_step))
    }

    /// Returns the replies with a stand-in for each masked value, or a version that passes on the wrong token would count as the
    /// same. A value that is known to recur keeps its stand-in, so that a handler finds an ID again.
    pub(super) fn with_distinct_stand_ins(&self, salt: &str) -> Vec<(String, Value)> {
        let mut others = (0..).map(|count| format!("{count}{salt}"));
        let mut replies = self.replies.clone();
        for ((_, reply), (attempt, exchange)) in replies.iter_mut().zip(&self.requests) {
            let known = exchange.masks.iter().map(|number| format!("{attempt}x{number}{salt}"));
            if let Some(body) = reply.get_mut("body") {
                extend_stand_ins(body, &mut known.chain(&mut others));
            }
            let headers = reply.get_mut("headers").and_then(Value::as_object_mut);
            headers.into_iter().flatten().for_each(|(_, value)| extend_stand_ins(value, &mut others));
        }
        replies
    }

    /// A handler with checkpoints spreads its requests over several attempts, so each step comes from the last one that ran it.
    fn of(history: &[EntryDetails], first_step: u32) -> Playback {
        let mut playback = Playback::default();
        // Each with the index of its attempt.
        let mut prelude: (usize, &[Exchange]) = (0, &[]);
        let mut steps = BTreeMap::<u32, (usize, &[Exchange])>::new();
        let last_with_prelude = history.iter().rposition(|details| !split_prelude(&details.transcript).0.is_empty());
        for (index, EntryDetails { entry, transcript, .. }) in history.iter().enumerate() {
            // An older relay made this attempt, so the earlier records are out of date.
            if transcript.is_empty() && (entry.http_status.is_some() || entry.unanswered) {
                prelude.1 = &[];
                steps.clear();
            }
            let (own_prelude, rest) = split_prelude(transcript);
            let has_failed_in_prelude = own_prelude.is_empty() && last_with_prelude.is_some_and(|last| index < last);
            if transcript.is_empty() || has_failed_in_prelude {
                continue;
            }
            prelude = (index, own_prelude);
            playback.omitted = transcript.exchanges_omitted;
            for exchanges in rest.chunk_by(|a, b| a.step == b.step) {
                steps.retain(|step, _| *step < exchanges[0].step);
                steps.insert(exchanges[0].step, (index, exchanges));
            }
        }
        for (attempt, exchanges) in [prelude].into_iter().chain(steps.split_off(&first_step).into_values()) {
            exchanges.iter().for_each(|exchange| playback.add(attempt, exchange));
        }
        if let Some(is_cut) = playback.are_cut.last_mut() {
            // An omitted request with the same line would get the last response.
            *is_cut |= playback.omitted > 0;
        }
        playback
    }

    fn add(&mut self, attempt: usize, exchange: &Exchange) {
        if exchange.broker.is_some() {
            self.sends.push(exchange.clone());
            return self
                .confirms
                .push(exchange.failure.as_ref().map_or(json!({}), |failure| json!({ "error": failure.kind })));
        }
        let reply = match (exchange.status, &exchange.failure) {
            (Some(status), _) => reply(status, exchange),
            (None, Some(failure)) if failure.kind != "denied" => json!({ "error": failure.kind }),
            (None, _) => return,
        };
        self.requests.push((attempt, exchange.clone()));
        let line = match exchange.to.split_once(' ') {
            Some((method, _)) if exchange.endpoint => format!("{method} {ENDPOINT_URL}"),
            _ => exchange.to.clone(),
        };
        self.replies.push((line, reply));
        let has_cut_header = exchange.response_headers().iter().any(is_cut_header);
        self.are_cut.push(exchange.cut || exchange.content_cut || has_cut_header);
    }

    pub fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.confirms.is_empty()
    }

    /// Makes the targets accept what they rejected last, for a test case that expects a failed message to succeed.
    pub fn accept(&mut self) {
        self.confirms.clear();
        if let Some(((_, reply), is_cut)) = self.replies.last_mut().zip(self.are_cut.last_mut())
            && !matches!(reply["status"].as_u64(), Some(200..300))
        {
            *reply = json!({ "status": 200 });
            *is_cut = true;
        }
    }

    /// Returns a reply for each request, with 200 for those that were omitted.
    pub fn in_order(&self) -> Vec<Value> {
        const REQUESTS_MAX: usize = 10_000;
        let mut replies = Vec::from_iter(self.replies.iter().map(|(_, reply)| reply.clone()));
        if let Some(last) = replies.pop() {
            replies.extend(std::iter::repeat_n(json!({ "status": 200 }), self.omitted.min(REQUESTS_MAX)));
            replies.push(last);
        }
        replies
    }
}

fn split_prelude(Transcript { exchanges, .. }: &Transcript) -> (&[Exchange], &[Exchange]) {
    exchanges.split_at(exchanges.partition_point(|exchange| exchange.prelude))
}

/// Browsers' policies are often long, and no handler reads them.
fn is_cut_header((name, value): &(String, String)) -> bool {
    is_truncated(value) && !name.contains("-policy")
}

fn extend_stand_ins(value: &mut Value, suffixes: &mut impl Iterator<Item = String>) {
    if let Value::String(text) = value {
        let mut extended = String::new();
        for part in text.split_inclusive(STAND_IN) {
            extended.push_str(part);
            if part.ends_with(STAND_IN) {
                extended.extend(suffixes.next());
            }
        }
        *text = extended;
    }
}

fn reply(status: u16, exchange: &Exchange) -> Value {
    let body = exchange.response.as_ref().map(|stored| {
        let closed = (exchange.cut && status < 300).then(|| restored(stored)).flatten();
        closed.as_ref().unwrap_or(stored).replace(MASK, STAND_IN)
    });
    let mut reply = json!({ "status": status, "body": body });
    let headers = exchange.response_headers();
    // Many clients parse JSON only if the response declares it.
    if exchange.content.is_none() && headers.is_empty() && status < 300 && body.as_deref().is_some_and(is_json) {
        reply["headers"]["content-type"] = json!("application/json");
    }
    for (name, value) in headers.iter().filter(|(name, _)| !DROPPED_HEADERS.contains(&name.as_str())) {
        reply["headers"][name.replace(MASK, STAND_IN)] = json!(value.replace(MASK, STAND_IN));
    }
    reply
}
