//! Mock brokers that return a test case's results and record the messages.

use std::collections::{BTreeMap, VecDeque};

use outboxd_brokers::{BrokerError, Outgoing, Protocol};
use parking_lot::Mutex;
use serde::Deserialize;

/// Mock brokers that respond as a test case specifies.
#[derive(Default)]
pub struct BrokerScript {
    pub(crate) protocols: BTreeMap<String, Protocol>,
    confirms: Mutex<VecDeque<ScriptedConfirm>>,
    sent: Mutex<Vec<(String, Outgoing)>>,
}

/// A mock broker's response: a confirmation, unless it names an error.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScriptedConfirm {
    error: Option<ScriptedError>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ScriptedError {
    Denied,
    Refused,
    Unavailable,
    Unknown,
}

impl BrokerScript {
    /// Creates brokers that return `confirms` in order. Any further message is confirmed.
    pub fn new(
        protocols: &BTreeMap<String, Protocol>,
        confirms: &[ScriptedConfirm],
    ) -> BrokerScript {
        let confirms = Mutex::new(confirms.to_vec().into());
        BrokerScript { protocols: protocols.clone(), confirms, sent: Mutex::default() }
    }

    /// All messages so far, each with its broker.
    pub fn sent(&self) -> Vec<(String, Outgoing)> {
        self.sent.lock().clone()
    }

    /// Records a message, and returns the next mock result.
    pub(crate) fn respond(&self, broker: &str, message: &Outgoing) -> Result<(), BrokerError> {
        self.sent.lock().push((broker.into(), message.clone()));
        let why = format!("broker {broker:?}: mocked by the test case");
        match self.confirms.lock().pop_front().and_then(|confirm| confirm.error) {
            None => Ok(()),
            Some(ScriptedError::Denied) => Err(BrokerError::Denied(why)),
            Some(ScriptedError::Refused) => Err(BrokerError::Refused(why)),
            Some(ScriptedError::Unavailable) => Err(BrokerError::Unavailable(why)),
            Some(ScriptedError::Unknown) => Err(BrokerError::Unknown(why)),
        }
    }
}
