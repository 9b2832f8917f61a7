//! Checks the idempotency key of a write before it is sent.
//!
//! - A second body under a key that the target has accepted is refused, since the target would
//!   drop it.
//! - The retry of a write that got no response keeps that write's random key. See
//!   [`outboxd_core::lost_keys`].

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use http::{HeaderMap, HeaderName, HeaderValue, Request};
use outboxd_core::Message;
use outboxd_core::lost_keys::{
    LOST_KEYS_MAX, LostKey, are_random, leaves_write_unknown, split_at_uuid,
};
use outboxd_core::transcript::checksum;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::error::EgressError;
use super::idempotency::is_idempotency_header;
use super::request_record::RequestRecord;
use super::state::CallEgress;
use crate::http::body::{RequestBody, full};

/// The writes of a call that have an idempotency key.
#[derive(Default)]
pub(crate) struct KeyedWrites {
    state: Mutex<State>,
    has_ended: Notify,
}

#[derive(Default)]
struct State {
    writes: Vec<Write>,
    random_keys: Vec<RandomKey>,
    allows_reused_keys: bool,
}

struct Write {
    /// The hash of the step, the method, the URL and the headers, which include the key.
    operation: u64,
    /// The checksum of the body, once it is known, unless it is expected to differ in a repeat.
    body: Option<u32>,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    InFlight,
    Accepted,
    Failed,
}

struct RandomKey {
    sent: LostKey,
    /// The UUID that the handler has drawn for this write in this call. `None` until it is sent.
    drawn: Option<String>,
    is_in_flight: bool,
    /// Whether a send got no response, and none since has said what became of it.
    is_lost: bool,
}

/// A write in flight. Dropping it without a status counts as no response.
pub(crate) struct KeyedWrite<'a> {
    writes: &'a KeyedWrites,
    record: &'a RequestRecord,
    index: usize,
    random_key: Option<usize>,
    pub(crate) status: Option<u16>,
    /// Whether the host has sent it again, because its connection was lost.
    pub(crate) was_resent: bool,
}

/// The header of a request that has a UUID as its key, or in it.
struct DrawnKey {
    header: HeaderName,
    /// The text before the UUID, the UUID, and the text after it.
    parts: [String; 3],
    operation: u32,
}

impl CallEgress {
    /// `lost_keys` are those of the message's earlier attempts.
    pub fn set_up_keys(&self, lost_keys: Vec<LostKey>, allows_reused_keys: bool) {
        let remembered = |sent| RandomKey { sent, drawn: None, is_in_flight: false, is_lost: true };
        let state = &mut *self.keyed_writes.state.lock();
        state.random_keys = lost_keys.into_iter().map(remembered).collect();
        state.allows_reused_keys = allows_reused_keys;
    }

    /// Returns the keys that the message's next attempt needs.
    pub fn lost_keys(&self) -> Vec<LostKey> {
        let state = self.keyed_writes.state.lock();
        let lost = state.random_keys.iter().filter(|key| key.is_lost || key.is_in_flight);
        lost.take(LOST_KEYS_MAX).map(|key| key.sent.clone()).collect()
    }

    /// Refuses a write or replaces its key, if one of this module's rules applies.
    pub(crate) async fn begin_keyed_write<'a>(
        &'a self,
        request: &mut Request<RequestBody>,
        record: &'a RequestRecord,
    ) -> Result<KeyedWrite<'a>, EgressError> {
        let operation = hash_operation(self.step(), record, request.headers());
        let drawn = self.drawn_key(record, request.headers());
        let writes = &self.keyed_writes;
        // A streamed body is buffered only if it has to be compared.
        if record.is_request_body_pending() && writes.state.lock().has_similar(operation, &drawn) {
            let body = std::mem::replace(request.body_mut(), crate::http::body::empty());
            *request.body_mut() = full(Box::pin(self.buffer_body(body)).await?);
        }
        let body = record.stable_checksum();
        loop {
            let has_ended = writes.has_ended.notified();
            {
                let mut state = writes.state.lock();
                match state.rival(operation, body) {
                    Some(Progress::InFlight) => {}
                    Some(_) => return Err(reused_key(record)),
                    None => {
                        state.writes.push(Write { operation, body, progress: Progress::InFlight });
                        let index = state.writes.len() - 1;
                        let random_key =
                            drawn.map(|drawn| state.keep_key(drawn, record, request.headers_mut()));
                        return Ok(KeyedWrite {
                            writes,
                            record,
                            index,
                            random_key,
                            status: None,
                            was_resent: false,
                        });
                    }
                }
            }
            has_ended.await;
        }
    }

    fn drawn_key(&self, record: &RequestRecord, headers: &HeaderMap) -> Option<DrawnKey> {
        let keys = headers.iter().filter(|(name, _)| is_idempotency_header(name.as_str()));
        let (header, parts) = keys
            .into_iter()
            .find_map(|(name, value)| Some((name, split_at_uuid(value.to_str().ok()?)?)))?;
        let [before, uuid, after] = parts;
        // A signature may cover the key, and a UUID from a message is the same in each attempt.
        let is_signed = headers.keys().any(|name| name.as_str().contains("signature"));
        if is_signed || self.messages().any(|message| contains_uuid(message, uuid)) {
            return None;
        }
        let operation =
            format!("{} {} {} {before} {after}", self.step(), record.method, record.url);
        Some(DrawnKey {
            header: header.clone(),
            parts: parts.map(String::from),
            operation: checksum(operation.as_bytes()),
        })
    }
}

