//! Notes everything that a call sends, before secrets and credentials are filled in, and makes its [`Transcript`].

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, Method};
use outboxd_base::redact::RecordRedactor;
use outboxd_brokers::{Outgoing, Protocol};
use outboxd_core::transcript::{Exchange, Transcript};
use outboxd_core::{Claim, MessageId};

use super::budget::CallEgress;
use super::idempotency::SentKeys;
use super::request_record::{Position, Record, header_texts, split_origin};
use super::send_record::{SendRecord, owner_of};

/// The most exchanges of a call. Each of its messages adds one.
const EXCHANGES_MAX: usize = 100;

/// The most exchanges that every message of a batch repeats.
const SHARED_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Recorder {
    /// Each with the number of the checkpoint before it.
    entries: Vec<(u32, Entry)>,
    omitted: usize,
    step: u32,
    /// The number of entries before the handler read its checkpoint. `None` until it reads or saves one.
    prelude: Option<usize>,
}

enum Entry {
    Request { record: Arc<Record>, is_for_endpoint: bool },
    Send(Arc<SendRecord>),
}

/// The records of a call's messages.
#[derive(Default)]
pub struct Transcripts {
    /// All there is, unless the call had several messages.
    pub shared: Transcript,
    own: BTreeMap<MessageId, Vec<Exchange>>,
}

impl Transcripts {
    pub fn of(&self, message: MessageId) -> Transcript {
        let mut transcript = self.shared.clone();
        transcript.exchanges.extend(self.own.get(&message).into_iter().flatten().cloned());
        transcript
    }

    /// Removes whatever may be about another message of the batch: contents, errors, and destinations if there are several.
    fn separate(&mut self) {
        let exchanges = std::mem::take(&mut self.shared.exchanges);
        let has_one_destination = exchanges.windows(2).all(|pair| pair[0].to == pair[1].to);
        for mut exchange in exchanges {
            exchange.drop_content();
            exchange.drop_response();
            exchange.sent = None;
            exchange.failure.iter_mut().for_each(|failure| failure.error.clear());
            if !has_one_destination || exchange.to.contains('@') || exchange.to.contains("%40") {
                exchange.to = format!("{}…", split_origin(&exchange.to).0);
            }
            if self.shared.exchanges.len() == SHARED_MAX {
                self.shared.exchanges.pop();
                self.shared.exchanges_omitted += 1;
            }
            self.shared.exchanges.push(exchange);
        }
    }
}

impl CallEgress {
    /// Returns whether the record has headers, bodies and log lines.
    #[doc(hidden)]
    pub fn records_in_full(&self) -> bool {
        self.gateway.records_in_full && !self.is_stored_with_several()
    }

    /// Notes the number of the checkpoint that further exchanges follow.
    #[doc(hidden)]
    pub fn set_step(&self, step: u32) {
        let mut recorder = self.recorder.lock();
        recorder.step = step;
        recorder.prelude.get_or_insert(0);
    }

    /// Notes that the handler reads its checkpoint.
    #[doc(hidden)]
    pub fn end_prelude(&self) {
        let Recorder { entries, prelude, .. } = &mut *self.recorder.lock();
        prelude.get_or_insert(entries.len());
    }

    pub(crate) fn record_request(
        &self,
        method: &Method,
        url: &str,
        headers: Option<&HeaderMap>,
        is_for_endpoint: bool,
    ) -> Arc<Record> {
        let as_written = |(name, value): (String, String)| (name, self.shown_url(&value).into_owned());
        let mut record = Record::new(method, url, &self.redactor, self.only_claim().cloned());
        if let Some(headers) = headers {
            record
                .set_headers(headers, self.records_in_full().then(|| header_texts(headers).map(as_written).collect()));
        }
        let record = Arc::new(record);
        self.gateway.exchanges.iter().for_each(|exchanges| exchanges.add(&record));
        self.add_entry(Entry::Request { record: record.clone(), is_for_endpoint });
        record
    }

