//! Lists a call's HTTP requests and broker messages with their results, for the `plugin` commands
//! to display.
//!
//! An *exchange* is a request together with its response. The record that is stored in a message's
//! history is made by `recorder.rs` instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::{BrokerError, Outgoing};
use parking_lot::Mutex;
use serde::Serialize;

use super::request_record::RequestRecord;

/// The most requests that are listed per call. Later ones are dropped.
const EXCHANGES_MAX: usize = 100;

/// The exchanges of one call, in their order.
#[derive(Default)]
pub struct Exchanges {
    requests: Mutex<Vec<Arc<RequestRecord>>>,
    sends: Mutex<Vec<BrokerSend>>,
}

/// `Exchanges` was released as `UnwindSafe`. The shared records in it keep the compiler from
/// deriving that.
impl std::panic::UnwindSafe for Exchanges {}

/// A plugin's request and its response.
#[derive(Clone, Debug, Serialize)]
pub struct Exchange {
    pub method: String,
    /// The URL, with its credentials redacted.
    pub url: String,
    /// The request as a message's history records it.
    #[serde(skip)]
    pub line: String,
    /// The response's status, or the reason why there was no response.
    pub answer: String,
    /// The time until the response head arrived, or until the plugin stopped waiting for it.
    pub ms: u64,
}

/// A message that a plugin sent to a broker, and the result.
#[derive(Clone, Debug, Serialize)]
pub struct BrokerSend {
    pub broker: String,
    pub destination: String,
    pub key: Option<String>,
    pub id: String,
    pub headers: BTreeMap<String, String>,
    pub body: Option<String>,
    /// The result: `confirmed`, `denied`, `refused`, `unavailable` or `unknown`.
    pub answer: &'static str,
    pub ms: u64,
}

impl Exchanges {
    pub(super) fn add(&self, record: &Arc<RequestRecord>) {
        let mut requests = self.requests.lock();
        if requests.len() < EXCHANGES_MAX {
            requests.push(record.clone());
        }
    }

    pub(crate) fn add_send(
        &self,
        broker: &str,
        message: &Outgoing,
        sent: &Result<(), BrokerError>,
        took: Duration,
    ) {
        let Outgoing { destination, key, id, headers, body, .. } = message.clone();
        self.sends.lock().push(BrokerSend {
            broker: broker.into(),
            destination,
            key,
            id,
            headers: headers.into_iter().collect(),
            body: body.map(|body| String::from_utf8_lossy(&body).into_owned()),
            answer: sent.as_ref().map_or_else(BrokerError::kind, |()| "confirmed"),
            ms: took.as_millis() as u64,
        });
    }

    /// Removes and returns the broker messages.
    pub fn take_sends(&self) -> Vec<BrokerSend> {
        std::mem::take(&mut *self.sends.lock())
    }

    /// Removes and returns the requests.
    pub fn take(&self) -> Vec<Exchange> {
        self.requests.lock().drain(..).map(|record| Exchange::of(&record)).collect()
    }
}

impl Exchange {
    fn of(record: &RequestRecord) -> Exchange {
        let answer = match record.result() {
            None => "no answer".into(),
            // A raw TCP connection has no status.
            Some(Ok(None)) => "allowed".into(),
            Some(Ok(Some(status))) => status.to_string(),
            Some(Err(error)) => record.redactor.redact(&error.to_string()),
        };
        Exchange {
            method: record.method.to_string(),
            url: record.record_redactor().text(&record.url),
            line: record.history_line(),
            answer,
            ms: record.ms(),
        }
    }
}