impl State {
    fn has_similar(&self, operation: u64, drawn: &Option<DrawnKey>) -> bool {
        let drawn_operation = drawn.as_ref().map(|drawn| drawn.operation);
        let is_similar = |key: &RandomKey| Some(key.sent.operation) == drawn_operation;
        let has_same_key = self.writes.iter().any(|write| write.operation == operation);
        (has_same_key && !self.allows_reused_keys) || self.random_keys.iter().any(is_similar)
    }

    /// Returns how far a write of another body under the same key has come, unless it has failed.
    fn rival(&self, operation: u64, body: Option<u32>) -> Option<Progress> {
        let body = body.filter(|_| !self.allows_reused_keys)?;
        let rival = self.writes.iter().find(|write| {
            write.operation == operation
                && write.progress != Progress::Failed
                && write.body.is_some_and(|other| other != body)
        });
        rival.map(|write| write.progress)
    }

    /// Gives the request the key of the write that it repeats, if any, and returns the key's index.
    fn keep_key(
        &mut self,
        drawn: DrawnKey,
        record: &RequestRecord,
        headers: &mut HeaderMap,
    ) -> usize {
        let DrawnKey { header, parts: [before, uuid, after], operation } = drawn;
        let body = record.body_checksum();
        let equal_writes = || {
            let keys = self.random_keys.iter().enumerate();
            keys.filter(|(_, key)| key.sent.operation == operation && Some(key.sent.body) == body)
        };
        let position = equal_writes().filter(|(_, key)| key.drawn.is_some()).count();
        let is_same = |key: &RandomKey| key.drawn.as_ref().unwrap_or(&key.sent.uuid) == &uuid;
        let is_counterpart = |key: &RandomKey| {
            key.drawn.is_none()
                && key.sent.position == position
                && are_random([&key.sent.uuid, &uuid])
        };
        let found = equal_writes().find(|(_, key)| is_same(key));
        let found = found.or_else(|| equal_writes().find(|(_, key)| is_counterpart(key)));
        let index = found.map(|(index, _)| index).unwrap_or_else(|| {
            let body = body.unwrap_or_default();
            let sent = LostKey { operation, body, position, uuid: uuid.clone() };
            self.random_keys.push(RandomKey {
                sent,
                drawn: None,
                is_in_flight: false,
                is_lost: false,
            });
            self.random_keys.len() - 1
        });
        let key = &mut self.random_keys[index];
        // The history may have been edited by hand.
        if let Ok(value) = HeaderValue::try_from(format!("{before}{}{after}", key.sent.uuid)) {
            headers.insert(header, value);
        }
        key.drawn = Some(uuid);
        key.is_in_flight = true;
        index
    }
}

impl Drop for KeyedWrite<'_> {
    fn drop(&mut self) {
        let state = &mut *self.writes.state.lock();
        let write = &mut state.writes[self.index];
        let is_accepted = matches!(self.status, Some(200..300));
        write.progress = if is_accepted { Progress::Accepted } else { Progress::Failed };
        write.body = self.record.stable_checksum();
        if let Some(index) = self.random_key {
            let key = &mut state.random_keys[index];
            key.is_in_flight = false;
            key.is_lost |= self.was_resent;
            key.is_lost =
                self.status.is_none_or(|status| key.is_lost && leaves_write_unknown(status));
            key.sent.body = self.record.body_checksum().unwrap_or_default();
        }
        self.writes.has_ended.notify_waiters();
    }
}

fn hash_operation(step: u32, record: &RequestRecord, headers: &HeaderMap) -> u64 {
    let hash = |parts: (&str, &[u8])| {
        let mut hasher = DefaultHasher::new();
        (step, parts).hash(&mut hasher);
        hasher.finish()
    };
    // Adding the hashes makes the order of the headers irrelevant.
    headers
        .iter()
        .filter(|(name, _)| !differs_between_sends(name.as_str()))
        .map(|(name, value)| hash((name.as_str(), value.as_bytes())))
        .fold(hash((record.method.as_str(), record.url.as_bytes())), u64::wrapping_add)
}

/// Returns whether a header is a length, a date, a signature or part of a trace.
fn differs_between_sends(name: &str) -> bool {
    let is_varying = |word| {
        matches!(word, "date" | "timestamp" | "signature" | "digest")
            || matches!(word, "traceparent" | "tracestate" | "trace" | "baggage" | "b3" | "datadog")
    };
    matches!(name, "content-length" | "x-request-id") || name.split('-').any(is_varying)
}

fn contains_uuid(message: &Message, uuid: &str) -> bool {
    let texts = message.headers.iter().map(|(_, value)| value).chain(&message.key);
    uuid.parse() == Ok(message.id.0)
        || texts.into_iter().any(|text| text.contains(uuid))
        || memchr::memmem::find(message.payload.as_bytes(), uuid.as_bytes()).is_some()
}

fn reused_key(record: &RequestRecord) -> EgressError {
    EgressError::Denied(format!(
        "{} would be sent with different bodies under one idempotency key, and the target may ignore all but the \
         first; give each request a name of its own, as in idempotencyKey(`item-${{sku}}`); if the target ignores \
         keys, set warnings.idempotency_key = false in the manifest",
        record.masked_line()
    ))
}
