//! Turns the recorded exchanges of a message's attempts into mock responses for a test case, a dry
//! run or a comparison.
//!
//! - An *exchange* is one HTTP request or broker send, with its result. An attempt's *record*, or
//!   [`Transcript`], lists its exchanges.
//! - A *reply* is a mock HTTP response, and a *confirm* is the mock result of a broker send. Both
//!   have the JSON format of a test case.
//! - A *step* is the part of a handler's work that follows one checkpoint. The *prelude* is what
//!   the handler does before it reads its checkpoint, so every attempt repeats it.
//! - A *stand-in* is a dummy value in a reply, where the record has a masked one.

use std::collections::BTreeMap;

use outboxd_base::redact::MASK;
use outboxd_core::ENDPOINT_URL;
use outboxd_core::transcript::{Exchange, Transcript};
use outboxd_store::HistoryEntry;
use serde_json::{Value, json};

use super::attempts::full_history;
use super::recording::Recording;
use super::responses::{is_json, is_truncated, parseable_body};

/// The stand-in for a masked value. It looks like a token or a long ID, so if a handler puts it
/// into a URL, it is masked there as the real value was.
pub(super) const STAND_IN: &str = "redacted0123456789abcdef";

/// Headers that replies omit. They describe the connection, or the body before it was decoded and
/// redacted.
const DROPPED_HEADERS: [&str; 6] =
    ["connection", "content-encoding", "content-length", "date", "keep-alive", "transfer-encoding"];

/// What the targets responded to a message, in the format of a test case.
#[derive(Default)]
pub struct Playback {
    /// The replies, each with the method and URL of its request.
    pub replies: Vec<(String, Value)>,
    /// For each reply, whether it may differ from the real response, as a truncated one does.
    pub are_incomplete: Vec<bool>,
    pub confirms: Vec<Value>,
    /// For each reply, the index of its attempt in the history, and the recorded exchange.
    pub(super) requests: Vec<(usize, Exchange)>,
    /// For each confirm, the recorded exchange.
    pub(super) sends: Vec<Exchange>,
    /// How many exchanges the record has dropped to save space. They came just before its last one.
    omitted: usize,
}

