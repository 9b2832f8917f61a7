//! Turns the records of a message's attempts into the responses for a test case, a dry run or a comparison.

use std::collections::BTreeMap;

use outboxd_base::redact::MASK;
use outboxd_core::transcript::{Exchange, Transcript};
use outboxd_core::{ENDPOINT_URL, MessageId};
use outboxd_store::{EntryDetails, MessageDetail, OutboxAdmin, StoreError};
use serde_json::{Value, json};

use super::attempts::history;
use super::recording::Recording;
use super::responses::{is_json, is_truncated, restored};

/// Replaces a redacted value. A handler can put it into a URL, where it is masked like the token or the long ID that it replaces.
const STAND_IN: &str = "redacted0123456789abcdef";

/// They describe the connection, or a length that redaction has changed.
const DROPPED_HEADERS: [&str; 5] = ["connection", "content-length", "date", "keep-alive", "transfer-encoding"];

/// What the targets responded to a message, in the format of a test case.
#[derive(Default)]
pub struct Playback {
    /// Each with its request line.
    pub replies: Vec<(String, Value)>,
    /// For each reply, whether it is incomplete.
    pub are_cut: Vec<bool>,
    pub confirms: Vec<Value>,
    /// The number of replies that the record has left out before the last one.
    omitted: usize,
}

impl Playback {
    pub async fn load(store: &dyn OutboxAdmin, id: MessageId, recording: &Recording) -> Result<Playback, StoreError> {
        let first_step = recording.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.step);
        Ok(Playback::of(&history(store, id, &recording.message).await?, first_step))
    }

    /// Loads the responses for a comparison, which starts without a checkpoint. Each redacted value gets a stand-in of its own,
    /// or a version that passes on the wrong token would count as the same.
    pub(super) async fn from_start(
        store: &dyn OutboxAdmin,
        id: MessageId,
        message: &MessageDetail,
    ) -> Result<Playback, StoreError> {
        let mut playback = Playback::of(&history(store, id, message).await?, 0);
        let mut count = 0;
        playback.replies.iter_mut().for_each(|(_, reply)| number_stand_ins(reply, &mut count));
        Ok(playback)
    }

    /// A handler with checkpoints spreads its requests over several attempts, so each step comes from the last one that ran it.
    fn of(history: &[EntryDetails], first_step: u32) -> Playback {
        let mut playback = Playback::default();
        let mut prelude: &[Exchange] = &[];
        let mut steps = BTreeMap::<u32, &[Exchange]>::new();
        let last_with_prelude = history.iter().rposition(|details| !split_prelude(&details.transcript).0.is_empty());
        for (index, EntryDetails { entry, transcript, .. }) in history.iter().enumerate() {
            // An older relay made this attempt, so the earlier records are out of date.
            if transcript.is_empty() && (entry.http_status.is_some() || entry.unanswered) {
                prelude = &[];
                steps.clear();
            }
            let (own_prelude, rest) = split_prelude(transcript);
            let has_failed_in_prelude = own_prelude.is_empty() && last_with_prelude.is_some_and(|last| index < last);
            if transcript.is_empty() || has_failed_in_prelude {
                continue;
            }
            prelude = own_prelude;
            playback.omitted = transcript.exchanges_omitted;
            for exchanges in rest.chunk_by(|a, b| a.step == b.step) {
                steps.retain(|step, _| *step < exchanges[0].step);
                steps.insert(exchanges[0].step, exchanges);
            }
        }
        let resumed = steps.split_off(&first_step).into_values().flatten();
        prelude.iter().chain(resumed).for_each(|exchange| playback.add(exchange));
        if let Some(is_cut) = playback.are_cut.last_mut() {
            // An omitted request with the same line would get the last response.
            *is_cut |= playback.omitted > 0;
        }
        playback
    }

    fn add(&mut self, exchange: &Exchange) {
        let reply = match (&exchange.broker, exchange.status, &exchange.failure) {
            (Some(_), _, None) => return self.confirms.push(json!({})),
            (Some(_), _, Some(failure)) => return self.confirms.push(json!({ "error": failure.kind })),
            (None, Some(status), _) => reply(status, exchange),
            (None, None, Some(failure)) if failure.kind != "denied" => json!({ "error": failure.kind }),
            (None, None, _) => return,
        };
        let line = match exchange.to.split_once(' ') {
            Some((method, _)) if exchange.endpoint => format!("{method} {ENDPOINT_URL}"),
            _ => exchange.to.clone(),
        };
        self.replies.push((line, reply));
        let has_cut_header = exchange.content.iter().flat_map(|content| &content.response_headers).any(is_cut_header);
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

fn number_stand_ins(value: &mut Value, count: &mut usize) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|field| number_stand_ins(field, count)),
        Value::String(text) => {
            let mut numbered = String::new();
            for part in text.split_inclusive(STAND_IN) {
                numbered.push_str(part);
                if part.ends_with(STAND_IN) {
                    *count += 1;
                    numbered.push_str(&count.to_string());
                }
            }
            *text = numbered;
        }
        _ => {}
    }
}

fn reply(status: u16, exchange: &Exchange) -> Value {
    let body = exchange.response.as_ref().map(|stored| {
        let closed = (exchange.cut && status < 300).then(|| restored(stored)).flatten();
        closed.as_ref().unwrap_or(stored).replace(MASK, STAND_IN)
    });
    let mut reply = json!({ "status": status, "body": body });
    let Some(content) = &exchange.content else {
        // Many clients parse JSON only if the response declares it.
        if status < 300 && body.as_deref().is_some_and(is_json) {
            reply["headers"]["content-type"] = json!("application/json");
        }
        return reply;
    };
    for (name, value) in content.response_headers.iter().filter(|(name, _)| !DROPPED_HEADERS.contains(&name.as_str())) {
        reply["headers"][name.replace(MASK, STAND_IN)] = json!(value.replace(MASK, STAND_IN));
    }
    reply
}
