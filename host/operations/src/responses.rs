//! Builds the simulated responses that a dry run or a test case gives to a plugin in place of the
//! real target's. The operator supplies the body, or it is taken from a *sample*: a successful
//! response in another message's history.

use std::collections::{BTreeMap, HashMap};

use http::{HeaderName, HeaderValue};
use outboxd_core::{MessageId, State};
use outboxd_store::{MessageDetail, OutboxAdmin, OutboxError, Search};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::attempts::full_history;

/// How many of the newest messages are searched for a sample.
const WINDOW: u32 = 50_000;
/// The most delivered messages whose history is read for a sample.
const CANDIDATES_MAX: u32 = 10;
/// The history keeps 256 bytes of a response. A stored response was truncated if it has at least
/// this many bytes and ends with an ellipsis.
const TRUNCATED_BYTES_MIN: usize = 240;

/// Simulated responses, as an operator describes them. The default is 200 without a body.
#[derive(Clone, Debug, Default)]
pub struct Simulated {
    status: Option<u16>,
    headers: BTreeMap<String, String>,
    body: Body,
    /// The samples found so far, by topic.
    samples: HashMap<String, Result<Sample, String>>,
}

/// Where the body of a simulated response comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Body {
    #[default]
    Empty,
    /// One body for each request, in order.
    Given(Vec<String>),
    /// The history of this message.
    Of(MessageId),
    /// The history of the newest delivered message of the same topic.
    OfDelivered,
}

/// A successful response from a message's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    pub id: String,
    pub status: u16,
    pub body: String,
    /// The response was truncated, and `body` has only its first JSON fields.
    pub is_partial: bool,
}

impl Simulated {
    /// The error names the status or header that no target could send.
    pub fn new(
        status: Option<u16>,
        headers: &[(String, String)],
        body: Body,
    ) -> Result<Simulated, String> {
        if let Some(status) = status.filter(|status| !(200..600).contains(status)) {
            return Err(format!("the response status {status} is not between 200 and 599"));
        }
        let header = |(name, value): &(String, String)| match (
            name.parse::<HeaderName>(),
            value.parse::<HeaderValue>(),
        ) {
            (Ok(name), Ok(_)) => Ok((name.to_string(), value.clone())),
            _ => Err(format!("the response header {name:?} is not valid in HTTP")),
        };
        let headers = headers.iter().map(header).collect::<Result<_, _>>()?;
        Ok(Simulated { status, headers, body, samples: HashMap::new() })
    }

    /// Whether the responses so far had no body, or only part of one.
    pub fn lacks_body(&self) -> bool {
        self.body == Body::Empty || self.samples.values().flatten().any(|sample| sample.is_partial)
    }

    /// Returns at least one response for a message of `topic`, as the `replies` of a test case. The
    /// inner error says why no body could be taken from another message.
    pub async fn replies(
        &mut self,
        store: &dyn OutboxAdmin,
        topic: &str,
    ) -> Result<Result<Vec<Value>, String>, OutboxError> {
        let sample = match (&self.body, self.samples.get(topic)) {
            (Body::Given(bodies), _) if !bodies.is_empty() => {
                return Ok(Ok(bodies.iter().map(|body| self.reply(200, Some(body))).collect()));
            }
            (Body::Empty | Body::Given(_), _) => return Ok(Ok(vec![self.reply(200, None)])),
            (_, Some(cached)) => cached.clone(),
            (Body::Of(id), None) => Sample::load(store, *id).await?,
            (Body::OfDelivered, None) => Sample::of_topic(store, topic).await?,
        };
        self.samples.insert(topic.into(), sample.clone());
        Ok(sample.map(|sample| vec![self.reply(sample.status, Some(&sample.body))]))
    }

    fn reply(&self, default_status: u16, body: Option<&String>) -> Value {
        let mut reply = json!({ "status": self.status.unwrap_or(default_status) });
        let mut headers = self.headers.clone();
        if let Some(body) = body {
            reply["body"] = json!(body);
            // The history keeps no headers, and many clients parse JSON only if the response
            // declares it.
            if is_json(body) {
                headers.entry("content-type".into()).or_insert_with(|| "application/json".into());
            }
        }
        if !headers.is_empty() {
            reply["headers"] = json!(headers);
        }
        reply
    }
}

