//! Turns the records of a message's attempts into the responses for a test case, a dry run or a comparison.

use std::collections::BTreeMap;

use outboxd_base::redact::MASK;
use outboxd_core::transcript::Exchange;
use outboxd_core::{ENDPOINT_URL, MessageId};
use outboxd_store::{EntryDetails, OutboxAdmin, StoreError};
use serde_json::{Value, json};

use super::attempts::history;
use super::recording::Recording;
use super::responses::{is_json, restored};

/// Replaces a redacted value. A handler can put it into a URL, where it is masked like the token or the long ID that it replaces.
const STAND_IN: &str = "redacted0123456789abcdef";

/// They describe the connection, or a length that redaction has changed.
const DROPPED_HEADERS: [&str; 5] = ["connection", "content-length", "date", "keep-alive", "transfer-encoding"];

/// What the targets responded to a message, in the format of a test case.
#[derive(Default)]
pub struct Playback {
    /// Each with its request line.
    pub replies: Vec<(String, Value)>,
    /// For each reply, whether its body is incomplete.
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

    /// A handler with checkpoints spreads its requests over several attempts, so each step comes from the last one that ran it.
    fn of(history: &[EntryDetails], first_step: u32) -> Playback {
        let mut playback = Playback::default();
        let mut steps = BTreeMap::<u32, &[Exchange]>::new();
        for EntryDetails { entry, transcript, .. } in history {
            // An older relay made this attempt, so the earlier records are out of date.
            if transcript.is_empty() && (entry.http_status.is_some() || entry.unanswered) {
                steps.clear();
            }
            for exchanges in transcript.exchanges.chunk_by(|a, b| a.step == b.step) {
                steps.retain(|step, _| *step < exchanges[0].step);
                steps.insert(exchanges[0].step, exchanges);
                playback.omitted = transcript.exchanges_omitted;
            }
        }
        steps.split_off(&first_step).into_values().flatten().for_each(|exchange| playback.add(exchange));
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
        self.are_cut.push(exchange.cut);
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