impl Playback {
    pub fn new(recording: &Recording) -> Playback {
        let first_step = recording.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.step);
        Playback::of(&full_history(&recording.message), first_step)
    }

    /// Returns the replies with a different stand-in for each masked value. Otherwise, a plugin
    /// version that passes on the wrong token would seem to behave the same. A value that the
    /// record knows to recur gets the same stand-in each time, so that a handler can recognize an
    /// ID. `salt` is appended to every stand-in.
    pub(super) fn with_distinct_stand_ins(&self, salt: &str) -> Vec<(String, Value)> {
        let mut unique_suffixes = (0..).map(|count| format!("{count}{salt}"));
        let mut replies = self.replies.clone();
        for ((_, reply), (attempt, exchange)) in replies.iter_mut().zip(&self.requests) {
            // `masks` numbers the first masked values of the body. Within an attempt, equal values
            // have the same number. Any further values, and those in headers, get unique suffixes.
            let recurring_suffixes =
                exchange.masks.iter().map(|number| format!("{attempt}x{number}{salt}"));
            if let Some(body) = reply.get_mut("body") {
                add_suffixes(body, &mut recurring_suffixes.chain(&mut unique_suffixes));
            }
            if let Some(headers) = reply.get_mut("headers").and_then(Value::as_object_mut) {
                headers.values_mut().for_each(|value| add_suffixes(value, &mut unique_suffixes));
            }
        }
        replies
    }

    /// Builds the playback from the steps from `first_step` on. A handler with checkpoints spreads
    /// its requests over several attempts, so each step is taken from the last attempt that ran it.
    fn of(history: &[HistoryEntry], first_step: u32) -> Playback {
        let mut playback = Playback::default();
        let mut prelude: &[Exchange] = &[];
        let mut attempt_of_prelude = 0;
        // For each step, the index of its attempt and its exchanges.
        let mut steps = BTreeMap::<u32, (usize, &[Exchange])>::new();
        let last_with_prelude =
            history.iter().rposition(|details| has_prelude(&details.transcript));
        for (index, entry) in history.iter().enumerate() {
            let transcript = &entry.transcript;
            // An entry may lack the transcript of the requests that it sent. After such an attempt,
            // the earlier transcripts are out of date.
            let has_sent_request = entry.http_status.is_some() || entry.unanswered;
            if has_sent_request && transcript.is_empty() {
                prelude = &[];
                steps.clear();
            }
            let (own_prelude, after_prelude) = split_prelude(transcript);
            // Exchanges are marked as the prelude only once the handler reads its checkpoint. So an
            // attempt that has no prelude, although a later one has, failed before that.
            let has_failed_in_prelude =
                own_prelude.is_empty() && last_with_prelude.is_some_and(|last| index < last);
            if transcript.is_empty() || has_failed_in_prelude {
                continue;
            }
            prelude = own_prelude;
            attempt_of_prelude = index;
            playback.omitted = transcript.exchanges_omitted;
            for exchanges in after_prelude.chunk_by(|a, b| a.step == b.step) {
                // Running a step again makes the records of that step and of all later ones
                // obsolete.
                steps.retain(|step, _| *step < exchanges[0].step);
                steps.insert(exchanges[0].step, (index, exchanges));
            }
        }
        prelude.iter().for_each(|exchange| playback.add(attempt_of_prelude, exchange));
        for (attempt, exchanges) in steps.split_off(&first_step).into_values() {
            exchanges.iter().for_each(|exchange| playback.add(attempt, exchange));
        }
        if let Some(is_incomplete) = playback.are_incomplete.last_mut() {
            // A request that the record left out may get the last reply in place of its own, so
            // that reply is unreliable.
            *is_incomplete |= playback.omitted > 0;
        }
        playback
    }

    /// Adds the reply or the confirm for an exchange. A request that the host denied gets none.
    fn add(&mut self, attempt: usize, exchange: &Exchange) {
        if exchange.broker.is_some() {
            self.sends.push(exchange.clone());
            let confirm = exchange
                .failure
                .as_ref()
                .map_or(json!({}), |failure| json!({ "error": failure.kind }));
            self.confirms.push(confirm);
            return;
        }
        let reply = match (exchange.status, &exchange.failure) {
            (Some(status), _) => reply(status, exchange),
            (None, Some(failure)) if failure.kind != "denied" => json!({ "error": failure.kind }),
            (None, _) => return,
        };
        self.requests.push((attempt, exchange.clone()));
        // A handler addresses every endpoint by one fixed URL, which the host replaces.
        let line = match exchange.to.split_once(' ') {
            Some((method, _)) if exchange.endpoint => format!("{method} {ENDPOINT_URL}"),
            _ => exchange.to.clone(),
        };
        self.replies.push((line, reply));
        let has_truncated_header = exchange.response_headers().iter().any(is_truncated_header);
        // `cut` means that the response was truncated or dropped. `content_cut` means that the
        // details which `record = "full"` adds, such as the headers, were dropped.
        let is_incomplete =
            exchange.cut || exchange.content_cut || exchange.headers_cut || has_truncated_header;
        self.are_incomplete.push(is_incomplete);
    }

    pub fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.confirms.is_empty()
    }

    /// Makes the last request and all broker sends succeed. This is for a test case that expects a
    /// failed message to succeed.
    pub fn accept(&mut self) {
        // A send that has no confirm succeeds.
        self.confirms.clear();
        if let Some((_, reply)) = self.replies.last_mut()
            && let Some(is_incomplete) = self.are_incomplete.last_mut()
            && !matches!(reply["status"].as_u64(), Some(200..300))
        {
            *reply = json!({ "status": 200 });
            *is_incomplete = true;
        }
    }

    /// Returns a reply for each request, with 200 for those that were omitted.
    pub fn replies_in_order(&self) -> Vec<Value> {
        const REQUESTS_MAX: usize = 10_000;
        let mut replies = Vec::from_iter(self.replies.iter().map(|(_, reply)| reply.clone()));
        if let Some(last) = replies.pop() {
            replies.extend(std::iter::repeat_n(
                json!({ "status": 200 }),
                self.omitted.min(REQUESTS_MAX),
            ));
            replies.push(last);
        }
        replies
    }
}

fn has_prelude(transcript: &Transcript) -> bool {
    let (prelude, _) = split_prelude(transcript);
    !prelude.is_empty()
}

/// Splits the exchanges into the prelude and the rest.
fn split_prelude(Transcript { exchanges, .. }: &Transcript) -> (&[Exchange], &[Exchange]) {
    exchanges.split_at(exchanges.partition_point(|exchange| exchange.prelude))
}

/// Returns whether a header was truncated. Browser policies such as `content-security-policy` don't
/// count: they are often long, and no handler reads them.
fn is_truncated_header((name, value): &(String, String)) -> bool {
    is_truncated(value) && !name.contains("-policy")
}

/// Appends the next suffix to each stand-in in a string.
fn add_suffixes(value: &mut Value, suffixes: &mut impl Iterator<Item = String>) {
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

/// Builds the reply for a recorded response.
fn reply(status: u16, exchange: &Exchange) -> Value {
    let is_truncated_success = exchange.cut && status < 300;
    let body = exchange.response.as_ref().map(|stored| {
        // A handler would fail to parse truncated JSON, so close it.
        let completed = if is_truncated_success { parseable_body(stored) } else { None };
        completed.as_ref().unwrap_or(stored).replace(MASK, STAND_IN)
    });
    let mut reply = json!({ "status": status, "body": body });
    let headers = exchange.response_headers();
    // A record without `content` is a summary, which often has no headers. Many clients parse JSON
    // only if the response declares it, so guess the content type.
    let are_headers_unknown = exchange.content.is_none() && headers.is_empty();
    if are_headers_unknown && status < 300 && body.as_deref().is_some_and(is_json) {
        reply["headers"]["content-type"] = json!("application/json");
    }
    for (name, value) in
        headers.iter().filter(|(name, _)| !DROPPED_HEADERS.contains(&name.as_str()))
    {
        reply["headers"][name.replace(MASK, STAND_IN)] = json!(value.replace(MASK, STAND_IN));
    }
    reply
}