impl Sample {
    /// Finds the newest usable response among the recently delivered messages of `topic`. The inner
    /// error says why there is none.
    pub async fn of_topic(
        store: &dyn OutboxAdmin,
        topic: &str,
    ) -> Result<Result<Sample, String>, OutboxError> {
        let search = Search {
            states: vec![State::Delivered],
            topics: vec![topic.into()],
            ..Search::default()
        };
        let mut first_error = None;
        for id in store.scan(&search, WINDOW, CANDIDATES_MAX).await?.ids {
            match Sample::load(store, id).await? {
                Ok(sample) => return Ok(Ok(sample)),
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        let no_message_error = || {
            format!(
                "topic {topic:?} has no recently delivered message to take a response from; give a response body instead"
            )
        };
        Ok(Err(first_error.unwrap_or_else(no_message_error)))
    }

    async fn load(
        store: &dyn OutboxAdmin,
        id: MessageId,
    ) -> Result<Result<Sample, String>, OutboxError> {
        let Some(mut message) = store.show(id).await? else {
            return Ok(Err(format!("there is no message {id}")));
        };
        // The history entry has a truncated response. With `record = "full"`, the transcript has
        // more of it, so prefer that.
        for (details, entry) in full_history(&message).into_iter().zip(&mut message.history) {
            let Some(start) =
                entry.response.as_deref().and_then(|response| response.strip_suffix('…'))
            else {
                continue;
            };
            let mut responses =
                details.transcript.exchanges.into_iter().filter_map(|exchange| exchange.response);
            if let Some(longer) = responses.rfind(|response| response.starts_with(start)) {
                entry.response = Some(longer);
            }
        }
        Ok(Sample::of(&message))
    }

    /// Takes the latest successful response with a body from the message's history.
    fn of(message: &MessageDetail) -> Result<Sample, String> {
        let id = message.summary.id.clone();
        let mut answered = message.history.iter().rev().filter(|entry| !entry.unanswered);
        let found = answered.find_map(|entry| match (entry.http_status, &entry.response) {
            (Some(status @ 200..300), Some(body)) => Some((status, body.clone())),
            _ => None,
        });
        let advice = "give a response body instead";
        let (status, stored) = found
            .ok_or(format!("message {id} has no successful response with a body; {advice}"))?;
        let truncation_error = format!(
            "only the first 256 bytes of the response to message {id} were stored; {advice}"
        );
        Ok(Sample {
            body: parseable_body(&stored).ok_or(truncation_error)?,
            is_partial: is_truncated(&stored),
            id,
            status,
        })
    }
}

pub(super) fn is_truncated(stored: &str) -> bool {
    stored.len() >= TRUNCATED_BYTES_MIN && stored.ends_with('…')
}

/// Turns a response body from the history into one that a handler can parse. Truncated JSON is
/// closed after its last complete value, which usually keeps the ID that a handler reads. Returns
/// `None` for any other truncated body.
pub(super) fn parseable_body(stored: &str) -> Option<String> {
    // The history escapes carriage returns.
    let body = stored.replace("\\u{d}\n", "\r\n");
    if !is_truncated(stored) {
        return Some(body);
    }
    // `closing_brackets` holds the brackets that would close the JSON at the current position, and
    // `closed_json` is the JSON up to the last comma, with those brackets added.
    let mut closing_brackets = String::new();
    let mut closed_json = None;
    let mut in_string = false;
    let mut chars = body.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '"' => in_string = !in_string,
            '\\' => _ = chars.next(),
            _ if in_string => {}
            '{' => closing_brackets.insert(0, '}'),
            '[' => closing_brackets.insert(0, ']'),
            '}' | ']' if !closing_brackets.is_empty() => _ = closing_brackets.remove(0),
            ',' => closed_json = Some(format!("{}{closing_brackets}", &body[..at])),
            _ => {}
        }
    }
    closed_json.filter(|closed_json| is_json(closed_json))
}

pub(super) fn is_json(body: &str) -> bool {
    body.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(body).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_json_is_closed_after_its_last_complete_value() {
        let truncated_after = |start: &str| parseable_body(&format!("{start}{}…", "x".repeat(250)));

        assert_eq!(
            truncated_after(r#"{"id":"a\",]","in":[{"b":[]},"c,"#).as_deref(),
            Some(r#"{"id":"a\",]","in":[{"b":[]}]}"#)
        );
        assert_eq!([truncated_after(r#"{"only":""#), truncated_after("<p>a, b")], [None, None]);
        assert_eq!(parseable_body("wait, …").as_deref(), Some("wait, …"));
    }
}
