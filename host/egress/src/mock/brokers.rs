use std::collections::{BTreeMap, VecDeque};

use outboxd_brokers::{Outgoing, Protocol, SendError};
use parking_lot::Mutex;
use serde::Deserialize;

/// Brokers that answer as a test case says.
#[derive(Default)]
pub struct BrokerScript {
    pub(crate) protocols: BTreeMap<String, Protocol>,
    confirms: Mutex<VecDeque<ScriptedConfirm>>,
    sent: Mutex<Vec<(String, Outgoing)>>,
}

/// An answer of such a broker: a confirmation, unless it names an error.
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
    /// The brokers give `confirms` in their order. A message beyond the last is confirmed.
    pub fn new(protocols: &BTreeMap<String, Protocol>, confirms: &[ScriptedConfirm]) -> BrokerScript {
        let confirms = Mutex::new(confirms.to_vec().into());
        BrokerScript { protocols: protocols.clone(), confirms, sent: Mutex::default() }
    }

    /// All messages so far, each with its broker.
    pub fn sent(&self) -> Vec<(String, Outgoing)> {
        self.sent.lock().clone()
    }

    pub(crate) fn answer(&self, broker: &str, message: &Outgoing) -> Result<(), SendError> {
        self.sent.lock().push((broker.into(), message.clone()));
        let why = format!("broker {broker:?}: mocked by the test case");
        match self.confirms.lock().pop_front().and_then(|confirm| confirm.error) {
            None => Ok(()),
            Some(ScriptedError::Denied) => Err(SendError::Denied(why)),
            Some(ScriptedError::Refused) => Err(SendError::Refused(why)),
            Some(ScriptedError::Unavailable) => Err(SendError::Unavailable(why)),
            Some(ScriptedError::Unknown) => Err(SendError::Unknown(why)),
        }
    }
}