    pub(crate) fn record_send(&self, broker: &str, message: &Outgoing) -> Arc<SendRecord> {
        let is_email = self.protocol_of(broker) == Some(Protocol::Smtp);
        // Only a response can have handed out a credential.
        if self.last_response.has_request() {
            self.redactor.watch_body(message.body());
            for (name, value) in &message.headers {
                self.redactor.watch_header(&name.to_ascii_lowercase(), value.as_bytes());
            }
        }
        let payload = self.payload_in_batch(message).unwrap_or_else(|| self.payload());
        let record = Arc::new(SendRecord::new(broker, message, payload, is_email, self.records_in_full()));
        self.add_entry(Entry::Send(record.clone()));
        record
    }

    /// Returns the idempotency keys of the requests in the record.
    #[doc(hidden)]
    pub fn sent_keys(&self) -> SentKeys {
        let mut keys = SentKeys::default();
        for (step, entry) in &self.recorder.lock().entries {
            if let Entry::Request { record, .. } = entry
                && let Some(key) = record.key
            {
                keys.step = *step;
                keys.add(record.method.as_str(), &record.url, key, record.stable_checksum());
            }
        }
        keys
    }

    /// Ends the record. A call that `has_failed` keeps more of its responses.
    #[doc(hidden)]
    pub fn take_transcripts(&self, has_failed: bool) -> Transcripts {
        let Recorder { entries, omitted, prelude, .. } = std::mem::take(&mut *self.recorder.lock());
        let shared = Transcript { exchanges: Vec::with_capacity(entries.len()), exchanges_omitted: omitted };
        let mut transcripts = Transcripts { shared, own: BTreeMap::new() };
        // A send names its message by the ID that the handler saw.
        let mut row_ids = BTreeMap::new();
        if self.is_stored_with_several() {
            row_ids.extend(self.messages().map(|message| (message.shown_id(), message.id)));
        }
        let count = entries.len();
        let redactor = RecordRedactor::new(&self.redactor, self.only_claim().map(|claim| &claim.message));
        for (index, (step, entry)) in entries.into_iter().enumerate() {
            let position = match count {
                1 => Position::Only,
                _ if index + 1 == count => Position::Last,
                _ => Position::Earlier,
            };
            let (exchange, owner) = match entry {
                Entry::Request { record, is_for_endpoint } => (
                    Exchange {
                        endpoint: is_for_endpoint,
                        ..record.exchange(&redactor, &self.gateway.lines, has_failed, position)
                    },
                    None,
                ),
                Entry::Send(record) => (record.exchange(self.payload(), &redactor), record.owner),
            };
            let own = owner.and_then(|id| row_ids.get(&id)).map(|row| transcripts.own.entry(*row).or_default());
            let prelude = prelude.is_some_and(|count| index < count);
            own.unwrap_or(&mut transcripts.shared.exchanges).push(Exchange { step, prelude, ..exchange });
        }
        if self.is_stored_with_several() {
            transcripts.separate();
        }
        transcripts
    }

    /// The payload that a body may equal.
    fn payload(&self) -> &[u8] {
        self.only_claim().map_or(&[], |claim| claim.message.payload.as_bytes())
    }

    /// Returns the payload of the message that a send names. A relay sorts a batch by ID.
    fn payload_in_batch(&self, send: &Outgoing) -> Option<&[u8]> {
        let batch = self.batch.get()?;
        let index = batch.binary_search_by_key(&owner_of(send)?, |claim| claim.message.shown_id()).ok()?;
        Some(batch[index].message.payload.as_bytes())
    }

    fn only_claim(&self) -> Option<&Arc<Claim>> {
        match self.batch.get().map_or(self.claim.as_slice(), |batch| &batch[..]) {
            [only] => Some(only),
            _ => None,
        }
    }

    /// The `plugin` commands store nothing, so they show all of a batch.
    fn is_stored_with_several(&self) -> bool {
        self.messages().len() > 1 && self.gateway.exchanges.is_none()
    }

    /// At the limit, an entry replaces the last one, since a call usually ends with what made it fail.
    fn add_entry(&self, entry: Entry) {
        let Recorder { entries, omitted, step, .. } = &mut *self.recorder.lock();
        if entries.len() >= EXCHANGES_MAX + self.messages().len() {
            entries.pop();
            *omitted += 1;
        }
        entries.push((*step, entry));
    }
}
